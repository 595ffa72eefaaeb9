"""What `rainband submit` says of the code that it sends, what it waits for, and when it stops."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest

from kit.parts import Numbers, ReliableNumbers
from kit.parts import Sink as Nowhere
from rainband import Bolt, ReliableSpout, Sink, State, StatefulBolt, TopologyBuilder, Tuple
from rainband.cli.submitting.guarantees import guarantee_of, promise_of, unread_dead_letters
from rainband.cli.submitting.loading import follow_start, wait_for_workers
from rainband.cli.submitting.upload import NOTABLE_BYTES, print_upload_size
from rainband.cli.text.output import DeployOutput
from rainband.client.running import Running
from rainband.core.clock import VirtualClock
from rainband.errors import NotReached
from rainband.records.deploys import GetVersions, Version, Versions
from rainband.records.heartbeats import ErrorRecord, WorkerHeartbeat, WorkerState
from rainband.records.requests import GetErrors, Request, Response
from rainband.records.statistics import Errors, Statistics
from rainband.sinks import FileSink
from rainband.topology.plan import Plan


class Crashing:
    """A Nimbus whose only topology has a worker that cannot import something: it dies once a second."""

    def __init__(self) -> None:
        self.clock = VirtualClock()

    def call(self, request: Request) -> Response:
        restarts = int(self.clock.now())
        if isinstance(request, GetVersions):
            return Versions(Version(1, "flow-1-1", 0.0, None, "", False, 0))
        if isinstance(request, GetErrors):
            error = "ModuleNotFoundError: No module named 'parrot'"
            return Errors(tuple([ErrorRecord("bolt", 2, "h", 6700, float(n), error) for n in range(restarts)]))
        beat = WorkerHeartbeat("flow-1-1", 6700, 0, 0, 0, WorkerState.CRASHED, restarts=restarts, note="exit code 70")
        return Statistics("flow", errors=restarts, workers=(beat,), workers_wanted=1)


def test_a_worker_that_cannot_start_is_not_waited_for() -> None:
    nimbus = Crashing()
    running = Running("flow", nimbus, clock=nimbus.clock, pause=nimbus.clock.advance)
    said: list[str] = []
    with pytest.raises(NotReached, match="keeps crashing: bolt: ModuleNotFoundError: No module named 'parrot'"):
        wait_for_workers(running, 120.0, said.append)
    assert nimbus.clock.now() < 5.0
    assert said == ["bolt: ModuleNotFoundError: No module named 'parrot'"]


class Starting(Crashing):
    """The worker hangs in prepare."""

    def call(self, request: Request) -> Response:
        if isinstance(request, GetErrors):
            return Errors()
        beat = WorkerHeartbeat("flow-1-1", 6700, 0, 0, 0, WorkerState.STARTING)
        return Statistics("flow", workers=(beat,), workers_wanted=1)


def test_who_waits_in_vain_for_a_worker_learns_how_to_go_on() -> None:
    nimbus = Starting()
    running = Running("flow", nimbus, clock=nimbus.clock, pause=nimbus.clock.advance)
    with pytest.raises(NotReached, match="To see what open and prepare are waiting for: rainband stacks flow"):
        wait_for_workers(running, 120.0, print)


def test_submit_says_that_an_interrupt_leaves_the_topology(capsys: pytest.CaptureFixture[str]) -> None:
    def interrupt(seconds: float) -> None:
        raise KeyboardInterrupt

    nimbus = Starting()
    running = Running("flow", nimbus, clock=nimbus.clock, pause=interrupt)
    with pytest.raises(KeyboardInterrupt):
        follow_start(running, Plan("flow", {}), 120.0, nimbus.clock.now, DeployOutput(as_json=False))
    assert capsys.readouterr().err == "flow is still on the cluster. To stop it: rainband kill flow\n"


def test_a_project_of_notable_size_is_told_with_its_largest_file(tmp_path: Path) -> None:
    said: list[str] = []
    (tmp_path / "app.py").write_bytes(bytes(1000))
    print_upload_size(tmp_path, said.append)
    assert said == []
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "access.log").write_bytes(bytes(NOTABLE_BYTES))
    print_upload_size(tmp_path, said.append)
    (line,) = said
    assert line.startswith(f"uploading 10 MB from {tmp_path} to every worker's host; the largest of 2 files is ")
    assert "data/access.log" in line


def test_spouts_whose_dead_letters_nobody_gets_are_named() -> None:
    builder = TopologyBuilder("letters")
    builder.set_spout("read", ReliableNumbers(1))
    builder.set_spout("unread", ReliableNumbers(1))
    builder.set_spout("plain", Numbers(1))
    sink = builder.set_bolt("sink", Nowhere()).shuffle_grouping("read", stream="dead_letters")
    for spout in ("read", "unread", "plain"):
        sink.shuffle_grouping(spout)
    assert unread_dead_letters(builder.create_topology().plan) == ["unread"]


class Repeating(ReliableSpout):
    outputs = ("n",)

    def next_tuple(self) -> None:
        self.finish()


class Seeking(Repeating):
    def position(self) -> int:
        return 0

    def seek(self, position: int) -> None: ...


class Sum(StatefulBolt):
    total = State(0)

    def execute(self, tup: Tuple) -> None: ...


class Plain(Bolt):
    def execute(self, tup: Tuple) -> None: ...


def test_a_sink_of_the_user_must_allow_for_repetitions() -> None:
    class Files(Sink):
        def write(self, tups: Sequence[Tuple], batch: str) -> None: ...

    assert promise_of(FileSink("out")) == "each row is written once"
    assert promise_of(Files()) == "each row is written once, if a repeated write of the same batch changes nothing"


@pytest.mark.parametrize(
    ("bolt", "said"),
    [
        (Plain(), ["failed rows are replayed", "failed rows are replayed"]),
        (
            Sum(),
            ["each row counts exactly once", "rows count exactly once until its own process dies; then it starts over"],
        ),
    ],
)
def test_what_a_spout_promises_depends_on_state(bolt: Bolt, said: list[str]) -> None:
    builder = TopologyBuilder("promises")
    builder.set_spout("a", Seeking())
    builder.set_spout("b", Repeating())
    builder.set_bolt("sum", bolt).global_grouping("a").global_grouping("b")
    made = builder.create_topology()
    assert [guarantee_of(made, made.plan.components[spout]) for spout in ("a", "b")] == said


class LoadsForFiveMinutes(Starting):
    def call(self, request):
        if isinstance(request, GetErrors):
            return Errors()
        if self.clock.now() > 300:
            return Statistics("flow", workers_wanted=1, workers_running=1)
        beat = WorkerHeartbeat("flow-1-1", 6700, 0, 0, 0, WorkerState.STARTING, loading="model")
        return Statistics("flow", workers=(beat,), workers_wanted=1, uptime_s=self.clock.now())


def test_a_slow_load_is_named_and_awaited_unless_a_timeout_is_given():
    nimbus, said = LoadsForFiveMinutes(), []
    running = Running("flow", nimbus, clock=nimbus.clock, pause=nimbus.clock.advance)
    with pytest.raises(NotReached, match="loading model"):
        wait_for_workers(running, 10.0, print)
    assert wait_for_workers(running, None, print, said.append).workers_running == 1
    assert said == ["still loading model"]
