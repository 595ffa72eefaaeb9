"""Topologies whose sink delivers at least once. State is judged as in stateful.py, and these laws replace C7:

A1 each row that a manifest has in state is written, or in that manifest on its way to the sink
A2 no name of a batch is used again for other rows
A3 within a generation, the numbers of a writer grow
A4 in the end, the destination has each row, and the exact count of each key

The destination skips the numbers that it has passed, as a database does. So numbers that do not grow lose rows.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any
from zlib import crc32

from rainband.topology.batches import GENERATION_SPAN, Batch
from rainband.topology.context import TopologyContext
from rainband.topology.graph import Topology
from rainband.topology.tuples import Tuple
from simulation.stateful import Row, StatefulLoad, StateOracle, Store
from simulation.topologies import KEYS, Trouble


class EarlyStore(Store):
    """Some writes fail once, before or after they have taken effect, so that checkpoints find unwritten batches."""

    allows_at_least_once = True

    def prepare(self, context: TopologyContext) -> None:
        self.has_failed = ""

    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        fate = crc32(str(Batch(batch).number).encode()) % 8 if batch != self.has_failed else -1
        self.has_failed = batch
        if fate != 0:
            super().write(tups, batch)
        if fate in (0, 1):
            raise Trouble("the connection is lost")


class EarlyLoad(StatefulLoad):
    def _build(self, number: int) -> Topology:
        return super()._build(number).with_config({"topology.sink.delivery": "at-least-once"})

    def sink(self) -> Store:
        return EarlyStore()


class EarlyOracle(StateOracle):
    def __init__(self, *parts: Any) -> None:
        super().__init__(*parts)
        self.passed: dict[str, int] = {}  # by writer
        self.newest: dict[tuple[str, int], int] = {}  # by writer and generation

    def continue_from(self, before: StateOracle) -> None:
        assert isinstance(before, EarlyOracle)
        super().continue_from(before)
        self.passed, self.newest = before.passed, before.newest

    def judge_store(self, what: str, found: Counter[Row], kept: Counter[Row]) -> None:
        if lost := sorted(kept - found):
            self.wrong("A1", f"{what}: {len(lost)} rows are neither written nor saved: {lost[:5]}")

    def writes(self, batch: str, tuples: list[Any]) -> None:
        name = Batch(batch)
        if batch in self.batches:
            if self.batches[batch] != tuples:
                self.wrong("A2", f"{batch} is written again with other rows")
            return
        self.batches[batch] = tuples
        generation = name.writer, name.number // GENERATION_SPAN
        if name.number < self.newest.get(generation, 0):
            self.wrong("A3", f"{batch} comes after number {self.newest[generation]}")
        self.newest[generation] = name.number
        if name.number < self.passed.get(name.writer, 0):
            self.note(f"{batch} of a stale worker is skipped")
            return
        self.passed[name.writer] = name.number
        for row, part, key, count in tuples:
            self.stored[row, part] = 1
            self.counts[key] = count

    def unfinished(self) -> list[int]:
        """A4: also the rows of keys whose last count is not the exact one."""
        first = next(iter([*self.load.steps, "keep"]))
        rows = list(self.load.all_rows())
        exact = Counter(row % KEYS for row in rows for _ in self.load.reaching_state(first, row, 0))
        return super().unfinished() or [row for row in rows if self.counts[row % KEYS] != exact[row % KEYS]]
