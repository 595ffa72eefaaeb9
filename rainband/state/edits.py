"""Saves a large collection as a series of edits, so that a checkpoint writes only what has changed in it.

    checkpoint 7    series 3, from edit 0    [0:] = a, b, ... z
    checkpoint 8    series 3, from edit 1    [0:2] = nothing; [24:] = A, B

The first edit has the whole collection. Each checkpoint repeats the edits that no confirmed checkpoint has, and a
reader skips those that it has already applied. So it does not matter whether the files include an abandoned checkpoint.
"""

from __future__ import annotations

from typing import Any

from rainband.state.rows import Row, Rows


class EditsMark:
    """Marks a saved row as edits: (a subclass, the number of the series, the number of the first edit, the edits)."""


def is_edited(content: Any) -> bool:
    """Whether the content of a saved row consists of edits."""
    mark = content[0] if type(content) is tuple and len(content) == 4 else None
    return type(mark) is type and issubclass(mark, EditsMark)


def has_edited(saved_rows: list[Any]) -> bool:
    for saved in saved_rows:  # compiled, a loop is faster than `any`
        if type(saved) is tuple and len(saved) > 1 and is_edited(saved[1]):
            return True
    return False


class EditLog:
    """The edits of one collection that no confirmed checkpoint has."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.edits: list[Any] = []
        self.first_edit = 0  # the number of `edits[0]`
        self.saved_edits = 0  # how many of them the latest snapshot has
        self.saved_length = 0  # of the collection in that snapshot

    def confirm(self) -> None:
        del self.edits[: self.saved_edits]
        self.first_edit += self.saved_edits
        self.saved_edits = 0


class EditedRows(Rows):
    """Rows of collections, of which the large ones are saved as edits. A row without a log is saved whole."""

    def __init__(self, is_dated: bool) -> None:
        Rows.__init__(self, is_dated, self.copy_row)
        self.logs: dict[Row, Any] = {}
        self.saved_logs: list[EditLog] = []  # those in the latest snapshot
        self.series_count = 0
        self.has_mutable_tuples = False  # a checkpoint has saved an item for which `shares_tuple` is true
        self.rows_unwritten = 0.0  # see `note_written`

    def copy_row(self, row: Row) -> object:
        raise NotImplementedError

    def save_log(self, mark: type[EditsMark], log: EditLog, length: int) -> object:
        """Add a log to the snapshot, and return the content of its row."""
        log.saved_length = length
        log.saved_edits = len(log.edits)
        self.saved_logs.append(log)
        return mark, log.number, log.first_edit, log.edits.copy()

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
        """Edits count only as the share of their row that they replace, so that estimates apply to whole rows."""
        unwritten = min(rows, round(self.rows_unwritten))
        self.rows_unwritten -= unwritten
        Rows.note_written(self, rows - unwritten, size)
