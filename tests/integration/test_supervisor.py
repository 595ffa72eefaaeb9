"""A real Nimbus, real supervisors, real workers, and what becomes of the others when one of them dies."""

from __future__ import annotations

import json
import os
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterator
from itertools import pairwise
from pathlib import Path

import psutil
import pytest
from servers import free_port

from kit.patience import PATIENCE
from rainband.client.client import Client
from rainband.client.running import Running
from rainband.core.clock import SystemClock
from rainband.core.config.settings import Config
from rainband.errors import ClusterUnavailable, NotAllowed
from rainband.messaging.keys import Keys, cluster_keys
from rainband.messaging.links import frames
from rainband.messaging.links.network import UNWANTED_LOOKS, ZmqNetwork
from rainband.messaging.links.topology_numbers import topology_number
from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus
from rainband.supervisor import processes
from rainband.supervisor.daemon import Supervisor
from rainband.supervisor.disk import SupervisorDisk

PROJECT = '''
import os, time
from pathlib import Path
from rainband import Bolt, ReliableSpout, TopologyBuilder


class Numbers(ReliableSpout):
    """After the first half it goes on only once there is no file 'half'."""

    outputs = ("n",)

    def __init__(self, directory, count, pause_s):
        self.half, self.count, self.pause_s = Path(directory) / "half", count, pause_s

    def open(self, context):
        self.next = 0

    def next_tuple(self):
        if self.next >= self.count:
            self.finish()
            return
        if self.next == self.count // 2 and self.half.exists():
            return
        if self.pause_s:
            time.sleep(self.pause_s)
        self.emit([self.next], message_id=self.next)
        self.next += 1


class Double(Bolt):
    outputs = ("n",)

    def __init__(self, directory):
        self.directory = Path(directory)

    def prepare(self, context):
        print("prepared task", context.task_id)
        with open(self.directory / "tokens", "a") as tokens:
            tokens.write(f"{context.task_id} {context.fencing_token}\\n")
        if (self.directory / "break").exists():
            raise OSError("the disk of this bolt is gone")

    def execute(self, tup):
        while (self.directory / "spin").exists():
            pass
        try:
            crash = (self.directory / "crash").rename(self.directory / "crashed")
        except FileNotFoundError:
            pass
        else:
            exec(crash.read_text())
        self.emit([tup["n"] * 2])


class Sink(Bolt):
    def __init__(self, directory):
        self.directory = Path(directory)

    def prepare(self, context):
        self.file = open(self.directory / f"sink-{context.task_id}", "a")

    def execute(self, tup):
        self.file.write(f"{tup['n']}\\n")
        self.file.flush()


def topology(directory, count, pause_s=0.0):
    builder = TopologyBuilder("numbers", config={"topology.workers": 2})
    builder.set_spout("numbers", Numbers(directory, count, pause_s))
    builder.set_bolt("double", Double(directory), parallelism=2).shuffle_grouping("numbers")
    builder.set_bolt("sink", Sink(directory)).global_grouping("double")
    return builder.create_topology()
'''


def as_text(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value)


class Cluster:
    """One Nimbus and one supervisor, each of which a test may kill and start again."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.output = directory / "output"
        self.output.mkdir()
        self.project = directory / "project"
        self.project.mkdir()
        (self.project / "numbers_topology.py").write_text(PROJECT)
        self.port, *self.slots = sorted(free_port() for _ in range(4))
        self.address = f"127.0.0.1:{self.port}"
        self.client = Client(self.address, timeout_s=4.0 * PATIENCE)
        self.children: dict[str, processes.WatchedProcess] = {}
        self.settings: dict[str, object] = {}
        self.clock = SystemClock()

    @property
    def state(self) -> Path:
        return self.directory / "supervisor"

    def start(self, name: str, *flags: str) -> processes.WatchedProcess:
        """`nimbus`, `supervisor`, or `supervisor-other` with a slot count among its flags."""
        settings = {"state.dir": str(self.directory / name), **self.settings}
        if name == "nimbus":
            settings |= {"nimbus.port": self.port}
        else:
            settings |= {"nimbus.seeds": [self.address]}
            settings |= {"supervisor.slots.ports": self.slots} if name == "supervisor" else {}
        given = [part for key, value in settings.items() for part in ("-c", f"{key}={as_text(value)}")]
        argv = processes.python_command("rainband", name.partition("-")[0], *flags, *given)
        log = self.directory / f"{name}.log"
        self.children[name] = processes.start_process(argv, cwd=self.directory, log=log, env=processes.environment())
        return self.children[name]

    def kill(self, name: str) -> None:
        child = self.children.pop(name)
        child.send_signal(signal.SIGKILL)
        child.reap()
        child.close()

    def submit(self, count: int, pause_s: float = 0.0, config: dict[str, object] | None = None) -> Running:
        sys.path.insert(0, str(self.project))
        try:
            import numbers_topology  # type: ignore[import-not-found]

            topology = numbers_topology.topology(str(self.output), count, pause_s)
            return self.client.submit(topology, project=self.project, config=config)
        finally:
            sys.path.remove(str(self.project))
            sys.modules.pop("numbers_topology", None)

    def has_supervisors(self, count: int = 1) -> bool:
        try:
            return sum(supervisor.alive for supervisor in self.client.cluster().supervisors) == count
        except ClusterUnavailable:
            return False

    def workers(self, name: str = "supervisor") -> dict[int, int]:
        """pid by port."""
        topologies = self.directory / name / "topologies"
        return {found.port: found.identity.pid for found in processes.found_workers(topologies)}

    def wait(self, condition: Callable[[], object], timeout_s: float = 120.0) -> None:
        began = self.clock.now()
        while not condition():
            assert self.clock.now() < began + timeout_s, self.log()
            time.sleep(min(0.2, 0.02 + (self.clock.now() - began) / 10))  # many conditions list all processes

    def log(self) -> str:
        return (self.directory / "supervisor.log").read_text()

    def tokens(self) -> dict[str, list[int]]:
        """The fencing tokens that each task of 'double' has had, in order."""
        found: dict[str, list[int]] = {}
        for line in (self.output / "tokens").read_text().splitlines():
            task, token = line.split()
            found.setdefault(task, []).append(int(token))
        return found

    def sunk(self) -> set[int]:
        return {int(line) for path in self.output.glob("sink-*") for line in path.read_text().split()}

    def close(self) -> None:
        self.client.close()
        for child in self.children.values():
            child.kill()
            child.reap()
            child.close()
        for state in self.directory.glob("supervisor*"):
            for found in processes.found_workers(state / "topologies"):
                worker = processes.adopt_process(found.identity)
                if worker is not None:
                    worker.kill()
                    worker.close()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(tmp_path)
    try:
        yield made
    finally:
        made.close()


def start(cluster: Cluster, count: int, pause_s: float = 0.0, *flags: str) -> Running:
    cluster.start("nimbus")
    cluster.start("supervisor", *flags)
    cluster.wait(cluster.has_supervisors)
    running = cluster.submit(count, pause_s)
    running.wait_running(60)
    return running


def test_topology_runs_and_leaves_nothing_behind(cluster: Cluster) -> None:
    running = start(cluster, 5000)
    statistics = running.wait_drained(60)
    assert (statistics.acked, statistics.failed, statistics.replayed) == (5000, 0, 0)
    assert cluster.sunk() == {2 * n for n in range(5000)}
    assert len(cluster.workers()) == 2
    logs = list((cluster.state / "logs").rglob("worker-*.log"))
    assert any("prepared task" in log.read_text() for log in logs)
    running.kill(wait_s=0, drop_state=True)
    cluster.wait(lambda: not cluster.workers())
    homes = cluster.state / "topologies"
    cluster.wait(lambda: {path.name for path in homes.iterdir()} == {"control", "nimbus"})


def test_killed_worker_is_replaced_and_nothing_is_lost(cluster: Cluster) -> None:
    (cluster.output / "half").touch()
    running = start(cluster, 3000, 0.001)
    running.wait_until(lambda s: s.acked > 300, 60)
    before = cluster.workers()
    port, victim = sorted(before.items())[0]
    os.kill(victim, signal.SIGKILL)
    cluster.wait(lambda: cluster.workers().get(port, victim) != victim)
    (cluster.output / "half").unlink()
    statistics = running.wait_drained(60)
    assert cluster.sunk() == {2 * n for n in range(3000)}
    assert statistics.restarts == 1
    cluster.wait(lambda: any("signal 9" in error.error for error in running.errors()))
    assert cluster.workers().keys() == before.keys()
    (first, second), _ = sorted(cluster.tokens().values(), key=len, reverse=True)
    assert first < second


def test_workers_outlive_their_supervisor_and_are_adopted(cluster: Cluster) -> None:
    running = start(cluster, 3000, 0.001)
    before = cluster.workers()
    cluster.kill("supervisor")
    (cluster.state / "supervisor.json.saved").write_bytes((cluster.state / "supervisor.json").read_bytes())
    cluster.start("supervisor")
    cluster.wait(lambda: cluster.log().count("adopted worker") == 2)
    statistics = running.wait_drained(60)
    assert cluster.workers() == before
    assert (statistics.acked, statistics.replayed, statistics.restarts) == (3000, 0, 0)
    os.kill(sorted(before.values())[0], signal.SIGKILL)
    cluster.wait(lambda: len(cluster.workers()) == 2 and cluster.workers() != before)


def test_terminated_supervisor_leaves_its_workers_and_stop_workers_does_not(cluster: Cluster) -> None:
    start(cluster, 100)
    before = cluster.workers()
    child = cluster.children.pop("supervisor")
    child.send_signal(signal.SIGTERM)
    cluster.wait(lambda: not child.alive())
    assert child.reap().code == 0
    assert cluster.workers() == before
    child = cluster.start("supervisor", "--stop-workers")
    cluster.wait(lambda: cluster.log().count("adopted worker") == 2)
    child.send_signal(signal.SIGTERM)
    cluster.wait(lambda: not child.alive())
    assert not cluster.workers()


def test_of_two_supervisors_with_one_id_one_is_refused_and_ends_its_workers(cluster: Cluster) -> None:
    cluster.settings = {"supervisor.id": "same"}
    # Nimbus keeps its long lease. With a short one, it would give the id back whenever the other is a little late.
    running = start(cluster, 3000, 0.001, "-c", "nimbus.supervisor.timeout.secs=3")
    cluster.start("supervisor-other", "--slots", "3")
    cluster.wait(lambda: not cluster.workers() and len(cluster.workers("supervisor-other")) == 2)
    troubles = [line for line in cluster.log().splitlines() if line.endswith("the workers keep running")]
    refused = ["two supervisors use the id same" in line for line in troubles]
    assert any(refused)
    assert (True, True) not in pairwise(refused), "it is said again only after other trouble, such as a late answer"
    nimbus_log = (cluster.directory / "nimbus.log").read_text()
    assert nimbus_log.count("two supervisors use the id same") == 1
    assignment = running.summary().assignment
    assert assignment is not None
    assert assignment.version <= 3
    running.wait_drained(60)
    assert cluster.sunk() == {2 * n for n in range(3000)}


def test_workers_are_restarted_without_nimbus(cluster: Cluster) -> None:
    running = start(cluster, 3000, 0.001)
    running.wait_until(lambda s: s.acked > 100, 60)
    cluster.kill("nimbus")
    before = cluster.workers()
    for pid in before.values():
        os.kill(pid, signal.SIGKILL)
    cluster.wait(lambda: len(cluster.workers()) == 2 and not set(cluster.workers().values()) & set(before.values()))
    cluster.kill("supervisor")
    cluster.start("supervisor")
    cluster.wait(lambda: cluster.sunk() == {2 * n for n in range(3000)}, 60)
    cluster.start("nimbus")
    running.wait_drained(60)


def test_raise_in_prepare_backs_off_and_is_reported(cluster: Cluster) -> None:
    (cluster.output / "break").write_text("")
    cluster.start("nimbus")
    cluster.start("supervisor")
    cluster.wait(cluster.has_supervisors)
    running = cluster.submit(100)
    cluster.wait(lambda: "restarting in 1 s" in cluster.log())
    cluster.wait(lambda: running.errors("double"))
    errors = running.errors("double")
    assert "the disk of this bolt is gone" in errors[-1].traceback
    assert all(error.component == "double" for error in running.errors())
    (cluster.output / "break").unlink()
    running.wait_drained(60)
    assert cluster.sunk() == {2 * n for n in range(100)}


def test_raise_in_prepare_reaches_a_supervisor_that_connects_late(cluster: Cluster) -> None:
    (cluster.output / "break").touch()
    cluster.start("nimbus")
    supervisor = cluster.start("supervisor")
    cluster.wait(cluster.has_supervisors)
    running = cluster.submit(100, config={"topology.workers": 1})
    cluster.wait(lambda: "started worker" in cluster.log())
    supervisor.send_signal(signal.SIGSTOP)
    (log,) = cluster.state.glob("logs/*/worker-*.log")
    cluster.wait(lambda: "is gone" in log.read_text())
    (cluster.output / "break").unlink()  # so that no later worker reports it
    supervisor.send_signal(signal.SIGCONT)
    cluster.wait(running.errors)
    assert running.errors()[0].component == "double"


def test_stopped_worker_is_replaced(cluster: Cluster) -> None:
    cluster.settings = {"supervisor.worker.timeout.secs": 2.0}
    running = start(cluster, 3000, 0.001)
    port, victim = sorted(cluster.workers().items())[0]
    os.kill(victim, signal.SIGSTOP)
    cluster.wait(lambda: cluster.workers().get(port, victim) != victim)
    assert "stopped by a signal" in cluster.log()
    running.wait_drained(60)
    assert cluster.sunk() == {2 * n for n in range(3000)}


def test_busy_worker_is_slow_and_shows_its_stacks(cluster: Cluster) -> None:
    cluster.settings = {"supervisor.worker.timeout.secs": 1.0}
    (cluster.output / "spin").write_text("")
    running = start(cluster, 100)
    before = cluster.workers()

    def shown() -> bool:
        stacks = running.stacks(10)
        return len(stacks) == 2 and any("in execute" in text for text in stacks.values())

    cluster.wait(shown)
    cluster.wait(lambda: running.errors("double"))
    record = running.errors("double")[0]
    assert record.task in range(1, 20)
    assert "(computing), which blocks its whole worker" in record.error
    assert "in execute" in record.traceback
    assert "component 'double', task" in cluster.log()
    cluster.wait(lambda: any(cpu_s(pid) > 4.0 for pid in before.values()))
    assert cluster.workers() == before
    (cluster.output / "spin").unlink()
    running.wait_drained(60)


def cpu_s(pid: int) -> float:
    times = psutil.Process(pid).cpu_times()
    return times.user + times.system


def test_slot_whose_port_somebody_has_is_not_offered(cluster: Cluster) -> None:
    with socket.create_server(("127.0.0.1", cluster.slots[0])):
        running = start(cluster, 1000)
        running.wait_drained(60)
        assert set(cluster.workers()) == set(cluster.slots[1:])
        assert f"is blocked by pid {os.getpid()}" in cluster.log()
    cluster.wait(lambda: f"port {cluster.slots[0]} is free again" in cluster.log())


def test_worker_without_a_home_stops_itself(cluster: Cluster) -> None:
    start(cluster, 100)
    cluster.kill("supervisor")
    for home in (cluster.state / "topologies").iterdir():
        if home.is_dir():
            home.rename(cluster.directory / "taken away")
    cluster.wait(lambda: not cluster.workers())


def test_worker_that_no_supervisor_wrote_down_is_found(cluster: Cluster) -> None:
    running = start(cluster, 100)
    before = cluster.workers()
    cluster.kill("supervisor")
    memory = json.loads((cluster.state / "supervisor.json").read_bytes())
    memory["workers"] = {}
    (cluster.state / "supervisor.json").write_text(json.dumps(memory))
    cluster.start("supervisor")
    cluster.wait(lambda: cluster.log().count("adopted worker") == 2)
    running.wait_drained(60)
    assert cluster.workers() == before


def test_second_supervisor_on_the_same_state_is_refused(cluster: Cluster) -> None:
    cluster.start("nimbus")
    first = cluster.start("supervisor")
    cluster.wait(cluster.has_supervisors)
    second = cluster.start("supervisor")
    cluster.wait(lambda: not second.alive())
    assert second.reap().code == 3
    assert f"is in use by pid {first.pid}" in cluster.log()
    first.kill()
    first.reap()
    first.close()


@pytest.mark.parametrize(
    ("code", "cause", "last_words"),
    [
        ("os._exit(7)", "exit code 7", ""),
        ("import ctypes; ctypes.string_at(0)", "signal 11 (SIGSEGV)", "Segmentation fault"),
    ],
)
def test_worker_that_ends_without_a_word(cluster: Cluster, code: str, cause: str, last_words: str) -> None:
    (cluster.output / "crash").write_text(code)
    running = start(cluster, 1000, 0.001)
    running.wait_until(lambda s: s.restarts == 1, 60)
    running.wait_drained(60)
    assert cluster.sunk() == {2 * n for n in range(1000)}
    cluster.wait(lambda: [error for error in running.errors() if cause in error.error])
    error = next(error for error in running.errors() if cause in error.error)
    assert last_words in error.traceback


def test_supervisor_that_stood_still_has_lost_its_work(cluster: Cluster) -> None:
    cluster.settings = {"nimbus.supervisor.timeout.secs": 2.0, "supervisor.heartbeat.frequency.secs": 0.2}
    cluster.start("nimbus")
    cluster.start("supervisor")
    cluster.wait(cluster.has_supervisors)
    running = cluster.submit(4000, 0.001)
    running.wait_running(60)
    cluster.start("supervisor-other", "--slots", "2")
    cluster.wait(lambda: cluster.has_supervisors(2))
    stopped = cluster.children["supervisor"]
    stopped.send_signal(signal.SIGSTOP)
    cluster.wait(lambda: len(cluster.workers("supervisor-other")) == 2)
    stopped.send_signal(signal.SIGCONT)
    cluster.wait(lambda: not cluster.workers())
    running.wait_drained(60)
    assert cluster.sunk() == {2 * n for n in range(4000)}


def test_workers_report_as_often_as_the_setting_says(cluster: Cluster) -> None:
    cluster.settings = {"worker.heartbeat.frequency.secs": 300.0}
    running = start(cluster, 1_000_000, 0.001)  # a worker that has nothing more to do says so at once
    cluster.wait(lambda: len(cluster.sunk()) > 2000)
    assert running.statistics().acked < 1000


def test_peers_on_other_hosts_are_told_of_a_death(tmp_path: Path) -> None:
    """By a frame to their data port, as soon as they can be reached."""
    own = free_port()
    supervisor = Supervisor(Config.layer({"nimbus.seeds": ["127.0.0.1:1"]}), SupervisorDisk(tmp_path, "one"), [own])
    peer = ZmqNetwork("127.0.0.1", 0, cluster_keys())
    try:
        hosts = {"one": "127.0.0.1", "two": "127.0.0.1"}
        placements = (
            Placement(Executor("a", 1, 1), Slot("one", own), 1),
            Placement(Executor("a", 2, 2), Slot("two", peer.port), 1),
        )
        supervisor.disk.memory.assignments["t-1"] = Assignment("t-1", 1, TopologyStatus.ACTIVE, placements, hosts)
        supervisor.announce_death(own, "t-1", 4711)
        clock = SystemClock()
        until = clock.now() + 60.0
        received: list[bytes] = []
        while not received and clock.now() < until:
            supervisor._send_death_notices(clock.now())
            peer.wait(0.05)
            received = peer.receive()
        (frame,) = received
        header = frames.parse(frame)
        assert (header.kind, header.topology) == (frames.PEER_DIED, topology_number("t-1"))
        assert frames.read_peer_died(frame) == (f"127.0.0.1:{own}", 4711)
        assert supervisor.core.death_notices == []
        assert supervisor.network is not None
        for _ in range(UNWANTED_LOOKS + 1):
            supervisor._look(clock.now())
        assert supervisor.network._out.keys() == {f"127.0.0.1:{peer.port}"}
        supervisor.disk.memory.assignments.clear()
        for _ in range(UNWANTED_LOOKS):
            supervisor._look(clock.now())
        assert not supervisor.network._out, "no connection is kept to whom nothing will be told"
    finally:
        peer.close()
        supervisor._close()


@pytest.mark.usefixtures("patient_handshakes")
def test_keys_guard_every_socket(cluster: Cluster, tmp_path: Path) -> None:
    keys = Keys.generate()
    keys.save(tmp_path / "cluster.key")
    cluster.settings = {"keys.dir": str(tmp_path)}
    cluster.client.close()
    cluster.client = Client(cluster.address, keys=keys)
    running = start(cluster, 1000)
    assert running.wait_drained(60).acked == 1000
    with Client(cluster.address, timeout_s=0.5) as stranger, pytest.raises(NotAllowed):
        stranger.cluster()
