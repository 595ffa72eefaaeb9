"""The directory of a topology on one host, and the files that the supervisor and its workers share.

    <topologies>/control                  address and token of the supervisor's control channel, one per line
    <topologies>/<topology id>/           the home, 0700
        bundle.zip                        as received, for a Nimbus that has lost it
        code/  components/                its contents, unpacked
        plan.msgpack                      written last: a home with a plan is complete
        assignment.msgpack                the newest assignment known here
        state/                            checkpoints that the workers here have written
        savepoint-<port>/                 files of a savepoint or other hosts, until that worker has restored
        sent/                             links to the checkpoint files that went into savepoints
        rows-<port>.sqlite                the state of that worker, if it does not keep all of it in memory
        rows-<port>.bad-row               a row could not be loaded, so the next worker must decode all of them
        positions.sqlite                  how far the spouts on this host have read
        sink-paths                        where sinks write in this home: see `outputs.py`
        progress-<port>                   what that worker's loop is doing, in shared memory
        ended                             Nimbus has said that the topology no longer exists anywhere
        stacks-<port>                     Python stacks, which that worker writes on SIGUSR1
        executing-<port>                  with state: the rows that this worker executes, if the last one crashed
        suspects-<port>                   the rows that a worker was executing when it crashed
        reopening-<port>                  that worker is opening its tasks for another generation
        no-reuse                          such a call has failed: until this time, generations start in new processes
        spare-<random>.*                  the files of one spare worker: see `SpareFiles`
    <topologies>/.staged-<random>         a future home in which spares wait, and later a link to that home
    <topologies>/.check-<random>/         a home in which new code is only loaded, with the request and its result
    <topologies>/.warm-<id>-<port>/       the state of that topology which a future worker on that port will need

The supervisor creates and removes homes. A worker whose home is gone stops.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec

from rainband.core.storage.local_files import replace_file
from rainband.errors import Refused
from rainband.records.placement import Assignment, Slot
from rainband.topology.plan import Plan

BUNDLE = "bundle.zip"
CODE = "code"
PLAN = "plan.msgpack"
ASSIGNMENT = "assignment.msgpack"
POSITIONS = "positions.sqlite"
STATE = "state"
SAVEPOINT = "savepoint"
SENT = "sent"
WARM = ".warm-"
STAGED = ".staged-"
ENDED = "ended"
GENERATION = "generation"
EXECUTING = "executing"
SUSPECTS = "suspects"
UNPROVEN = "unproven"
REOPENING = "reopening"
NO_REUSE = "no-reuse"
LOAD_CHECK = "load-check.msgpack"
LOAD_RESULT = "load-result.msgpack"
CONTROL = "control"
NIMBUS = "nimbus"
_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,127}")
_RUN = re.compile(r"(.+)-(\d+)-(\d+)")


class SpareFiles:
    """The files that a spare worker shares with its supervisor."""

    def __init__(self, stem: Path) -> None:
        self.log = stem.with_suffix(".log")  # its output until it becomes a worker
        self.pulse = stem.with_suffix(".pulse")  # touched every second, once its code has loaded
        self.command = stem.with_suffix(".json")  # its command line as a worker, which the next supervisor reads too

    def remove(self) -> None:
        for path in (self.log, self.log.with_suffix(".log.1"), self.pulse, self.command):
            with contextlib.suppress(OSError):
                path.unlink()


def is_id(name: str) -> bool:
    """Whether a topology can have this id: it must be a plain name."""
    return _ID.fullmatch(name) is not None


def submission_order(topology_id: str, name: str) -> tuple[int, int] | None:
    """A sort key that puts the runs of topology `name` in the order in which they were submitted.

    None if the id belongs to another topology. `name` may also be a topology id, which selects only that run.
    """
    parts = _RUN.fullmatch(topology_id)
    if parts is None or name not in (parts[1], topology_id):
        return None
    return int(parts[3]), int(parts[2])


def name_of_run(topology_id: str) -> str:
    """The name of the topology that has this id."""
    parts = _RUN.fullmatch(topology_id)
    return topology_id if parts is None else parts[1]


def newest_run(topology_ids: Iterable[str], name: str) -> str:
    """Return the last run of topology `name`, which may also be a topology id, or '' if there is none."""
    orders = {run: order for run in topology_ids if (order := submission_order(run, name)) is not None}
    return max(orders, key=orders.__getitem__, default="")


def runs_before(topology_ids: Iterable[str], run: str) -> list[str]:
    """Return the runs of the same topology name that were submitted before `run`, oldest first."""
    name = name_of_run(run)
    orders = {other: order for other in (*topology_ids, run) if (order := submission_order(other, name)) is not None}
    in_order = sorted(orders, key=orders.__getitem__)
    return in_order[: in_order.index(run)] if run in orders else []


def home_of(topologies: Path, topology_id: str) -> Path:
    """The home of a topology. Raises Refused for an id that is not a plain name."""
    if not is_id(topology_id):
        raise Refused(f"{topology_id[:80]!r} is not a valid topology id")
    return topologies / topology_id


def database_path(directory: Path, port: int) -> Path:
    return directory / f"rows-{port}.sqlite"


def warm_directory(topologies: Path, topology_id: str, port: int) -> Path:
    return topologies / f"{WARM}{home_of(topologies, topology_id).name}-{port}"


def write_file(path: Path, data: bytes) -> None:
    """Replace a whole file, with mode 0600, and sync it. After a crash it has either the old or the new content."""
    part = path.with_name(f".{path.name}.{os.getpid()}")
    with replace_file(path, 0o600, part=part, sync_name=False) as file:
        file.write(data)


def write_assignment(home: Path, assignment: Assignment) -> None:
    write_file(home / ASSIGNMENT, msgspec.msgpack.encode(assignment))


def read_assignment(home: Path) -> Assignment | None:
    """The assignment in a home; None if there is none, or if it cannot be read."""
    try:
        return msgspec.msgpack.decode((home / ASSIGNMENT).read_bytes(), type=Assignment)
    except (OSError, msgspec.DecodeError):
        return None


def last_generation(home: Path, port: int) -> int:
    """The last generation that a worker on this port has begun; -1 if there is none."""
    try:
        return int((home / f"{GENERATION}-{port}").read_text())
    except (OSError, ValueError):
        return -1


def begin_generation(home: Path, port: int, generation: int) -> None:
    """Record on disk that a worker on this port has begun a generation. Raises OSError."""
    write_file(home / f"{GENERATION}-{port}", b"%d" % generation)


def forget_executing(home: Path, port: int) -> None:
    """The worker on this port has ended without a crash, so nothing that it was executing is a suspect."""
    (home / f"{REOPENING}-{port}").unlink(missing_ok=True)
    (home / f"{EXECUTING}-{port}").unlink(missing_ok=True)


def was_executing(home: Path, port: int) -> bool:
    """Whether the worker that has crashed on this port has recorded a row that it was executing."""
    try:
        return bool((home / f"{EXECUTING}-{port}").read_bytes().strip(b"\0"))
    except OSError:
        return False


def was_unproven(home: Path, port: int) -> bool:
    """Whether the worker that has crashed on this port had a component that had begun rows, but completed none."""
    return (home / f"{UNPROVEN}-{port}").exists()


def is_placed(home: Path, slot: Slot) -> bool:
    """Whether the assignment in a home has a task on the slot.

    If the file exists but cannot be read now, for example because no file descriptor is free, the answer is True. A
    worker must not stop for that.
    """
    try:
        data = (home / ASSIGNMENT).read_bytes()
    except (FileNotFoundError, NotADirectoryError):
        return False
    except OSError:
        return True
    try:
        return bool(msgspec.msgpack.decode(data, type=Assignment).on(slot))
    except msgspec.DecodeError:
        return False


def read_plan(home: Path) -> Plan | None:
    """The plan of a complete home; None if the home is not complete. Raises InvalidTopology for a damaged plan."""
    try:
        return Plan.decode((home / PLAN).read_bytes())
    except OSError:
        return None


def write_control(topologies: Path, address: str, token: str) -> None:
    write_file(topologies / CONTROL, f"{address}\n{token}\n".encode())


def read_control(topologies: Path) -> tuple[str, str] | None:
    """The address and token of the supervisor that owns these homes; None if there are none."""
    try:
        address, token = (topologies / CONTROL).read_text().split()
    except (OSError, ValueError):
        return None
    return address, token


def write_nimbus(topologies: Path, cluster_id: str, seeds: Sequence[str]) -> None:
    """Record the Nimbuses that workers may ask while no supervisor is running. Raises OSError."""
    write_file(topologies / NIMBUS, "\n".join((cluster_id, *seeds)).encode())


def read_nimbus(topologies: Path) -> tuple[str, tuple[str, ...]] | None:
    """The cluster id of these homes and the addresses of its Nimbuses; None if unknown."""
    try:
        cluster_id, *seeds = (topologies / NIMBUS).read_text().split("\n")
    except OSError:
        return None
    return (cluster_id, tuple(seeds)) if seeds else None


def stacks_path(home: Path, port: int) -> Path:
    return home / f"stacks-{port}"
