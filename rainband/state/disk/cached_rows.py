"""The rows of a table of which only some are in memory."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from itertools import compress, repeat
from typing import Any, Final

from mypy_extensions import i64

from rainband.errors import StoreError
from rainband.state.backend.tables import SavedPart
from rainband.state.disk.read_ahead import NextRows, ReadAhead
from rainband.state.disk.sizes import memory_of
from rainband.state.disk.stored import RowIds, StoredTable, decode_row, text_of
from rainband.state.rows import ABSENT, Row, Rows, Saved

ROW_BYTES: Final = 160  # a Row, and its entries in the dict and the lists
PAGE_ROWS: Final = 256
SAMPLE_ROWS: Final = 100
PAGE_BYTES: Final = 1 << 20
AVERAGED_SAMPLES: Final = 128
NEAR_END: Final = 1024  # a deque is slow to reach in its middle
LARGE_ROWS_MAX: Final = 16
STRIDE: Final = 104_729  # a prime, so that samples come from everywhere


class CachedRows(Rows):
    """A row is *clean* if its mark is at most `stored_mark`: the database has it as it is, so it may be evicted.

    A clean row without a value remembers that the database has none. `clean` has the oldest rows first, so those that
    have not changed for the longest time go first. An entry counts only while its row has the mark in `clean_marks`.
    """

    def __init__(self, part: SavedPart, stored: StoredTable, ids: RowIds, is_dated: bool, next_rows: NextRows) -> None:
        Rows.__init__(self, is_dated, part.rows.content)
        self.is_cache = True
        self.part = part
        self.stored = stored
        self.ids = ids
        self.ahead = ReadAhead(stored, ids, next_rows)
        self.has_all = True  # as long as the state fits, nothing is read from disk
        self.has_sample = False
        self.stored_mark: i64 = 0
        self.storing: list[Row] = []  # confirmed, and on their way to the database
        self.storing_mark: i64 = 0
        self.clean: deque[Row] = deque()
        self.clean_marks: deque[int] = deque()
        self.shared_mark: Any = 0  # `stored_mark` as one object, or compiled code would allocate one for each row
        self.row_bytes = float(ROW_BYTES)
        self.page_rows = 1  # how many to read at once
        self.samples = 0
        self.averaged = 0  # how many of them are in `row_bytes`
        self.measured_rows = 0  # how many rows it had at the last `measure`
        self.large_key: object = ABSENT
        self.large_rows: dict[Row, float] = {}  # the sizes of that key's large rows, which are not in `row_bytes`
        self.on_loop: Callable[[Callable[[], Any]], Any] | None = None  # runs a function where the database is read
        self.pinned_mark: i64 = 0  # `stored_mark` when it was pinned
        self.unevicted = 0  # how many rows to evict when it is no longer pinned

    def missed(self, key: object, row: Row | None) -> Row | None:
        if row is not None:
            if self.is_pinned:  # the call must find the same row again, even if it has become clean meanwhile
                return row if row.mark > self.pinned_mark or row in self.added else None
            return row if row.mark > self.stored_mark else None
        if self.has_all or self.size == 0:
            return None
        if self.is_pinned and self.on_loop is not None:
            found: Row | None = self.on_loop(partial(self.read, key))
            return found
        return self.read(key)

    def read(self, key: object) -> Row | None:
        data = self.encoded(key)
        if data is not None:
            return self.adopt(self.decode(data))
        self.add_clean(key)
        return None

    def encoded(self, key: Any) -> bytes | None:
        call = self.part.call
        is_key = key is call.key or key == call.key
        if call.active and (is_key or not self.ids.is_ambiguous(key) or key[0] == call.key):
            return self.ahead.get(key, is_key, self.by_key, self.page_rows)
        data = self.ahead.single(key, False)
        # Only a call tells a key that is a pair from (key, record).
        return self.ahead.single(key, True) if data is None and self.ids.is_ambiguous(key) else data

    def decode(self, data: bytes) -> Saved:
        try:
            return decode_row(data)
        except Exception as error:  # a start from the checkpoint knows what to do with such a value
            raise self.stored.damaged(error) from error

    def adopt(self, saved: Saved) -> Row:
        """The row that was read from the database, or the newer one in memory."""
        row = self.by_key.get(saved[0])
        if row is None:
            row = self.add_clean(saved[0])
            self.part.adopt(row, saved)
        return row

    def load_sample(self) -> None:
        """For reports: load the first rows of the database if the cache has hardly any, as after a restart."""
        if self.has_all or self.has_sample or len(self.by_key) >= min(self.size, SAMPLE_ROWS):
            return
        self.has_sample = True
        with suppress(StoreError):  # the worker ends by itself if its database is damaged, and must still report
            for _, _, data in self.stored.page_from(0, SAMPLE_ROWS):
                self.adopt(self.decode(data))

    def add_clean(self, key: object) -> Row:
        row = self.by_key[key] = Row(key, self.stored_mark)
        self.clean.append(row)
        self.clean_marks.append(self.shared_mark)
        return row

    def add(self, key: object) -> Row:
        row = self.by_key.get(key)
        if row is None:
            return Rows.add(self, key)
        row.key = key  # it may be a PairKey
        if self.is_pinned:
            self.added.add(row)
        else:
            self.will_change(row)
        return row

    def pin(self) -> None:
        Rows.pin(self)
        self.pinned_mark = self.stored_mark

    def unpin(self) -> None:
        if self.unevicted > 0:
            self.evict(self.unevicted)

    def pairs(self, first: object = ABSENT) -> Iterator[Any]:
        """The database is read only as far as the caller goes. A key may come twice."""
        yield from Rows.pairs(self, first)
        prefix, group = ("(", None) if first is ABSENT else (f"({text_of(first)},", self.ids.group(first))
        for data in self.stored.with_prefix(prefix, group):
            key = self.decode(data)[0]
            row = self.by_key.get(key)
            if row is None or row.value is not ABSENT:
                yield key

    # To the database

    def take_snapshot(self, whole: bool) -> None:
        Rows.take_snapshot(self, False)  # the other rows are in earlier files

    def confirm(self) -> None:
        self.storing, self.storing_mark = self.to_copy, self.copied_mark
        Rows.confirm(self)

    def note_stored(self) -> None:
        """The database has the confirmed checkpoint now."""
        self.stored_mark = self.storing_mark
        self.ahead.forget()
        if len(self.clean) > 2 * len(self.by_key):
            are_current = [row.mark == mark for row, mark in zip(self.clean, self.clean_marks, strict=True)]
            self.clean = deque(compress(self.clean, are_current))
            self.clean_marks = deque(compress(self.clean_marks, are_current))
        self.shared_mark = self.stored_mark
        self.clean.extend(self.storing)
        self.clean_marks.extend(repeat(self.shared_mark, len(self.storing)))
        self.storing = []

    # Memory

    @property
    def unstored(self) -> int:
        """At most so many rows cannot be evicted."""
        return min(len(self.by_key), len(self.changed) + len(self.to_copy) + len(self.storing))

    def bytes_of(self, count: int) -> float:
        """The memory of so many rows, without the `large_rows`."""
        return max(0, count - len(self.large_rows)) * self.row_bytes

    def measure(self, large_bytes: float) -> None:
        """Improve the estimate of `row_bytes` by two of the recent rows. One key may have rows above `large_bytes`."""
        self.measured_rows = len(self.by_key)
        for row in list(self.large_rows):
            if row.value is ABSENT or self.by_key.get(row.key) is not row:
                del self.large_rows[row]
        if self.changed:
            self.sample(self.changed[self.samples * STRIDE % len(self.changed)], large_bytes)
        if self.clean:
            self.sample(self.clean[-1 - self.samples * STRIDE % min(NEAR_END, len(self.clean))], large_bytes)

    def sample(self, row: Row, large_bytes: float) -> None:
        self.samples += 1
        size = ROW_BYTES + memory_of(row.key) + memory_of(row.value) + self.part.memory_beside(row)
        self.large_rows.pop(row, None)
        if size <= large_bytes or not self.adds_large_row(row, size):
            self.averaged += 1
            self.row_bytes += (size - self.row_bytes) / min(AVERAGED_SAMPLES, self.averaged)
        self.page_rows = max(1, min(PAGE_ROWS, int(PAGE_BYTES / self.row_bytes)))

    def adds_large_row(self, row: Row, size: float) -> bool:
        """Set a large row apart if its key is the largest. Returns whether it is."""
        row_key: Any = row.key
        key = row_key[0] if self.ids.is_ambiguous(row_key) else row_key
        if key != self.large_key:
            if size < 2.0 * math.fsum(self.large_rows.values()):  # keys that grow together must not take turns
                return False
            self.large_key = key
            self.large_rows = {}
        if len(self.large_rows) == LARGE_ROWS_MAX:
            return False
        self.large_rows[row] = size
        return True

    def evict(self, count: int) -> None:
        """Forget up to `count` clean rows. Never during a call, which may hold on to one."""
        self.unevicted = count if self.is_pinned else 0
        if self.is_pinned:
            return
        while self.clean and count > 0:
            row = self.clean.popleft()
            if row.mark == self.clean_marks.popleft():
                count -= 1
                del self.by_key[row.key]
                if row.value is not ABSENT:
                    self.has_all = False
                    self.part.evicted(row)
