"""What a task gets to save itself in a checkpoint, and to restore itself from one.

    cut(Cut)                           save this moment
    confirm(number)                    that checkpoint is complete in all workers
    restore(part, rows, Restoring)     take back one record
    resume()                           all records are back
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from rainband.state.files import encode_record
from rainband.state.rows import Rows
from rainband.topology.tuples import Source, Tuple, make_tuple

ROWS_AT_ONCE = 1000

Input = tuple[int, int, tuple[object, ...]]
"""A saved tuple: stream number, emitting task, values."""


def inputs_of(tups: Iterable[Tuple]) -> list[Input]:
    return [(tup._source.number, tup._source.task, tup._values) for tup in tups]


class Cut:
    """Collects one worker's part of checkpoint `number`. Unless it is `whole`, tables save only their changes."""

    def __init__(self, number: int, whole: bool, now: float, wall: float) -> None:
        self.number = number
        self.whole = whole
        self.now = now
        self.wall = wall
        self.records: list[bytes] = []
        self.inputs: dict[int, list[Input]] = {}  # the tuples that were in flight, by receiving task
        self.positions: dict[int, bool] = {}  # see CheckpointPart.positions
        self.tables: deque[tuple[int, str, Rows]] = deque()

    def save(self, task: int, part: str, rows: list[Any]) -> None:
        self.records.append(encode_record((task, part, rows)))

    def save_unexecuted(self, task: int, tups: list[Tuple]) -> None:
        """Save tuples that `task` gets as input again after a restart."""
        if tups:
            self.inputs.setdefault(task, []).extend(inputs_of(tups))

    def save_table(self, task: int, name: str, rows: Rows) -> None:
        """Save `rows` as they are now. They are copied later, so that tuples do not have to wait for it."""
        rows.cut(self.whole)
        self.tables.append((task, name, rows))

    def copy_some(self) -> bool:
        """Copy a few rows of the tables. Returns whether there may be more."""
        while self.tables:
            task, name, rows = self.tables[0]
            columns = rows.take(ROWS_AT_ONCE)
            if columns[0]:
                self.records.append(encode_record((task, name, *columns)))
                rows.note_written(len(columns[0]), len(self.records[-1]))
                return True
            self.tables.popleft()
        return False


class Restoring(NamedTuple):
    """A start from checkpoint `number`. `seek(local_task, position, finished)` moves a spout, once it is open."""

    number: int
    now: float
    wall: float
    source: Callable[[int, int], Source]
    seek: Callable[[Any, object, bool], None]

    def tuples(self, inputs: Iterable[Input]) -> list[Tuple]:
        return [make_tuple(row, self.source(stream, task), None) for stream, task, row in inputs]
