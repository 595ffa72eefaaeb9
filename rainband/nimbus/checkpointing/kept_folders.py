"""Looks after the folders at `topology.state.url` in which killed topologies have left their state. Pure.

    folder/<topology id>   the URL, for as long as that folder exists

Supervisors delete the folder of any other run that has ended. This one stays as long as Nimbus keeps its version. It
gets a mark, so that a restore does not start it unasked. Its files come to Nimbus only when a client needs them.
`folder_tasks.py` does the reading and writing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from math import inf
from typing import NamedTuple

from msgspec.structs import replace

from rainband.errors import Refused
from rainband.nimbus.deploys import killed
from rainband.nimbus.deploys.versions import kept_version
from rainband.nimbus.store.interface import Change, Delete, Put
from rainband.nimbus.topologies import KnownTopologies
from rainband.records.checkpoints import Checkpoint
from rainband.records.deploys import FetchState, KeptVersion
from rainband.records.requests import Response, Savepoint

PREFIX = "folder/"
LOOK_S = 1.0
RETRY_S = 60.0


class FolderAction(StrEnum):
    MARK = "mark"
    FETCH = "fetch"
    DELETE = "delete"


class FolderTask(NamedTuple):
    """What to do with the folder of a run. A FETCH reads the files of the `checkpoint`."""

    action: FolderAction
    url: str
    topology_id: str
    checkpoint: Checkpoint | None = None


@dataclass
class Folder:
    url: str
    is_marked: bool = False
    due_at: float = 0.0  # infinite during a task


@dataclass
class Fetch:
    """The copying of one checkpoint to Nimbus. `digests` are those of the files that have arrived, by name."""

    task: FolderTask
    digests: dict[str, str] = field(default_factory=dict)
    has_begun: bool = False
    has_ended: bool = False
    problem: str = ""


class KeptFolders:
    """The caller must do the tasks that are `due`, and answer each with `finished`."""

    def __init__(self, topologies: KnownTopologies, values: Mapping[str, bytes]) -> None:
        self._topologies = topologies
        self._folders = {
            key.removeprefix(PREFIX): Folder(url.decode(errors="replace"))
            for key, url in values.items()
            if key.startswith(PREFIX)
        }
        self._fetches: dict[str, Fetch] = {}  # by topology id
        self._look_at = -inf

    def __contains__(self, topology_id: str) -> bool:
        return topology_id in self._folders

    def __iter__(self) -> Iterator[str]:
        return iter(self._folders)

    def handlers(self) -> dict[type, Callable[..., Response]]:
        return {FetchState: self._fetch}

    def list_changes(self, kept: KeptVersion) -> list[Change]:
        """Return what to store with the kill of this version."""
        if kept.shared is None:
            return []
        return [Put(PREFIX + kept.version.topology_id, kept.shared.url.encode())]

    def add(self, kept: KeptVersion) -> None:
        """Note that those changes are stored."""
        if kept.shared is not None:
            self._folders[kept.version.topology_id] = Folder(kept.shared.url)
            self._look_at = -inf

    def take_over(self, url: str, topology_ids: Iterable[str]) -> None:
        """Delete the folders of these ended runs as soon as their versions are not kept. Raises StoreError."""
        added = [topology_id for topology_id in topology_ids if topology_id not in self._folders]
        self._topologies.store.write(self._topologies.epoch, [Put(PREFIX + run, url.encode()) for run in added])
        self._folders |= {run: Folder(url, is_marked=True) for run in added}
        self._look_at = -inf

    def due(self, now: float) -> list[FolderTask]:
        """Return the tasks to begin now."""
        tasks = []
        for fetch in self._fetches.values():
            if not fetch.has_begun:
                fetch.has_begun = True
                tasks.append(fetch.task)
        if not self._folders or now < self._look_at:
            return tasks
        self._look_at = now + LOOK_S
        needed = self._find_needed()
        for topology_id, folder in self._folders.items():
            if now < folder.due_at or (topology_id in needed and folder.is_marked):
                continue
            folder.due_at = inf
            action = FolderAction.MARK if topology_id in needed else FolderAction.DELETE
            tasks.append(FolderTask(action, folder.url, topology_id))
        return tasks

    def note_file(self, task: FolderTask, name: str, digest: str) -> None:
        """Record that a fetched file is among the blobs."""
        if fetch := self._fetches.get(task.topology_id):
            fetch.digests[name] = digest

    def finished(self, task: FolderTask, problem: str, now: float) -> None:
        """Record the end of a task. It may be one of an earlier term of this Nimbus."""
        if task.action is FolderAction.FETCH:
            fetch = self._fetches.get(task.topology_id)
            if fetch is not None and fetch.task is task:
                fetch.has_ended = True
                fetch.problem = problem
            return
        folder = self._folders.get(task.topology_id)
        if folder is None:
            return
        folder.due_at = now + RETRY_S
        if problem:
            return
        if task.action is FolderAction.MARK:
            folder.is_marked = True
            folder.due_at = now
        else:
            self._topologies.attempt(task.topology_id, partial(self._forget, task.topology_id))

    def blobs(self) -> set[str]:
        """Return what has arrived of the fetches. A large one may take longer than unused blobs are kept."""
        return {digest for fetch in self._fetches.values() for digest in fetch.digests.values()}

    def _forget(self, topology_id: str) -> None:
        self._topologies.store.write(self._topologies.epoch, [Delete(PREFIX + topology_id)])
        del self._folders[topology_id]
        self._fetches.pop(topology_id, None)

    def _find_needed(self) -> set[str]:
        histories = [record.earlier for record in self._topologies.killed.values()]
        histories += [entry.row.earlier for entry in self._topologies.entries.values()]
        return {kept.version.topology_id for earlier in histories for kept in earlier}

    def _fetch(self, request: FetchState, now: float, wall: float) -> Response:
        kept = kept_version(self._topologies.find_versions(request.name).earlier, request.name, request.version)
        topology_id = kept.version.topology_id
        if kept.savepoint is not None:
            return Savepoint(topology_id, kept.savepoint)
        if kept.shared is None:
            raise Refused(f"the state of version {request.version} of {request.name} was not kept")
        task = FolderTask(FolderAction.FETCH, kept.shared.url, topology_id, kept.shared.checkpoint)
        fetch = self._fetches.setdefault(topology_id, Fetch(task))
        if not fetch.has_ended:
            return Savepoint(topology_id)
        del self._fetches[topology_id]
        checkpoint = kept.shared.checkpoint
        if fetch.problem or not checkpoint.files <= fetch.digests.keys():
            why = fetch.problem or "Nimbus cannot store its files"
            what = f"cannot fetch the state of version {request.version} of {request.name}: {why}"
            raise Refused(what, "Nimbus needs access to topology.state.url, and free disk space")
        parts = [replace(part, files=tuple([fetch.digests[name] for name in part.files])) for part in checkpoint.parts]
        savepoint = replace(checkpoint, parts=tuple(parts), plan=kept.plan)
        self._store_version(request.name, replace(kept, savepoint=savepoint, shared=None))
        return Savepoint(topology_id, savepoint)

    def _store_version(self, name: str, new: KeptVersion) -> None:
        topologies = self._topologies
        versions = topologies.find_versions(name)
        earlier = tuple([new if kept.version == new.version else kept for kept in versions.earlier])
        if name in topologies.killed:
            record = replace(versions, earlier=earlier)
            topologies.store.write(topologies.epoch, [killed.make_change(name, record)])
            topologies.killed[name] = record
        else:
            entry = topologies.find(name).entry
            topologies.write(entry, entry.with_row(earlier=earlier))
