"""The state files of a worker that starts from a checkpoint of which other hosts have files, or copies."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Sequence
from pathlib import Path

from rainband.core.storage.local_files import PART, make_local_folders, replace_file
from rainband.errors import ClusterUnavailable, RainbandError, StoreError
from rainband.records.checkpoints import CheckpointPart
from rainband.runtime.checkpoints.pieces import MORE, DamagedFile
from rainband.runtime.checkpoints.storage import HostStateFiles
from rainband.runtime.checkpoints.verification import verified

Fetch = Callable[[str, str, str], bytes]
"""Gets a file from a supervisor, given that supervisor, the file's owner and its name.

Raises ClusterUnavailable if a living supervisor does not answer, and another RainbandError if it is down, or has no
good file.
"""

WAIT_FIX = "The topology waits for that file. Start one of these hosts, or submit it again from a savepoint"


class CopiedStateFiles(HostStateFiles):
    """Fetches the files of `parts` that this host, `supervisor`, lacks, and repairs its own from their copies.

    The files of other hosts are kept in `fetched`, so that they can be read again, and linked.

    A file that no host sends is awaited. It must not count as damaged, as an older checkpoint would repeat results.
    """

    def __init__(
        self,
        directory: Path,
        fetched: Path,
        supervisor: str,
        parts: Sequence[CheckpointPart],
        fetch: Fetch,
        local_use: str = "",
    ) -> None:
        """`local_use` says why the topology may have further files on this host: see `Plan.find_local_use`."""
        super().__init__(directory)
        self._directory = directory
        self._fetched = fetched
        self._supervisor = supervisor
        self._fetch = fetch
        self._local_use = local_use
        self._has_uncopied_part = any(part.hosts == (supervisor,) for part in parts)
        # The parts that another host has, by the paths of their files.
        self._parts = {path: part for part in parts if set(part.hosts) - {supervisor} for path in part.files}
        self._completed: set[tuple[int, ...]] = set()  # the tasks of the own parts that lack no file
        self._verified: dict[tuple[int, ...], set[str]] = {}  # by those tasks, the files that `verified` has passed

    def read(self, name: str) -> bytes:
        part = self._parts.get(name)
        if part is None:
            return super().read(name)
        if part.hosts[0] == self._supervisor:
            self._bring_back_missing(part)
            return self._read_own(name, part)
        return self._read_foreign(name, part)

    def _link(self, name: str, path: Path) -> int:
        fetched = self._fetched / path.name
        return super()._link(name, fetched if fetched.exists() else self._directory / path.name)

    # Files of other hosts

    def _read_foreign(self, name: str, part: CheckpointPart) -> bytes:
        kept = self._fetched / Path(name).name
        with contextlib.suppress(OSError):
            if is_intact(name, data := kept.read_bytes()):  # it is not synced, so a power cut may have cut it short
                return data
        data = self._fetch_from_any(name, part)
        with contextlib.suppress(OSError):  # without it, the file is only fetched once more
            self._fetched.mkdir(mode=0o700, exist_ok=True)
            unfinished = kept.with_name(kept.name + PART)
            unfinished.write_bytes(data)
            unfinished.replace(kept)
        return data

    def _fetch_from_any(self, name: str, part: CheckpointPart) -> bytes:
        """Ask the copies first, because only they have a checksum of the whole file. Raises StoreError."""
        owner, *holders = part.hosts
        if owner != self._supervisor:
            holders.append(owner)
        reasons = []
        for host in holders:
            try:
                return self._fetch(host, owner, Path(name).name)
            except RainbandError as error:
                reasons.append(error.message)
        raise StoreError(f"cannot fetch the state file {Path(name).name}: {'; '.join(reasons)}", WAIT_FIX)

    # Files of this host

    def _bring_back_missing(self, part: CheckpointPart) -> None:
        """Fetch even those that this worker does not read, because its next checkpoint may name them."""
        if part.tasks in self._completed:
            return
        if not self._directory.is_dir():
            self._check_new_disk()
        for name in part.files:
            if not (self._directory / Path(name).name).exists():
                self._put_back(name, self._fetch_from_any(name, part))
        self._completed.add(part.tasks)

    def _check_new_disk(self) -> None:
        """Raise StoreError unless the copies make up for all that this host has lost with its state folder."""
        lost = f"{self._supervisor} has lost the topology's state files"
        if self._has_uncopied_part:  # in a new folder, its files would count as damaged
            raise StoreError(f"{lost}, and some have no copy", "Restore its disk, or submit it again from a savepoint")
        if self._local_use:
            fix = f"To go on elsewhere from the copies, stop that supervisor and run: rainband drain {self._supervisor}"
            raise StoreError(f"{lost}, and perhaps further files, because {self._local_use}", fix)

    def _read_own(self, name: str, part: CheckpointPart) -> bytes:
        """Read a file of this host, or else a good copy.

        If the file is damaged and no living host has a good copy, the caller finds that damage.
        """
        with contextlib.suppress(DamagedFile):
            data = super().read(name)
            if self._is_whole(name, data, part):
                return data
        for host in part.hosts[1:]:
            try:
                copy = self._fetch(host, self._supervisor, Path(name).name)
            except ClusterUnavailable as error:
                raise StoreError(
                    f"cannot repair the state file {Path(name).name}: {error.message}", error.fix
                ) from None
            except RainbandError:
                continue
            self._put_back(name, copy)
            return copy
        return super().read(name)

    def _is_whole(self, name: str, data: bytes, part: CheckpointPart) -> bool:
        if not data.endswith(MORE):
            return is_intact(name, data)
        # It is a fragment of a large record, whose checksum covers all fragments.
        if part.tasks not in self._verified:
            groups = verified(part.files, super().read)
            self._verified[part.tasks] = {
                path for group in groups for path, piece in group.items() if piece is not None
            }
        return name in self._verified[part.tasks]

    def _put_back(self, name: str, data: bytes) -> None:
        path = self._directory / Path(name).name
        try:
            make_local_folders(self._directory, 0o700)
            # Another worker of this host may be putting back the same file.
            with replace_file(path, part=path.with_name(f"{path.name}.{os.getpid()}{PART}")) as file:
                file.write(data)
        except OSError as error:
            raise StoreError(f"cannot write {path}: {error.strerror or error}", "Free up space on this disk") from None


def is_intact(name: str, data: bytes) -> bool:
    """Whether a file has only complete records, all with the right checksums."""
    return next(verified([name], lambda _: data))[name] is not None
