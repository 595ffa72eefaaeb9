"""When a deploy fails its verification, how many rows are blamed on it, and how it is undone."""

from types import SimpleNamespace

import pytest

from kit.parts import ReliableNumbers
from rainband import LocalCluster, State, StatefulBolt, TopologyBuilder
from rainband.client.deploys.verification import count_blamed_rows, only_failures, undo, watch, why_failing
from rainband.errors import NotReached, Refused
from rainband.records.health import Finding, Verdict
from rainband.records.heartbeats import ErrorRecord
from rainband.streams import StreamBuilder
from rainband.topology.plan import ComponentPlan, Plan


def finding(rows, rollback_to=1):
    return Finding(Verdict.FAILING, "errors", "it fails", rows=rows, rollback_to=rollback_to)


def error(component, count, is_new=True, cause=""):
    return ErrorRecord(component, 1, "host", 1, 0.0, "KeyError", count=count, is_new=is_new, cause=cause)


class Recorded:
    """A topology that has these findings, one list for each second."""

    def __init__(self, seconds):
        self.history = []
        for uptime_s, findings in enumerate(seconds):
            health = SimpleNamespace(verdict=findings[0].verdict if findings else None, findings=findings)
            self.history.append(SimpleNamespace(uptime_s=uptime_s, health=health, components={}))

    def wait_until(self, condition, seconds):
        for statistics in self.history:
            if condition(statistics):
                return statistics
        raise NotReached("the time is over")

    def statistics(self):
        return self.history[-1]


@pytest.mark.parametrize(("seconds", "reason"), [("xxxxxx.", "it fails"), ("xxxxx.xxxxx.", ""), ("..x", "it fails")])
def test_a_deploy_fails_after_five_bad_seconds_in_a_row_or_at_the_end(seconds, reason):
    assert watch(Recorded([finding(1)] if mark == "x" else [] for mark in seconds), 60)[0] == reason


def test_the_worst_blame_is_remembered_after_health_has_forgotten_it():
    running = Recorded([[finding(2)], [finding(7), finding(50, rollback_to=0)], [finding(3)], []])
    assert watch(running, 60) == ("", [finding(7)])


@pytest.mark.parametrize(
    ("errors", "acked", "emitted", "fails"), [(1, 0, 0, True), (0, 0, 0, False), (1, 1, 0, False), (1, 0, 1, False)]
)
def test_a_component_that_has_only_raised_has_not_passed(errors, acked, emitted, fails):
    components = {"parse": SimpleNamespace(errors=errors, acked=acked, emitted=emitted)}
    assert bool(only_failures(SimpleNamespace(components=components, streams=()))) == fails


def test_one_bad_row_on_a_quiet_topology_does_not_fail_a_deploy():
    builder = StreamBuilder("job")
    numbers = builder.source(["x"]).map(int, name="parse", gives_up_on=(ValueError,))
    numbers.key_by(str).count()
    with LocalCluster(virtual_clock=True) as cluster:
        now = cluster.submit(builder.create_topology()).wait_until(lambda now: now.dead_letters, 30)
    assert (now.components["parse"].errors, now.components["parse"].emitted) == (1, 0)
    assert why_failing(now) == ""


@pytest.mark.parametrize(
    ("errors", "changes", "rows"),
    [
        pytest.param([error("parse", 1), error("store", 9, is_new=False)], {}, 20, id="another bolt's old errors"),
        pytest.param([error("parse", 1), error("parse", 3, is_new=False)], {}, 5, id="its own old errors"),
        pytest.param([error("parse", 1), error("rows", 33, cause="by 'parse'")], {}, 33, id="dead letters"),
        pytest.param([error("parse", 1), error("rows", 3, cause="by 'parse'")], {}, 20, id="most are still retried"),
        pytest.param([error("parse", 1), error("rows", 33, cause="by 'store'")], {}, 20, id="another bolt's letters"),
        pytest.param([error("parse", 1), error("rows", 33, False, "by 'parse'")], {}, 20, id="old letters"),
        pytest.param([error("parse", 1)], {"failed": 1000}, 90, id="at most the findings"),
        pytest.param([error("parse", 1)], {"checkpoints": True}, 90, id="with state"),
        pytest.param([error("parse", 1)], {"failed": 0}, 90, id="untracked"),
        pytest.param([error("rows", 1)], {}, 90, id="a spout"),
    ],
)
def test_retries_and_older_errors_are_not_blamed(errors, changes, rows):
    kinds = {"rows": "spout", "parse": "bolt", "store": "bolt"}
    components = {name: SimpleNamespace(kind=kind, errors=50) for name, kind in kinds.items()}
    totals = {"checkpoints": None, "failed": 100, "replayed": 60} | changes
    assert count_blamed_rows([finding(90)], SimpleNamespace(components=components, **totals), errors) == rows


def plan_with(**states):
    bolts = [
        ComponentPlan(name, "bolt", {}, (), 1, 1, 64, states=dict.fromkeys(states[name], False)) for name in states
    ]
    return Plan("job", {bolt.id: bolt for bolt in bolts})


class Deployed:
    """Its rollback returns the options that it has got."""

    def __init__(self, plan, fits=True):
        self.plan = plan
        self.fits = fits

    def summary(self):
        return SimpleNamespace(plan=self.plan.encode())

    def _can_go_back(self):
        return True

    def _roll_back(self, **options):
        if not self.fits and not options.get("with_state"):
            raise Refused("the state does not fit")
        return options


@pytest.mark.parametrize(
    ("states", "renamed", "dropped"),
    [
        ({"count": "ab", "new": "a"}, {}, ["count.b", "new"]),
        ({"tally": "ab"}, {"count": "tally"}, ["tally.b"]),
        ({"count": "bc"}, {"count.a": "count.b"}, ["count.c"]),
        ({"count": "", "new": "ab"}, {"count.a": "new.b"}, ["new.a"]),
    ],
)
def test_an_undo_reverses_renames_and_drops_only_what_the_deploy_has_added(states, renamed, dropped):
    options, went_back = undo(Deployed(plan_with(**states)), plan_with(count="a"), renamed, has_dropped=False)
    adjustments = options.pop("adjustments")
    assert (sorted(adjustments.drop_state), options, went_back) == (
        dropped,
        {"undoes_submit": True, "reason": ""},
        False,
    )
    assert adjustments.rename_state == {new: old for old, new in renamed.items()}


@pytest.mark.parametrize(("has_dropped", "fits"), [(True, True), (False, False)])
def test_an_undo_returns_to_the_earlier_state_if_the_current_one_will_not_do(has_dropped, fits):
    plan = plan_with(count="a")
    options, went_back = undo(Deployed(plan, fits), plan, {}, has_dropped=has_dropped)
    assert (options, went_back) == ({"with_state": True, "undoes_submit": True, "reason": ""}, True)


def test_an_undo_never_loses_the_changes_that_calls_have_made():
    bolt = ComponentPlan("count", "bolt", {}, (), 1, 1, 64, is_changed_by_calls=True)
    plan = Plan("job", {"count": bolt})
    _, went_back = undo(Deployed(plan), plan, {}, has_dropped=True)
    assert not went_back
    deployed = Deployed(plan, fits=False)
    deployed.name = "job"
    with pytest.raises(Refused, match="rainband rollback job --with-state"):
        undo(deployed, plan, {}, has_dropped=False)


class Count(StatefulBolt):
    rows = State(0)

    def execute(self, tup):
        self.rows += 1


def test_an_undo_brings_back_a_state_that_has_moved_to_a_new_bolt():
    def build(name):
        builder = TopologyBuilder("job")
        builder.set_spout("numbers", ReliableNumbers(3))
        builder.set_bolt(name, Count()).global_grouping("numbers")
        return builder.create_topology()

    before = build("count")
    renamed = {"count.rows": "tally.rows"}
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(before).wait_drained(30)
        running = cluster.submit(build("tally"), replace=True, rename_state=renamed)
        assert running.state("tally") == {"rows": 3}
        _, went_back = undo(running, before.plan, renamed, has_dropped=False)
        assert (running.state("count"), went_back) == ({"rows": 3}, False)
