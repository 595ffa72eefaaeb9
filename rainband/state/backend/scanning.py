"""Finds the keys of tables page by page, while calls keep changing them.

All tasks use one order, that of the ids of rows, which is also that of the database. So the place of the last key is
all that a client needs to continue, even in another worker after a restart or a deploy.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from heapq import merge
from itertools import groupby
from operator import itemgetter

from rainband.errors import Refused
from rainband.state.disk.cached_rows import CachedRows
from rainband.state.disk.stored import RowIds, stored_key
from rainband.state.key_group_sets import group_count
from rainband.state.rows import ABSENT, Rows
from rainband.topology.plan import ComponentPlan

FIRST_PLACE = ""  # before that of any key
RUN_KEYS = 10_000  # sorted at once, which keeps the worker's loop for some milliseconds

Entry = tuple[str, int, object]
"""The place, the task, and the key of a row."""
TaskRows = Sequence[tuple[int, Rows]]
order_of = itemgetter(0)


class KeyIndex:
    """The keys that the rows had in memory when it was made, in sorted runs. Other keys were in the database then."""

    def __init__(self, tables: TaskRows, component: ComponentPlan) -> None:
        self.groups = group_count(component)
        self.ids = RowIds(list(range(self.groups)), component.has_records, len(component.key_fields) == 1, False)
        self.unsorted = [(task, list(rows.by_key.values())) for task, rows in tables if rows.by_key]
        self.runs: list[tuple[int, list[str], list[object]]] = []

    def sort_some(self) -> bool:
        """Returns whether all keys are sorted."""
        left = RUN_KEYS
        while self.unsorted and left > 0:
            task, rows = self.unsorted[-1]
            some, rows[-left:] = rows[-left:], []
            left -= len(some)
            keys = [(row.key, stored_key(row.key)) for row in some if row.value is not ABSENT]
            by_place = {self._place(self.ids.of_row(key, stored, False), stored): key for key, stored in keys}
            places = sorted(by_place)
            self.runs.append((task, places, list(map(by_place.__getitem__, places))))
            if not rows:
                self.unsorted.pop()
        return not self.unsorted

    def entries_after(self, tables: TaskRows, after: str) -> Iterator[Entry]:
        """Each key behind that place once, from memory and from the database. Some may have no value any more."""
        if after and not after.startswith(f"{self.groups} "):
            raise Refused("the key order has changed since the scan began", "Start the scan again")
        stored = [self._stored_after(task, rows, after) for task, rows in tables if isinstance(rows, CachedRows)]
        entries = merge(*[_run_after(*run, after) for run in self.runs], *stored, key=order_of)
        return (next(same) for _, same in groupby(entries, order_of))

    def _place(self, row_id: int, stored: object) -> str:
        return f"{self.groups} {row_id:016x} {stored}"

    def _stored_after(self, task: int, rows: CachedRows, after: str) -> Iterator[Entry]:
        start = int(after.split(" ")[1], 16) if after else 0
        while page := rows.stored.page_from(start, rows.page_rows):
            start = page[-1][0] + 1
            for place, data in sorted([(self._place(row_id, stored), data) for row_id, stored, data in page]):
                if place > after:
                    yield place, task, rows.decode(data)[0]


def _run_after(task: int, places: list[str], keys: list[object], after: str) -> Iterator[Entry]:
    return ((places[at], task, keys[at]) for at in range(bisect_right(places, after), len(places)))
