"""The data that a supervisor stores across restarts: its id, its assignments, and the workers that it started.

    <state>/supervisor.lock       locked while a supervisor runs; contains its pid
    <state>/supervisor.json       the memory below, always replaced as a whole
    <state>/supervisor.id         its id once more, so that it keeps its state if the memory is lost
    <state>/topologies/           homes of the topologies assigned here (see runtime/host/directories.py)
    <state>/logs/<topology>/      output of the workers, worker-<port>.log
    <state>/outputs/              what sinks had written into homes that are gone (see runtime/host/outputs.py)
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import secrets
import shutil
import socket
from pathlib import Path

import msgspec

from rainband.errors import Refused, StateLocked, state_not_writable
from rainband.records.placement import Assignment
from rainband.runtime.host import directories
from rainband.supervisor.processes import ProcessIdentity
from rainband.topology.streams import is_name

LOCK = "supervisor.lock"
MEMORY = "supervisor.json"
IDENTITY = "supervisor.id"


class WorkerRecord(msgspec.Struct, frozen=True):
    """A worker as it was started. `incarnation` is 0 until the worker has said hello."""

    topology: str
    identity: ProcessIdentity
    incarnation: int = 0
    restarts: int = 0
    devices: tuple[str, ...] = ()  # the GPUs that it was given


class SupervisorMemory(msgspec.Struct):
    """`epoch` is the highest epoch of a leader so far. `assignments` are by topology id, `workers` by port.

    `starts` counts all workers that were ever started. `public_key` is the cluster's key that its workers have.
    `released` are the ids of the latest topologies that Nimbus has taken away. Only their homes may be deleted.
    """

    supervisor: str
    token: str
    ports: tuple[int, ...] = ()
    cluster_id: str = ""
    epoch: int = 0
    assignments: dict[str, Assignment] = {}
    workers: dict[int, WorkerRecord] = {}
    starts: int = 0
    public_key: str | None = None
    released: tuple[str, ...] = ()


class SupervisorDisk:
    """The state directory of one supervisor, locked as long as this object is open.

    Raises StateLocked if another supervisor uses it, and Refused if it cannot be written.
    """

    def __init__(self, state: Path, name: str = "") -> None:
        self.state = state
        self.topologies = state / "topologies"
        self.logs = state / "logs"
        try:
            for directory in (state, self.topologies, self.logs):
                directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._lock = take_lock(state / LOCK, "Stop that supervisor, or use another one")
        except OSError as error:
            raise state_not_writable(state, error) from None
        self.memory = self._load(name)

    def _load(self, name: str) -> SupervisorMemory:
        path = self.state / MEMORY
        try:
            memory = msgspec.json.decode(path.read_bytes(), type=SupervisorMemory)
        except FileNotFoundError:
            host = re.sub("[^A-Za-z0-9_.-]", "-", socket.gethostname())[:48].strip("_.-")
            new_id = f"{host or 'host'}-{secrets.token_hex(3)}"
            memory = SupervisorMemory(name or self._stored_id() or new_id, secrets.token_hex(16))
        except (OSError, msgspec.DecodeError) as error:
            fix = "Move that file away, and start the supervisor again. It keeps the state of its topologies"
            if not name and not self._stored_id():
                fix += ". To continue them, add -c supervisor.id=ID with its id in: rainband list -v"
            raise Refused(f"cannot read {path}: {error}", fix) from None
        if name and memory.supervisor != name:
            raise Refused(f"{self.state} belongs to supervisor {memory.supervisor}, not {name}")
        return memory

    def _stored_id(self) -> str:
        with contextlib.suppress(OSError, UnicodeError):
            if is_name(stored := (self.state / IDENTITY).read_text().strip()):
                return stored
        return ""

    def save(self) -> None:
        """Save the memory. Raises OSError if that fails, and leaves the old file unchanged."""
        if self._stored_id() != self.memory.supervisor:
            directories.write_file(self.state / IDENTITY, f"{self.memory.supervisor}\n".encode())
        directories.write_file(self.state / MEMORY, msgspec.json.encode(self.memory))

    def home(self, topology_id: str) -> Path:
        return directories.home_of(self.topologies, topology_id)

    def log(self, topology_id: str, port: int) -> Path:
        return directories.home_of(self.logs, topology_id) / f"worker-{port}.log"

    def remove_home(self, topology_id: str) -> None:
        """Remove a home. Rename it first, so that a half-removed home is never taken for a complete one."""
        gone = self.topologies / f".removed-{secrets.token_hex(4)}"
        with contextlib.suppress(OSError):
            self.home(topology_id).rename(gone)
            shutil.rmtree(gone, ignore_errors=True)

    def homes(self) -> list[str]:
        """The topology ids of all homes here."""
        return [entry.name for entry in self.topologies.iterdir() if entry.is_dir() and directories.is_id(entry.name)]

    def logs_written(self) -> dict[str, float]:
        """When the logs of each topology were last written, in wall time. Raises OSError."""
        return {
            entry.name: max((_written(file) for file in entry.iterdir()), default=0.0)
            for entry in self.logs.iterdir()
            if entry.is_dir() and directories.is_id(entry.name)
        }

    def measure_logs(self, topology_id: str) -> int:
        """Return the size of the logs of a topology that has ended, in bytes. Raises OSError."""
        return sum(file.lstat().st_size for file in directories.home_of(self.logs, topology_id).iterdir())

    def remove_logs(self, topology_id: str) -> None:
        shutil.rmtree(directories.home_of(self.logs, topology_id), ignore_errors=True)

    def sweep(self) -> None:
        """Remove the temporary files that an earlier supervisor has left."""
        for entry in self.state.glob(".supervisor.*"):
            entry.unlink(missing_ok=True)
        for entry in self.topologies.iterdir():
            if entry.name.startswith("."):
                shutil.rmtree(entry, ignore_errors=True) if entry.is_dir() else entry.unlink(missing_ok=True)

    def close(self) -> None:
        os.close(self._lock)


def _written(file: Path) -> float:
    try:
        return file.stat().st_mtime
    except FileNotFoundError:  # a worker has just rotated it
        return 0.0


def take_lock(path: Path, fix: str) -> int:
    """Open and lock a file that names this process. Raises StateLocked with the name of the holder, or OSError."""
    handle = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        owner = os.read(handle, 200).decode(errors="replace").strip() or "another process"
        os.close(handle)
        raise StateLocked(f"{path.parent} is in use by {owner}", fix) from None
    os.ftruncate(handle, 0)
    os.write(handle, _holder(os.getpid()))
    return handle


def inherit_lock(path: Path, *pids: int) -> int | None:
    """The lock that one of these processes held when it ended, or None if another process has or had it since."""
    try:
        handle = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    except OSError:
        return None
    with contextlib.suppress(BlockingIOError):
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if os.read(handle, 200) in map(_holder, pids):
            return handle
    os.close(handle)
    return None


def _holder(pid: int) -> bytes:
    return f"pid {pid} on {socket.gethostname()}".encode()
