"""The components that stored topologies of earlier releases name. New ones use FileSpout and `aggregates.Count`."""

from __future__ import annotations

from collections.abc import Sequence

from rainband import ReliableSpout, State, StatefulBolt, TopologyContext, Tuple


class Lines(ReliableSpout):
    """Emits every line of every file. Its position is the next line to read, so that it survives its own worker."""

    outputs = ("line",)

    def __init__(self, files: Sequence[str]) -> None:
        self.files = tuple(files)

    def open(self, context: TopologyContext) -> None:
        self.mine = self.files[context.task_index :: len(context.tasks())]
        self.file, self.line = 0, 0
        self.lines: list[str] | None = None

    def position(self) -> tuple[int, int]:
        return self.file, self.line

    def seek(self, position: object) -> None:
        assert isinstance(position, tuple)
        self.file, self.line = position

    def next_tuple(self) -> None:
        if self.file == len(self.mine):
            self.finish()
            return
        if self.lines is None:
            with open(self.mine[self.file], encoding="utf-8", errors="replace") as source:
                self.lines = source.readlines()
        if self.line < len(self.lines):
            self.emit([self.lines[self.line]], message_id=(self.file, self.line))
            self.line += 1
        else:
            self.file, self.line, self.lines = self.file + 1, 0, None


class Count(StatefulBolt):
    """Counts each word."""

    outputs = ("word", "n")
    n = State(0)

    def execute(self, tup: Tuple) -> None:
        self.n += 1
        self.emit([*self.key, self.n])
