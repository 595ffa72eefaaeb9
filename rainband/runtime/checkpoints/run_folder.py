"""The folder of one run at `topology.state.url`, as Nimbus and `rainband restore` see it.

    shop-3-1772442900/                       the topology id
        host1-6700-0-41 ...                  the workers' state files
        plan-DIGEST, code-DIGEST             written once
        manifest-LINEAGE-RUN-EPOCH           replaced after each checkpoint, by the leader of that epoch alone
        gap-LINEAGE-RUN-NUMBER               sinks may have written what no earlier manifest knows of. It is empty,
                                             or has the URL to which a restore has moved the lineage
        killed                               the run was killed, and Nimbus keeps this folder for a rollback

All methods may wait for the storage, and raise StoreError.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec

from rainband.core.storage.filesystems import storage_at, store_file
from rainband.errors import RainbandError, StoreError
from rainband.errors.passwords import without_passwords
from rainband.records.checkpoints import Checkpoint
from rainband.records.manifests import Manifest
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.runtime.checkpoints.sealed_files import read_sealed_pieces
from rainband.runtime.checkpoints.verification import verified

LISTED = re.compile(r"(manifest|gap)-(\w+)-(\d+)-(\d+)(?:\.task\d+)?")  # each worker has its own copy of a mark
TOPOLOGY_ID = re.compile(r"(.+)-\d+-\d+")
CHECKSUM_BYTES = 32
KILLED_MARK = "killed"


class Listed(NamedTuple):
    """What the name of a file says. `number` is the epoch of a manifest, or the number of a gap."""

    kind: str
    lineage: str
    run: int
    number: int

    @property
    def file_name(self) -> str:
        return "-".join(map(str, self))


def manifest_name(manifest: Manifest) -> str:
    return Listed("manifest", manifest.lineage.id, manifest.lineage.run, manifest.epoch).file_name


def is_unused(names: Iterable[str]) -> bool:
    """Whether a folder has no trace of a checkpoint. Gap marks do not count: workers store them before they read."""
    return all(name.startswith("gap-") for name in names)


class RunFolder:
    """Without a `topology_id`, it is the folder that contains all runs."""

    def __init__(self, url: str, topology_id: str = "") -> None:
        self.topology_id = topology_id
        self.url = without_passwords(f"{url.rstrip('/')}/{topology_id}".rstrip("/"))
        with self._trouble("cannot use"):
            self._files, root = storage_at("topology.state.url", url)
        self._root = f"{root.rstrip('/')}/{topology_id}".rstrip("/")

    def names(self) -> list[str]:
        """Those of its files and folders. It is empty if the folder does not exist."""
        with self._trouble("cannot list"), contextlib.suppress(FileNotFoundError):
            self._files.invalidate_cache()
            return sorted([path.rstrip("/").rpartition("/")[2] for path in self._files.ls(self._root, detail=False)])
        return []

    def runs_by_name(self) -> dict[str, list[str]]:
        """The topology ids in the folder of all runs, by the name of their topology."""
        found: dict[str, list[str]] = {}
        for run in filter(None, map(TOPOLOGY_ID.fullmatch, self.names())):
            found.setdefault(run[1], []).append(run[0])
        return found

    def manifests_and_gaps(self) -> list[Listed]:
        found = filter(None, map(LISTED.fullmatch, self.names()))
        return [Listed(one[1], one[2], int(one[3]), int(one[4])) for one in found]

    def read(self, name: str) -> bytes:
        """Only the last part of `name` counts, because the folder may be mounted elsewhere than at the workers."""
        path = f"{self._root}/{name.rpartition('/')[2]}"
        with self._trouble("cannot read from"):
            try:
                data: bytes = self._files.cat_file(path)
            except FileNotFoundError:
                raise DamagedFile(f"{path} is gone") from None
        return data

    def read_files(self, checkpoint: Checkpoint) -> Iterator[tuple[str, bytes]]:
        """Yield the name and the verified content of each file of a checkpoint."""
        for part in checkpoint.parts:
            for pieces in verified(part.without_sealed().files, self.read):
                for name, data in pieces.items():
                    if data is None:
                        raise StoreError(f"{self.url}/{name.rpartition('/')[2]} is damaged or missing")
                    yield name, data
            yield from read_sealed_pieces(part, self.read)

    def was_killed(self) -> bool:
        return KILLED_MARK in self.names()

    def read_blob(self, kind: str, digest: str) -> bytes:
        data = self.read(f"{kind}-{digest}")
        if hashlib.sha256(data).hexdigest() != digest:
            raise DamagedFile(f"the {kind} in {self.url} is damaged")
        return data

    def read_manifest(self, listed: Listed) -> Manifest:
        data = self.read(listed.file_name)
        checksum, body = data[:CHECKSUM_BYTES], data[CHECKSUM_BYTES:]
        if hashlib.sha256(body).digest() == checksum:
            with contextlib.suppress(msgspec.DecodeError):
                return msgspec.msgpack.decode(body, type=Manifest)
        raise DamagedFile(f"{self.url}/{listed.file_name} is damaged")

    def read_move(self, mark: Listed) -> str:
        """The state URL of the run that has left this gap mark, without passwords. It is '' unless it has moved."""
        try:
            return self.read(mark.file_name).decode(errors="replace") if mark.number == 0 else ""
        except DamagedFile:  # only workers have stored this mark
            return ""

    def write_manifest(self, manifest: Manifest) -> None:
        body = msgspec.msgpack.encode(manifest)
        self.write(manifest_name(manifest), hashlib.sha256(body).digest() + body)

    def write(self, name: str, data: bytes) -> None:
        """Replace a file atomically. The folder is never created, because it may have been deleted with its run."""
        with self._trouble("cannot write to"):
            store_file(self._files, f"{self._root}/{name}", data, mode=0o600)  # code can contain passwords

    @contextlib.contextmanager
    def _trouble(self, what: str) -> Iterator[None]:
        try:
            yield
        except StoreError:
            raise
        except RainbandError as error:
            raise StoreError(error.message, error.fix) from None
        except Exception as error:  # each driver raises its own errors
            raise StoreError(without_passwords(f"{what} {self.url}: {type(error).__name__}: {error}")[:500]) from error
