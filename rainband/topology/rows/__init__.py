"""The forms of rows besides plain tuples, and what is computed from their fields."""
