"""Real processes to attack: a cluster of daemons that a test may kill, stop and start again, and runs that are judged.

`Arena` is the cluster, in a directory of its own; `Case` one topology on it with its durable source and its journals.
The oracle (tests/faults/oracle.py) judges a case in a process of its own that imports nothing of rainband.
"""

from __future__ import annotations

import contextlib
import importlib.util
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cache, partial
from pathlib import Path
from types import ModuleType, TracebackType
from typing import Any, Self

from servers import free_port

from kit import leftovers
from kit.patience import PATIENCE
from rainband.client.client import Client, Running
from rainband.errors import ClusterUnavailable
from rainband.messaging.keys import KEY_FILE, Keys, cluster_keys
from rainband.messaging.rpc.calls import TIMEOUT_S
from rainband.records.heartbeats import WorkerHeartbeat
from rainband.records.placement import Assignment, Slot
from rainband.records.statistics import Statistics
from rainband.supervisor import processes
from rainband.supervisor.slots import ports
from rainband.topology.graph import Topology

FAULTS = Path(__file__).resolve().parents[1] / "faults"
PROJECT = FAULTS / "project"
ORACLE = FAULTS / "oracle.py"
WORKER_LOGS = "supervisor-*/logs/**/worker-*.log"
SOURCE_LINES = 200_000
MARGIN_S = 0.4
LOOK_S = 0.01
LOOK_MAX_S = 0.2
CALL_S = TIMEOUT_S * PATIENCE  # for an answer that must come

# Frequent heartbeats save time. Leases stay as shipped, or a stall of a busy machine would count as a death.
QUICK = {"supervisor.heartbeat.frequency.secs": 0.5, "nimbus.monitor.freq.secs": 0.5}
# Only for tests that wait for a lease to end.
SHORT = {**QUICK, "nimbus.supervisor.timeout.secs": 6, "supervisor.worker.timeout.secs": 6}
# A paced spout that is called every millisecond wakes all workers for each row. In bursts, the same rows cost far less.
STEADY = {"topology.spout.wait.ms": 1}
PACE = STEADY if os.environ.get("RAINBAND_LONG") else {"topology.spout.wait.ms": 50}


def now() -> float:
    """CLOCK_MONOTONIC, which all processes of a machine share."""
    return time.monotonic()


def wait(condition: Callable[[], Any], timeout_s: float = 20.0, what: Callable[[], str] | str = "") -> Any:
    """Wait until `condition` returns something true, and return that. AssertionError after `timeout_s`."""
    timeout_s *= PATIENCE
    began = now()
    while not (found := condition()):
        waited_s = now() - began
        if waited_s > timeout_s:
            text = what() if callable(what) else what
            raise AssertionError(f"not within {timeout_s:g} s: {text or condition}")
        time.sleep(min(LOOK_MAX_S, LOOK_S + waited_s / 10))  # many conditions cost a request to Nimbus
    return found


def answered(call: Callable[[], Any]) -> Any:
    """The result or the refusal of a call that may be repeated, once the cluster is available."""
    until = now() + 20.0 * PATIENCE
    while now() < until:
        with contextlib.suppress(ClusterUnavailable):
            return call()
        time.sleep(LOOK_S)
    return call()


@cache
def slot_port(supervisor: str, number: int) -> int:
    """A port that no other test process gets. One that a supervisor chose may be taken while nobody listens."""
    return free_port()


def alive(pid: int) -> bool:
    """Whether the process exists and is not only waiting to be reaped."""
    return processes.identify(pid) is not None


def kill_at_once(pids: Collection[int]) -> None:
    """kill -9 all of them, none with the time to act on the death of another: they are stopped before."""
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)


@contextlib.contextmanager
def imported(project: Path, name: str = "numbered") -> Iterator[ModuleType]:
    """A topology file of `project`, under its own name: so workers will find its classes in their bundle."""
    spec = importlib.util.spec_from_file_location(name, project / f"{name}.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[name] = module
    try:
        spec.loader.exec_module(module)
        yield module
    finally:
        del sys.modules[name]


class Arena:
    """One Nimbus and some supervisors as child processes. Use as a context manager: nothing is left afterwards.

    `settings` are config keys of every daemon, `extra` of single ones by name; `prefix` is put before the command line
    of a daemon (`ip netns exec ...`), all by name. With `keys` everything that travels is encrypted.

    The arenas of one process use the same ports for their slots, so they must follow each other.
    """

    def __init__(
        self,
        directory: Path,
        *,
        supervisors: int = 1,
        slots: int = 4,
        keys: bool = False,
        settings: Mapping[str, object] | None = None,
        extra: Mapping[str, Mapping[str, object]] | None = None,
        prefix: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        self.directory = directory
        self.slots = slots
        self.settings = dict(settings or {})
        self.extra = dict(extra or {})
        self.prefix = dict(prefix or {})
        self.names = ["nimbus", *(f"supervisor-{number}" for number in range(1, supervisors + 1))]
        self.children: dict[str, processes.WatchedProcess] = {}
        self.stopped: set[int] = set()
        self.was_harmed = False  # a daemon was ended or stopped
        self.cases: list[Case] = []
        self._forgotten_bytes: dict[Path, int] = {}  # of each log
        directory.mkdir(parents=True, exist_ok=True)
        if keys:
            (directory / "keys").mkdir(mode=0o700)
            Keys.generate().save(directory / "keys" / KEY_FILE)
            self.settings["keys.dir"] = str(directory / "keys")
        elif named := os.environ.get("RAINBAND_KEYS_DIR"):  # which the daemons do not inherit
            self.settings.setdefault("keys.dir", named)
        own = self.extra.get("nimbus", {})
        self.host = str(own.get("nimbus.host", "127.0.0.1"))
        self.port = free_port()
        self.address = f"{self.host}:{self.port}"
        self._client: Client | None = None

    def __enter__(self) -> Self:
        try:
            self.start(*self.names)
            self.wait_supervisors(len(self.names) - 1)
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        self.close()

    @property
    def keys(self) -> Keys:
        return cluster_keys(str(self.settings.get("keys.dir", "")))

    @property
    def client(self) -> Client:
        if self._client is None:
            self._client = Client(self.address, keys=self.keys, timeout_s=CALL_S)
        return self._client

    # Daemons

    def state(self, name: str) -> Path:
        return self.directory / name

    def topologies(self, name: str) -> Path:
        """Where a supervisor keeps the homes of topologies."""
        return self.state(name) / "topologies"

    def homes(self, name: str) -> list[Path]:
        """The homes of topologies at a supervisor."""
        return [path for path in self.topologies(name).iterdir() if path.is_dir()]

    def start(self, *names: str) -> None:
        """Start daemons, also again."""
        for name in names:
            settings = {**self.settings, "state.dir": str(self.state(name)), **self.extra.get(name, {})}
            if name == "nimbus":
                settings |= {"nimbus.port": self.port, "nimbus.host": self.host}
                own = ["nimbus"]
            else:
                settings.setdefault("nimbus.seeds", [self.address])
                settings.setdefault("supervisor.slots.ports", [slot_port(name, number) for number in range(self.slots)])
                own = ["supervisor", "--slots", str(self.slots)]
            given = [part for key, value in settings.items() for part in ("-c", f"{key}={as_text(value)}")]
            command = processes.python_command("rainband", *own, "--while", str(os.getpid()), *given)
            argv = [*self.prefix.get(name, ()), *command]
            log = self.directory / f"{name}.log"
            env = processes.environment(for_workers=name != "nimbus")
            self.children[name] = processes.start_process(argv, cwd=self.directory, log=log, env=env)

    def kill(self, *names: str) -> None:
        """kill -9 daemons."""
        self.was_harmed = True
        for name in names:
            child = self.children.pop(name)
            child.send_signal(signal.SIGKILL)
            child.reap(5.0 * PATIENCE)
            child.close()

    def terminate(self, name: str, timeout_s: float = 15.0) -> int | None:
        """SIGTERM a daemon; its exit code."""
        self.was_harmed = True
        child = self.children.pop(name)
        os.kill(child.pid, signal.SIGTERM)
        wait(lambda: not child.alive(), timeout_s, f"{name} goes on after SIGTERM")
        end = child.reap()
        child.close()
        return end.code

    def stop(self, pid: int) -> None:
        """SIGSTOP; `go_on` or the end of the arena continues it."""
        os.kill(pid, signal.SIGSTOP)
        self.stopped.add(pid)
        self.was_harmed |= any(child.pid == pid for child in self.children.values())

    def go_on(self, pid: int) -> None:
        self.stopped.discard(pid)
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)

    def pid(self, name: str) -> int:
        return self.children[name].pid

    def log(self, name: str) -> str:
        return self._read_log(self.directory / f"{name}.log")

    def logged(self, name: str, *words: str) -> list[str]:
        """Lines of a daemon's log that hold all the words."""
        return [line for line in self.log(name).splitlines() if all(word in line for word in words)]

    def worker_logs(self) -> str:
        return "\n".join(filter(None, map(self._read_log, sorted(self.directory.glob(WORKER_LOGS)))))

    def forget_logs(self) -> None:
        """From now on, only later lines count."""
        for path in [*self.directory.glob("*.log"), *self.directory.glob(WORKER_LOGS)]:
            with contextlib.suppress(FileNotFoundError):
                self._forgotten_bytes[path] = path.stat().st_size

    def _read_log(self, path: Path) -> str:
        with contextlib.suppress(OSError):
            return path.read_bytes()[self._forgotten_bytes.get(path, 0) :].decode(errors="replace")
        return ""

    def alive_supervisors(self) -> int:
        with contextlib.suppress(ClusterUnavailable):
            return sum(supervisor.alive for supervisor in self.client.cluster().supervisors)
        return -1

    def wait_supervisors(self, count: int, timeout_s: float = 20.0) -> None:
        def ready() -> bool:
            for name, child in self.children.items():
                assert child.alive(), f"{name} ended: {self.log(name)[-2000:]}"
            return self.alive_supervisors() >= count

        wait(ready, timeout_s, lambda: self.log("nimbus")[-2000:])

    def supervisor_of(self, slot: Slot) -> str:
        """The daemon's name for the supervisor id in a slot."""
        for name in self.names[1:]:
            memory = json.loads((self.state(name) / "supervisor.json").read_bytes())
            if memory["supervisor"] == slot.supervisor:
                return name
        raise KeyError(slot)

    def workers(self) -> dict[int, int]:
        """pid by port, of every worker process there is."""
        found: dict[int, int] = {}
        for name in self.names[1:]:
            found |= {worker.port: worker.identity.pid for worker in processes.found_workers(self.topologies(name))}
        return found

    # Topologies

    def case(
        self, name: str, *, shape: str = "full", workers: int = 3, rate: float = 800.0,
        config: Mapping[str, object] | None = None, wait_running: bool = True, source_lines: int = SOURCE_LINES,
        **options: Any,
    ) -> Case:  # fmt: skip
        """Submit a topology of tests/faults/project/numbered.py with a source of its own."""
        made = Case(self, name, shape, workers, rate, dict(config or {}), options, source_lines)
        self.cases.append(made)
        if wait_running:
            made.running.wait_running(30 * PATIENCE)
        return made

    # The end

    def close(self) -> None:
        """Continue, then kill everything this arena ever started, by pid."""
        for pid in list(self.stopped):
            self.go_on(pid)
        if self._client is not None:
            self._client.close()
            self._client = None
        for child in reversed(self.children.values()):
            child.kill()
            with contextlib.suppress(subprocess.TimeoutExpired):
                child.reap()
            child.close()
        self.children.clear()
        for name in self.names[1:]:
            for found in processes.found_workers(self.topologies(name)):
                left = processes.adopt_process(found.identity)
                if left is not None:
                    left.kill()
                    wait(lambda pid=found.identity.pid: not alive(pid), 5.0)  # type: ignore[misc]
                    left.close()

    def end_topologies(self) -> None:
        """Kill those of the cases. Then no worker or home may be left."""
        for case in self.cases:
            case.kill()
        for killed in self.client.killed_topologies():
            self.client.topology(killed.name, must_exist=False).kill(drop_state=True)
        leftovers.wait_none(self.workers, 15.0, "workers")
        for name in self.names[1:]:
            leftovers.wait_none(partial(self.homes, name), 10.0, f"homes of {name}")

    def end_cleanly(self, checks_uploads: bool = True) -> None:
        """Kill the topologies, then the daemons as a person would; then nothing may be left.

        No process, port and home; at Nimbus no row of a topology, no bundle and no upload. Checking
        the last two takes a restart of Nimbus.
        """
        self.end_topologies()
        self.check_nimbus(checks_uploads)
        held = {name: self.ports_of(name) for name in self.names}
        for name in reversed(self.names):
            if name in self.children:
                assert self.terminate(name) == 0, self.log(name)[-2000:]
        assert leftovers.rows(self.state("nimbus")) == set()
        left = leftovers.processes_of(self.directory)
        assert not left, f"processes left: {left}"
        for name, own in held.items():
            still = own & leftovers.listening(self.prefix.get(name, ()))
            assert not still, f"ports of {name} still held: {[(port, ports.describe_holder(port)) for port in still]}"
            if name not in self.prefix:
                assert all(ports.is_free("127.0.0.1", port) for port in own), f"ports of {name} cannot be had"

    def check_nimbus(self, checks_uploads: bool) -> None:
        if checks_uploads:
            self.empty_shelf()

    def empty_shelf(self) -> None:
        """What no topology names any more is kept for a while: see that it goes by a Nimbus that does not wait long."""
        if "nimbus" in self.children:
            self.terminate("nimbus")
        self.extra["nimbus"] = {**self.extra.get("nimbus", {}), "nimbus.upload.expiry.secs": 0.05}
        self.start("nimbus")
        self.wait_supervisors(0)
        leftovers.wait_none(partial(leftovers.blobs, self.state("nimbus")), 10.0, "bundles and uploads")

    def ports_of(self, name: str) -> set[int]:
        """Where a daemon and its workers listen, from the outside."""
        if name == "nimbus":
            return {self.port}
        return set(json.loads((self.state(name) / "supervisor.json").read_bytes())["ports"])


class Case:
    """One topology under attack. `faults` remembers when what was done to it."""

    def __init__(
        self, arena: Arena, name: str, shape: str, workers: int, rate: float,
        config: dict[str, object], options: dict[str, Any], source_lines: int,
    ) -> None:  # fmt: skip
        self.arena = arena
        self.name = name
        self.directory = arena.directory / f"case-{name}"
        self.directory.mkdir()
        self.sinks = ["keyed", "pairs", "wide-0", "wide-1"] if shape == "full" else ["relay"]
        self.faults: list[dict[str, Any]] = []
        self.end = 0
        self.gone = False
        write_source(self.directory / "source-0", source_lines)
        settings = {"topology.workers": workers, **PACE, **config}
        self.tracked = config.get("topology.acker.executors") != 0
        self.rate = rate
        with imported(PROJECT) as module:
            topology: Topology = getattr(module, shape)(name, str(self.directory), rate, settings, **options)
            self.running: Running = arena.client.submit(topology, project=PROJECT)

    # Looking

    def statistics(self) -> Statistics:
        return self.running.statistics()

    def count(self, journal: str) -> int:
        """Lines in a journal."""
        with contextlib.suppress(OSError):
            return (self.directory / journal).read_bytes().count(b"\n")
        return 0

    def assignment(self) -> Assignment:
        found = self.running.summary().assignment
        assert found is not None
        return found

    def slots_of(self, component: str) -> list[Slot]:
        """Slots with an executor of the component (`__acker` too)."""
        return sorted({p.slot for p in self.assignment().placements if p.executor.component == component})

    def worker(self, component: str, without: Sequence[str] = ()) -> WorkerHeartbeat:
        """A running worker with that component and none of the others."""
        wanted, unwanted = self.slots_of(component), {slot for name in without for slot in self.slots_of(name)}
        ports_wanted = [slot.port for slot in wanted if slot not in unwanted]
        assert ports_wanted, f"no worker has {component} without {without}: {self.assignment().placements}"

        def find() -> WorkerHeartbeat | None:
            return next((w for w in self.workers() if w.port in ports_wanted), None)

        found: WorkerHeartbeat = wait(find, 10.0)
        return found

    def workers(self) -> list[WorkerHeartbeat]:
        """Running workers whose process exists."""
        return [w for w in self.statistics().workers if w.state == "RUNNING" and alive(w.pid)]

    def wait_flowing(self, more: int = 300, timeout_s: float = 30.0) -> None:
        """Wait until so many more numbers came to the (last) sink than are there now."""
        journal = f"sunk-{self.sinks[-1]}"
        goal = self.count(journal) + more
        wait(lambda: self.count(journal) >= goal, timeout_s, self.explain)

    def wait_acked(self, timeout_s: float = 30.0) -> None:
        """Wait until each number that has been emitted so far is acked."""
        emitted = set(range(self.last_emitted()))

        def read_acked() -> set[int]:
            return {int(line.split()[0]) for line in (self.directory / "acked").read_bytes().split(b"\n")[:-1]}

        wait(lambda: emitted <= read_acked(), timeout_s, self.explain)

    def explain(self) -> str:
        parts = [f"emitted {self.count('emitted')}, acked {self.count('acked')}"]
        with contextlib.suppress(Exception):
            parts.append(str(self.statistics()))
        parts += [f"--- {name}\n{self.arena.log(name)[-1500:]}" for name in self.arena.names]
        parts.append(f"--- workers\n{self.arena.worker_logs()[-3000:]}")
        return "\n".join(parts)

    # Attacking

    def fault(self, *, spout: bool = False) -> float:
        """Note that a fault happens now."""
        at = now()
        self.faults.append({"at": at, "spout": spout})
        return at

    def fault_that_moves(self, staying: int) -> float:
        """Note a fault after which the tasks of lost workers move, while `staying` other workers survive.

        The survivors hear of the move one after another, and each then fails the tuples that it has sent to the old
        place. Those may be replays that an earlier survivor has caused.
        """
        at = self.fault()
        self.faults[-1]["replays"] = staying
        return at

    def fault_of_host(self) -> float:
        """Note a fault after which the spout starts at the position that Nimbus has. Returns once that is recent."""
        at, acked = self.fault(spout=True), self.count("acked")
        wait(lambda: self.statistics().acked > acked, 20.0, self.explain)
        return at

    def mended(self) -> float:
        """The last fault is over now: what is emitted from here on has no excuse to be repeated."""
        at = now()
        self.faults[-1]["until"] = at
        return at

    def kill_worker(self, victim: WorkerHeartbeat) -> float:
        """kill -9; returns when."""
        spout = any(task.component == "numbers" for task in victim.tasks)
        at = self.fault(spout=spout)
        os.kill(victim.pid, signal.SIGKILL)
        return at

    def order(self, component: str, *words: object, pid: int = 0) -> None:
        """Have one task of the component do something bad, in any worker or in `pid`; returns when it has begun."""
        path = self.directory / (f"do-{component}-in-{pid}" if pid else f"do-{component}")
        temporary = path.with_name(f"new-{component}")
        temporary.write_text(" ".join(map(str, words)))
        temporary.rename(path)
        wait(lambda: not path.exists(), 20.0, self.explain)

    def hold(self, component: str) -> Path:
        """One task of the component stays in its call until the test removes this file."""
        held = self.directory / "held"
        held.touch()
        self.order(component, "wait", held)
        return held

    def wait_replaced(self, victim: WorkerHeartbeat, timeout_s: float = 20.0) -> float:
        """When another process runs in the victim's slot, as its supervisor and Nimbus say."""

        def replaced() -> bool:
            return any(w.port == victim.port and w.pid != victim.pid for w in self.workers())

        wait(replaced, timeout_s, self.explain)
        return self.mended()

    # Judging

    def finish(self, timeout_s: float = 60.0) -> Statistics:
        """Say where the source ends, and wait until all of it went through."""
        if not self.end:
            self.end = self.last_emitted() + int(self.rate * MARGIN_S) + 1
            write_whole(self.directory / "end", str(self.end))
        try:
            statistics = self.running.wait_drained(timeout_s * PATIENCE)
        except Exception as error:
            raise AssertionError(f"{error}\n{self.explain()}") from error
        self.end = max(self.end, self.last_emitted())  # it may have read on before it saw the end
        return statistics

    def last_emitted(self) -> int:
        """One more than the highest number that the source has emitted."""
        text = (self.directory / "emitted").read_bytes()
        return max((int(line.split()[0]) + 1 for line in text.splitlines()), default=0)

    def verdict(self, **facts: object) -> dict[str, Any]:
        """What the oracle says of a finished case. `facts` are further fields of its case.json."""
        assert self.end, "finish() first"
        case = {"end": self.end, "sinks": self.sinks, "faults": self.faults, "tracked": self.tracked, **facts}
        write_whole(self.directory / "case.json", json.dumps(case))
        argv = [sys.executable, "-I", str(ORACLE), str(self.directory)]
        done = subprocess.run(argv, capture_output=True, text=True, check=True, timeout=900)
        found: dict[str, Any] = json.loads(done.stdout)
        return found

    def judge(self, **facts: object) -> dict[str, Any]:
        """Finish, and demand what holds after every fault: nothing lost or invented, no false ack, repeats excused."""
        self.finish()
        verdict = self.verdict(**facts)
        assert verdict["lost"] == 0, verdict
        assert verdict["unacked"] == 0, verdict
        assert verdict["false_acks"] == 0, verdict
        assert verdict["strange"] == 0, verdict
        assert verdict["unexcused"] == 0, verdict
        return verdict

    def kill(self) -> None:
        if not self.gone:
            self.gone = True
            self.running.kill(wait_s=0, drop_state=True)


def write_source(path: Path, lines: int = SOURCE_LINES) -> None:
    """Numbered lines, ten bytes each, made durable before anybody reads them."""
    with path.open("wb") as file:
        file.write(b"".join(b"%09d\n" % number for number in range(lines)))
        file.flush()
        os.fsync(file.fileno())


def write_whole(path: Path, text: str) -> None:
    """A file that is never seen half written."""
    temporary = path.with_name(f"{path.name}.new")
    temporary.write_text(text)
    temporary.rename(path)


def as_text(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value)


@contextlib.contextmanager
def arena(directory: Path, **options: Any) -> Iterator[Arena]:
    """An Arena that also ends cleanly when its test succeeds."""
    with Arena(directory, **options) as made:
        yield made
        made.end_cleanly()
