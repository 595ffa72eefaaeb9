"""Finds the keys of tables page by page, while calls keep changing them.

All tasks use one order, that of `stored_key`, which is also that of the database. So the place of the last key is all
that a client needs to continue, even in another worker after a restart or a deploy.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from heapq import merge
from itertools import groupby
from operator import itemgetter
from typing import Any

from rainband.state.disk.cached_rows import CachedRows
from rainband.state.disk.stored import INT_LIMIT, stored_key
from rainband.state.rows import Rows

FIRST_PLACE = -INT_LIMIT  # before that of any key
RUN_KEYS = 10_000  # sorted at once, which keeps the worker's loop for some milliseconds

Entry = tuple[bool, Any, int, object]
"""Whether the place is a text, the place, the task, and the key of a row."""
TaskRows = Sequence[tuple[int, Rows]]
order_of = itemgetter(0, 1)


class KeyIndex:
    """The keys that the rows had in memory when it was made, in sorted runs. Other keys were in the database then."""

    def __init__(self, tables: TaskRows) -> None:
        self.unsorted = [(task, list(rows.by_key)) for task, rows in tables if rows.by_key]
        self.runs: list[tuple[int, list[Any], list[object]]] = []

    def sort_some(self) -> bool:
        """Returns whether all keys are sorted."""
        left = RUN_KEYS
        while self.unsorted and left > 0:
            task, keys = self.unsorted[-1]
            some, keys[-left:] = keys[-left:], []
            left -= len(some)
            by_place: dict[Any, object] = dict(zip(map(stored_key, some), some, strict=True))
            for kind in (int, str):
                if places := sorted([place for place in by_place if type(place) is kind]):
                    self.runs.append((task, places, list(map(by_place.__getitem__, places))))
            if not keys:
                self.unsorted.pop()
        return not self.unsorted

    def entries_after(self, tables: TaskRows, after: int | str) -> Iterator[Entry]:
        """Each key behind that place once, from memory and from the database. Some may have no value any more."""
        stored = [_stored_after(task, rows, after) for task, rows in tables if isinstance(rows, CachedRows)]
        entries = merge(*[_run_after(*run, after) for run in self.runs], *stored, key=order_of)
        return (next(same) for _, same in groupby(entries, order_of))


def _run_after(task: int, places: list[Any], keys: list[object], after: int | str) -> Iterator[Entry]:
    is_text = isinstance(places[0], str)
    start = bisect_right(places, after) if is_text == isinstance(after, str) else 0 if is_text else len(places)
    return ((is_text, places[at], task, keys[at]) for at in range(start, len(places)))


def _stored_after(task: int, rows: CachedRows, after: object) -> Iterator[Entry]:
    while page := rows.stored.keys_after(after, rows.page_rows):
        for after, data in page:
            yield isinstance(after, str), after, task, rows.decode(data)[0]
