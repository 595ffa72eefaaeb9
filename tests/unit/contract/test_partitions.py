"""A source with partitions: each has a clock of its own, and what the spout cannot decode is a dead letter."""

from __future__ import annotations

from threading import Event
from typing import Any

import pytest

from rainband import LocalCluster, ReliableSpout, State, TopologyBuilder, Tumbling, Tuple, Window, WindowedBolt

ROWS = 50


class Partitions(ReliableSpout):
    """Two partitions with the times 0 to 49, one read after the other. The last row of the second is garbage."""

    outputs = ("key", "at")
    event_time = "at"

    def __init__(self, blocking: bool, first: Any = "a", second: Any = "b") -> None:
        self.blocking = blocking
        self.first = first
        self.second = second

    def open(self, context: Any) -> None:
        self.read = {self.first: 0, self.second: 0}

    def next_tuple(self) -> None:
        name = self.first if self.read[self.first] < ROWS else self.second
        at = self.read[name]
        if at == ROWS:
            self.finish()
            return
        self.read[name] += 1
        if name == self.second and at == ROWS - 1:
            letter = ["rows", "default", ("garbage",), 0, "not a row"]
            self.emit(letter, message_id=(name, at), stream="dead_letters")
        else:
            self.emit(["k", at], message_id=(name, at), partition=name)

    def position(self) -> dict[Any, int]:
        return self.read

    def seek(self, position: dict[Any, int]) -> None:
        self.read = position


class Count(WindowedBolt):
    outputs = ("start", "count")
    window = Tumbling(10)
    lateness_s = 0
    count = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1

    def execute_window(self, window: Window) -> None:
        self.emit([window.start, self.count])


@pytest.mark.parametrize("rows", [Partitions(False), Partitions(True), Partitions(False, 0, 1), Partitions(True, 0, 1)])
def test_no_row_is_late_because_its_partition_is_read_later(rows: Partitions) -> None:
    builder = TopologyBuilder("partitions", config={"topology.checkpoint.interval.secs": 0.1})
    builder.set_spout("rows", rows)
    builder.set_bolt("count", Count()).fields_grouping("rows", ["key"])
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        for read in (40, 70):
            while len(running.emitted("rows")) < read:
                cluster.advance(0.05)
            cluster.kill_worker()
        running.wait_drained(60)
        assert set(running.emitted("rows", "dead_letters")) == {("rows", "default", ("garbage",), 0, "not a row")}
        assert running.emitted("count", "late") == []
        assert set(running.emitted("count")) == {(0, 20), (10, 20), (20, 20), (30, 20), (40, 19)}


class Unread(Partitions):
    """It knows which partitions have rows, but only while it is open."""

    def unread(self) -> list[str]:
        return [name for name, at in self.read.items() if at < ROWS]

    def close(self) -> None:
        del self.read


def test_a_closed_spout_is_not_asked_for_unread_partitions() -> None:
    builder = TopologyBuilder("unread", config={"topology.checkpoint.interval.secs": 0.1})
    builder.set_spout("rows", Unread(False))
    builder.set_bolt("count", Count()).fields_grouping("rows", ["key"])
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        while len(running.emitted("rows")) < 40:
            cluster.advance(0.05)
        running.deactivate()
        cluster.kill_worker()
        cluster.advance(5)  # the new worker does not open the spout yet
        running.activate()
        running.wait_drained(60)
        assert set(running.emitted("count")) == {(0, 20), (10, 20), (20, 20), (30, 20), (40, 19)}


class Waiting(Partitions):
    """Its first call comes back when the test wants it."""

    may_read = Event()

    def __init__(self) -> None:
        Partitions.__init__(self, True)

    def next_tuple(self) -> None:
        self.may_read.wait(30)
        Partitions.next_tuple(self)


@pytest.mark.slow
def test_a_spout_that_waits_for_its_source_has_a_position_in_the_checkpoint() -> None:
    builder = TopologyBuilder("waiting", config={"topology.checkpoint.interval.secs": 0.01})
    builder.set_spout("rows", Waiting())
    builder.set_bolt("count", Count()).fields_grouping("rows", ["key"])
    with LocalCluster() as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_running(30)
        cluster.pause(0.3)  # some checkpoints are taken
        cluster.kill_worker()
        Waiting.may_read.set()
        assert running.wait_drained(60).dead_letters == 1
