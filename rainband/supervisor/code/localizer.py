"""Fetches a topology's plan and code to this host, and checks them. It also sends Nimbus the files of savepoints, and
blobs that Nimbus has lost.

This runs on its own thread, so that a long download does not delay other slots. Nothing is unpickled or imported here,
because only workers may do that.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
import queue
import shutil
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from rainband.errors import InvalidTopology, RainbandError, Refused, StoreError
from rainband.packaging.bundle import is_opened, open_again, open_bundle
from rainband.records.requests import Download, GetTopology, StateCopied, Upload
from rainband.records.statistics import TopologySummary
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.runtime.checkpoints.storage import HostStateFiles, RemoteStateFiles
from rainband.runtime.checkpoints.verification import verified
from rainband.runtime.host.copy_store import find_copy, read_copy
from rainband.runtime.host.directories import BUNDLE, PLAN, STATE, home_of, read_plan, write_file
from rainband.runtime.host.downloads import PIECE_BYTES, Call, download
from rainband.runtime.host.outputs import keep_outputs, start_sink_paths
from rainband.runtime.host.sent_files import name_of_sent, note_sent, note_sent_remote
from rainband.supervisor.code.environments import prepare_environment
from rainband.topology.plan import Plan

IDLE_S = 10.0

log = logging.getLogger("rainband.supervisor")


@dataclass(frozen=True, slots=True)
class WantedTopology:
    """A topology to fetch."""

    topology_id: str


@dataclass(frozen=True, slots=True)
class OfferedBundle:
    """A bundle, or a file that was sent for a savepoint before, to send to Nimbus."""

    digest: str


@dataclass(frozen=True, slots=True)
class OfferedState:
    """Files of a topology's state to send to Nimbus."""

    topology_id: str
    names: tuple[str, ...]


Errand = WantedTopology | OfferedBundle | OfferedState


class Localizer:
    """`call` sends requests to Nimbus. `done(topology_id, reason)` is called on the localizer's thread. On success, the
    reason is ''.

    `idle` is called there too, after each `idle_s` without work, because an unused connection needs regular attention.
    """

    def __init__(
        self,
        topologies: Path,
        call: Call,
        done: Callable[[str, str], None],
        idle: Callable[[], object] = lambda: None,
        idle_s: float = IDLE_S,
    ) -> None:
        self._topologies = topologies
        self._call = call
        self._done = done
        self._idle = idle
        self._idle_s = idle_s
        self._todo: queue.SimpleQueue[Errand | None] = queue.SimpleQueue()
        self._offered: set[Errand] = set()
        self._thread = threading.Thread(target=self._run, name="localizer", daemon=True)
        self._thread.start()

    def want(self, topology_id: str) -> None:
        """Fetch a topology. `done` is called afterwards, even if the topology is already here."""
        self._todo.put(WantedTopology(topology_id))

    def offer(self, digest: str) -> None:
        """Send a bundle to Nimbus if it is here. There is no answer. If it does not arrive, Nimbus asks again."""
        self._offer(OfferedBundle(digest))

    def offer_state(self, topology_id: str, names: Sequence[str]) -> None:
        """Send state files to Nimbus, which asks again for those that did not arrive."""
        offered = [one for one in self._offered.copy() if isinstance(one, OfferedState)]
        on_their_way = {name for one in offered if one.topology_id == topology_id for name in one.names}
        if others := tuple([name for name in names if name not in on_their_way]):
            self._offer(OfferedState(topology_id, others))

    def _offer(self, errand: Errand) -> None:
        if errand not in self._offered:
            self._offered.add(errand)
            self._todo.put(errand)

    def close(self) -> None:
        """Stop after the current topology, without waiting for it."""
        self._todo.put(None)

    def _next(self) -> Errand | None:
        while True:
            with contextlib.suppress(queue.Empty):
                return self._todo.get(timeout=self._idle_s)
            self._idle()

    def _run(self) -> None:
        while (todo := self._next()) is not None:
            reason = ""
            try:
                if isinstance(todo, WantedTopology):
                    localize(self._topologies, todo.topology_id, self._call)
                elif isinstance(todo, OfferedBundle):
                    upload_bundle(self._topologies, todo.digest, self._call)
                    upload_state_again(self._topologies, todo.digest, self._call)
                else:
                    upload_state(self._topologies, todo.topology_id, todo.names, self._call)
            except RainbandError as error:
                reason = str(error)
            except OSError as error:
                reason = f"{error.strerror or error} ({error.filename or self._topologies})"
            if isinstance(todo, WantedTopology):
                self._done(todo.topology_id, reason)
            else:
                self._offered.discard(todo)
                if reason:
                    log.warning("%.300s failed: %s", todo, reason)


def localized(topologies: Path, topology_id: str) -> bool:
    """Whether the home of a topology is complete."""
    return (home_of(topologies, topology_id) / PLAN).exists()


def localize(topologies: Path, topology_id: str, call: Call) -> None:
    """Create the home of a topology unless it is complete. After a RainbandError or OSError there is no home.

    If a power cut has damaged files of a complete home, they are restored.
    """
    home = home_of(topologies, topology_id)
    known = _plan_in(home)
    if known is not None:
        opened_ns = (home / PLAN).stat().st_mtime_ns
        if not is_opened(home / BUNDLE, home, opened_ns):
            _put_back(home, known, opened_ns, call)
        prepare_environment(home, known)  # Python may have been upgraded
        return
    answer = call(GetTopology(topology_id))
    if not isinstance(answer, TopologySummary) or not answer.plan:
        raise StoreError(f"Nimbus has no plan for {topology_id}")
    keep_outputs(home)  # of a home whose plan is damaged
    prepare_home(home, answer.plan, call)


def prepare_home(home: Path, encoded_plan: bytes, call: Call) -> None:
    """Bring the code into `home`, for a worker or a load check. Raises a RainbandError or OSError."""
    plan = Plan.decode(encoded_plan)
    data = download(plan.bundle, call)
    shutil.rmtree(home, ignore_errors=True)
    open_bundle(data, home)
    write_file(home / BUNDLE, data)
    start_sink_paths(home)
    prepare_environment(home, plan)
    write_file(home / PLAN, encoded_plan)


def upload_bundle(topologies: Path, digest: str, call: Call) -> None:
    """Send Nimbus a bundle that it asked for, if it is here and undamaged.

    Raises a RainbandError or OSError.
    """
    for home in sorted(topologies.iterdir()):
        if not _is_of(home, digest):
            continue
        data = (home / BUNDLE).read_bytes()
        if hashlib.sha256(data).hexdigest() == digest:
            _upload(digest, data, call)
            log.info("sent bundle %s to Nimbus, which had lost it", digest[:12])
            return


def upload_state(topologies: Path, topology_id: str, names: Sequence[str], call: Call) -> None:
    """Send Nimbus files that belong to a savepoint, unless one is damaged. Raises a RainbandError or OSError."""
    home = home_of(topologies, topology_id)
    remote = _remote_files(home)
    for pieces in verified(names, lambda name: _read_state(home, remote, name)):
        digests = {}
        for name, data in pieces.items():
            if data is None:
                log.warning("the state file %s is damaged or missing, so it is not sent to Nimbus", name)
                continue
            digest = digests[name] = hashlib.sha256(data).hexdigest()
            try:
                call(Download(digest, 0, 0))  # after a deploy in place, Nimbus has most files already
            except StoreError:
                _upload(digest, data, call)
            if remote is None:
                note_sent(home, digest, home / STATE / Path(name).name)
            else:
                note_sent_remote(home, digest, name)
        call(StateCopied(topology_id, digests, damaged=tuple([name for name in pieces if name not in digests])))


def upload_state_again(topologies: Path, digest: str, call: Call) -> None:
    """Send Nimbus a file of a savepoint that it has lost, if it is here and undamaged. Raises as `upload_state`."""
    for home in sorted(topologies.iterdir()):
        if (name := name_of_sent(home, digest)) is not None:
            with contextlib.suppress(DamagedFile):
                data = _read_state(home, _remote_files(home), name)
                if hashlib.sha256(data).hexdigest() == digest:
                    _upload(digest, data, call)
                    log.warning("sent the state file %s again, because Nimbus had lost it or found it damaged", name)
                    return


def _remote_files(home: Path) -> RemoteStateFiles | None:
    plan = _plan_in(home)
    url = plan.config.get("topology.state.url") if plan is not None else None
    return RemoteStateFiles(url, home.name) if isinstance(url, str) else None


def _read_state(home: Path, remote: RemoteStateFiles | None, name: str) -> bytes:
    if remote is not None:
        return remote.read(name)
    if Path(name).parent.parts[-2:] != (home.name, STATE):  # the state directory may have moved
        raise Refused(f"{name[:200]} is not a state file of {home.name}")
    file = Path(name).name
    if not (home / STATE / file).exists() and (copy := find_copy(home.parents[1], home.name, file)) is not None:
        return read_copy(copy)  # its host is lost, and its tasks have completed no checkpoint since
    return HostStateFiles(home / STATE).read(str(home / STATE / Path(name).name))


def _upload(digest: str, data: bytes, call: Call) -> None:
    for offset in range(0, max(1, len(data)), PIECE_BYTES):
        end = offset + PIECE_BYTES
        call(Upload(digest, offset, data[offset:end], end >= len(data)))


def _put_back(home: Path, plan: Plan, opened_ns: int, call: Call) -> None:
    """Unpack the bundle again if files are missing or too short. Download it only if the bundle itself is damaged."""
    log.warning("files of %s are missing or truncated, perhaps after a power cut: restoring them", home.name)
    data = b""
    with contextlib.suppress(OSError):
        data = (home / BUNDLE).read_bytes()
    if hashlib.sha256(data).hexdigest() != plan.bundle:
        data = download(plan.bundle, call)
        write_file(home / BUNDLE, data)
    open_again(data, home, opened_ns)


def _is_of(home: Path, digest: str) -> bool:
    """Whether `home` is complete and belongs to a topology with that bundle."""
    plan = _plan_in(home)
    return plan is not None and plan.bundle == digest and (home / BUNDLE).is_file()


def _plan_in(home: Path) -> Plan | None:
    """The plan of a complete home, or None if the home is not complete or its plan is damaged."""
    try:
        return read_plan(home)
    except InvalidTopology:
        return None
