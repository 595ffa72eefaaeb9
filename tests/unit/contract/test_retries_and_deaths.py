"""Work that waits for a retry, or for the end, survives a restart: it is neither lost, nor late, nor done twice."""

from __future__ import annotations

from pathlib import Path
from typing import Any, ClassVar

import pytest

from rainband import (
    LocalCluster,
    ReliableSpout,
    State,
    StatefulBolt,
    TopologyBuilder,
    TopologyContext,
    Tumbling,
    Tuple,
    Window,
    WindowedBolt,
    complete_topology,
)


class WithoutPosition(ReliableSpout):
    """One row for each second, in turn for three keys."""

    outputs = ("key", "at")
    event_time = "at"

    def __init__(self, rows: int) -> None:
        self.rows = rows

    def open(self, context: TopologyContext) -> None:
        self.next = 0

    def next_tuple(self) -> None:
        if self.next >= self.rows:
            self.finish()
            return
        self.emit([f"k{self.next % 3}", self.next], message_id=self.next)
        self.next += 1


class Seconds(WithoutPosition):
    def position(self) -> int:
        return self.next

    def seek(self, position: int) -> None:
        self.next = position


class Service:
    """Refuses the key k1 from second 40 on, until it is back."""

    is_back: ClassVar = True

    @classmethod
    def ask(cls, key: tuple[object, ...], at: float) -> None:
        if not cls.is_back and key == ("k1",) and at >= 40:
            raise ConnectionError("away")


class Windows(WindowedBolt):
    outputs = ("key", "start", "rows")
    window = Tumbling(50)
    lateness_s = 0

    def execute_window(self, window: Window) -> None:
        Service.ask(self.key, window.end)
        self.emit([*self.key, window.start, len(window.tuples)])


class InOrder(StatefulBolt):
    outputs = ("key", "at", "count")
    in_order = True
    lateness_s = 5
    count = State(0)

    def execute(self, tup: Tuple) -> None:
        Service.ask(self.key, tup.time)
        self.count += 1
        self.emit([*self.key, tup["at"], self.count])


class WithTimers(StatefulBolt):
    outputs = ("key", "at", "name")
    lateness_s = 5

    def execute(self, tup: Tuple) -> None:
        self.set_timer(tup.time + 1, str(tup["at"]))

    def on_timer(self, at: float, name: str) -> None:
        Service.ask(self.key, at)
        self.emit([*self.key, at, name])


class Rows(StatefulBolt):
    rows = State[list[Any]]([])

    def execute(self, tup: Tuple) -> None:
        self.rows.append(tup.values)


def topology(bolt: StatefulBolt, rows: int = 200) -> Any:
    builder = TopologyBuilder("retries")
    builder.set_spout("seconds", Seconds(rows))
    builder.set_bolt("bolt", bolt).fields_grouping("seconds", ["key"])
    builder.set_bolt("rows", Rows()).global_grouping("bolt")
    builder.set_bolt("late", Rows()).global_grouping("bolt", stream="late")
    return builder.create_topology()


@pytest.mark.slow
@pytest.mark.parametrize("kind", [Windows, InOrder, WithTimers])
def test_what_waits_for_a_retry_when_its_worker_dies_is_neither_lost_nor_late(
    kind: type[StatefulBolt], monkeypatch: pytest.MonkeyPatch
) -> None:
    found = []
    for is_back in (True, False):
        monkeypatch.setattr(Service, "is_back", is_back)
        bolt = kind()
        bolt.max_retries = 1000
        with LocalCluster(virtual_clock=True) as cluster:
            running = cluster.submit(topology(bolt))
            for _ in range(2):
                cluster.advance(3.3)
                cluster.kill_worker("bolt")
            cluster.advance(3)
            monkeypatch.setattr(Service, "is_back", True)
            running.wait_drained(60)
            assert running.state("late") == {}
            found.append(sorted(running.state("rows")["rows"]))
    assert found[0] == found[1]


class Silent(StatefulBolt):
    """Keys that are silent for 50 s. The first call for second 45 fails."""

    outputs = ("key", "since")
    in_order = True
    lateness_s = 0

    def prepare(self, context: TopologyContext) -> None:
        self.has_failed = False

    def execute(self, tup: Tuple) -> None:
        if tup["at"] == 45 and not self.has_failed:
            self.has_failed = True
            raise ConnectionError("away for a moment")
        self.set_timer(tup.time + 50)

    def on_timer(self, at: float, name: str) -> None:
        self.emit([*self.key, at - 50])


class AllAtOnce(Seconds):
    """Emits everything in one call, so that the clock has passed all rows before the first retry."""

    def next_tuple(self) -> None:
        for at in (0, 45, 300):
            self.emit(["k0", at], message_id=at)
        self.finish()


def test_a_timer_that_waits_behind_a_retry_can_still_be_moved() -> None:
    builder = TopologyBuilder("silent")
    builder.set_spout("rows", AllAtOnce(0))
    builder.set_bolt("silent", Silent()).fields_grouping("rows", ["key"])
    done = complete_topology(builder.create_topology())
    assert done.emitted("silent") == [("k0", 45), ("k0", 300)]


@pytest.mark.slow
@pytest.mark.parametrize("kind", [Windows, InOrder, WithTimers])
def test_a_finished_topology_continues_with_the_rows_that_came_since(kind: type[StatefulBolt], tmp_path: Path) -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology(kind(), 100))
        running.wait_drained(60)
        running.kill(savepoint=tmp_path / "finished")
        running = cluster.submit(topology(kind(), 200), start_from=tmp_path / "finished")
        running.wait_drained(60)
        assert running.state("late") == {}
        continued = sorted(running.state("rows")["rows"])
        running.kill()
        running = cluster.submit(topology(kind(), 200))
        running.wait_drained(60)
        assert sorted(running.state("rows")["rows"]) == continued


@pytest.mark.slow
def test_rows_that_a_finished_spout_repeats_are_not_late() -> None:
    builder = TopologyBuilder("repeats", config={"topology.workers": 3})
    builder.set_spout("seconds", WithoutPosition(200))
    builder.set_bolt("bolt", Windows()).fields_grouping("seconds", ["key"])
    builder.set_bolt("late", Rows()).global_grouping("bolt", stream="late")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology(), config={"topology.checkpoint.interval.secs": 5})
        cluster.advance(2)  # the spout has finished, and no checkpoint covers its rows
        cluster.kill_worker("bolt")
        running.wait_drained(60)
        assert running.state("late") == {}


class Reminders(StatefulBolt):
    """Reminds of each row after 8 s. The first calls for the seconds 10 and 12 fail."""

    outputs = ("key", "at")
    in_order = True
    lateness_s = 0

    def prepare(self, context: TopologyContext) -> None:
        self.raised: set[int] = set()

    def execute(self, tup: Tuple) -> None:
        self.set_timer(tup.time + 8, str(tup["at"]))
        if tup["at"] in (10, 12) and tup["at"] not in self.raised:
            self.raised.add(tup["at"])
            raise ConnectionError("away for a moment")

    def on_timer(self, at: float, name: str) -> None:
        self.emit([*self.key, at])


class Bursts(Seconds):
    """Three rows in one call, and a much later one."""

    def next_tuple(self) -> None:
        for at in (10, 12, 14, 300):
            self.emit(["k0", at], message_id=at)
        self.finish()


class PerTen(WindowedBolt):
    outputs = ("key", "start", "rows")
    window = Tumbling(10)
    lateness_s = 0

    def execute_window(self, window: Window) -> None:
        self.emit([*self.key, window.start, len(window.tuples)])


def test_a_timer_that_waits_for_two_retries_is_not_late_downstream() -> None:
    builder = TopologyBuilder("reminders")
    builder.set_spout("rows", Bursts(0))
    builder.set_bolt("reminders", Reminders()).fields_grouping("rows", ["key"])
    builder.set_bolt("windows", PerTen()).fields_grouping("reminders", ["key"])
    done = complete_topology(builder.create_topology())
    assert done.emitted("reminders") == [("k0", 18), ("k0", 20), ("k0", 22), ("k0", 308)]
    assert done.late("windows") == []
    assert done.emitted("windows") == [("k0", 10, 1), ("k0", 20, 2), ("k0", 300, 1)]
