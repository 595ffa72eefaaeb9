"""Finds the newest state of a lineage that verifies: among checkpoints, scheduled savepoints and the backup itself."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from rainband.client.blobs import Control, is_uploaded, upload
from rainband.core.storage.filesystems import normalized
from rainband.errors import RainbandError, Refused, StoreError, UsageError
from rainband.errors.passwords import without_passwords
from rainband.records.backups import TopologyBackup
from rainband.records.checkpoints import Checkpoint
from rainband.records.lineage import Lineage, lineage_or_implied
from rainband.records.manifests import Manifest
from rainband.runtime.checkpoints.run_folder import Listed, RunFolder
from rainband.runtime.checkpoints.savepoint_folder import SavepointFolder
from rainband.topology.plan import Plan

CHECKPOINT, SAVEPOINT, BACKUP = "checkpoint", "savepoint", "backup"
CALLED = {CHECKPOINT: "a checkpoint", SAVEPOINT: "a scheduled savepoint"}
STATE_URL, SAVEPOINT_URL = "topology.state.url", "topology.savepoint.url"
OUTDATED = "is outdated: the later ones are damaged, or have no manifest"


@dataclass
class Candidate:
    """A state as of the wall time `at`. `upload` verifies its files, and returns the record that Nimbus can start.

    For a file that has not been opened yet, `at` is an upper limit. `is_last`: no sink has written anything newer.
    """

    at: float
    source: str
    upload: Callable[[], TopologyBackup] | None = None
    open: Callable[[], None] | None = None
    is_last: bool = False


@dataclass(frozen=True)
class Archives:
    """Reads the topologies of a backup or a scheduled savepoint, and uploads the blobs of one of them."""

    read: Callable[[Path], list[TopologyBackup]]
    upload: Callable[[Path, TopologyBackup], None]


class FoundManifest(NamedTuple):
    """A manifest in a `folder` at the state URL `url`, with its encoded plan."""

    url: str
    folder: RunFolder
    manifest: Manifest
    plan: bytes

    @property
    def order(self) -> tuple[int, int, int, int]:
        """Later manifests are greater, whatever the clocks say."""
        return self.manifest.lineage.run, self.manifest.epoch, self.manifest.checkpoint.number, self.manifest.gap

    @property
    def written_to(self) -> str:
        """It differs from `url` in a copy."""
        return state_url_of(Plan.decode(self.plan))


def state_url_of(plan: Plan) -> str:
    return normalized(str(plan.config.get(STATE_URL) or ""))


def lineage_of(topology: TopologyBackup) -> Lineage:
    return lineage_or_implied(topology.lineage, topology.topology_id)


def moment(wall: float) -> str:
    return f"{datetime.fromtimestamp(wall, UTC):%Y-%m-%d %H:%M:%S} UTC"


class StoredStates:
    """The search for one topology. `urls` has the places that the user has named, by setting.

    Checkpoints are looked for there, at `destination`, to which it is about to move, and wherever its plans say.
    A later restore may have moved it to another URL, which is searched too.
    Afterwards, `runs` are the folders of its lineage, `urls_with_runs` where they are, and `last_run` the highest run.
    """

    def __init__(
        self,
        topology: TopologyBackup,
        control: Control,
        archives: Archives,
        urls: dict[str, str],
        downloads: Path,
        warn: Callable[[str], None],
        destination: str = "",
    ) -> None:
        self.runs: list[str] = []
        self.urls_with_runs: set[str] = set()
        self.last_run = lineage_of(topology).run
        self._topology = topology
        self._lineage = lineage_of(topology).id
        self._control = control
        self._archives = archives
        self._urls = urls
        self._downloads = downloads
        self._warn = warn
        self._destination = normalized(destination)
        self._listed: list[tuple[Listed, RunFolder]] = []  # the manifests and gap marks at all URLs
        self._manifests: list[FoundManifest] = []  # those that can be read
        self._moves: dict[int, str] = {}  # the state URLs of runs that a restore has moved
        self._candidates: list[Candidate] = []
        self._searched: set[tuple[str, str]] = set()
        self._namesakes: dict[str, float] = {}  # when each other lineage with this name has last stored something

    def add_archive(self, path: Path, found: TopologyBackup, source: str) -> None:
        def upload_archive() -> TopologyBackup:
            self._archives.upload(path, found)
            return found

        self._candidates.append(Candidate(found.savepoint.at if found.savepoint else 0.0, source, upload_archive))

    def search(self, plan: Plan) -> None:
        """Add what is stored at the URLs of this plan. A later version may have moved to others."""
        for url in self._new_state_urls(plan):
            with self._passed_over(CHECKPOINT):
                self._add_checkpoints(url)
        url = self._urls.get(SAVEPOINT_URL) or str(plan.config.get(SAVEPOINT_URL) or "")
        if url and (SAVEPOINT, url) not in self._searched:
            self._searched.add((SAVEPOINT, url))
            with self._passed_over(SAVEPOINT):
                self._add_savepoints(url)

    def list_runs(self, plan: Plan) -> None:
        """Only find out which runs there are."""
        for url in self._new_state_urls(plan):
            with self._passed_over(CHECKPOINT):
                self._own_files(url)

    def _new_state_urls(self, plan: Plan) -> Iterator[str]:
        for url in (normalized(self._urls.get(STATE_URL, "")), self._destination, state_url_of(plan)):
            if url and (CHECKPOINT, url) not in self._searched:
                self._searched.add((CHECKPOINT, url))
                yield url
        # A masked password is not tried, because that could lock the account.
        while (url := self.unfound_move) and "***" not in url and (CHECKPOINT, url) not in self._searched:
            self._searched.add((CHECKPOINT, url))
            yield url

    @property
    def unfound_move(self) -> str:
        """The URL to which it was moved last, as long as no manifest from after that move has been found."""
        run = max(self._moves, default=0)
        is_found = any(listed.kind == "manifest" and listed.run >= run for listed, _ in self._listed)
        return "" if is_found else self._moves.get(run, "")

    @property
    def has_ended(self) -> bool:
        """Whether all that remains of the last run are the marks that it has left in the folders of earlier runs."""
        earlier = {folder.topology_id for listed, folder in self._listed if listed.run < self.last_run}
        last = [(listed, folder) for listed, folder in self._listed if listed.run == self.last_run]
        return bool(last) and all(listed.kind == "gap" and folder.topology_id in earlier for listed, folder in last)

    def upload_newest(self) -> tuple[TopologyBackup, bool] | None:
        """The newest state that verifies, and whether sinks have written nothing newer. None if there is no state."""
        has_passed_newer = False
        while self._candidates:
            # A savepoint is made of a checkpoint. At the same time, the manifest is better, as it may be the last.
            newest = max(self._candidates, key=lambda one: (one.at, one.source == CHECKPOINT, one.is_last))
            self._candidates.remove(newest)
            with self._passed_over(newest.source):
                if newest.open is not None:
                    newest.open()
                elif newest.upload is not None:
                    is_last = newest.is_last and not has_passed_newer
                    has_passed_newer |= not newest.is_last  # the last checkpoint may have an undamaged copy
                    found = replace(newest.upload(), source=newest.source)
                    return found, not self._warn_of_namesakes(found) and is_last
        self._warn_of_namesakes(self._topology)
        return None

    def _warn_of_namesakes(self, found: TopologyBackup) -> bool:
        """Whether another topology of this name, which probably has the same sinks, has run since."""
        name, later = found.name, {lineage: at for lineage, at in self._namesakes.items() if at > found.at}
        for lineage, at in sorted(later.items()):
            self._warn(
                f"{name} ignores the savepoints and checkpoints of another topology with this name, which ran at "
                f"{moment(at)}. To restore that one instead, add: {name} --lineage {lineage}"
            )
        return bool(later)

    def _note_namesake(self, lineage: str, at: float) -> None:
        self._namesakes[lineage] = max(at, self._namesakes.get(lineage, 0.0))

    @contextlib.contextmanager
    def _passed_over(self, source: str) -> Iterator[None]:
        try:
            yield
        except (StoreError, UsageError) as error:
            if source not in CALLED:
                raise
            self._warn(f"{self._topology.name} cannot use {CALLED[source]}: {error.message}")

    # Scheduled savepoints

    def _add_savepoints(self, url: str) -> None:
        topology = self._topology
        folder = SavepointFolder(url, topology.name)
        stored = folder.of_all_lineages()
        for at, lineage in stored:
            if lineage not in ("", self._lineage):
                self._note_namesake(lineage, at)
            elif topology.lacks_state or at > topology.at:
                own = SavepointFolder(url, topology.name, lineage)
                self._candidates.append(Candidate(at, SAVEPOINT, open=partial(self._open_savepoint, own, at)))
        if not stored and not any(one.is_last for one in self._candidates):
            raise StoreError(f"there is none in {folder.url}")

    def _open_savepoint(self, folder: SavepointFolder, at: float) -> None:
        path = folder.get(at, self._downloads / folder.file_name(at))
        for found in [one for one in self._archives.read(path) if one.name == self._topology.name]:
            if lineage_of(found).id != self._lineage and not continues_without_lineage(found, self._topology):
                what = f"{folder.url}/{folder.file_name(at)} may belong to another topology with this name"
                raise StoreError(f"{what}. If it is the right one, restore that file itself")
            self.add_archive(path, found, SAVEPOINT)
            self.search(Plan.decode(found.plan))

    # Checkpoints

    def _own_files(self, url: str) -> list[tuple[Listed, RunFolder]]:
        """The manifests and gap marks of the lineage, oldest first."""
        own = []
        for topology_id in RunFolder(url).runs_by_name().get(self._topology.name, ()):
            folder = RunFolder(url, topology_id)
            for listed in folder.manifests_and_gaps():
                if listed.lineage == self._lineage:
                    own.append((listed, folder))
                    self.last_run = max(self.last_run, listed.run)
                    if listed.kind == "gap" and (moved_to := folder.read_move(listed)):
                        self._moves[listed.run] = moved_to
                else:
                    self._note_namesake(listed.lineage, listed.run)
        self.runs = sorted({*self.runs, *[folder.topology_id for _, folder in own]})
        self._listed += own
        if own:
            self.urls_with_runs.add(url)
        return sorted(own, key=lambda pair: pair[0])

    def _add_checkpoints(self, url: str) -> None:
        manifests = [(listed, folder) for listed, folder in self._own_files(url) if listed.kind == "manifest"]
        if not manifests and not self._manifests and url != self._destination:
            raise StoreError(f"there is no manifest of its lineage {self._lineage} in {RunFolder(url).url}")
        for listed, folder in manifests:
            with self._passed_over(CHECKPOINT):
                manifest = folder.read_manifest(listed)
                self._manifests.append(FoundManifest(url, folder, manifest, folder.read_blob("plan", manifest.plan)))
        if self._manifests:
            self._rank_checkpoints()
            self.search(Plan.decode(self._manifests[-1].plan))

    def _rank_checkpoints(self) -> None:
        """Make candidates of the manifests at all URLs that were searched so far."""
        self._manifests.sort(key=lambda found: found.order)
        self._candidates = [one for one in self._candidates if one.source != CHECKPOINT]
        at = 0.0
        for found in self._manifests:
            checkpoint, doubt = found.manifest.checkpoint, self._doubt_about(found)
            at = max(at + 1e-6, checkpoint.at)
            upload_one = partial(self._upload_checkpoint, found)
            self._candidates.append(
                Candidate(at, CHECKPOINT, partial(upload_one, checkpoint, doubt), is_last=not doubt)
            )
            if (spare := checkpoint.before) is not None and not spare.plan:
                self._candidates.append(Candidate(spare.at, CHECKPOINT, partial(upload_one, spare, OUTDATED)))

    def _doubt_about(self, found: FoundManifest) -> str:
        """Why sinks may have written more than its checkpoint knows of, or '' if it is the last."""
        run, epoch, _, gap = found.order
        known = {"manifest": (run, epoch), "gap": (run, gap)}
        has_later_file = any((listed.run, listed.number) > known[listed.kind] for listed, _ in self._listed)
        if has_later_file or found.order < self._manifests[-1].order:
            return OUTDATED
        original = found.written_to
        if any(one.order == found.order and one.url == original for one in self._manifests):
            return ""
        return (
            f"may be outdated: {without_passwords(found.url)} is a copy, and the {STATE_URL} that it was written to, "
            f"{without_passwords(original)}, is unreadable or does not have it"
        )

    def _upload_checkpoint(self, found: FoundManifest, checkpoint: Checkpoint, doubt: str) -> TopologyBackup:
        """Make a savepoint of it. The batches that wait in it keep their names, so sinks recognize those they have."""
        _, folder, manifest, plan = found
        if not checkpoint.is_readable:
            raise Refused(f"{folder.url} is from a later version of rainband", "Restore it with that version")
        digests = {name: self._upload_blob(data) for name, data in folder.read_files(checkpoint)}
        self._upload_blob(folder.read_blob("code", Plan.decode(plan).bundle))
        if doubt:
            self._warn(f"{manifest.name} goes back to the checkpoint of {moment(checkpoint.at)}, which {doubt}")
        parts = tuple([replace(part, files=tuple([digests[name] for name in part.files])) for part in checkpoint.parts])
        savepoint = replace(checkpoint, parts=parts, plan=plan, before=None, lineage=manifest.lineage)
        return replace(backup_of(manifest, plan), at=checkpoint.at, savepoint=savepoint, lacks_state=False)

    def _upload_blob(self, data: bytes) -> str:
        digest = hashlib.sha256(data).hexdigest()
        try:
            if not is_uploaded(self._control, digest):
                upload(self._control, digest, data, None)
        except StoreError as error:  # the checkpoint is not to blame, so this is no reason to take an older one
            raise Refused(f"Nimbus cannot store the state: {error.message}", error.fix) from None
        return digest


def continues_without_lineage(found: TopologyBackup, backup: TopologyBackup) -> bool:
    """Whether a savepoint of release 0.3.0, which has no lineage, belongs to the topology of the backup."""
    if found.lineage is not None:
        return False
    if found.topology_id in [backup.topology_id, *[kept.version.topology_id for kept in backup.earlier]]:
        return True
    if backup.lineage is not None:
        return False
    # A topology that starts afresh has version 1, while a deploy raises the version and a rescaling changes the tasks.
    old, new = Plan.decode(backup.plan), Plan.decode(found.plan)
    is_rescaled = found.version == backup.version and old.bundle == new.bundle and old.tasks != new.tasks
    return found.version > backup.version or is_rescaled


def backup_of(manifest: Manifest, plan: bytes) -> TopologyBackup:
    """A record without state."""
    return TopologyBackup(
        manifest.name, manifest.topology_id, 0.0, plan, manifest.active, manifest.version, lacks_state=True,
        lineage=manifest.lineage,
    )  # fmt: skip


def was_killed(url: str, name: str) -> bool:
    """Whether the last run that has left a manifest under this name was killed. Raises StoreError."""
    folders = [RunFolder(url, topology_id) for topology_id in RunFolder(url).runs_by_name().get(name, ())]
    runs = {file.run: folder for folder in folders for file in folder.manifests_and_gaps() if file.kind == "manifest"}
    return bool(runs) and runs[max(runs)].was_killed()


def topology_at(url: str, name: str, lineage: str = "") -> TopologyBackup:
    """What a backup without state would say of the topology `name`, from its manifests. Raises RainbandError."""
    folders = [RunFolder(url, topology_id) for topology_id in RunFolder(url).runs_by_name().get(name, ())]
    listed = [(file, folder) for folder in folders for file in folder.manifests_and_gaps()]
    manifests = [(file, folder) for file, folder in listed if file.kind == "manifest" and lineage in ("", file.lineage)]
    manifests.sort(key=lambda pair: (pair[0].run, pair[0].number))
    last_runs = {file.lineage: folder for file, folder in manifests}
    living = {lineage for lineage, folder in last_runs.items() if not folder.was_killed()}
    manifests = [(file, folder) for file, folder in manifests if file.lineage in living] or manifests
    if len(started := {file.lineage: file.run for file, _ in manifests}) > 1:
        choices = ", ".join([f"{lineage} (last started {moment(run)})" for lineage, run in started.items()])
        raise Refused(f"several topologies have had this name: {choices}", f"Choose one with: {name} --lineage ID")
    problem: RainbandError = StoreError(f"there is no manifest of it in {RunFolder(url).url}")
    for file, folder in reversed(manifests):
        try:
            manifest = folder.read_manifest(file)
            return backup_of(manifest, folder.read_blob("plan", manifest.plan))
        except StoreError as error:
            problem = error
    raise Refused(problem.message, "Restore it from a backup or from one of its scheduled savepoints")
