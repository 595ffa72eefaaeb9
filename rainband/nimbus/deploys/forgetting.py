"""Deletes the earlier versions of a topology with all their state, so that a deleted key is in no file. Pure.

    the client restarts the topology     its workers rebuild their state, which leaves out all that was deleted
    it completes a checkpoint            that needs no older file
    Nimbus forgets                       the earlier versions, and the savepoint from which this one has started
    the supervisors report               that the homes and copies of the earlier versions are gone

That savepoint must go too. It may be an older one with the edits that have deleted the key, because a version whose
workers are still starting hands over what it has started from. And otherwise it would stay until the next deploy.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from msgspec.structs import replace

from rainband.errors import Refused
from rainband.nimbus.checkpointing.coordinator import CheckpointCoordinator
from rainband.nimbus.checkpointing.kept_folders import KeptFolders
from rainband.nimbus.deploys.bundle_store import BundleStore
from rainband.nimbus.deploys.kills import Kills
from rainband.nimbus.topologies import KnownTopologies, KnownTopology
from rainband.records.deploys import ForgetVersions, Forgotten, KeptVersion
from rainband.records.requests import Response
from rainband.runtime.host.directories import name_of_run


class Forgetting:
    """Handles `ForgetVersions`. `list_used_blobs` returns the blobs that any topology still needs."""

    def __init__(
        self,
        topologies: KnownTopologies,
        checkpoints: CheckpointCoordinator,
        kills: Kills,
        folders: KeptFolders,
        bundles: BundleStore,
        list_used_blobs: Callable[[], set[str]],
    ) -> None:
        self._topologies = topologies
        self._checkpoints = checkpoints
        self._kills = kills
        self._folders = folders
        self._bundles = bundles
        self._list_used_blobs = list_used_blobs

    def handle(self, request: ForgetVersions, now: float, wall: float) -> Response:
        """Take the next steps. Raises Refused or StoreError."""
        topologies, name = self._topologies, request.name
        known = next((known for known in topologies.by_id.values() if known.entry.name == name), None)
        if known is None:
            self._forget_killed(request)
        elif known.entry.topology_id != request.topology_id or known.entry.row.successor is not None:
            raise Refused(f"{name} was deployed or rescaled meanwhile", "Try again")
        elif self._release_fallback(known):
            self._forget_earlier(known)
        else:
            return Forgotten(awaited="it has not completed a checkpoint")
        self._bundles.delete_state(name, self._list_used_blobs())
        kept_run = "" if known is None else known.entry.topology_id
        return Forgotten(awaited=self._find_leftover(name, kept_run), down=topologies.registry.list_down())

    def _forget_killed(self, request: ForgetVersions) -> None:
        name = request.name
        record = self._topologies.killed.get(name)
        if record is None:  # the request is a repeat
            return
        if record.running.topology_id != request.topology_id:
            raise Refused(f"{name} was submitted again meanwhile", "Try again")
        if record.only_copy_of:
            raise Refused(
                f"{name} was killed, and Nimbus has the only copy of its {record.only_copy_of}, "
                "because its input cannot be replayed",
                f"To keep that, first run: rainband rollback {name}. To delete it: rainband kill {name} --drop-state",
            )
        self._note_state(name, record.earlier)
        self._kills.drop(name)
        self._topologies.store.purge()

    def _release_fallback(self, known: KnownTopology) -> bool:
        """Make its last checkpoint independent of its start. Returns False if that is not possible yet."""
        entry, last = known.entry, self._topologies.last_checkpoint(known.entry)
        if not entry.plan.has_state:
            return True
        if entry.row.on_hold:
            raise Refused(f"{entry.name} is on hold, so it takes no checkpoints", "Activate it first")
        if last is None or last.plan or entry.assignment is None or last.generation != entry.assignment.generation:
            return False
        if last.before is not None and last.before.plan:
            self._topologies.correct_checkpoint(known, replace(last, before=None))
            return False
        return self._checkpoints.is_durable(known)

    def _forget_earlier(self, known: KnownTopology) -> None:
        entry, start = known.entry, known.entry.row.start
        forgotten = entry.with_row(earlier=(), forgotten_start=None if start is None else start.number)
        if forgotten.row == entry.row:
            return
        self._note_state(entry.name, entry.row.earlier)
        self._bundles.note_state(entry.name, () if start is None else start.blobs)
        if self._checkpoints.manifests.are_written(entry):
            # Supervisors delete these folders too, but do not report when they are done.
            self._folders.take_over(entry.state_url, [kept.version.topology_id for kept in entry.row.earlier])
        self._topologies.write(entry, forgotten)
        self._topologies.store.purge()

    def _note_state(self, name: str, versions: Iterable[KeptVersion]) -> None:
        for kept in versions:
            self._bundles.note_state(name, () if kept.savepoint is None else kept.savepoint.blobs)

    def _find_leftover(self, name: str, kept_run: str) -> str:
        """Say where another run of this name still has files, or return ''."""
        registry = self._topologies.registry
        if registry.awaits():
            return "not all supervisors have reported"
        places = [("topology.state.url", run) for run in self._folders]
        for beat in registry.alive_heartbeats():
            runs = {*beat.known, *[run for run, _ in beat.folders]}
            places += [(f"the supervisor {beat.supervisor}", run) for run in sorted(runs)]
            if any(owner == name for owner, _ in self._topologies.drops.select_dropped(beat.overflow)):
                return f"the supervisor {beat.supervisor} still has its overflow files"
        for place, run in places:
            if name_of_run(run) == name and run != kept_run:
                return f"{place} still has files of {run}"
        return ""
