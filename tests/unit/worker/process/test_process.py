"""The parts of a worker's process that need no process."""

from __future__ import annotations

import threading
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
import zmq
from zmq.utils.monitor import recv_monitor_message

from kit.clusters import word_count
from rainband.core.clock import SystemClock
from rainband.errors import NotAllowed, UsageError
from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus
from rainband.records.questions import AskStacks, StacksText
from rainband.runtime.host.control import ControlServer
from rainband.runtime.host.directories import write_control
from rainband.runtime.host.messages import Assign, Hello
from rainband.supervisor.processes import worker_command
from rainband.worker.process.arguments import WorkerArguments
from rainband.worker.process.logfile import LogFile
from rainband.worker.process.supervisor_link import SupervisorLink
from rainband.worker.process.worker_process import WorkerProcess
from rainband.worker.reporting.stacks import python_stacks
from rainband.worker.worker import Worker

TOKEN = "0123456789abcdef"
HELLO = Hello(6700, 7, 4711, "t-1")


def test_arguments() -> None:
    words = ["--home", "/h/t-1", "--supervisor", "one", "--port", "6700", "--log", "/l"]
    assert WorkerArguments.parse(words) == WorkerArguments(Path("/h/t-1"), Slot("one", 6700), Path("/l"))
    more = WorkerArguments.parse([*words, "--keys", "/k", "--lease", "2.5", "--beat", "0.5", "--secrets", "/s"])
    assert (more.keys, more.lease_s, more.beat_s, more.secrets) == (Path("/k"), 2.5, 0.5, Path("/s"))


def test_the_supervisor_says_which_start_it_is_and_how_often_to_report() -> None:
    words = worker_command(Path("/h/t-1"), Slot("one", 6700), Path("/l"), 17, 30.0, beat_s=0.25, keys=Path("/k"))
    parsed = WorkerArguments.parse(words[words.index("--home") :])
    assert (parsed.start, parsed.beat_s) == (17, 0.25)


@pytest.mark.parametrize(
    "words",
    [
        [],
        ["--help"],
        ["--home", "/h", "--supervisor", "one", "--port", "6700"],
        ["--home", "/h", "--supervisor", "one", "--port", "x", "--log", "/l"],
        ["--home", "/h", "--supervisor", "one", "--port", "1", "--log", "/l", "--more", "1"],
        ["--home", "/h", "--supervisor", "one", "--port", "1", "--log"],
    ],
)
def test_arguments_by_hand(words: list[str]) -> None:
    with pytest.raises(UsageError, match="by hand"):
        WorkerArguments.parse(words)


def test_stacks_name_threads_and_functions() -> None:
    stop = threading.Event()
    thread = threading.Thread(target=stop.wait, name="a-waiting-thread")
    thread.start()
    text = python_stacks()
    stop.set()
    thread.join()
    assert "a-waiting-thread" in text
    assert "test_stacks_name_threads_and_functions" in text


def test_a_line_to_nobody(tmp_path: Path) -> None:
    line = SupervisorLink(tmp_path, HELLO)
    assert not line.send(StacksText("x"))
    assert line.receive() == []
    write_control(tmp_path, "nonsense", TOKEN)
    line.renew()
    assert not line.send(StacksText("x"))
    line.close()


def test_each_supervisor_is_greeted_first(tmp_path: Path) -> None:
    line = SupervisorLink(tmp_path, HELLO)
    clock = SystemClock()
    for number in range(2):
        server = ControlServer()
        token = server.make_token(TOKEN)
        server.admit(6700, token)
        write_control(tmp_path, server.address, token)
        line.renew()
        heard: list[object] = []
        until = clock.now() + 10
        while len(heard) < 2 and clock.now() < until:
            line.send(StacksText(str(number)))
            heard += [message for _port, _token, message in server.poll(0.02)]
        assert heard[:2] == [HELLO, StacksText(str(number))]
        assert server.send(6700, AskStacks())
        received: list[object] = []
        while not received and clock.now() < until:
            received = list(line.receive())
        assert received == [AskStacks()]
        server.close()
    line.close()


@pytest.mark.parametrize("is_encrypted", [True, False])
def test_a_listener_on_the_port_of_a_dead_supervisor_hears_nothing(tmp_path: Path, is_encrypted: bool) -> None:
    server = ControlServer()
    token = server.make_token(TOKEN)
    write_control(tmp_path, server.address, token)
    server.close()
    with zmq.Context() as context, context.socket(zmq.ROUTER) as listener, listener.get_monitor_socket() as events:
        if is_encrypted:
            listener.curve_server = True
            listener.curve_secretkey = zmq.curve_keypair()[1]
        listener.bind(f"tcp://{server.address}")
        line = SupervisorLink(tmp_path, HELLO)
        events.rcvtimeo = 10_000
        while (event := recv_monitor_message(events)["event"]) != zmq.EVENT_DISCONNECTED:
            assert event != zmq.EVENT_HANDSHAKE_SUCCEEDED
        line.send(StacksText("x"))
        line.close()
        assert not listener.poll(0)


@pytest.mark.parametrize(
    ("hosts", "applied", "stop_at"),
    [
        ({"one": "127.0.0.1", "two": "127.0.0.9"}, True, float("inf")),
        ({"one": "127.0.0.2", "two": "127.0.0.9"}, False, 5.0),
    ],
)
def test_a_worker_whose_host_has_another_address_ends(
    tmp_path: Path, hosts: dict[str, str], applied: bool, stop_at: float
) -> None:
    placements = tuple(Placement(Executor("count", n, n), Slot(name, 6700), 1) for n, name in enumerate(hosts, 1))
    process = WorkerProcess(WorkerArguments(tmp_path, Slot("one", 6700), tmp_path / "log"), LogFile(tmp_path / "log"))
    process.host = "127.0.0.1"
    taken: list[Assignment] = []
    worker = SimpleNamespace(slot=process.slot, assignment=Assignment("t-1", 1, TopologyStatus.ACTIVE, (), hosts))
    worker.apply_assignment = lambda assignment, now: taken.append(assignment)
    worker.loop = SimpleNamespace(note_work=lambda now: None)
    process.shell.worker = cast(Worker, worker)
    process._obey(Assign(Assignment("t-1", 2, TopologyStatus.ACTIVE, placements, hosts)), 5.0)
    assert (bool(taken), process.shell.stop_wanted, process.shell.stop_at) == (applied, not applied, stop_at)


@pytest.mark.parametrize(
    ("ports", "is_lost", "stays"), [((6700,), True, True), ((6700, 6701), True, False), ((6700,), False, False)]
)
def test_only_a_worker_without_peers_outlives_its_address(tmp_path, monkeypatch, ports, is_lost, stays):
    monkeypatch.setattr("rainband.worker.process.worker_process.is_lost", lambda ip: is_lost)
    old_hosts = {"one": "192.0.2.2"}
    process = WorkerProcess(WorkerArguments(tmp_path, Slot("one", 6700), tmp_path / "log"), LogFile(tmp_path / "log"))
    process.host = old_hosts["one"]
    process.network = SimpleNamespace(ip=process.host)
    taken = []
    process.shell.worker = SimpleNamespace(
        slot=process.slot,
        assignment=Assignment("t-1", 1, TopologyStatus.ACTIVE, (), old_hosts),
        apply_assignment=lambda assignment, now: taken.append((assignment.version, assignment.hosts)),
        loop=SimpleNamespace(note_work=lambda now: None),
    )
    placements = tuple(Placement(Executor("count", n, n), Slot("one", port), 1) for n, port in enumerate(ports, 1))
    process._obey(Assign(Assignment("t-1", 2, TopologyStatus.ACTIVE, placements, {"one": "192.0.2.3"})), 5.0)
    assert process.shell.stop_wanted is not stays
    assert taken == ([(2, old_hosts)] if stays else [])


def test_an_exposed_address_needs_keys(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    slot = Slot("one", 0)
    placements = (Placement(Executor("count", 1, 4), slot, 1),)
    assignment = Assignment("t-1", 1, TopologyStatus.ACTIVE, placements, {"one": "203.0.113.7"})
    monkeypatch.setattr(WorkerProcess, "_read_home", lambda process: (word_count(), assignment))
    process = WorkerProcess(WorkerArguments(tmp_path / "t-1", slot, tmp_path / "log"), LogFile(tmp_path / "log"))
    with pytest.raises(NotAllowed, match=r"203\.0\.113\.7"):
        process.run()
