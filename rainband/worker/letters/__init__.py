"""Rows that were given up: dead letters and late rows, both called letters here.

Letters that no bolt reads are part of their task's state, so they need no protocol of their own: they commit with
checkpoints, move with savepoints and end with a kill. A replay turns a letter into input in one step, and a discard
only deletes it. The price is that only running workers can list them. Without checkpoints they travel with the
positions.
"""
