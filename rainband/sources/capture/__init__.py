"""What the sources for change data capture share.

`changes` has what a log is parsed into, and `rows` makes rows of that. `source` has the base classes of the sources.
"""
