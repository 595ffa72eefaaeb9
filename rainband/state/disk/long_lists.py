"""Stores a long list in pieces, so that a call reads and changes only a few kilobytes of it.

    the row of the list     pieces 7, 8 and 9, which start at 0, 30 and 60; from 90 on: x, y, z
    the table of pieces     (key, row, 7): 30 items    (key, row, 8): 30 items    (key, row, 9): 30 items

Pieces are ordinary rows in the key group of their list. So the cache, the checkpoints and a rescaling need not know
them. Whoever decodes the files gets whole lists again: see runtime/checkpoints/pieced_lists.py.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from typing import Any, Final

from rainband.state.backend.tables import Call, SavedPart
from rainband.state.copying.values import any_shares_tuple
from rainband.state.disk.cached_rows import CachedRows
from rainband.state.disk.sizes import memory_of
from rainband.state.disk.stored import RowIds, StoredTable
from rainband.state.list_edits import AFTER_ALL
from rainband.state.rows import ABSENT, Row, Rows, Saved

SCANNED_PIECES: Final = 128  # that scans may add to the cache before the budget is next enforced
INDEX_BYTES: Final = 400  # a LongList and its empty arrays
NO_PIECE: Final[tuple[object, int, list[Any]]] = (None, 0, [])


class Pieced:
    """Marks a saved list as (Pieced, `numbers`, `starts`, `first`, `tail`). See `LongList`.

    Stored pickles name this class, so it must stay here.
    """


def is_pieced(content: object) -> bool:
    """Whether the content of a saved row is a list with pieces."""
    return type(content) is tuple and len(content) == 5 and content[0] is Pieced


class Pieces(SavedPart):
    """The pieces of the lists of one table. A piece is replaced, but never changed in place."""

    def __init__(self, call: Call, list_ids: RowIds, stored: StoredTable) -> None:
        SavedPart.__init__(self, call, Rows())
        ids = RowIds(list_ids.homes, False, False, True)  # as with timers, the key comes first
        self.cache = CachedRows(self, stored, ids, False, lambda row, limit: [])
        self.rows = self.cache
        self.list_ids = list_ids
        self.piece_bytes = 0
        self.piece_items = AFTER_ALL
        self.latest = NO_PIECE  # the list that was read last, and the number and the items of that piece
        self.is_viewed = False  # user code has one of the lists

    def begin_cutting(self, piece_bytes: int) -> None:
        """From now on, cut each long list when it changes."""
        self.piece_bytes = piece_bytes
        self.piece_items = 1

    def adopt(self, row: Row, saved: Saved) -> None:
        row.value = saved[1]

    def due_at(self, saved: Saved) -> object:
        return None  # a piece expires with its list

    def get(self, key: object, is_scan: bool) -> list[Any]:
        """Return the items of a piece. A long scan bypasses the cache, which would otherwise outgrow the budget."""
        cache = self.cache
        has_room = len(cache.by_key) < cache.measured_rows + SCANNED_PIECES
        if has_room or cache.is_pinned or key in cache.by_key or not (is_scan or self.is_viewed):
            items = cache.get(key)
        elif (data := cache.encoded(key)) is not None:
            saved = cache.decode(data)
            items = saved[1]
            if self.is_viewed and any_shares_tuple(items):  # see `LongList.save_read_tuples`
                cache.adopt(saved)
        else:
            items = ABSENT
        if not isinstance(items, list):
            raise cache.stored.damaged(ValueError("a piece of a long list is missing"))
        return items

    def put(self, key: object, items: list[Any], exists: bool) -> None:
        """Replace a piece without reading it. A piece without items is deleted."""
        self.latest = NO_PIECE
        row = self.rows.add(key)
        self.rows.will_change(row)
        row.value = items if exists else ABSENT  # so that the rows are counted correctly
        self.rows.put(row, items or ABSENT)

    def is_long(self, items: list[Any]) -> bool:
        if len(items) > self.piece_items:
            self.piece_items = 1 + int(self.piece_bytes * len(items) / memory_of(items))
        return len(items) > self.piece_items


class LongList:
    """The value of a row whose list has pieces. Indexes and slices work as they do for a list.

    `starts` has the position of each piece, and then that of the `tail`. The list begins at the position `first`,
    within its first piece. So dropping the oldest items neither reads nor rewrites a piece.
    """

    def __init__(
        self, pieces: Pieces, row_key: Any, numbers: list[int], starts: list[int], first: int, tail: list[Any]
    ) -> None:
        self.pieces = pieces
        self.row_key = row_key
        self.key: object = row_key[0] if pieces.list_ids.is_ambiguous(row_key) else row_key
        self.numbers = array("q", numbers)
        self.starts = array("q", starts)
        self.first = first
        self.tail = tail
        self.last_number = max(numbers, default=0)

    def saved(self) -> object:
        return Pieced, self.numbers.tolist(), self.starts.tolist(), self.first, self.tail.copy()

    def _memory_bytes(self) -> float:
        return INDEX_BYTES + 16 * len(self.starts) + memory_of(self.tail)

    def piece_key(self, number: int) -> object:
        return self.key, self.row_key, number

    # Reading

    def piece(self, index: int, is_scan: bool) -> list[Any]:
        if index == len(self.numbers):
            return self.tail
        number: int = self.numbers[index]
        owner, latest_number, items = self.pieces.latest
        if owner is not self or latest_number != number:
            items = self.pieces.get(self.piece_key(number), is_scan)
            self.pieces.latest = (self, number, items)
        return items

    def __len__(self) -> int:
        tail_start: int = self.starts[-1]
        return tail_start - self.first + len(self.tail)

    def __getitem__(self, index: Any) -> Any:
        if type(index) is slice:
            start, end, step = index.indices(len(self))
            return self.between(self.first + start, self.first + end) if step == 1 else self.copy()[index]
        position: int = self.first + (index if index >= 0 else index + len(self))
        if position < self.first:
            raise IndexError("list index out of range")
        piece_index = bisect_right(self.starts, position) - 1
        return self.piece(piece_index, False)[position - self.starts[piece_index]]

    def copy(self) -> list[Any]:
        return self.between(self.first, self.first + len(self))

    def between(self, start: int, end: int) -> list[Any]:
        """Return the items from one position up to another."""
        items: list[Any] = []
        for index in self.indexes_between(start, end):
            offset: int = self.starts[index]
            items += self.piece(index, True)[max(0, start - offset) : end - offset]
        return items

    def indexes_between(self, start: int, end: int) -> range:
        return range(bisect_right(self.starts, start) - 1, bisect_left(self.starts, end) if start < end else -1)

    def first_where(self, test: Callable[[Any], bool]) -> int:
        """Bisect, but inwards from both ends, because the middle of the list is rarely in memory."""
        low = 0
        high = len(self)
        step = 1
        from_end = True
        while low < high:
            middle = (low + high) // 2
            index = max(middle, high - step) if from_end else min(middle, low + step - 1)
            if test(self[index]):
                high = index
            else:
                low = index + 1
            from_end = not from_end
            if from_end:
                step *= 2
        return low

    # Changing

    def replace(self, start: int, end: int, items: list[Any]) -> None:
        """`self[start:end] = items`. It reads at most two pieces. Call `cut_tail` afterwards."""
        start, end, _ = slice(start, end).indices(len(self))
        end = self.first + max(start, end)
        start += self.first
        starts = self.starts
        tail_start: int = starts[-1]
        if start >= tail_start:
            self.tail[start - tail_start : end - tail_start] = items
            return
        if end > tail_start:
            self.tail[: end - tail_start] = items
            end = tail_start
            items = []
        if start == self.first and not items:
            self.drop_before(end)
            return
        low = bisect_right(starts, start) - 1
        high = max(low + 1, bisect_left(starts, end))
        before = self.between(max(self.first, starts[low]), start)
        self.rewrite(low, high, before + items + self.between(end, starts[high]))

    def drop_before(self, position: int) -> None:
        count = bisect_right(self.starts, position) - 1
        for number in self.numbers[:count]:
            self.pieces.put(self.piece_key(number), [], True)
        del self.numbers[:count]
        del self.starts[:count]
        self.first = position

    def rewrite(self, low: int, high: int, items: list[Any]) -> None:
        """Replace the pieces with the indexes from `low` up to `high` by new ones with these items."""
        starts = self.starts
        origin: int = max(self.first, starts[low])
        growth: int = len(items) - (starts[high] - origin)
        if growth and low < len(starts) - high:  # move the side that has fewer pieces
            self.move(0, low, -growth)
            origin -= growth
            self.first -= growth
        elif growth:
            self.move(high, len(starts), growth)
        count = max(1, len(items) // self.pieces.piece_items) if items else 0
        old_numbers: list[int] = self.numbers[low:high].tolist()
        numbers = old_numbers[:count]
        while len(numbers) < count:
            self.last_number += 1
            numbers.append(self.last_number)
        cuts = [len(items) * index // count for index in range(count)]
        for index, number in enumerate(numbers):
            piece = items[cuts[index] : len(items) * (index + 1) // count]
            self.pieces.put(self.piece_key(number), piece, index < len(old_numbers))
        for number in old_numbers[count:]:
            self.pieces.put(self.piece_key(number), [], True)
        starts[low:high] = array("q", [origin + cut for cut in cuts])
        self.numbers[low:high] = array("q", numbers)

    def move(self, low: int, high: int, distance: int) -> None:
        for index in range(low, high):
            self.starts[index] += distance

    def cut_tail(self) -> object:
        """Turn a long tail into pieces, and return the value for the row: a plain list, if no piece is left."""
        if self.pieces.is_long(self.tail):
            size = self.pieces.piece_items
            count = (len(self.tail) - 1) // size * size  # the last item is often read
            self.rewrite(len(self.numbers), len(self.numbers), self.tail[:count])
            del self.tail[:count]
        return self if self.numbers else self.tail or ABSENT

    def save_read_tuples(self, ranges: Iterable[tuple[int, int]], copy: list[Any] | None) -> None:
        """Save the pieces again in which a call has got tuples that it may have changed in place.

        Such pieces are still cached, unless the call was async. Then it has worked on a `copy` of the list.
        """
        indexes: set[int] = set()
        for low, high in ranges:
            indexes.update(self.indexes_between(self.first + low, self.first + high))
        for index in sorted(indexes - {len(self.numbers)}):
            key = self.piece_key(self.numbers[index])
            if copy is not None and len(copy) == len(self):
                start: int = self.starts[index] - self.first
                items = copy[max(0, start) : self.starts[index + 1] - self.first]
                if any_shares_tuple(items):
                    self.pieces.put(key, [None] * -start + items, True)  # None for each item that has been dropped
            elif (row := self.pieces.rows.by_key.get(key)) is not None and any_shares_tuple(row.value):
                self.pieces.rows.will_change(row)
