"""Brings the files of a savepoint to the process that reads them: from this host if it has them, or else from Nimbus.

Of a file from Nimbus, only the records that a worker needs are sent. Such a share is stored under a name that includes
the selection, so that it is never taken for the whole file or for the share of other tasks.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import threading
from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec

from rainband.core.clock import SystemClock
from rainband.errors import ClusterUnavailable, StoreError
from rainband.messaging.keys import Keys
from rainband.messaging.rpc.calls import RpcClient
from rainband.records.checkpoints import Checkpoint, Selection
from rainband.records.requests import Request, Response
from rainband.runtime.checkpoints.verification import is_copy_of
from rainband.runtime.host.directories import read_nimbus, write_file
from rainband.runtime.host.downloads import download
from rainband.runtime.host.sent_files import find_sent

FETCH_S = 20.0  # a new leader may have to be elected, and to get the file from another Nimbus or a supervisor
RETRY_S = 0.5


class NimbusConnection:
    """Connects to the Nimbus of the homes in `topologies` when it is first called."""

    def __init__(self, topologies: Path, keys: Path) -> None:
        self._topologies = topologies
        self._keys = keys
        self._client: RpcClient | None = None

    def call(self, request: Request) -> Response:
        if self._client is None:
            if (known := read_nimbus(self._topologies)) is None:
                raise ClusterUnavailable("the supervisor has not recorded the address of Nimbus")
            self._client = RpcClient(known[1], keys=Keys.load(self._keys))
        return self._client.call(request)

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None


class SavepointFiles:
    """`directory` has what was fetched before. `shares` says which records of a file are needed, if not all.

    The methods raise StoreError.
    """

    def __init__(
        self,
        savepoint: Checkpoint,
        shares: Mapping[str, Selection | None],
        topologies: Path,
        directory: Path,
        call: Callable[[Request], Response],
    ) -> None:
        self._taken_from = savepoint.taken_from
        self._shares = shares
        self._topologies = topologies
        self._directory = directory
        self._call = call
        self._damaged: set[str] = set()

    def read(self, digest: str) -> bytes:
        for path in filter(None, (self._place(digest), self._sent(digest))):
            with contextlib.suppress(OSError):
                if self._is_good(digest, data := path.read_bytes()):
                    return data
                self._damaged.add(digest)
                self._place(digest).unlink()  # so that `path` fetches it again
        return self._download(digest)

    def _sent(self, digest: str) -> Path | None:
        return None if digest in self._damaged else find_sent(self._topologies, self._taken_from, digest)

    def _is_good(self, digest: str, data: bytes) -> bool:
        return is_copy_of(digest, data, is_selection=self._shares.get(digest) is not None)

    def path(self, digest: str) -> Path:
        """The file in `directory`."""
        path = self._place(digest)
        try:
            self._directory.mkdir(mode=0o700, exist_ok=True)
            if not path.exists() and (sent := self._sent(digest)) is not None:
                with contextlib.suppress(OSError):  # its worker may have deleted it just now
                    os.link(sent, path)
            if not path.exists():
                write_file(path, self._download(digest))
        except OSError as error:
            raise StoreError(f"cannot write {path}: {error.strerror or error}", "Free up space on this disk") from None
        return path

    def _place(self, digest: str) -> Path:
        if (share := self._shares.get(digest)) is None:
            return self._directory / digest
        return self._directory / f"{digest}-{hashlib.sha256(msgspec.msgpack.encode(share)).hexdigest()[:16]}"

    def _download(self, digest: str) -> bytes:
        clock = SystemClock()
        until = clock.now() + FETCH_S
        while True:
            try:
                data = download(digest, self._call, self._shares.get(digest))
                if self._shares.get(digest) is None or self._is_good(digest, data):
                    return data
                raise StoreError("it was damaged in transit")
            except (ClusterUnavailable, StoreError) as error:
                if clock.now() >= until:
                    raise StoreError(f"cannot fetch the state file {digest[:12]}: {error.message}", error.fix) from None
            threading.Event().wait(RETRY_S)
