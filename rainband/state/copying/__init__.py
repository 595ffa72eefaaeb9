"""Gives each call its own copy of a value, at the lowest cost that is safe."""
