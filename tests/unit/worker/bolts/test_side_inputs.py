"""Side inputs: a clock for each, and tuples that wait until the bolt has what it needs."""

from __future__ import annotations

import sys
from math import inf

import pytest

from kit.waiting import Events, check_counts, count_below, drain, run_with_trouble, written
from rainband import (
    InvalidTopology,
    ListState,
    LocalCluster,
    Operator,
    ReliableSpout,
    State,
    StatefulBolt,
    TopologyBuilder,
)
from rainband.worker.bolts.timers import side_inputs

ROWS = 400
RULES: list[int] = []


class Rules(ReliableSpout):
    """Has no event time, and never ends."""

    outputs = ("rule",)

    def __init__(self, reports_lag=False):
        self.reports_lag = reports_lag

    def open(self, context):
        self.n, self.lag = 0, context.gauge("lag")

    def next_tuple(self):
        if self.n < len(RULES):
            self.emit([RULES[self.n]], message_id=self.n)
            self.n += 1
        if self.reports_lag:
            self.lag.set(3 - self.n)

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class Ruled(StatefulBolt):
    outputs = ("key",)
    side_inputs = ("rules",)
    rules = State(0, shared=True)
    last = State(-1.0)

    def __init__(self, needs=1, blocking=False):
        self.needs, self.blocking = needs, blocking

    def sides_are_ready(self):
        return self.rules >= self.needs

    def execute(self, tup):
        if tup.component == "rules":
            self.rules += 1
            return
        assert self.rules >= self.needs
        assert self.last < tup.time
        assert self.in_order or tup.time >= self.watermark_of()
        self.last = tup.time
        self.emit(self.key)


class RuledInOrder(Ruled):
    in_order = True
    lateness_s = 0


class CaughtUp(Ruled):
    def sides_are_ready(self):
        return self.has_caught_up("rules")


def around(bolt, rules, tasks=2, events=None):
    builder = TopologyBuilder("sides")
    builder.set_spout("events", events or Events(ROWS))
    builder.set_spout("rules", rules)
    builder.set_bolt("ruled", bolt, tasks).fields_grouping("events", ["key"]).all_grouping("rules")
    return count_below(builder, "ruled")


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "blocking"), [(Ruled, False), (Ruled, True), (RuledInOrder, False)])
def test_rows_wait_for_the_side_input_through_kills_and_deploys(kind, blocking):
    run_with_trouble(lambda tasks: around(kind(60, blocking), Events(60, per_call=1), tasks), int(blocking), ROWS)


@pytest.mark.slow
def test_a_silent_side_input_holds_no_window_back_once_the_bolt_is_ready():
    RULES.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(around(Ruled(), Rules()))
        cluster.advance(12)
        assert written() == []
        assert "`ruled` is waiting for its side input 'rules'" in running.statistics().standstill
        RULES.append(1)
        cluster.advance(2)
        check_counts(running, ROWS)


@pytest.mark.slow
def test_the_spouts_pause_while_many_rows_wait(monkeypatch):
    monkeypatch.setattr(side_inputs, "KEPT_MAX", 20)
    RULES.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(around(Ruled(), Rules()), config={"topology.workers": 2})
        cluster.advance(3)
        assert running.statistics().components["events"].emitted < 100
        RULES.append(1)
        cluster.advance(3)
        check_counts(running, ROWS)


@pytest.mark.slow
@pytest.mark.parametrize("reports_lag", [True, False])
def test_a_side_input_catches_up_once_by_its_lag_or_by_silence(reports_lag):
    RULES[:] = [1, 2]
    rules = Rules(reports_lag)
    rules.idle_s = 8
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(around(CaughtUp(3), rules, events=Events(30, finishes=False)))
        cluster.advance(2)
        RULES.append(3)
        cluster.advance(2)
        assert bool(written()) == reports_lag
        cluster.advance(9)
        assert written()
        rules = Rules()
        running = cluster.submit(around(CaughtUp(3), rules, 3, Events(60, finishes=False)), replace=True)
        cluster.advance(3)
        assert running.state("ruled", "k3") == {"last": 59}


class UntilRules(StatefulBolt):
    """Keeps each row until the rules have passed its time, or until they have ended."""

    outputs = ("key",)
    side_inputs = ("rules",)
    rules = State(-1.0, shared=True)
    times = ListState[float]()

    def execute(self, tup):
        if tup.component == "rules":
            self.rules = tup.time
        else:
            self.hold_watermark(tup.time, tup["at"])
            self.set_input_timer("rules", tup.time if tup.time < 100 else sys.float_info.max, tup["at"])

    def on_input_timer(self, at, name):
        assert self.rules > at or self.watermark_of("rules") == inf
        self.emit(self.key, time=name)
        self.release_watermark(name)


@pytest.mark.slow
def test_timers_follow_the_clock_of_a_side_input():
    run_with_trouble(lambda tasks: around(UntilRules(), Events(120, per_call=1), tasks), 2, ROWS)


@pytest.mark.slow
def test_silence_moves_the_clock_of_a_side_input_as_far_as_timers_need_it():
    class Lenient(UntilRules):
        def on_input_timer(self, at, name):
            self.emit(self.key, time=name)
            self.release_watermark(name)

    rules = Events(10, finishes=False)
    rules.idle_s = 1
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(around(Lenient(), rules, events=Events(20)))
        cluster.advance(14)
        check_counts(running, 20)


def test_the_end_comes_when_both_inputs_have_ended():
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(around(CaughtUp(50), Events(50, per_call=1), events=Events(20)))
        drain(cluster, running)
        check_counts(running, 20)


@pytest.mark.parametrize(
    ("sides", "message"),
    [
        (["rule"], "subscribes to 'events' and 'rules'"),
        ("rules", r"write \['rules'\]"),
        (["events", "rules"], "all its"),
    ],
)
def test_wrong_side_inputs_are_refused(sides, message):
    bolt = Ruled()
    bolt.side_inputs = sides
    with pytest.raises(InvalidTopology, match=message):
        around(bolt, Rules())


def test_an_operator_takes_a_side_input_that_goes_to_all_tasks_without_execute():
    class Kind(StatefulBolt, operator=Operator):
        lateness_s = 0
        side_inputs = ["rules"]
        rules = ListState(shared=True)

    builder = TopologyBuilder("sides")
    builder.set_spout("rules", Rules())
    builder.set_spout("main", Rules())
    builder.set_bolt("kind", Kind()).all_grouping("rules").fields_grouping("main", ["rule"])
    assert "kind" in builder.create_topology().components
