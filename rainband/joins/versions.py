"""Keeps the history of a key in an as-of join, so that deleting one version brings back the one before.

    insert (tea, January), insert (tea, October)    the second insertion shows that the key has a row for each version
    delete (tea, October)                           later events get January's row

A table with one row for each key has only updates between an insertion and its deletion, so nothing is kept for it.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from operator import itemgetter
from typing import Any

from rainband import ListEditor

INSERTIONS = ("insert", "snapshot", "c", "r")  # the values of `op`. The last two are Debezium's
Version = tuple[float, Any]
"""The time from which a row is valid, and the row."""


class Versions:
    """The versions of the current key, in order of time. It is empty until the key has had two rows at once."""

    def __init__(self, stored: ListEditor) -> None:
        self._stored = stored

    def add(self, time: float, row: Any, current: Version | None, is_insertion: bool) -> None:
        """Record an inserted or updated row. `current` is the version that was in force until now."""
        versions = self._stored.read()
        if versions:
            start, end = _locate(versions, time)
            self._stored.replace(start, end, [(time, row)])
        elif is_insertion and current is not None and current[0] != time:
            self._stored.replace(0, 0, sorted([current, (time, row)], key=itemgetter(0)))

    def remove(self, time: float) -> Version | None:
        """Apply a deletion, and return the version that is in force after it.

        One that is later than all versions has no time of its own, so it stands for the whole key.
        """
        versions = self._stored.read()
        start, end = _locate(versions, time)
        if start == len(versions):
            self.clear()
            return None
        self._stored.replace(start, end, [])
        newest = len(versions) - 1 if end < len(versions) else start - 1
        return versions[newest] if newest >= 0 else None

    def clear(self) -> None:
        if versions := self._stored.read():
            self._stored.replace(0, len(versions), [])

    def includes(self, time: float, current_at: float, waiting: Iterable[tuple[float, bool]]) -> bool:
        """Whether a deletion with this time refers to one of several versions, including those that still wait.

        `waiting` has the time of each row that waits for the watermark, in order, and whether it is an insertion.
        """
        versions = self._stored.read()
        if versions and time <= versions[-1][0]:
            return True
        has_row = time == current_at
        for row_at, is_insertion in waiting:
            if row_at > time and (is_insertion or not has_row):
                return has_row
            has_row = has_row or row_at == time
        return False


def _locate(versions: list[Version], time: float) -> tuple[int, int]:
    """Return the slice that has the version of this time. If there is none, it is the empty one at its place."""
    start = bisect_left(versions, time, key=itemgetter(0))
    has_version = start < len(versions) and versions[start][0] == time
    return start, start + 1 if has_version else start
