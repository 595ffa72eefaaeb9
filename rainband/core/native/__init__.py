"""Small functions that compiled code replaces by their twins in C."""
