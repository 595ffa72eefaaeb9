"""Lets a bolt give its results to a sink in the same worker all at once, when its turn ends.

    bolt's turn | the sink gathers the bare rows of that turn | the next task's turn

No other task runs in between, and no snapshot is taken. So such a row needs no `Tuple`, no place in the inbox and no
hold on its tree. Once a row has to go to the inbox, all later ones of the turn follow it, which keeps their order.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from mypy_extensions import i64

from rainband.acker.tree import Tree
from rainband.topology.tuples import Source

if TYPE_CHECKING:
    from rainband.worker.flow.run_queue import RunQueue


class HandOver:
    """The `rows` from one `source` that a task is being given in the current turn of another.

    The rows from `starts[n]` on belong to the tree `anchors[n]`.
    """

    def __init__(self, run_queue: RunQueue, room: i64) -> None:
        self.run_queue = run_queue
        self.room: i64 = room
        self.source: Source | None = None
        self.rows: list[tuple[object, ...]] = []
        self.anchors: list[Tree | None] = []
        self.starts: list[int] = []
        self.anchor: Tree | None = None  # the last of `anchors`
        self.rows_given: i64 = 0  # in all turns. Only this shows that hand-overs take place

    def is_ready(self) -> bool:
        """Whether the receiving task could take rows now, and has no older ones to take first."""
        raise NotImplementedError

    def give(self, source: Source, begin: float) -> float:
        """Let the receiving task take the `rows`, starting at the time `begin`. Returns when it has done so."""
        raise NotImplementedError

    def has_room_for(self, source: Source) -> bool:
        """Whether it takes another row of this source. The first row of a turn decides the source."""
        if self.source is None and self.run_queue.is_in_bolt_turn and self.is_ready():
            self.source = source
            self.run_queue.hand_overs.append(self)
        return source is self.source and len(self.rows) < self.room

    def add(self, row: tuple[object, ...], anchor: Tree | None) -> None:
        if anchor is not self.anchor or len(self.starts) == 0:
            self.anchor = anchor
            self.anchors.append(anchor)
            self.starts.append(len(self.rows))
        self.rows.append(row)

    def take_back(self) -> str:
        """Remove the newest row, because its call has raised. Returns the stream that it was on."""
        assert self.source is not None
        self.rows.pop()
        if self.starts[-1] == len(self.rows):
            self.starts.pop()
            self.anchors.pop()
            self.anchor = self.anchors[-1] if self.anchors else None
        return self.source.stream

    def finish(self, begin: float) -> float:
        """Give the rows to their task, because the turn has ended at `begin`. Returns when that is done."""
        source = self.source
        assert source is not None
        end = self.give(source, begin) if self.rows else begin
        self.rows_given += len(self.rows)
        self.source = self.anchor = None
        self.rows, self.anchors, self.starts = [], [], []
        return end
