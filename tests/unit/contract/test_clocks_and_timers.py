"""Event time as programs see it: partitions, spouts that wait for their source, timers that set timers, expiry."""

from __future__ import annotations

import asyncio
import operator
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from rainband import (
    Bolt,
    InvalidTopology,
    ListState,
    LocalCluster,
    MapState,
    ReliableSpout,
    Sessions,
    State,
    StatefulBolt,
    StateRefused,
    TopologyBuilder,
    Tumbling,
    Tuple,
    Window,
    WindowedBolt,
    complete_topology,
    run_bolt,
)


class Rows(ReliableSpout):
    outputs = ("at", "key")
    event_time = "at"

    def __init__(self, *rows: Sequence[object]) -> None:
        self.rows = rows

    def open(self, context: Any) -> None:
        self.number = 0

    def next_tuple(self) -> Any:
        if self.number == len(self.rows):
            self.finish()
            return
        self.number += 1
        self.send(self.rows[self.number - 1])

    def send(self, row: Sequence[object]) -> None:
        self.emit(row, message_id=self.number)


class Continued(Rows):
    def position(self) -> int:
        return self.number

    def seek(self, position: int) -> None:
        self.number = position


class Partitions(Rows):
    def send(self, row: Sequence[object]) -> None:
        self.emit(row, message_id=self.number, partition=str(row[1]))


class Blocking(Partitions):
    blocking = True


class Awaiting(Partitions):
    async def next_tuple(self) -> None:
        Rows.next_tuple(self)


class PerMinute(WindowedBolt):
    outputs = ("key", "start", "rows")
    window = Tumbling(60)
    lateness_s = 0

    def execute_window(self, window: Window) -> None:
        self.emit([*self.key, window.start, len(window.tuples)])


@pytest.mark.parametrize("spout", [Partitions, Blocking, Awaiting])
def test_no_partition_is_late_because_another_is_ahead(spout: type[Rows]) -> None:
    builder = TopologyBuilder("partitions")
    builder.set_spout("rows", spout([0, "a"], [0, "b"], [70, "a"], [200, "a"], [10, "b"], [80, "b"]))
    builder.set_bolt("minutes", PerMinute()).fields_grouping("rows", ["key"])
    done = complete_topology(builder.create_topology())
    assert not done.late("minutes")
    assert sorted(done.emitted("minutes")) == [("a", 0, 1), ("a", 60, 1), ("a", 180, 1), ("b", 0, 2), ("b", 60, 1)]


def test_a_timer_can_cancel_and_move_others_after_the_last_tuple() -> None:
    class Alarm(StatefulBolt):
        outputs = ("name",)
        lateness_s = 0

        def execute(self, tup: Tuple) -> None:
            for at, name in enumerate("abcd"):
                self.set_timer(10 + at, name)

        def on_timer(self, at: float, name: str) -> None:
            self.emit([name])
            if name == "a":
                self.cancel_timer("b")
                self.set_timer(50, "c")

    assert run_bolt(Alarm(), [[0]], fields=["at"], event_time="at") == [("a",), ("d",)]


@pytest.mark.parametrize("parallelism", [1, 4])
@pytest.mark.parametrize("in_order", [True, False])
def test_a_timer_that_sets_itself_again_goes_on_until_the_last_tuple(parallelism: int, in_order: bool) -> None:
    class Beat(StatefulBolt):
        outputs = ("key", "at")
        lateness_s = 12
        begun = State(False)

        def execute(self, tup: Tuple) -> None:
            if not self.begun:
                self.begun = True
                self.set_timer(tup.time + 10)

        def on_timer(self, at: float, name: str) -> None:
            self.emit([*self.key, at])
            self.set_timer(at + 10)

    beat = Beat()
    beat.in_order = in_order
    builder = TopologyBuilder("beats")
    builder.set_spout("rows", Rows([0, "a"], [3, "b"], [6, "c"], [41, "a"]))
    builder.set_bolt("beat", beat, parallelism=parallelism).fields_grouping("rows", ["key"])
    with LocalCluster(virtual_clock=True, record=True, raise_errors=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(timeout_s=30)
        # One timer is already set when the last tuple comes. Without `in_order` that is when the clock is at 41 - 12.
        last = 41 if in_order else 29
        first = (("a", 10), ("b", 13), ("c", 16))
        expected = [(key, at) for key, start in first for at in range(start, last + 10, 10)]
        assert sorted(running.emitted("beat")) == expected


def test_writing_the_same_value_again_keeps_it_for_longer_and_reading_does_not() -> None:
    class Seen(StatefulBolt):
        outputs = ("at", "value", "entry", "read")
        value = State[list[int]]([], ttl_s=10)
        entries = MapState[str, list[int]](ttl_s=10)

        def execute(self, tup: Tuple) -> None:
            self.emit([tup["at"], self.value, self.entries.get("a"), self.entries.get("b")])
            if tup["write"]:
                self.value = [1]
                self.entries["a"] = [1]
                self.entries.setdefault("b", [1])

    rows = [[0, True], [9, True], [18, False], [19, False]]
    seen = run_bolt(Seen(), rows, fields=["at", "write"], event_time="at")
    assert seen == [(0, [], None, None), (9, [1], [1], [1]), (18, [1], [1], None), (19, [], None, None)]
    assert seen.state() == {}


def test_a_call_finds_what_was_there_at_its_own_time() -> None:
    class Latest(StatefulBolt):
        outputs = ("at", "before")
        at = State(-1, ttl_s=10)

        def execute(self, tup: Tuple) -> None:
            self.emit([tup["at"], self.at])
            if tup["key"] == "a":
                self.at = tup["at"]

    rows = [[0, "a"], [11, "b"], [9, "a"], [18, "a"]]
    seen = run_bolt(Latest(), rows, fields=["at", "key"], key=["key"], event_time="at")
    assert seen == [(0, -1), (11, -1), (9, 0), (18, 9)]


def test_a_timer_finds_what_was_there_at_its_own_time_however_far_the_clock_jumps() -> None:
    class Carts(StatefulBolt):
        outputs = ("at", "cart")
        lateness_s = 0
        cart = MapState[str, int](ttl_s=60)

        def execute(self, tup: Tuple) -> None:
            self.cart[tup["key"]] = tup["at"]
            self.set_timer(tup["at"] + 30)

        def on_timer(self, at: float, name: str) -> None:
            self.emit([at, dict(self.cart)])

    rows = [[0, "tea"], [10_000, "mug"]]
    seen = run_bolt(Carts(), rows, fields=["at", "key"], key=["key"], event_time="at")
    assert seen == [(30, {"tea": 0}), (10_030, {"mug": 10_000})]


def test_a_map_in_state_keeps_the_order_of_a_dict() -> None:
    class Recent(StatefulBolt):
        outputs = ("keys", "more")
        recent = MapState[str, int]()

        def execute(self, tup: Tuple) -> None:
            self.recent.pop(tup["key"], None)
            self.recent[tup["key"]] = 1
            if len(self.recent) > 2:
                del self.recent[next(iter(self.recent))]
            self.emit([list(self.recent), self.recent | {"more": 2}])  # type: ignore[operator]

    seen = run_bolt(Recent(), [["a"], ["b"], ["a"], ["c"]], fields=["key"])
    assert [keys for keys, _ in seen] == [["a"], ["a", "b"], ["b", "a"], ["a", "c"]]
    assert seen[-1][1] == {"a": 1, "c": 1, "more": 2}


class Slow(Bolt):
    outputs = ("at", "key")

    async def execute(self, tup: Tuple) -> None:
        if tup["at"] == 0:
            await asyncio.sleep(50)
        self.emit(tup.values)


@pytest.mark.slow
@pytest.mark.parametrize("dies", [False, True])
@pytest.mark.parametrize(("hold_s", "late"), [(None, 0), (5, 1)])
def test_a_slow_tuple_is_late_only_if_it_may_not_hold_back_time_for_so_long(
    hold_s: float | None, late: int, dies: bool
) -> None:
    builder = TopologyBuilder("slow", config={"topology.event.hold.secs": hold_s} if hold_s else {})
    builder.set_spout("rows", Continued([0, "a"], [10, "a"], [70, "a"]))
    builder.set_bolt("slow", Slow()).shuffle_grouping("rows")
    builder.set_bolt("minutes", PerMinute()).fields_grouping("slow", ["key"])
    with LocalCluster(virtual_clock=True, record=True, raise_errors=True) as cluster:
        running = cluster.submit(builder.create_topology())
        if dies:
            cluster.advance(2)  # so that a checkpoint has the slow tuple
            cluster.kill_worker()
        cluster.advance(10)
        assert bool(running.emitted("minutes")) == bool(hold_s)
        running.wait_drained(timeout_s=100)
        assert running.emitted("minutes") == [("a", 0, 2 - late), ("a", 60, 1)]
        assert len(running.emitted("minutes", "late")) == late


def test_times_far_ahead_of_the_real_clock_are_reported() -> None:
    builder = TopologyBuilder("milliseconds")
    builder.set_spout("rows", Rows([1.7e12, "a"]))
    builder.set_bolt("minutes", PerMinute()).fields_grouping("rows", ["key"])
    with LocalCluster() as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(timeout_s=30)
        (error,) = running.errors()
        assert "far ahead of the wall clock" in error.error
        assert "not milliseconds" in error.error


@pytest.mark.parametrize("raise_errors", [True, False])
def test_tests_take_any_time(raise_errors: bool) -> None:
    rows = [[1_700_000_000, "a"], [1_700_000_060, "a"], [1_700_000_001, "a"]]
    seen = run_bolt(PerMinute(), rows, fields=["at", "key"], key=["key"], event_time="at", raise_errors=raise_errors)
    assert seen.late == [(1_700_000_001, "a")]
    assert seen.errors == ()


def test_rows_of_a_stream_without_the_field_do_not_move_the_clock() -> None:
    class Mixed(ReliableSpout):
        outputs = {"default": ("at",), "notes": ("text",)}
        event_time = "at"

        def open(self, context: Any) -> None:
            self.rows: list[Any] = [10, "note", 20]

        def next_tuple(self) -> None:
            if not self.rows:
                self.finish()
                return
            row = self.rows.pop(0)
            self.emit([row], message_id=row, stream="notes" if row == "note" else "default")

    class Times(StatefulBolt):
        outputs = ("time",)
        in_order = True
        lateness_s = 0

        def execute(self, tup: Tuple) -> None:
            self.emit([tup.time])

    builder = TopologyBuilder("mixed")
    builder.set_spout("rows", Mixed())
    builder.set_bolt("times", Times()).global_grouping("rows").global_grouping("rows", stream="notes")
    with LocalCluster(record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(30)
        assert running.emitted("times") == [(10,), (10,), (20,)]


def test_one_instance_can_be_tried_several_times() -> None:
    class Count(StatefulBolt):
        outputs = ("count",)

        def __init__(self) -> None:
            self.count = State(5)

        def execute(self, tup: Tuple) -> None:
            self.count += 1  # type: ignore[assignment, operator]
            self.emit([self.count])

    bolt = Count()
    for _ in range(2):
        assert run_bolt(bolt, [[1], [2]]) == [(6,), (7,)]


def test_sessions_chosen_for_each_tuple_say_how_their_state_becomes_one() -> None:
    class Visits(WindowedBolt):
        outputs = ("rows",)
        lateness_s = 100
        rows = State(0)

        def window(self, tup: Tuple) -> Sessions:
            return Sessions(gap_s=10)

        def execute(self, tup: Tuple) -> None:
            self.rows += 1

        def execute_window(self, window: Window) -> None:
            self.emit([self.rows])

    with pytest.raises(StateRefused, match="two sessions of 'bolt' merge, but its state 'rows' does not say how"):
        run_bolt(Visits(), [[0], [15], [8]], fields=["at"], event_time="at")


def test_sessions_join_lists_and_merge_maps_by_entry() -> None:
    class Visits(WindowedBolt):
        outputs = ("pages", "views")
        window = Sessions(gap_s=10)
        lateness_s = 100
        pages = ListState[str]()
        views = MapState[str, int]()

        def execute(self, tup: Tuple) -> None:
            self.pages.append(tup["page"])
            self.views[tup["page"]] = self.views.get(tup["page"], 0) + 1

        def execute_window(self, window: Window) -> None:
            self.emit([sorted(self.pages), dict(self.views)])

    class Merged(Visits):
        views = MapState[str, int](merge=operator.add)

    rows = [["a", 0], ["a", 15], ["b", 8]]
    with pytest.raises(InvalidTopology, match=r"'views' does not say how: add merge=, for example MapState\(merge="):
        run_bolt(Visits(), rows, fields=["page", "at"], event_time="at")
    assert run_bolt(Merged(), rows, fields=["page", "at"], event_time="at") == [(["a", "a", "b"], {"a": 2, "b": 1})]


def test_at_equal_times_the_spout_that_was_declared_first_comes_first() -> None:
    class Prices(ReliableSpout):
        outputs: Any = ("sku", "price", "at")
        event_time = "at"

        def next_tuple(self) -> None:
            self.finish()

    class Sales(Prices):
        outputs: Any = ("sku", "at")

    class Sold(StatefulBolt):
        outputs = ("price",)
        in_order = True
        lateness_s = 0
        price = State(0)

        def execute(self, tup: Tuple) -> None:
            if tup.component == "prices":
                self.price = tup["price"]
            else:
                self.emit([self.price])

    builder = TopologyBuilder("shop")
    builder.set_spout("prices", Prices())
    builder.set_spout("sales", Sales())
    builder.set_bolt("sold", Sold()).fields_grouping("prices", ["sku"]).fields_grouping("sales", ["sku"])
    sources = {"prices": [["tea", 1, 0], ["tea", 2, 10]], "sales": [["tea", 10]]}
    assert complete_topology(builder.create_topology(), sources).emitted("sold") == [(2,)]


@pytest.mark.slow
def test_a_window_that_ends_in_silence_is_not_delayed_by_a_death() -> None:
    class Quiet(Continued):
        idle_s = 1

        def next_tuple(self) -> None:
            if self.number < len(self.rows):
                super().next_tuple()

    builder = TopologyBuilder("quiet")
    builder.set_spout("rows", Quiet([0, "a"], [5, "a"]))
    builder.set_bolt("minutes", PerMinute()).fields_grouping("rows", ["key"])
    with LocalCluster(virtual_clock=True, record=True, raise_errors=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(40)
        cluster.kill_worker()
        cluster.advance(10)
        assert running.emitted("minutes") == []
        cluster.advance(10)
        assert running.emitted("minutes") == [("a", 0, 2)]


def test_a_silent_partition_that_got_rows_during_an_upgrade_is_not_late(tmp_path: Path) -> None:
    class Queues(ReliableSpout):
        """Reads the first queue before the second."""

        outputs = ("at", "key")
        event_time = "at"
        idle_s = 1

        def __init__(self, **queues: list[int]) -> None:
            self.queues = queues

        def open(self, context: Any) -> None:
            self.read = dict.fromkeys(self.queues, 0)

        def position(self) -> dict[str, int]:
            return self.read

        def seek(self, position: dict[str, int]) -> None:
            self.read = position

        def next_tuple(self) -> None:
            for name, times in self.queues.items():
                if self.read[name] < len(times):
                    self.read[name] += 1
                    self.emit([times[self.read[name] - 1], name], message_id=(name, self.read[name]), partition=name)
                    return

    def topology(**queues: list[int]) -> Any:
        builder = TopologyBuilder("queues")
        builder.set_spout("rows", Queues(**queues))
        builder.set_bolt("minutes", PerMinute()).fields_grouping("rows", ["key"])
        return builder.create_topology()

    with LocalCluster(virtual_clock=True, record=True, raise_errors=True) as cluster:
        running = cluster.submit(topology(a=[1], b=[1]))
        cluster.advance(3)
        running.kill(savepoint=tmp_path / "file")
        running = cluster.submit(topology(a=[1, 70, 200], b=[1, 70, 200]), start_from=tmp_path / "file")
        cluster.advance(3)
        assert running.emitted("minutes", "late") == []
        assert sorted(running.emitted("minutes")) == [("a", 0, 1), ("a", 60, 1), ("b", 0, 1), ("b", 60, 1)]


@pytest.mark.slow
@pytest.mark.parametrize("reason", ["paused", "source away", "bolt away"])
def test_no_partition_is_silent_while_the_spout_cannot_read(reason: str) -> None:
    queues = {"a": [1], "b": [1]}
    away = set[str]()

    class Queues(ReliableSpout):
        outputs = ("at", "key")
        event_time = "at"
        idle_s = 4
        blocking = reason == "bolt away"

        def next_tuple(self) -> None:
            if "source away" in away:
                raise ConnectionError("away")
            for name, times in queues.items():
                if times:
                    self.emit([times[0], name], message_id=(name, times.pop(0)), partition=name)
                    return

    class Minutes(PerMinute):
        max_retries = 100

        def execute(self, tup: Tuple) -> None:
            if "bolt away" in away:
                raise ConnectionError("away")

        def execute_window(self, window: Window) -> None:
            self.emit([*self.key, window.start, 1])

    builder = TopologyBuilder("queues", config={"topology.max.spout.pending": 20})
    builder.set_spout("rows", Queues())
    builder.set_bolt("minutes", Minutes()).fields_grouping("rows", ["key"])
    with LocalCluster(virtual_clock=True, record=True, raise_errors=False) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(2)
        away.add(reason)
        if reason == "paused":
            running.deactivate()
        queues["a"] = [*range(2, 42), 70, 130]
        cluster.advance(9)
        queues["b"] = [2, 70, 130]
        away.clear()
        if reason == "paused":
            running.activate()
        cluster.advance(12)
        assert running.emitted("minutes", "late") == []
        assert {("a", 0, 1), ("b", 0, 1), ("a", 60, 1), ("b", 60, 1)} <= {*running.emitted("minutes")}


@pytest.mark.slow
@pytest.mark.parametrize("then", ["finishes", "waits"])
def test_a_call_that_goes_on_after_its_last_row_neither_ends_time_nor_stops_it(then: str) -> None:
    class Messages(ReliableSpout):
        outputs = ("at", "key")
        event_time = "at"
        idle_s = 1

        def open(self, context: Any) -> None:
            self.number = 0

        async def next_tuple(self) -> None:
            self.number += 1
            if self.number == 3:
                if then == "finishes":
                    self.finish()
                await asyncio.sleep(0.5 if then == "finishes" else 1000)
            self.emit([10 * self.number, "a"], message_id=self.number)

    builder = TopologyBuilder("messages")
    builder.set_spout("rows", Messages())
    builder.set_bolt("minutes", PerMinute()).fields_grouping("rows", ["key"])
    with LocalCluster(virtual_clock=True, record=True, raise_errors=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(60)
        assert running.emitted("minutes") == [("a", 0, 3 if then == "finishes" else 2)]
