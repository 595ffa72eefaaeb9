"""Commands that change a topology, without a cluster behind them."""

from __future__ import annotations

import json

import msgspec
import pytest

from rainband import Bolt, LocalCluster, Sink, Spout, TopologyBuilder
from rainband.cli import options
from rainband.cli.commands.topologies import described_moves, moved_tasks
from rainband.cli.main import run
from rainband.cli.submitting.guarantees import report_guarantee
from rainband.client.running import attributed
from rainband.errors import NotReached
from rainband.records.heartbeats import ErrorRecord, TaskCount, WorkerHeartbeat, WorkerState
from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus
from rainband.records.requests import Shutdowns
from rainband.records.statistics import ClusterSummary, Statistics, SupervisorSummary, TopologySummary
from rainband.runtime.health.diagnosis import diagnose
from rainband.runtime.health.trends import Lately
from rainband.runtime.health.verdict import with_health
from rainband.sinks import PrintSink
from rainband.topology.plan import ComponentPlan, Plan


class Cluster:
    """Stands for the client and for the running topology."""

    def topology(self, name: str) -> Cluster:
        return self

    def statistics(self) -> Statistics:
        tasks = TaskCount(1, "lines"), TaskCount(2, "sink")
        beat = WorkerHeartbeat("flow-1-1", 6700, 0, 0, 0, WorkerState.RUNNING, tasks=tasks, positions={1: b"17"})
        return Statistics("flow", workers=(beat,))

    def _shutdowns(self, timeout_s: float) -> Shutdowns:
        return Shutdowns()


def test_loglevel_fails_if_no_worker_responds(monkeypatch, capsys):
    class Silent(Cluster):
        def set_log_level(self, level, for_s, logger):
            return {}

    monkeypatch.setattr(options, "connect", lambda *given: Silent())
    assert run(["loglevel", "flow", "debug"]) == NotReached.exit_code
    assert "Those that start within 10m get the level DEBUG" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("now", "said"),
    [
        ((0, 0, 0), "no task moved"),
        ((0, 1, 0), "moved: 1 of 2 tasks of b; these bolts were restarted and lost their in-memory data"),
        ((0, 0, 1), "moved: 1 of 1 task of c"),
    ],
)
def test_a_rebalance_names_what_moved(now: tuple[int, ...], said: str) -> None:
    slots = Slot("a", 6700), Slot("a", 6701)
    plan = Plan("t", {"b": planned("b", "bolt", 2), "c": planned("c", "spout", 1)})
    executors = [Executor("b", 1, 1), Executor("b", 2, 2), Executor("c", 3, 3)]

    def placed(at: tuple[int, ...]) -> Assignment:
        places = tuple([Placement(executor, slots[n], 1) for executor, n in zip(executors, at, strict=True)])
        return Assignment("t-1", 1, TopologyStatus.ACTIVE, places, {})

    assert described_moves(moved_tasks(placed((0, 0, 0)), placed(now)), plan) == said


class Forgetful(Spout):
    outputs = ("n",)

    def next_tuple(self) -> None:
        pass


class Step(Bolt):
    outputs = ("n",)

    def execute(self, tup) -> None:
        pass


class Upsert(Sink):
    key = ("n",)

    def write(self, tups, batch) -> None:
        pass


def test_submit_names_the_sinks_that_deliver_at_least_once() -> None:
    builder = TopologyBuilder("t")
    builder.set_spout("rows", Forgetful())
    builder.set_bolt("store", Upsert()).shuffle_grouping("rows")
    builder.set_bolt("show", PrintSink(), config={"topology.sink.delivery": "at-least-once"}).shuffle_grouping("rows")
    lines: list[str] = []
    document = report_guarantee(builder.create_topology(), None, lines.append)
    assert document["delivery"] == {"show": "at-least-once", "store": "exactly-once"}
    assert lines[0].startswith("guarantee: at least once")
    assert lines[-2].startswith("sink show: each row is written at least once, without waiting for a checkpoint")
    assert lines[-1].startswith("sink store: each row is written once")


@pytest.mark.parametrize("flags", [[], ["--json"]])
def test_what_scaling_does_to_the_rows_is_said(monkeypatch: pytest.MonkeyPatch, capsys, flags) -> None:
    builder = TopologyBuilder("t", {"topology.autoscale.workers.max": 2})
    builder.set_spout("rows", Forgetful())
    builder.set_bolt("step", Step()).shuffle_grouping("rows")
    builder.set_bolt("store", Upsert()).shuffle_grouping("step")
    report_guarantee(builder.create_topology(), None, print)
    assert "starts over whenever autoscaling" in capsys.readouterr().out
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology())
        monkeypatch.setattr(options, "connect", lambda *given: cluster)
        assert run(["rebalance", "t", "-e", "step=2", *flags]) == 3
        assert "'step' has 2 tasks, in which rows can overtake each other" in capsys.readouterr().err
        assert run(["rebalance", "t", "-e", "rows=2", *flags]) == 0
    printed = capsys.readouterr()
    (spout,) = json.loads(printed.out)["warnings"] if flags else printed.err.splitlines()
    assert "spout rows had no position, so it was reopened" in spout


def planned(name: str, kind: str, tasks: int) -> ComponentPlan:
    return ComponentPlan(name, kind, {}, (), tasks, tasks, 64)


class Crashing:
    """Stands for a client and a running topology whose worker does not come up."""

    beat = WorkerHeartbeat("flow-1-1", 6700, 0, 0, 0, WorkerState.CRASHED, restarts=4, note="exit code 1")
    error = ErrorRecord("bolt", 2, "h", 6700, 0.0, "ValueError: no\nsuch file")

    def killed_topologies(self):
        return ()

    def topologies(self) -> tuple[TopologySummary, ...]:
        return (TopologySummary("flow", "flow-1-1", TopologyStatus.ACTIVE, 1, 2, 2, 5.0),)

    def cluster(self) -> ClusterSummary:
        return ClusterSummary("here", (), ())

    def topology(self, name: str) -> Crashing:
        return self

    def statistics(self) -> Statistics:
        found = Statistics("flow", workers=(self.beat,), workers_wanted=1)
        return with_health(msgspec.structs.replace(found, diagnosis=diagnose(found)), Lately())

    def errors(self, component: str | None = None) -> tuple[ErrorRecord, ...]:
        return (self.error,)

    def earlier_errors(self, component=None):
        return ()


def test_a_worker_that_keeps_ending_by_itself_is_named_by_its_address(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Its error belongs to no component."""
    monkeypatch.setattr(Crashing, "error", ErrorRecord("__system", 0, "h", 6700, 0.0, "worker 17 ended: SIGABRT"))
    monkeypatch.setattr(options, "connect", lambda *given: Crashing())
    assert run(["list"]) == 0
    assert "flow keeps crashing: h:6700: worker 17 ended: SIGABRT; see: " in capsys.readouterr().out


def test_a_crash_loop_shows_in_list_and_monitor(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(options, "connect", lambda *given: Crashing())
    monkeypatch.setenv("COLUMNS", "200")
    assert run(["list"]) == 0
    out = capsys.readouterr().out
    assert "flow  ACTIVE CRASHING  5 s     0/1" in out
    assert "flow keeps crashing: bolt task 2: ValueError: no such file; see: rainband errors flow -v\n" in out
    assert run(["monitor", "flow", "--timeout", "0"]) == 0
    first, reason, second, *_ = capsys.readouterr().out.splitlines()
    assert first == "flow ACTIVE CRASHING, 0 of 1 workers, up 0 s: failing"
    assert reason.startswith("A worker keeps crashing: exit code 1.")
    assert second.startswith("0 of 1 workers are running; the one on ")
    assert second.endswith("died: exit code 1. See: rainband errors flow")


def test_a_machine_that_does_not_report_does_not_look_healthy(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    class Silent(Crashing):
        def cluster(self) -> ClusterSummary:
            hosts = (("a", True, 0.7), ("b", True, 9.2), ("c", False, 95.0))
            found = [SupervisorSummary(name, f"host-{name}", (1,), (), alive, 100.0, s) for name, alive, s in hosts]
            return ClusterSummary("here", (), tuple(found))

        def statistics(self) -> Statistics:
            return with_health(Statistics("flow", workers_running=2, workers_wanted=2, silent={"b": 9.2}), Lately())

    monkeypatch.setattr(options, "connect", lambda *given: Silent())
    assert run(["list", "-v"]) == 0
    out = capsys.readouterr().out
    assert "nimbus here: 2 supervisors, 0 of 2 slots used\nsupervisor b at host-b: silent for 9 s\n" in out
    assert [line.split(maxsplit=4)[4] for line in out.splitlines()[-3:]] == ["alive", "silent for 9 s", "lost"]
    assert run(["monitor", "flow", "--timeout", "0"]) == 0
    assert capsys.readouterr().out.startswith("flow ACTIVE, 2 of 2 workers, up 0 s, b silent for 9 s: degraded\n")


def test_the_list_names_the_libraries_in_which_living_supervisors_differ(monkeypatch, capsys):
    class Mixed(Crashing):
        def cluster(self):
            hosts = (("a", True, "3.1.0", "0.20.0"), ("b", True, "3.1.0", "0.23.0"), ("c", False, "3.0.0", "0.20.0"))
            supervisors = [
                SupervisorSummary(name, name, (1,), (), alive, libraries={"cloudpickle": pickler, "msgspec": encoder})
                for name, alive, pickler, encoder in hosts
            ]
            return ClusterSummary("here", (), tuple(supervisors))

    monkeypatch.setattr(options, "connect", lambda *given: Mixed())
    assert run(["list", "-v"]) == 0
    assert capsys.readouterr().out.endswith("\nsupervisor a has msgspec 0.20.0\nsupervisor b has msgspec 0.23.0\n")


def test_an_error_of_no_component_is_told_of_its_worker(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    class Ended(Crashing):
        error = ErrorRecord("__system", 0, "10.0.0.1", 6700, 0.0, "worker 17 ended: exit code 1")

    monkeypatch.setattr(options, "connect", lambda *given: Ended())
    assert run(["errors", "flow"]) == 0
    assert capsys.readouterr().out.endswith(" 10.0.0.1:6700: worker 17 ended: exit code 1\n")
    assert attributed(Ended.error) == "10.0.0.1:6700: worker 17 ended: exit code 1"


def test_the_list_says_which_topologies_are_done(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    class Done(Crashing):
        def topologies(self) -> tuple[TopologySummary, ...]:
            return (TopologySummary("flow", "flow-1-1", TopologyStatus.ACTIVE, 1, 2, 2, 5.0, 0, None, 1, drained=True),)

    monkeypatch.setattr(options, "connect", lambda *given: Done())
    assert run(["list"]) == 0
    assert "flow  ACTIVE DONE  5 s     1/1" in capsys.readouterr().out
