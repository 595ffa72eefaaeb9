"""Writes the manifests that `manifests.py` asks for, on threads, so that Nimbus never waits for a storage."""

from __future__ import annotations

import contextlib
import threading
from collections import deque
from collections.abc import Callable

from rainband.checkpoints.run_folder import RunFolder
from rainband.cluster.blobs import PIECE_BYTES, Blobs
from rainband.errors import RainbandError, StoreError
from rainband.nimbus.manifests import ManifestWrite
from rainband.records.manifests import Manifest, gap_mark


class ManifestWriter:
    """`wake` is called when a write has ended."""

    def __init__(self, blobs: Blobs, wake: Callable[[], None]) -> None:
        self._blobs = blobs
        self._wake = wake
        self._finished: deque[tuple[Manifest, str]] = deque()

    def begin(self, write: ManifestWrite) -> None:
        # Each has its own thread, because one storage that does not answer must not delay other topologies.
        threading.Thread(target=self._run, args=(write,), name="manifest", daemon=True).start()

    def take_finished(self) -> list[tuple[Manifest, str]]:
        """Each manifest with the reason why it was not written, or ''."""
        return [self._finished.popleft() for _ in range(len(self._finished))]

    def _run(self, write: ManifestWrite) -> None:
        problem = ""
        try:
            self._write(write)
        except Exception as error:  # whatever it is, the sinks of that topology wait for an answer
            problem = error.message if isinstance(error, RainbandError) else repr(error)
        self._finished.append((write.manifest, problem))
        self._wake()

    def _write(self, write: ManifestWrite) -> None:
        manifest, plan = write.manifest, write.plan
        folder = RunFolder(write.url, manifest.topology_id)
        if plan is not None:
            present = folder.names()
            if not present:  # a path on Nimbus's own disk would accept the manifest, where no restore finds it
                raise StoreError(f"Nimbus does not see the workers' files in {folder.url}")
            if f"code-{plan.bundle}" not in present:
                folder.write(f"code-{plan.bundle}", self._read_code(plan.bundle))
            if f"plan-{manifest.plan}" not in present:
                folder.write(f"plan-{manifest.plan}", plan.encode())
        folder.write_manifest(manifest)
        # Our own folder is deleted with this run. After that, theirs must not look like the newest.
        for earlier in [RunFolder(write.url, topology_id) for topology_id in write.supersedes]:
            with contextlib.suppress(StoreError):
                if earlier.names():
                    earlier.write(gap_mark(manifest.lineage, 0), b"")

    def _read_code(self, digest: str) -> bytes:
        first, size = self._blobs.read(digest, 0, PIECE_BYTES)
        rest = [self._blobs.read(digest, offset, PIECE_BYTES)[0] for offset in range(PIECE_BYTES, size, PIECE_BYTES)]
        return b"".join([first, *rest])
