"""State, time, windows and joins as programs use them."""

from __future__ import annotations

import asyncio
import operator
from collections.abc import Sequence
from datetime import date, datetime
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from rainband import (
    Bolt,
    Days,
    FailTuple,
    InvalidTopology,
    JoinBolt,
    Last,
    ListState,
    LocalCluster,
    MapState,
    ReliableSpout,
    Sessions,
    Sliding,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    Tuple,
    Window,
    WindowedBolt,
    complete_topology,
    run_bolt,
)
from rainband.topology.streams import Outputs


class Once(StatefulBolt):
    outputs = ("id", "cents")
    seen = State(False, ttl_s=86_400)

    def execute(self, order: Tuple) -> None:
        if not self.seen:
            self.seen = True
            self.emit([*self.key, order["cents"]])


class Silent(StatefulBolt):
    outputs = ("device", "since")
    in_order = True
    lateness_s: float | None = 15

    def execute(self, beat: Tuple) -> None:
        self.set_timer(beat.time + 60)

    def on_timer(self, at: float, name: str) -> None:
        self.emit([*self.key, at - 60])


class PerMinute(WindowedBolt):
    outputs: Outputs = ("page", "minute", "views")
    window: Any = Tumbling(60)
    lateness_s = 10
    views = State(0)

    def execute(self, click: Tuple) -> None:
        self.views += 1

    def execute_window(self, window: Window) -> None:
        self.emit([*self.key, window.start, self.views])


class Bought(JoinBolt):
    outputs = ("user", "page", "order")
    left, right = "clicks", "orders"
    within_s = (0, 3600)
    lateness_s = 10

    def match(self, click: Tuple, order: Tuple) -> None:
        self.emit([*self.key, click["page"], order["id"]])


class Source(ReliableSpout):
    """Rows of `outputs`, dated by the field 'at' if there is one."""

    def __init__(self, *outputs: str, rows: Sequence[Sequence[object]] = ()) -> None:
        self.outputs = outputs
        self.event_time = "at" if "at" in outputs else None
        self.rows = rows

    def open(self, context: Any) -> None:
        self.number = 0

    def next_tuple(self) -> None:
        if self.number == len(self.rows):
            self.finish()
            return
        self.emit(self.rows[self.number], message_id=self.number)
        self.number += 1


def test_an_order_counts_once_a_day() -> None:
    rows = [["a", 5, 0], ["a", 5, 10], ["b", 7, 20], ["a", 5, 86_399], ["a", 9, 86_400]]
    seen = run_bolt(Once(), rows, fields=["id", "cents", "at"], key=["id"], event_time="at")
    assert seen == [("a", 5), ("b", 7), ("a", 9)]
    assert seen.state("a") == {"seen": True}
    assert seen.state("c") == {}


def test_a_key_with_too_many_parts_has_no_state() -> None:
    seen = run_bolt(Once(), [[None, 1]], fields=["id", "cents"], key=["id"])
    assert seen.state(None) == {"seen": True}
    assert seen.state("a", 0) == {}


def test_a_late_row_is_told_apart() -> None:
    rows = [["home", 0], ["home", 59], ["home", 75], ["home", 12]]
    seen = run_bolt(PerMinute(), rows, fields=["page", "at"], key=["page"], event_time="at")
    assert seen == [("home", 0, 2), ("home", 60, 1)]
    assert seen.late == [("home", 12)]
    assert seen.emitted("late")[0][:4] == ("source", "default", ("home", 12), 0)


def test_a_heartbeat_that_is_missing_is_reported_and_the_last_one_is_not() -> None:
    rows = [["a", 0], ["b", 5], ["a", 50], ["b", 40], ["a", 90], ["a", 200]]
    seen = run_bolt(Silent(), rows, fields=["device", "at"], key=["device"], event_time="at")
    assert seen == [("b", 40), ("a", 90), ("a", 200)]


def test_a_row_without_a_time_gets_that_of_the_latest_row() -> None:
    class Lines(ReliableSpout):
        outputs = ("line",)

        def next_tuple(self) -> None:
            self.finish()

        def event_time(self, values: tuple[Any, ...], stream: str) -> float | None:
            return float(values[0]) if values[0].isdecimal() else None

    class Times(Bolt):
        outputs = ("line", "time")

        def execute(self, tup: Tuple) -> None:
            self.emit([tup["line"], tup.time])

    builder = TopologyBuilder("lines")
    builder.set_spout("lines", Lines())
    builder.set_bolt("times", Times()).shuffle_grouping("lines")
    done = complete_topology(builder.create_topology(), sources={"lines": [["20"], ["damaged"], ["30"]]})
    assert done.emitted("times") == [("20", 20), ("damaged", 20), ("30", 30)]


def test_timers_fire_in_order_with_tuples_first() -> None:
    class Log(StatefulBolt):
        outputs = ("what",)
        in_order = True
        lateness_s = 100

        def execute(self, tup: Tuple) -> None:
            self.emit([f"tuple {tup['at']}"])
            self.set_timer(20, "twenty")
            self.set_timer(15, f"fifteen {tup['at']}")
            self.cancel_timer("fifteen 10")

        def on_timer(self, at: float, name: str) -> None:
            self.emit([f"timer {name} {at:g}"])

    seen = run_bolt(Log(), [[20], [10], [12]], fields=["at"], event_time="at")
    assert [what for (what,) in seen] == [
        "tuple 10", "tuple 12", "timer fifteen 12 15", "tuple 20", "timer fifteen 20 15", "timer twenty 20",
    ]  # fmt: skip


@pytest.mark.parametrize("parallelism", [1, 4])
@pytest.mark.parametrize("seed", range(3))
def test_orders_meet_the_clicks_before_them(parallelism: int, seed: int) -> None:
    builder = TopologyBuilder("shop", config={"topology.workers": 2})
    builder.set_spout("clicks", Source("user", "page", "at"))
    builder.set_spout("orders", Source("customer", "id", "at"))
    bolt = builder.set_bolt("bought", Bought(), parallelism=parallelism)
    bolt.fields_grouping("clicks", ["user"]).fields_grouping("orders", ["customer"])
    clicks = [["ann", "home", 0], ["ann", "tea", 100], ["ben", "home", 50]]
    orders = [["ann", 1, 90], ["ann", 2, 3600], ["ann", 3, 3601], ["cat", 4, 60]]
    done = complete_topology(builder.create_topology(), sources={"clicks": clicks, "orders": orders}, seed=seed)
    pairs = [("ann", "home", 1), ("ann", "home", 2), ("ann", "tea", 2), ("ann", "tea", 3)]
    assert sorted(done.emitted("bought")) == pairs


def test_who_found_nobody_is_told_once_when_nobody_can_come_any_more() -> None:
    class Outer(Bought):
        def unmatched(self, tup: Tuple) -> None:
            self.emit([*self.key, tup.component, None])

    builder = TopologyBuilder("shop")
    builder.set_spout("clicks", Source("user", "page", "at"))
    builder.set_spout("orders", Source("customer", "id", "at"))
    builder.set_bolt("bought", Outer()).fields_grouping("clicks", ["user"]).fields_grouping("orders", ["customer"])
    clicks = [["ann", "home", 0], ["ben", "home", 50], ["cat", "home", 5000]]
    orders = [["ann", 1, 90], ["dan", 2, 100], ["dan", 3, 5000]]
    done = complete_topology(builder.create_topology(), sources={"clicks": clicks, "orders": orders})
    assert done.emitted("bought") == [
        ("ann", "home", 1), ("dan", "orders", None), ("ben", "clicks", None), ("dan", "orders", None),
        ("cat", "clicks", None),
    ]  # fmt: skip


class Kept(WindowedBolt):
    outputs = ("key", "start", "end", "values")
    lateness_s: float | None = 0

    def execute_window(self, window: Window) -> None:
        self.emit([*self.key, window.start, window.end, [tup["value"] for tup in window.tuples]])


def kept(window: Any, rows: list[list[Any]], lateness_s: float = 0) -> list[tuple[Any, ...]]:
    bolt = Kept()
    bolt.window = window
    bolt.lateness_s = lateness_s
    return list(run_bolt(bolt, rows, fields=["key", "value", "at"], key=["key"], event_time="at"))


def test_windows_keep_their_tuples_by_time() -> None:
    rows = [["a", "late", 8], ["a", "early", 2], ["b", "x", 9], ["a", "next", 10]]
    windows = [("a", 0, 10, ["early", "late"]), ("b", 0, 10, ["x"]), ("a", 10, 20, ["next"])]
    assert kept(Tumbling(10), rows, 10) == windows


def test_sliding_windows_overlap() -> None:
    assert kept(Sliding(10, every_s=5), [["a", 1, 7], ["a", 2, 12]]) == [
        ("a", 0, 10, [1]), ("a", 5, 15, [1, 2]), ("a", 10, 20, [2]),
    ]  # fmt: skip


def test_a_session_ends_after_a_gap_and_two_can_become_one() -> None:
    rows = [["a", 1, 0], ["a", 2, 40], ["a", 3, 20], ["a", 4, 70]]
    assert kept(Sessions(gap_s=30), rows, 100) == [("a", 0, 70, [1, 3, 2]), ("a", 70, 100, [4])]


def test_sessions_with_state_say_how_it_becomes_one() -> None:
    class Visits(WindowedBolt):
        outputs = ("key", "start", "clicks", "pages")
        window = Sessions(gap_s=30)
        lateness_s = 100
        clicks = State(0, merge=operator.add)
        pages = ListState[int]()

        def execute(self, tup: Tuple) -> None:
            self.clicks += 1
            self.pages.append(tup["value"])

        def execute_window(self, window: Window) -> None:
            self.emit([*self.key, window.start, self.clicks, list(self.pages)])

    rows = [["a", 1, 0], ["a", 2, 40], ["a", 3, 20], ["a", 4, 200]]
    seen = run_bolt(Visits(), rows, fields=["key", "value", "at"], key=["key"], event_time="at")
    assert seen == [("a", 0, 3, [1, 2, 3]), ("a", 200, 1, [4])]


def test_the_last_tuples_of_a_key() -> None:
    rows = [["a", n, 100 - n] for n in range(7)]
    assert [values for *_, values in kept(Last(3), rows)] == [[0, 1, 2], [3, 4, 5], [6]]
    assert [values for *_, values in kept(Last(3, every=1), rows[:5])] == [[0], [0, 1], [0, 1, 2], [1, 2, 3], [2, 3, 4]]
    assert [values for *_, values in kept(Last(3, every=2), rows[:5])] == [[0, 1], [1, 2, 3], [3, 4]]
    assert [values for *_, values in kept(Last(5, every=2), rows[:6])] == [[0, 1], [0, 1, 2, 3], [1, 2, 3, 4, 5]]


def test_days_follow_the_calendar() -> None:
    zone = ZoneInfo("Europe/Berlin")
    noons = [datetime(2026, 3, day, 12, tzinfo=zone) for day in (28, 29, 30)]

    class PerDay(WindowedBolt):
        outputs = ("day", "hours")
        window = Days("Europe/Berlin")
        lateness_s = 0

        def execute_window(self, window: Window) -> None:
            self.emit([window.day, (window.end - window.start) / 3600])

    seen = run_bolt(PerDay(), [[noon] for noon in noons], fields=["at"], event_time="at")
    assert seen == [(date(2026, 3, 28), 24), (date(2026, 3, 29), 23), (date(2026, 3, 30), 24)]


def test_a_window_may_be_chosen_for_each_tuple() -> None:
    class Chosen(Kept):
        def window(self, tup: Tuple) -> Any:
            return Tumbling(10) if tup["key"] == "a" else (5, 25)

    rows = [["a", 1, 7], ["b", 2, 8], ["a", 3, 12], ["b", 4, 20]]
    seen = run_bolt(Chosen(), rows, fields=["key", "value", "at"], key=["key"], event_time="at")
    assert seen == [("a", 0, 10, [1]), ("a", 10, 20, [3]), ("b", 5, 25, [2, 4])]


def test_a_second_window_of_the_same_size_collects_the_results_of_the_first() -> None:
    class Top(WindowedBolt):
        outputs = ("minute", "page")
        window = Tumbling(60)
        lateness_s = 0

        def execute_window(self, window: Window) -> None:
            self.emit([window.start, max((tup["views"], tup["page"]) for tup in window.tuples)[1]])

    builder = TopologyBuilder("top")
    builder.set_spout("clicks", Source("page", "at"))
    builder.set_bolt("per-minute", PerMinute(), parallelism=3).fields_grouping("clicks", ["page"])
    builder.set_bolt("top", Top()).global_grouping("per-minute")
    rows = [["a", 1], ["b", 2], ["b", 3], ["a", 61], ["c", 62], ["c", 63], ["a", 130], ["a", 59]]
    done = complete_topology(builder.create_topology(), sources={"clicks": rows})
    assert done.emitted("top") == [(0, "b"), (60, "c"), (120, "a")]
    assert done.late("per-minute") == [("a", 59)]
    assert done.late("top") == []


def test_a_call_that_raises_is_undone_and_tried_again_in_the_order_of_the_key() -> None:
    class Flaky(StatefulBolt):
        outputs = ("key", "n")
        log = ListState[int]()

        def prepare(self, context: Any) -> None:
            self.tries = 0

        def execute(self, tup: Tuple) -> None:
            self.log.append(tup["n"])
            self.emit([*self.key, tup["n"]])
            if tup["n"] == 1 and self.tries < 3:
                self.tries += 1
                raise FailTuple("not yet")

    rows = [["a", 0], ["a", 1], ["b", 2], ["a", 3]]
    builder = TopologyBuilder("flaky")
    builder.set_spout("rows", Source("key", "n"))
    builder.set_bolt("flaky", Flaky()).fields_grouping("rows", ["key"])
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology(), sources={"rows": rows})
        cluster.advance(2)
        assert running.emitted("flaky") == [("a", 0), ("b", 2), ("a", 1), ("a", 3)]
        assert running.state("flaky", "a") == {"log": [0, 1, 3]}


def test_a_call_that_raises_takes_back_its_own_emits_alone() -> None:
    class Unheard(StatefulBolt):
        outputs = ("n",)

        def execute(self, tup: Tuple) -> None:
            self.emit([tup["n"]])
            if tup["n"] == 9:
                raise FailTuple("nine")

    builder = TopologyBuilder("unheard")
    builder.set_spout("numbers", Source("n"))
    builder.set_bolt("unheard", Unheard()).global_grouping("numbers")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology(), sources={"numbers": [[n] for n in range(10)]})
        cluster.advance(60)
        assert running.statistics().components["unheard"].emitted == 9


def test_what_fails_for_good_is_a_dead_letter() -> None:
    class Odd(Bolt):
        outputs = ("n",)

        def execute(self, tup: Tuple) -> None:
            self.emit([tup["n"]])
            if tup["n"] % 2:
                raise FailTuple("odd")

    class Count(StatefulBolt):
        total = State(0)

        def execute(self, tup: Tuple) -> None:
            self.total += tup["n"]

    builder = TopologyBuilder("odd")
    builder.set_spout("numbers", Source("n"))
    builder.set_bolt("odd", Odd()).shuffle_grouping("numbers")
    builder.set_bolt("count", Count()).global_grouping("odd")
    done = complete_topology(builder.create_topology(), sources={"numbers": [[n] for n in range(5)]})
    assert done.emitted("odd", "dead_letters") == [
        ("numbers", "default", (n,), 5, "FailTuple: odd") for n in (1, 3)
    ]
    assert done.state("count") == {"total": 6}


def test_shared_state_is_changed_by_all_and_read_by_all() -> None:
    class Prices(StatefulBolt):
        outputs = ("item", "price")
        prices = MapState[str, int](shared=True)

        def execute(self, tup: Tuple) -> None:
            if tup.component == "prices":
                self.prices[tup["item"]] = tup["price"]
            else:
                self.emit([tup["item"], self.prices.get(tup["item"])])

    builder = TopologyBuilder("prices")
    builder.set_spout("prices", Source("item", "price", "at"))
    builder.set_spout("sales", Source("item", "at"))
    builder.set_bolt("priced", Prices(), parallelism=3).all_grouping("prices").shuffle_grouping("sales")
    sources = {"prices": [["tea", 3, 0], ["tea", 4, 10]], "sales": [["tea", 5], ["tea", 11], ["milk", 12]]}
    done = complete_topology(builder.create_topology(), sources=sources)
    assert done.emitted("priced") == [("tea", 3), ("tea", 4), ("milk", None)]
    assert done.state("priced") == {"prices": {"tea": 4}}
    assert done.state("priced", "tea") == {}


def test_changes_of_shared_state_keep_their_order_when_one_task_tries_again() -> None:
    class Steps(ReliableSpout):
        outputs = ("n",)

        def next_tuple(self) -> None:
            for n in range(4):
                self.emit([n], message_id=n)
            self.finish()

    class Log(StatefulBolt):
        outputs = ("log",)
        log = ListState[int](shared=True)

        def prepare(self, context: Any) -> None:
            self.fails_at = context.task_index

        def execute(self, tup: Tuple) -> None:
            if tup["n"] == self.fails_at:
                self.fails_at = -1
                raise FailTuple("not yet")
            self.log.append(tup["n"])
            if len(self.log) == 4:
                self.emit([list(self.log)])

    builder = TopologyBuilder("steps")
    builder.set_spout("steps", Steps())
    builder.set_bolt("log", Log(), parallelism=3).all_grouping("steps")
    done = complete_topology(builder.create_topology())
    assert done.emitted("log") == [([0, 1, 2, 3],)] * 3


@pytest.mark.slow
def test_silence_does_not_stop_the_clock() -> None:
    class Clicks(Source):
        def next_tuple(self) -> None:
            if self.number < len(self.rows):
                Source.next_tuple(self)

    builder = TopologyBuilder("silence")
    builder.set_spout("clicks", Clicks("page", "at", rows=[["home", 0], ["home", 59], ["home", 75]]))
    builder.set_bolt("per-minute", PerMinute()).fields_grouping("clicks", ["page"])
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(29)
        assert running.emitted("per-minute") == [("home", 0, 2)]
        cluster.advance(90)
        assert running.emitted("per-minute") == [("home", 0, 2), ("home", 60, 1)]


@pytest.mark.slow
def test_open_windows_can_be_shown_early() -> None:
    class Early(PerMinute):
        outputs = {"default": ("page", "minute", "views"), "early": ("page", "views")}
        early_s = 5

        def early(self, window: Window) -> None:
            self.emit([*self.key, self.views], stream="early")

    class Clicks(Source):
        def next_tuple(self) -> None:
            if self.number < len(self.rows):
                Source.next_tuple(self)

    builder = TopologyBuilder("early")
    builder.set_spout("clicks", Clicks("page", "at", rows=[["home", 0], ["home", 59], ["tea", 59]]))
    builder.set_bolt("per-minute", Early()).fields_grouping("clicks", ["page"])
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(25)
        assert running.emitted("per-minute", "early") == [("home", 2), ("tea", 1)]
        cluster.advance(60)
        assert running.emitted("per-minute", "early") == [("home", 2), ("tea", 1)]
        assert running.emitted("per-minute") == [("home", 0, 2), ("tea", 0, 1)]


def test_ticks_and_batches_of_plain_bolts_go_on_beside_state() -> None:
    class Batches(Bolt):
        outputs = ("n",)

        def execute_batch(self, tups: Sequence[Tuple]) -> None:
            for tup in tups:
                self.emit([tup["n"]])
                if tup["n"] == 2:
                    raise FailTuple("two")

        def tick(self) -> None:
            self.emit([100])

    class Sum(StatefulBolt):
        total = State(0)

        def execute(self, tup: Tuple) -> None:
            self.total += tup["n"]

    builder = TopologyBuilder("batches")
    builder.set_spout("numbers", Source("n", "at"))
    batches = builder.set_bolt("batches", Batches(), config={"topology.tick.tuple.freq.secs": 10})
    batches.shuffle_grouping("numbers")
    builder.set_bolt("sum", Sum()).global_grouping("batches")
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology(), sources={"numbers": [[n, 0] for n in range(5)]})
        cluster.advance(15)
        assert running.state("sum") == {"total": 108}
        assert len(running.emitted("batches", "dead_letters")) == 1


class Sleepy(Bolt):
    """Takes longer for the first rows than for the next, and fails now and then."""

    outputs = ("page", "at")
    max_in_flight = 8

    def prepare(self, context: Any) -> None:
        self.failed: set[int] = set()

    async def execute(self, tup: Tuple) -> None:
        self.emit([tup["page"], tup["at"]])
        await asyncio.sleep(0.5 if tup["at"] < 30 else 0.01)
        if tup["at"] % 7 == 0 and tup["at"] not in self.failed:
            self.failed.add(tup["at"])
            raise FailTuple("try again")


class Blocks(Bolt):
    outputs = ("page", "at")
    blocking = True

    def execute_batch(self, tups: Sequence[Tuple]) -> None:
        for tup in tups:
            self.emit([tup["page"], tup["at"]])
            if tup["at"] == 70:
                raise FailTuple("never")


def test_a_slow_tuple_is_never_late() -> None:
    builder = TopologyBuilder("slow")
    builder.set_spout("clicks", Source("page", "at", rows=[["home", at] for at in range(130)]))
    builder.set_bolt("sleepy", Sleepy()).shuffle_grouping("clicks")
    builder.set_bolt("per-minute", PerMinute()).fields_grouping("sleepy", ["page"])
    done = complete_topology(builder.create_topology())
    assert done.emitted("per-minute") == [("home", 0, 60), ("home", 60, 60), ("home", 120, 10)]
    assert done.late("per-minute") == []


class AtOnce(ReliableSpout):
    """Emits 300 rows in one call, three for each second."""

    outputs = ("at",)
    event_time = "at"

    def next_tuple(self) -> None:
        for n in range(300):
            self.emit([n // 3], message_id=n)
        self.finish()


@pytest.mark.parametrize("waits", ["", "async", "blocking"])
def test_what_a_batch_emits_has_the_time_of_its_tuples(waits: str) -> None:
    class Together(Bolt):
        outputs = ("at",)
        blocking = waits == "blocking"

        def execute_batch(self, tups: Sequence[Tuple]) -> None:
            sizes.add(len(tups))
            self.emit_many([[tup["at"]] for tup in tups])

    class Asynchronous(Together):
        async def execute_batch(self, tups: Sequence[Tuple]) -> None:  # type: ignore[override]
            Together.execute_batch(self, tups)

    class PerTen(WindowedBolt):
        outputs = ("start", "ats")
        window = Tumbling(10)
        lateness_s = 0

        def execute_window(self, window: Window) -> None:
            self.emit([window.start, sorted({tup["at"] for tup in window.tuples})])

    sizes: set[int] = set()
    builder = TopologyBuilder("batches")
    builder.set_spout("rows", AtOnce())
    builder.set_bolt("together", Asynchronous() if waits == "async" else Together()).shuffle_grouping("rows")
    builder.set_bolt("per-ten", PerTen()).global_grouping("together")
    done = complete_topology(builder.create_topology())
    assert done.emitted("per-ten") == [(start, list(range(start, start + 10))) for start in range(0, 100, 10)]
    assert max(sizes) == 3


class Patient(Bolt):
    """Fails at once, and takes its time when it is tried again."""

    outputs = ("page", "at")

    def prepare(self, context: Any) -> None:
        self.calls = 0

    async def execute(self, tup: Tuple) -> None:
        self.calls += 1
        if self.calls == 1:
            raise FailTuple("try again")
        await asyncio.sleep(1.0)


class OneAtATime(Patient):
    """Its retry has to wait for the call of the next row."""

    max_in_flight = 1


@pytest.mark.parametrize("bolt", [Patient(), OneAtATime()])
def test_a_worker_sleeps_while_a_call_is_tried_again(bolt: Bolt) -> None:
    builder = TopologyBuilder("patient")
    builder.set_spout("clicks", Source("page", "at", rows=[["home", 1], ["home", 2]]))
    builder.set_bolt("patient", bolt).shuffle_grouping("clicks")
    builder.set_bolt("per-minute", PerMinute()).fields_grouping("patient", ["page"])
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology())
        cluster.advance(0.1)
        passes = cluster.do(lambda engine: [worker.passes for host in engine.hosts for _, worker in host.workers()])
        assert 0 < sum(passes) < 5000


def test_blocking_bolts_try_again_in_place_too() -> None:
    builder = TopologyBuilder("blocking")
    builder.set_spout("clicks", Source("page", "at", rows=[["home", at] for at in range(130)]))
    builder.set_bolt("blocks", Blocks()).shuffle_grouping("clicks")
    builder.set_bolt("per-minute", PerMinute()).fields_grouping("blocks", ["page"])
    done = complete_topology(builder.create_topology())
    assert done.emitted("per-minute") == [("home", 0, 60), ("home", 60, 59), ("home", 120, 10)]
    assert done.emitted("blocks", "dead_letters") == [("clicks", "default", ("home", 70), 5, "FailTuple: never")]


def test_without_state_tuples_have_the_time_of_their_source_too() -> None:
    class Times(Bolt):
        outputs = ("time",)

        def execute(self, tup: Tuple) -> None:
            self.emit([tup.time])

    builder = TopologyBuilder("times")
    builder.set_spout("clicks", Source("page", "at", rows=[["home", 17], ["tea", 18]]))
    builder.set_bolt("one", Times()).shuffle_grouping("clicks")
    builder.set_bolt("two", Times()).shuffle_grouping("one")
    done = complete_topology(builder.create_topology())
    assert done.emitted("two") == [(17,), (18,)]


def refused(bolt: Bolt, grouping: str = "fields", *more: object) -> str:
    builder = TopologyBuilder("refused")
    builder.set_spout("rows", Source("key", "at"))
    declarer = builder.set_bolt("bolt", bolt)
    getattr(declarer, f"{grouping}_grouping")("rows", *((["key"],) if grouping == "fields" else ()))
    with pytest.raises(InvalidTopology) as error:
        builder.create_topology()
    return str(error.value)


def test_what_is_refused_says_how_to_mend_it() -> None:
    class NoLateness(Silent):
        lateness_s = None

    class Async(Once):
        in_order = True

        async def execute(self, order: Tuple) -> None: ...  # type: ignore[override]

    class Factory(Once):
        seen = State(list)  # type: ignore[assignment]

    class ListWithDefault(Once):
        items = ListState[int]([])  # type: ignore[arg-type]

    class WithTimer(PerMinute):
        def on_timer(self, at: float, name: str) -> None: ...

    class NoMerge(PerMinute):
        window = Sessions(gap_s=5)

    class NoSize(PerMinute):
        window = Tumbling

    class Hidden(Once):
        key = State(0)  # type: ignore[assignment]

    class NotStateful(Bolt):
        seen = State(False)

        def execute(self, tup: Tuple) -> None: ...

    assert "'key' hides an attribute" in refused(Hidden())
    with pytest.raises(InvalidTopology, match="derive it from StatefulBolt"):
        run_bolt(NotStateful(), [])
    assert "provides no key" in refused(Once(), "shuffle")
    assert "lateness_s" in refused(NoLateness())
    assert "cannot be combined with async callbacks" in refused(Async())
    assert "State(list())" in refused(Factory())
    assert "items = ListState([]): write ListState()" in refused(ListWithDefault())
    assert "on_timer" in refused(WithTimer())
    assert "merge" in refused(NoMerge())
    assert "set, for example, window = Tumbling(60)" in refused(NoSize())
    assert "it does not subscribe to 'clicks'" in refused(Bought())
