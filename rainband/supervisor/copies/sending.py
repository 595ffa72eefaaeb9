"""Reads this host's state files, and turns a transfer into requests to the partner."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterable
from pathlib import Path

from rainband.core.storage.local_files import PART
from rainband.records.copies import Addressee, CopyFiles, HeldFiles
from rainband.records.requests import Response
from rainband.runtime.host.directories import STATE, is_id, name_of_run
from rainband.supervisor.copies.copier import Transfer

BATCH_BYTES = 4 << 20  # and one more file, of up to 8 MB


class OwnFiles:
    """The state files in the homes in `topologies`, which the workers of `supervisor` have written."""

    def __init__(self, topologies: Path, supervisor: str) -> None:
        self._topologies = topologies
        self._supervisor = supervisor

    def list_names(self, topology_id: str) -> set[str]:
        """Return the names of the complete files. A folder that cannot be read has none."""
        try:
            return {name for name in os.listdir(self._topologies / topology_id / STATE) if not name.endswith(PART)}
        except OSError:
            return set()

    def list_runs(self) -> list[str]:
        """Return the ids of the topologies that have state files here."""
        return sorted(path.parent.name for path in self._topologies.glob(f"*/{STATE}") if is_id(path.parent.name))

    def send(self, transfer: Transfer, cluster_id: str, call: Callable[[CopyFiles], Response]) -> tuple[str, ...]:
        """Carry out a transfer, and return the files that the partner has then. Raises RainbandError or OSError."""
        to = Addressee(cluster_id, transfer.partner.supervisor)
        folder = transfer.topology_id, self._supervisor
        missing = transfer.missing
        if links := self._find_links(transfer.topology_id, missing):
            held = set(_names_in(call(CopyFiles(to, folder, links=links))))
            missing = tuple([name for name in missing if name not in held])
        files = self._read_batch(transfer.topology_id, missing)
        return _names_in(call(CopyFiles(to, folder, files, obsolete=transfer.obsolete)))

    def _read_batch(self, topology_id: str, names: Iterable[str]) -> dict[str, bytes]:
        files = {}
        size = 0
        for name in names:
            with contextlib.suppress(FileNotFoundError):  # its worker has deleted it meanwhile
                files[name] = (self._topologies / topology_id / STATE / name).read_bytes()
                size += len(files[name])
            if size >= BATCH_BYTES:
                break
        return files

    def _find_links(self, topology_id: str, names: Iterable[str]) -> dict[str, tuple[str, str]]:
        """Return the other topology id and name of each file that a worker has inherited by a link, as in a deploy."""
        wanted = set(names)
        linked = {inode: name for name, inode in self._list_linked(topology_id, wanted)}
        if not linked:
            return {}
        links = {}
        for run in self.list_runs():
            if name_of_run(run) == name_of_run(topology_id):
                others = self.list_names(run) - wanted if run == topology_id else self.list_names(run)
                for name, inode in self._list_linked(run, others):
                    if inode in linked:
                        links[linked[inode]] = run, name
        return links

    def _list_linked(self, topology_id: str, names: Iterable[str]) -> list[tuple[str, int]]:
        """Return those of the files that have several names, each with its inode."""
        linked = []
        for name in sorted(names):
            with contextlib.suppress(FileNotFoundError):
                status = os.stat(self._topologies / topology_id / STATE / name)
                if status.st_nlink > 1:
                    linked.append((name, status.st_ino))
        return linked


def _names_in(response: Response) -> tuple[str, ...]:
    assert isinstance(response, HeldFiles)
    return response.names
