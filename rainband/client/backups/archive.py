"""Backs up the topologies of a running cluster, and restores them on another one.

A backup is a zip with one record for each topology, and the blobs that these name. A scheduled savepoint is a backup of
one topology that is also a savepoint. A restore submits the topologies, so it does not matter where Nimbus stores them.
"""

from __future__ import annotations

import contextlib
import secrets
import tempfile
import zipfile
import zlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
from msgspec.structs import replace

from rainband.client.backups.stored_states import (
    BACKUP,
    SAVEPOINT_URL,
    STATE_URL,
    Archives,
    StoredStates,
    lineage_of,
    state_url_of,
)
from rainband.client.blobs import Control, expect, is_uploaded
from rainband.client.killed import fetch_state, find_killed
from rainband.client.running import sleep
from rainband.client.savepoints import POLL_MAX_S, RECORD, add_blobs, new_archive, take_savepoint, upload_blobs
from rainband.core.clock import SystemClock
from rainband.core.storage.filesystems import normalized
from rainband.errors import RainbandError, Refused, SavepointOutdated, StoreError, TopologyNotFound, UsageError
from rainband.errors.passwords import without_passwords
from rainband.records.backups import GetBackup, TopologyBackup
from rainband.records.deploys import CopiedEarly, CopyEarly, KeptVersion
from rainband.records.lineage import Lineage
from rainband.records.placement import TopologyStatus
from rainband.records.requests import GetTopology, Restore, TakeSavepoint
from rainband.records.statistics import TopologySummary
from rainband.topology.plan import Plan

TOPOLOGIES = "backup.msgpack"
BUSY = (TopologyStatus.SAVING, TopologyStatus.REBALANCING, TopologyStatus.REPLACING)
BUSY_S = 120.0
BUSY_POLL_S = 0.5
KEEP_BLOBS_S = 5.0


def with_savepoint(control: Control, name: str, token: str) -> TopologyBackup:
    """The backup of a topology that has state and runs. As in a deploy, it copies most state before the pause."""
    while not expect(control.call(CopyEarly(name, token)), CopiedEarly).done:
        sleep(POLL_MAX_S)
    try:
        savepoint = take_savepoint(control, name, token, None, sleep)
        found = expect(control.call(GetBackup(name)), TopologyBackup)
    finally:
        with contextlib.suppress(RainbandError):
            control.call(TakeSavepoint(name, token, done=True))
    if savepoint.taken_from != found.topology_id:
        raise SavepointOutdated(f"{name} was replaced during its savepoint", "Try again")
    return replace(found, savepoint=savepoint, lacks_state=False)


def blobs_of(topology: TopologyBackup) -> set[str]:
    state = topology.savepoint.blobs if topology.savepoint is not None else ()
    earlier = [digest for kept in topology.earlier for digest in kept.blobs]
    return {Plan.decode(topology.plan).bundle, *state, *earlier} - {""}


def download_blobs(archive: zipfile.ZipFile, topology: TopologyBackup, control: Control) -> None:
    """Nimbus deletes the files of a savepoint that nobody asks for, so ask for all of them now and then."""
    digests, clock = blobs_of(topology), SystemClock()
    asked_at = clock.now()

    def keep_blobs() -> None:
        nonlocal asked_at
        if clock.now() > asked_at + KEEP_BLOBS_S:
            for digest in digests:
                is_uploaded(control, digest)
            asked_at = clock.now()

    add_blobs(archive, digests, control, keep_blobs)


def write_scheduled(path: Path, topology: TopologyBackup, control: Control) -> None:
    """Write a savepoint that also has the code. It leaves out the earlier versions, each of which has a whole state."""
    topology = replace(topology, earlier=())
    with new_archive(path, "savepoint") as archive:
        download_blobs(archive, topology, control)
        archive.writestr(RECORD, msgspec.msgpack.encode(topology.savepoint))
        archive.writestr(TOPOLOGIES, msgspec.msgpack.encode([topology]))


def write_backup(
    path: Path, names: Sequence[str], control: Control, with_state: bool, on_lost: Callable[[str, int], None]
) -> dict[str, str]:
    """Returns, for each topology in the backup, why it lacks the state that was asked for, or ''.

    `on_lost` gets the name and the number of each earlier version that is left out, because Nimbus has lost its files.
    """
    topologies, problems = [], {}
    with new_archive(path, "backup") as archive:
        for name in names:
            try:
                found, problems[name] = _backup_of(control, name, with_state)
            except TopologyNotFound:
                continue
            whole = [kept for kept in found.earlier if all(is_uploaded(control, digest) for digest in kept.blobs)]
            for number in [kept.version.number for kept in found.earlier if kept not in whole]:
                on_lost(name, number)
            if found.killed is not None and found.earlier[-1] not in whole:
                del problems[name]
                continue
            topologies.append(replace(found, earlier=tuple(whole)))
            download_blobs(archive, topologies[-1], control)
        archive.writestr(TOPOLOGIES, msgspec.msgpack.encode(topologies))
    return problems


def _backup_of(control: Control, name: str, with_state: bool) -> tuple[TopologyBackup, str]:
    if killed := find_killed(control, name):
        return _backup_of_killed(control, name, killed.earlier[-1], with_state)
    for _ in range(int(BUSY_S / BUSY_POLL_S)):
        summary = expect(control.call(GetTopology(name)), TopologySummary)
        if summary.status not in BUSY:
            break
        sleep(BUSY_POLL_S)
    problem = ""
    if with_state and summary.assignment is not None and Plan.decode(summary.plan).has_state:
        try:
            return with_savepoint(control, name, secrets.token_hex(16)), ""
        except Refused as error:
            problem = error.message
    found = expect(control.call(GetBackup(name)), TopologyBackup)
    return found, (problem or f"{name} has only just started") if with_state and found.lacks_state else ""


def _backup_of_killed(control: Control, name: str, kept: KeptVersion, with_state: bool) -> tuple[TopologyBackup, str]:
    problem = ""
    if with_state:
        try:
            fetch_state(control, name, kept, lambda: sleep(POLL_MAX_S))
        except Refused as error:
            problem = error.message
    return expect(control.call(GetBackup(name)), TopologyBackup), problem


def read_backup(path: Path) -> tuple[list[TopologyBackup], bool]:
    """The topologies in a file, and whether it is a scheduled savepoint. Raises UsageError or StoreError."""
    try:
        with zipfile.ZipFile(path) as archive:
            is_savepoint = RECORD in archive.namelist()
            if is_savepoint and TOPOLOGIES not in archive.namelist():
                raise UsageError(f"the savepoint {path} has no code", "Use: rainband submit TOPOLOGY.py --from FILE")
            return msgspec.msgpack.decode(archive.read(TOPOLOGIES), type=list[TopologyBackup]), is_savepoint
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror or error}") from None
    except (zipfile.BadZipFile, KeyError, zlib.error, msgspec.DecodeError) as error:
        raise StoreError(f"{path} is not a backup, or it is damaged: {error}", "Use another backup") from None


def with_lineage(topology: TopologyBackup, lineage: str) -> TopologyBackup:
    """The record that makes a restore look for another lineage of this name, if `lineage` is not its own."""
    if lineage in ("", lineage_of(topology).id):
        return topology
    return replace(topology, topology_id="", lineage=Lineage(lineage), earlier=(), savepoint=None, lacks_state=True)


def cannot_go_back(plan: Plan) -> Iterator[str]:
    """A warning for each spout whose source no longer has what the old cluster read after the savepoint."""
    for spout in [one for one in plan.components.values() if one.kind == "spout"]:
        kind, where = spout.type_name.rpartition(":")[2], f"`{spout.id}` of {plan.name}"
        if kind == "PostgresChanges" or "slot" in spout.reads:
            fix = f"kill {plan.name} with --drop-state, empty its tables, and restore it with --start-over {plan.name}"
            yield f"{where} needs a new snapshot if the old cluster has read more since then. In that case, {fix}"
        elif plan.has_state and not spout.seeks:
            yield f"{where} cannot rewind. Anything that the old cluster has read since then is missing from the state"


@dataclass(frozen=True)
class Restorer:
    """Restores topologies from the backup at `path`, or without one. `warn` is told what is unusable or missing.

    With `newest`, a newer checkpoint or scheduled savepoint of the same lineage is preferred. They are looked for at
    `state_url` and `url`, and at those of the topology. `moves` has the URLs to write to from now on, by setting.
    Without `revives`, a topology whose last run has ended is refused. Without `is_named`, so is one that has moved to
    a URL where its checkpoints cannot be found.
    """

    control: Control
    path: Path | None
    warn: Callable[[str], None]
    newest: bool = True
    url: str = ""
    state_url: str = ""
    moves: dict[str, str] = field(default_factory=dict)
    revives: bool = True
    is_named: bool = False

    def restore(self, topology: TopologyBackup, *, start_over: bool = False, active: bool = True) -> TopologyBackup:
        """Submit the topology. Returns the record from which it continues."""
        if start_over:
            topology = replace(topology, savepoint=None, positions={}, lacks_state=False)
        plan = Plan.decode(topology.plan)
        archives = Archives(lambda path: read_backup(path)[0], self._upload)
        urls = {SAVEPOINT_URL: self.url, STATE_URL: self.state_url}
        destination = self.moves.get(STATE_URL, "")
        with tempfile.TemporaryDirectory() as downloads:
            states = StoredStates(topology, self.control, archives, urls, Path(downloads), self.warn, destination)
            if self.path is not None and not topology.lacks_state:
                states.add_archive(self.path, topology, BACKUP)
            if plan.has_state:
                states.search(plan) if self.newest and not start_over else states.list_runs(plan)
            if states.unfound_move and self.newest and not start_over:
                what = f"a later restore has moved it to {states.unfound_move}, where its checkpoints cannot be found"
                if not self.is_named:
                    option = "--state-url" if self.path is not None else "the first argument"
                    fix = f"Mount that storage, or pass its full URL as {option}. To accept an older state, name it"
                    raise Refused(what, fix)
                self.warn(f"{topology.name} may repeat rows: {what}")
            if states.has_ended and not self.revives:
                what = f"a later run of it was killed, or has moved to another {STATE_URL}"
                fix = f"Delete the old folders ({', '.join(states.runs)}), or restore it anyway by adding its name"
                raise Refused(what, fix)
            chosen = states.upload_newest()
        if chosen is None:
            what = f"the backup lacks the state of {topology.name}, and no checkpoint or scheduled savepoint is usable"
            if self.path is None:
                what = f"no checkpoint or scheduled savepoint of {topology.name} is usable"
            fix = "Specify their folders with --state-url or --savepoints, or restore a backup with --start-over"
            raise Refused(what, fix)
        found, is_last = chosen
        earlier = [kept for kept in topology.earlier if kept.version.number < found.version]
        if self.path is not None:
            upload_blobs(self.path, {digest for kept in earlier for digest in kept.blobs} - {""}, self.control)
        earlier = [replace(kept, plan=self._moved(kept.plan)) for kept in earlier]  # or a rollback would move back
        lineage, old_url = lineage_of(found), state_url_of(Plan.decode(found.plan))
        new_url = normalized(destination) or old_url
        request = Restore(
            found.name, self._moved(found.plan), active=active and found.active, token=secrets.token_hex(16),
            start_from=found.savepoint and replace(found.savepoint, sent_by=()),  # those hosts are gone
            version=found.version, earlier=tuple(earlier), positions=found.positions,
            lineage=replace(lineage, id=lineage_of(topology).id, run=max(lineage.run, states.last_run)),
            starts_over=start_over, last_of=found.topology_id if is_last else "", supersedes=tuple(states.runs),
            moved_from=old_url if old_url != new_url and old_url in states.urls_with_runs else "",
        )  # fmt: skip
        self.control.call(request)
        if plan.has_state and new_url and (new_url != old_url or normalized(self.state_url) not in ("", new_url)):
            advice = "" if destination else f", as before. To change that, deploy it with -c {STATE_URL}=URL"
            self.warn(f"{found.name} writes its checkpoints to {without_passwords(new_url)}{advice}")
        for line in () if start_over or is_last else cannot_go_back(Plan.decode(found.plan)):
            self.warn(line)
        return found

    def restore_killed(self, topology: TopologyBackup) -> None:
        """Give Nimbus what was kept of a killed topology, which stays killed."""
        assert self.path is not None
        assert topology.killed is not None
        upload_blobs(self.path, blobs_of(topology), self.control)
        earlier = tuple([replace(kept, plan=self._moved(kept.plan)) for kept in topology.earlier])
        record = replace(topology.killed, earlier=earlier)
        self.control.call(Restore(topology.name, topology.plan, token=secrets.token_hex(16), killed=record))

    def _moved(self, encoded: bytes) -> bytes:
        plan = Plan.decode(encoded)
        return (
            replace(plan, config={**plan.config, **self.moves}).encode() if self.moves and plan.has_state else encoded
        )

    def _upload(self, path: Path, topology: TopologyBackup) -> None:
        if topology.savepoint is not None and not topology.savepoint.is_readable:
            raise UsageError(f"{path} is from a later version of rainband", "Restore it with that version")
        upload_blobs(path, blobs_of(replace(topology, earlier=())), self.control)
