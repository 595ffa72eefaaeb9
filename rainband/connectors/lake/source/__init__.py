"""Spouts for tables of Iceberg and Delta Lake. `spouts.py` and `source.py` can be imported without their libraries.

One task reads a table: first the files of one version, the *snapshot*, and then each later commit. The files of a
commit never change, so a position is the table's id, a version, a file and a row, and any replay gives the same rows.

A `History` says which files a commit has added and removed. A compaction has neither. If a commit has removed some,
its changes are the difference between their rows and the added ones (`changes.py`), which takes a key.

The spout never guesses. At a commit that it cannot follow exactly, it raises `Impasse`, and so stays at its position.
"""
