"""Saves a long list as a series of edits, so that a checkpoint writes only the items that have changed.

    checkpoint 7    list 3, from edit 0    [0:] = a, b, ... z
    checkpoint 8    list 3, from edit 1    [0:2] = nothing; [24:] = A, B

The first edit has the whole list. Each checkpoint repeats the edits that no confirmed checkpoint has, and a reader
skips those that it has already applied. So it does not matter whether the files include an abandoned checkpoint.
"""

from __future__ import annotations

from typing import Any, Final

from rainband.state.rows import Row, Rows
from rainband.state.values import any_shares_tuple

LONG_FROM: Final = 32  # items; a shorter list is as cheap to save whole
AFTER_ALL: Final = 1 << 60

ListEdit = tuple[int, int, list[Any]]
"""`row[start:end] = items`."""


class Edited:
    """Marks a saved list as edits: (Edited, the number of the list, the number of the first edit, the edits).

    Stored pickles name this class, so it must stay here.
    """


def is_edited(content: object) -> bool:
    """Whether the content of a saved row consists of edits."""
    return type(content) is tuple and len(content) == 4 and content[0] is Edited


def has_edited(saved_rows: list[Any]) -> bool:
    for saved in saved_rows:  # compiled, a loop is faster than `any`
        if type(saved) is tuple and len(saved) > 1 and is_edited(saved[1]):
            return True
    return False


class EditLog:
    """The edits of one long list that no confirmed checkpoint has.

    They cover only the first `covered` items. All later ones are saved as they are, so appending needs no entry.
    """

    def __init__(self, number: int) -> None:
        self.number = number
        self.covered = 0
        self.edits: list[ListEdit] = []
        self.dropped = 0  # items at the start, since the last of the `edits`
        self.first_edit = 0  # the number of `edits[0]`
        self.saved_edits = 0  # how many of them the latest snapshot has
        self.saved_length = 0  # of the list in that snapshot
        self.unsaved_size = 0  # the edits since then, plus their items

    def add(self, start: int, end: int, items: list[Any]) -> None:
        if end >= self.covered:
            self.covered = min(self.covered, start)
        elif start == 0 and not items:
            self.dropped += end
            self.covered -= end
        elif start < end or items:
            self.log_dropped()
            self.edits.append((start, end, items.copy()))
            self.covered += len(items) - (end - start)
            self.unsaved_size += 1 + len(items)

    def log_dropped(self) -> None:
        if self.dropped:
            self.edits.append((0, self.dropped, []))
            self.dropped = 0

    def add_rewrite(self, before: list[Any], after: list[Any]) -> None:
        """The whole list is replaced. Find the run of old items with which it still begins."""
        dropped = 0
        while dropped < len(before) and before[dropped] is not after[0]:
            dropped += 1
        kept = 0
        while dropped + kept < len(before) and kept < len(after) and before[dropped + kept] is after[kept]:
            kept += 1
        self.add(dropped + kept, AFTER_ALL, [])
        self.add(0, dropped, [])

    def confirm(self) -> None:
        del self.edits[: self.saved_edits]
        self.first_edit += self.saved_edits
        self.saved_edits = 0


class EditedRows(Rows):
    """Rows of lists, of which the long ones are saved as edits. Call `will_edit` after `will_change`."""

    def __init__(self, is_dated: bool) -> None:
        Rows.__init__(self, is_dated, self.copy_list)
        self.logs: dict[Row, EditLog] = {}
        self.saved_logs: list[EditLog] = []  # those in the latest snapshot
        self.lists_numbered = 0
        self.has_mutable_tuples = False  # a checkpoint has saved an item for which `shares_tuple` is true
        self.rows_unwritten = 0.0  # see `note_written`

    def will_edit(self, row: Row, start: int, end: int, items: list[Any]) -> None:
        """Note that `items` are about to replace those from `start` up to `end`."""
        log = self.logs.get(row)
        if log is None:
            return
        before = row.value
        assert isinstance(before, list)
        if start == 0 and end >= len(before) and items:
            log.add_rewrite(before, items)
        elif 0 <= start <= end:
            log.add(start, end, items)
        else:  # a position from the end would mean another item to a reader
            log.add(0, AFTER_ALL, items)
        self.drop_long_log(row, log)

    def note_read(self, row: Row, start: int, end: int) -> None:
        """A call has got these items. If it may have changed tuples in them, they are saved again with the list."""
        log, items = self.logs.get(row), row.value
        assert isinstance(items, list)
        if log is not None and start < log.covered:
            read = items[start:end]
            if any_shares_tuple(read):
                log.add(start, start + len(read), read)
                self.drop_long_log(row, log)

    def note_positions_read(self, row: Row, positions: list[int]) -> None:
        """`note_read` for each run of neighbouring positions."""
        start = end = positions[0]
        for position in positions:
            if not start - 1 <= position <= end:
                self.note_read(row, start, end)
                start = end = position
            start = min(start, position)
            end = max(end, position + 1)
        self.note_read(row, start, end)

    def drop_long_log(self, row: Row, log: EditLog) -> None:
        if 2 * log.unsaved_size >= log.covered:  # saving the whole list costs little more
            del self.logs[row]

    def copy_list(self, row: Row) -> object:
        items = row.value
        assert isinstance(items, list)
        log = self.logs.get(row)
        if len(items) < LONG_FROM:
            if log is not None:
                del self.logs[row]
            return items.copy()
        # Edits pile up while checkpoints fail.
        if log is None or (log.edits and sum([1 + len(edit[2]) for edit in log.edits]) > log.covered):
            self.lists_numbered += 1
            log = self.logs[row] = EditLog(self.lists_numbered)
        else:
            self.rows_unwritten += min(1.0, log.covered / log.saved_length)
        log.log_dropped()
        log.edits.append((log.covered, AFTER_ALL, items[log.covered :]))
        if not self.has_mutable_tuples:
            self.has_mutable_tuples = any(any_shares_tuple(edit[2]) for edit in log.edits)
        log.covered = log.saved_length = len(items)
        log.saved_edits = len(log.edits)
        log.unsaved_size = 0
        self.saved_logs.append(log)
        return Edited, log.number, log.first_edit, log.edits.copy()

    def take_snapshot(self, whole: bool) -> None:
        Rows.take_snapshot(self, whole)
        self.saved_logs = []
        if whole:
            self.logs.clear()

    def confirm(self) -> None:
        Rows.confirm(self)
        for log in self.saved_logs:
            log.confirm()
        self.saved_logs = []

    def note_written(self, rows: int, size: int) -> None:
        """Edits count only as the share of their list that they replace, so that estimates apply to whole lists."""
        unwritten = min(rows, round(self.rows_unwritten))
        self.rows_unwritten -= unwritten
        Rows.note_written(self, rows - unwritten, size)
