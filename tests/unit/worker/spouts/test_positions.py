"""Where a ReliableSpout goes on: with its own placement's position, or with the one that came with the assignment."""

from __future__ import annotations

from typing import Any

import msgspec

from kit.bench import Bench
from kit.parts import ReliableNumbers, Sink
from rainband.records.placement import TopologyStatus
from rainband.runtime.host.positions import MemoryPositions
from rainband.topology.builder import TopologyBuilder


def bench() -> Bench:
    builder = TopologyBuilder("positions", config={"topology.max.spout.pending": 10})
    builder.set_spout("numbers", ReliableNumbers(1000))
    builder.set_bolt("sink", Sink()).shuffle_grouping("numbers")
    return Bench(builder.create_topology(), 2, place=[0, 0], positions=True)


def test_a_restarted_worker_goes_on_where_it_was() -> None:
    made = bench()
    made.run(lambda: made.total("numbers", "acked") > 300)
    made.look()
    acked = made.total("numbers", "acked")
    made.kill(made.slots[0])
    made.start(made.slots[0])
    made.run_drained()
    assert made.total("numbers", "acked") <= 1000 - acked + 20


class Offsets(ReliableNumbers):
    """Says its position in a dict, which it goes on with."""

    def __init__(self, count: int) -> None:
        super().__init__(count)
        self.offsets = {"numbers": 0}

    def position(self) -> Any:
        self.offsets["numbers"] = super().position()
        return self.offsets

    def seek(self, position: Any) -> None:
        super().seek(position["numbers"])


def test_a_position_that_changes_later_skips_nothing() -> None:
    builder = TopologyBuilder("positions", config={"topology.max.spout.pending": 10})
    builder.set_spout("numbers", Offsets(1000))
    builder.set_bolt("sink", Sink()).shuffle_grouping("numbers")
    made = Bench(builder.create_topology(), 2, place=[0, 1], positions=True)
    made.run(lambda: made.total("numbers", "acked") > 300)
    made.look()
    acked = made.total("numbers", "acked")
    assert made.total("numbers", "pending") > 0
    made.kill(made.slots[0])
    made.start(made.slots[0])
    made.run_drained()
    assert made.total("numbers", "acked") + acked >= 1000


def test_a_spout_that_moved_goes_on_where_it_had_come_to_on_the_other_host() -> None:
    made = bench()
    made.run(lambda: made.total("numbers", "acked") > 300)
    made.apply(made.place, TopologyStatus.INACTIVE)
    made.run(lambda: made.total("numbers", "pending") == 0)
    acked = made.total("numbers", "acked")
    reached = made.beats[0].positions
    made.positions = MemoryPositions()
    made.assignment = msgspec.structs.replace(made.assign([1, 1]), positions=reached)
    made.alive[made.slots[0]].apply_assignment(made.assignment, made.clock.now())
    made.start(made.slots[1])
    made.run_drained()
    assert made.total("numbers", "acked") == 1000 - acked
