"""The bolts of `rainband.aggregates`, and how their senders combine rows."""

from dataclasses import replace
from datetime import UTC, datetime
from decimal import Decimal
from math import inf

import pytest

from rainband import (
    Bolt,
    InvalidTopology,
    LocalCluster,
    RainbandError,
    ReliableSpout,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    WindowedBolt,
    complete_topology,
    run_bolt,
)
from rainband.aggregates import Aggregate, Count, Max, Mean, Min, Sum
from rainband.sinks import SqlSink
from rainband.worker.flow.combining import FEW_ROWS, HELD_MAX, HOLD_S, QUIET_MAX_S, QUIET_S, HeldPartials

FIELDS = ("user", "page", "n")


class Rows(ReliableSpout):
    """Emits its rows at once. With `again`, it does so for ever."""

    outputs = FIELDS

    def __init__(self, rows, again=False):
        self.rows, self.again, self.calls = rows, again, 0

    def next_tuple(self):
        self.calls += 1
        if self.calls == 1 or (self.again and self.calls % 20 == 0):
            for number, row in enumerate(self.rows):
                self.emit(row, message_id=(self.calls, number))
        if not self.again:
            self.finish()

    def position(self):
        return self.calls

    def seek(self, position):
        self.calls = position


class Pages(Aggregate):
    def start(self):
        return set()

    def add(self, total, tup):
        total.add(tup["page"])
        return total

    def merge(self, total, other):
        return total | other

    def result(self, total):
        return len(total)


def building(bolt, rows, key=("user",), again=False, **config):
    builder = TopologyBuilder("totals", {f"topology.{name.replace('_', '.')}": one for name, one in config.items()})
    builder.set_spout("rows", Rows(rows, again))
    builder.set_bolt("total", bolt, 2).fields_grouping("rows", list(key))
    return builder


def emitted(bolt, values, **options):
    rows = [["ann", "/", value] for value in values]
    return run_bolt(bolt, rows, fields=FIELDS, key=["user"], burst=len(rows), **options)


@pytest.mark.parametrize("workers", [1, 3])
@pytest.mark.parametrize(
    ("bolt", "value"),
    [(Count(), 100), (Sum("n"), 4950), (Min("n"), 0), (Max("n"), 99), (Mean("n"), 49.5), (Pages(), 1)],
)
def test_one_tuple_travels_for_the_rows_of_a_key_but_counters_count_rows(bolt, value, workers):
    rows = [("ann", page, n) for n in range(100) for page in "ab"]
    with LocalCluster(virtual_clock=True, record=True, raise_errors=True) as cluster:
        running = cluster.submit(building(bolt, rows, ("page", "user"), workers=workers).create_topology())
        total = running.wait_drained(30).components["total"]
        assert sorted(running.emitted("total")) == [("a", "ann", value), ("b", "ann", value)]
        assert (total.executed, total.acked, total.failed) == (200, 200, 0)
        assert sorted(running.executed("total")) == sorted(rows)
        assert len(running.acked("rows")) == 200
        assert [key for key, _ in sorted(running.scan("total"))] == [("a", "ann"), ("b", "ann")]


def test_rows_that_come_slowly_each_give_an_update():
    assert run_bolt(Sum("n"), [[1], [2], [3]], fields=["n"]) == [(1,), (3,), (6,)]


@pytest.mark.parametrize("bad", [None, "7", float("nan"), [1], Decimal("sNaN")])
@pytest.mark.parametrize(("bolt", "value"), [(Sum("n"), 6), (Mean("n"), 2)])
def test_each_bad_value_is_one_dead_letter(bolt, value, bad):
    run = emitted(bolt, [bad, 1, bad, 2, 3], raise_errors=False)
    assert run[-1] == ("ann", value)
    assert repr([letter[2] for letter in run.emitted("dead_letters")]) == repr([("ann", "/", bad)] * 2)


@pytest.mark.parametrize("bad", [None, float("nan"), {"a": 1}])
def test_a_first_value_that_cannot_be_compared_is_not_kept(bad):
    run = emitted(Min("n"), [bad, 3, 2], raise_errors=False)
    assert (run[-1], len(run.emitted("dead_letters"))) == (("ann", 2), 1)


@pytest.mark.parametrize("workers", [1, 3])
@pytest.mark.parametrize(
    ("values", "value", "bad"),
    [([5, "n/a", 3], 3, ["n/a"]), (["a", 5, 3, "b"], 3, ["b"]), ([None, 5, "a"], 5, [None, "a"])],
)
def test_a_row_that_travels_as_itself_keeps_its_place(values, value, bad, workers):
    topology = building(Min("n"), [("ann", "/", n) for n in values], workers=workers).create_topology()
    done = complete_topology(topology, raise_errors=False)
    assert done.state("total", "ann") == {"value": value}
    assert [letter[2][2] for letter in done.emitted("total", "dead_letters")] == bad


def test_only_rows_of_one_period_are_combined():
    class ByTens(Count):
        def __combiner__(self):
            return replace(super().__combiner__(), span=lambda time: (time // 10 * 10, time // 10 * 10 + 10))

    assert emitted(ByTens(), [1, 11, 2, 12, 13, 25], event_time="n") == [("ann", 2), ("ann", 5), ("ann", 6)]


def test_values_of_other_types_count_too():
    numpy = pytest.importorskip("numpy")
    days = [datetime(2024, 1, day, tzinfo=UTC) for day in (2, 3, 1)]
    assert emitted(Max("n"), days)[-1] == ("ann", days[1])
    assert emitted(Sum("n"), [Decimal("0.1"), Decimal("0.2"), 1])[-1] == ("ann", Decimal("1.3"))
    assert emitted(Sum("n"), [Decimal("0.5"), 0.25, True, Decimal(1)])[-1] == ("ann", 2.75)
    assert emitted(Sum("n"), [numpy.int8(100)] * 3)[-1] == ("ann", 300)
    assert repr(emitted(Sum("n"), [True])) == "[('ann', 1)]"


def test_what_a_subclass_changes_is_not_bypassed():
    class Double(Sum):
        def add(self, total, tup):
            return total + 2 * tup["n"]

    class Odd(Count):
        def execute(self, tup):
            if tup["n"] % 2:
                super().execute(tup)

    class Recent(Count):
        outputs = ("who", "n")
        value = State(None, ttl_s=10)

    assert emitted(Recent(), [0, 1, 100], event_time="n") == [("ann", 1), ("ann", 2), ("ann", 1)]
    assert building(Recent(), []).create_topology().plan.components["total"].streams["default"].fields == ("who", "n")
    assert emitted(Double("n"), range(5))[-1] == ("ann", 20)
    assert emitted(Odd(), range(5)) == [("ann", 1), ("ann", 2)]


class Updates(Bolt):
    seen = []

    def execute(self, tup):
        self.seen.append(tup.values)


@pytest.fixture
def unobserved(monkeypatch):
    """Runs a topology as a cluster does, without a test kit. Returns the updates, calls and counters of `total`."""
    calls, receive = [], Aggregate._receive
    monkeypatch.setattr("rainband.local.engine.RecordingInstruments", lambda *_: None)
    monkeypatch.setattr(Aggregate, "_receive", lambda self, partial: calls.append(partial) or receive(self, partial))
    monkeypatch.setattr(Updates, "seen", [])

    def run(builder):
        builder.set_bolt("updates", Updates()).fields_grouping("total", ["value"])
        with LocalCluster(virtual_clock=True) as cluster:
            running = cluster.submit(builder.create_topology())
            return Updates.seen, calls, running.wait_drained(300).components["total"]

    return run


@pytest.mark.parametrize("config", [{}, {"topology.workers": 3}, {"topology.state.memory.mb": 16}])
@pytest.mark.parametrize("key", [("user",), ("user", "page")])
def test_sums_are_merged_without_a_call(unobserved, key, config):
    users = ["ann", 7, None, ("a", 1.5), Decimal("2.5")]
    builder = TopologyBuilder("totals", config)
    total = builder.set_bolt("total", Sum("n", updates="latest"), 2)
    for name, numbers in {"small": (1, 2), "exact": (Decimal("0.1"), 1 << 70)}.items():
        builder.set_spout(name, Rows([(user, "/", n) for n in numbers for user in users]))
        total.fields_grouping(name, key)
    updates, calls, counts = unobserved(builder)
    assert {(*(user, "/")[: len(key)], Decimal("3.1") + (1 << 70)) for user in users} < set(updates)
    assert (calls, counts.executed, counts.acked, counts.emitted) == ([], 20, 20, 10)


def test_a_reader_gets_every_update(unobserved):
    assert unobserved(building(Count(), [("ann", "/", 0)] * 5))[0] == [("ann", count) for count in range(1, 6)]


@pytest.mark.parametrize(("key", "combines"), [(["user"], True), (["user", "value"], False), ([], False)])
def test_updates_are_skipped_only_before_an_upsert_by_the_same_key(key, combines):
    builder = building(Count(), [])
    builder.set_bolt("table", SqlSink("totals", url="sqlite://", key=key)).shuffle_grouping("total")
    (source,) = builder.create_topology().plan.components["total"].inputs
    assert source.combines == combines


def test_the_result_of_a_subclass_is_not_bypassed(unobserved):
    class Dozens(Count):
        def result(self, total):
            return total / 12

    assert unobserved(building(Dozens(updates="latest"), [("ann", "/", 0)] * 24))[0] == [("ann", 2.0)]


def test_a_total_that_cannot_be_emitted_is_not_kept(unobserved):
    bolt = Sum("n", updates="latest")
    bolt.waits_for_outages = False
    updates, _, total = unobserved(building(bolt, [("ann", "/", n) for n in (inf, -inf, None, 5)]))
    assert (updates, total.dead_letters) == ([("ann", 5)], 2)  # NaN is no key for the next bolt


class Unsendable(Pages):
    class Seen(set):
        pass

    def start(self):
        return self.Seen()


class Prepared(Pages):
    def prepare(self, context):
        self.prefix = "/"

    def add(self, total, tup):
        return total | {self.prefix + tup["page"]}


@pytest.mark.parametrize("bolt", [Unsendable(), Prepared()])
def test_rows_travel_themselves_if_their_sender_cannot_combine_them(bolt):
    done = complete_topology(building(bolt, [("ann", page, 0) for page in "abca"], workers=3).create_topology())
    assert done.emitted("total")[-1] == ("ann", 3)


@pytest.mark.parametrize(
    ("make", "key", "text"),
    [
        (lambda: Sum("cents"), ["user"], "it reads the field 'cents', but 'rows' emits"),
        (lambda: Sum(3), ["user"], r"Sum\(3\) does not name a field"),
        (lambda: Count(output="user"), ["user"], "rename the result with output="),
        (Count, ["usr"], "there is no field 'usr'"),
    ],
)
def test_mistakes_are_found_before_it_runs(make, key, text):
    with pytest.raises(InvalidTopology, match=text):
        building(make(), [], key).create_topology()


def test_a_window_below_waits_for_partial_results():
    class Timed(Rows):
        event_time = "n"

    class Latest(WindowedBolt):
        outputs, window, lateness_s = ("start", "value"), Tumbling(100), 0
        latest = State(0)

        def execute(self, tup):
            self.latest = max(self.latest, tup["value"])

        def execute_window(self, window):
            self.emit([window.start, self.latest])

    builder = TopologyBuilder("windows", {"topology.workers": 2})
    builder.set_spout("rows", Timed([("ann", "/", n) for n in range(100)] + [("ben", "/", 500)]))
    builder.set_bolt("total", Count()).fields_grouping("rows", ["user"])
    builder.set_bolt("latest", Latest()).global_grouping("total")
    done = complete_topology(builder.create_topology())
    assert (done.emitted("latest"), done.emitted("latest", "late")) == ([(0, 100), (500, 1)], [])


def test_a_tap_shows_rows_wherever_they_are_combined():
    rows = [("ann", "/", n) for n in range(5)]
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(building(Count(), rows, again=True, workers=3).create_topology())
        tapped = list(running.tap("total", where="n > 2", count=4))
        assert [tup.values for tup in tapped] == [{"user": "ann", "page": "/", "n": n} for n in (3, 4, 3, 4)]
        assert {len(tup.values) for tup in running.tap("total", count=20)} == {3}


class ByHand(StatefulBolt):
    outputs = ("user", "value")
    n = State(0)

    def execute(self, tup):
        self.n += 1
        self.emit([*self.key, self.n])


def test_a_deploy_takes_over_a_count_but_refuses_another_aggregate():
    rows = [("ann", "/", 1)] * 3
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(building(ByHand(), rows).create_topology()).wait_drained(30)
        count = building(Count(), rows, again=True).create_topology()
        running = cluster.submit(count, replace=True, rename_state={"total.n": "total.value"})
        executed = running.wait_until(lambda now: now.components["total"].executed, 30).components["total"].executed
        assert running.state("total", "ann")["value"] >= 3 + executed
        with pytest.raises(RainbandError, match="the aggregate of 'total' was count, but is now max"):
            cluster.submit(building(Max("n"), rows).create_topology(), replace=True)


class Refusing(Pages):
    max_retries, waits_for_outages = 0, False

    def merge(self, total, other):
        raise ValueError("a mistake")


class Waiting(Refusing):
    max_retries = 1000


@pytest.mark.parametrize("first", [Refusing(), Waiting()])
def test_partial_results_that_cannot_be_merged_count_after_a_correction(first):
    rows = [(user, page, 0) for user in ("ann", "ben", "cy") for page in "abc"]
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(building(first, rows).create_topology())
        cluster.advance(3)
        assert running.dead_letters().kept == (0 if isinstance(first, Waiting) else 3)
        corrected = building(Pages(), rows, workers=2).create_topology()
        running = cluster.submit(corrected, replace=True, wait_s=1)
        running.rebalance(parallelism={"total": 3})
        assert running.replay_dead_letters().left == 0
        running.wait_drained(30)
        assert [running.state("total", user) for user in ("ann", "ben", "cy")] == [{"value": {"a", "b", "c"}}] * 3


def test_partial_results_wait_only_while_rows_come_fast():
    def waited(rows_per_ms, size=0):
        held = HeldPartials()
        for ms in range(1000):
            held.rows += rows_per_ms
            held.size = size
            if held.step(ms / 1000, False) == inf:
                return ms / 1000
        return inf

    assert waited(FEW_ROWS) == waited(1000, size=HELD_MAX) == 0
    assert waited(1000) == HOLD_S
    for rows, quiet_s in ((1000, QUIET_S), (100_000, QUIET_MAX_S)):
        burst = HeldPartials()
        burst.rows = rows
        assert burst.step(0.0, False) == quiet_s
        assert burst.step(quiet_s, False) == inf
