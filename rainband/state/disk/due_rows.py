"""Finds the timers that fire next, and the rows that expire, when most of them are in the database."""

from __future__ import annotations

import heapq
from typing import Any, Final

from rainband.state.disk.cached_rows import CachedRows
from rainband.state.disk.stored import BEFORE_ALL, Position
from rainband.state.rows import ABSENT, Row
from rainband.state.tables import FOREVER, Table
from rainband.state.timers import COMPACT_ABOVE, TimerQueue, items_below

PAGE_ROWS: Final = 256
UNDATED: Final[Position] = (FOREVER, -1.0, 0)


class StoredTimerQueue(TimerQueue):
    """Each timer is in `heap`, or in the database after `position`. Its row tells whether it is still set.

    An entry is ((time, number), serial, (key, name)). The serial keeps keys from being compared.
    """

    def __init__(self, rows: CachedRows) -> None:
        self.rows = rows
        self.heap: list[Any] = []
        self.serial = 0
        self.compact_above = COMPACT_ABOVE
        self.position = BEFORE_ALL
        self.has_read_all = False
        self.taken: set[object] = set()  # they stay in their rows until their calls have succeeded

    def changed(self, row: Row) -> None:
        self.taken.discard(row.key)
        if isinstance(row.value, tuple):
            row.changed_at = float(row.value[1])  # so that its number is saved with it
            self.push(row)
            if len(self.heap) > self.compact_above:
                self.rewind()

    def push(self, row: Row) -> None:
        self.serial += 1
        heapq.heappush(self.heap, (row.value, self.serial, row.key))

    def rewind(self) -> None:
        """Forget all timers but those that the database lacks, and read it from its beginning again."""
        kept = {}
        for entry in self.heap:
            row = self.rows.by_key.get(entry[2])
            if row is not None and row.mark > self.rows.stored_mark and row.value == entry[0]:
                kept[entry[2]] = entry
        self.heap = sorted(kept.values())
        self.compact_above = 16 * PAGE_ROWS + 2 * self.rows.unstored
        self.position, self.has_read_all = BEFORE_ALL, False

    def is_set(self, place: object, value: object) -> bool:
        return self.rows.get(place) == value and place not in self.taken

    def next_at(self) -> float:
        while True:
            if not self.has_read_all and (not self.heap or self.heap[0][0] > (self.position[0], self.position[1])):
                self.read_page()
            elif not self.heap:
                return FOREVER
            elif self.is_set(self.heap[0][2], self.heap[0][0]):
                at: float = self.heap[0][0][0]
                return at
            else:
                heapq.heappop(self.heap)

    def read_page(self) -> None:
        page = self.rows.stored.due_after(self.position, FOREVER, PAGE_ROWS)
        self.has_read_all = len(page) < PAGE_ROWS
        for at, rank, number, data in page:
            self.position = (at, rank, number)
            row = self.rows.adopt(self.rows.decode(data))
            if row.mark <= self.rows.stored_mark and row.value is not ABSENT:
                self.push(row)

    def take(self) -> Row:
        place = heapq.heappop(self.heap)[2]
        self.taken.add(place)
        return self.rows.row(place)

    def last_before(self, clock: float) -> float:
        times = [entry[0][0] for entry in items_below(self.heap, ((clock,),)) if self.is_set(entry[2], entry[0])]
        for data in self.rows.stored.due_before(clock):
            saved = self.rows.decode(data)
            if self.is_set(saved[0], saved[1:]):
                times.append(saved[1])
                break
        last: float = max(times)
        return last


class Expiry:
    """Deletes the expired rows of a table with a time to live. That goes through the cache, so checkpoints see it."""

    def __init__(self, table: Table, rows: CachedRows) -> None:
        self.table = table
        self.rows = rows
        self.dated = BEFORE_ALL
        self.undated = UNDATED
        self.done_until = -FOREVER

    def rewind(self) -> None:
        """The database has changed."""
        self.dated, self.undated, self.done_until = BEFORE_ALL, UNDATED, -FOREVER

    def expire_some(self) -> bool:
        """Returns whether there may be more."""
        clock, stored = self.table.expiry_clock, self.rows.stored
        if clock <= self.done_until:
            return False
        page = stored.due_after(self.dated, clock - 2.0 * self.table.ttl_s, PAGE_ROWS)
        if page:
            self.dated = page[-1][:3]
        elif page := stored.due_after(self.undated, FOREVER, PAGE_ROWS):
            self.undated = page[-1][:3]
        else:
            self.done_until = clock
        for found in page:
            self.table.expire_row(self.rows.adopt(self.rows.decode(found[3])))
        return len(page) > 0
