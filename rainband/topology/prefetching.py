"""A hint to the processor. `setup.py` puts the twin in `prefetching.h` in its place wherever compiled code calls it."""

from __future__ import annotations

from mypy_extensions import i64


def prefetch(tups: object, position: i64) -> None:
    """Start loading the tuples that come after `position` in the list `tups` into the cache. It changes nothing.

    A tuple often leaves the cache while it waits in an inbox. Its bolt would then wait for the memory three times in a
    row: for the Tuple, for its row, and for the first value.
    """
