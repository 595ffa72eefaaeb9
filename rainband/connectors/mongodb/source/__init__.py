"""Follows collections of MongoDB. `spout` makes the rows, `reader` joins snapshot and changes, and `stream` asks."""
