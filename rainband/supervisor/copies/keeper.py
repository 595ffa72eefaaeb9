"""Answers the requests on the copy port: it stores copies, and sends them and this host's own state files."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

from rainband.errors import RainbandError, Refused, StoreError
from rainband.messaging.rpc.calls import failure_of
from rainband.records.copies import Addressee, CopyFiles, CopyRequest, Folder, HeldFiles, ReadFile, StoreOverflow
from rainband.records.requests import Done, Piece, Response
from rainband.runtime.host.copy_store import CopyStore, join_names
from rainband.runtime.host.directories import STATE
from rainband.runtime.host.overflow_folders import store_piece
from rainband.supervisor.disk import SupervisorMemory


class Release(NamedTuple):
    """Folders that Nimbus does not need. It has judged them as they were after so many `writes`."""

    cluster_id: str
    folders: Iterable[Folder]
    writes: int


class CopyKeeper:
    """The keeper of the supervisor with this `memory` and `state` directory. `writes` counts its `CopyFiles` requests.

    `answer` and `release` belong to one thread.
    """

    def __init__(self, state: Path, topologies: Path, memory: SupervisorMemory, is_full: Callable[[], bool]) -> None:
        self.writes = 0
        self._state = state
        self._topologies = topologies
        self._memory = memory
        self._is_full = is_full
        self._last_write: dict[Folder, int] = {}

    def list_folders(self) -> list[Folder]:
        cluster_id = self._memory.cluster_id
        return CopyStore(self._state, cluster_id).list_folders() if cluster_id else []

    def answer(self, request: CopyRequest) -> Response:
        try:
            self._check_addressee(request.to)
            if isinstance(request, CopyFiles):
                return self._store(request)
            if isinstance(request, ReadFile):
                data = self._read(request)
                return Piece(data, len(data))
            if isinstance(request, StoreOverflow):
                store_piece(self._state, request)
            return Done()
        except OSError as error:
            return failure_of(StoreError(f"{error.filename or self._state}: {error.strerror or error}"))
        except RainbandError as error:
            return failure_of(error)

    def release(self, release: Release) -> None:
        """Delete the folders, except those whose owner has got this host as its partner again meanwhile."""
        for folder in release.folders:
            if self._last_write.get(folder, 0) <= release.writes:
                self._last_write.pop(folder, None)
                CopyStore(self._state, release.cluster_id).remove(folder)

    def _check_addressee(self, to: Addressee) -> None:
        # A new supervisor may be chosen as a partner before it has heard the id of its cluster.
        if to.supervisor != self._memory.supervisor or self._memory.cluster_id not in ("", to.cluster_id):
            raise Refused(f"another supervisor has the address of {to.supervisor[:80]}")

    def _store(self, request: CopyFiles) -> HeldFiles:
        if request.files and self._is_full():
            raise StoreError(f"the disk of {self._memory.supervisor} is nearly full")  # its own workers need the rest
        self.writes += 1
        self._last_write[request.folder] = self.writes
        return HeldFiles(CopyStore(self._state, request.to.cluster_id).store(request))

    def _read(self, request: ReadFile) -> bytes:
        topology_id, owner = request.folder
        if owner == self._memory.supervisor:
            return join_names(self._topologies, topology_id, STATE, request.name).read_bytes()
        return CopyStore(self._state, request.to.cluster_id).read(request.folder, request.name)
