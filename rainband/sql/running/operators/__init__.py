"""The steps that keep state."""
