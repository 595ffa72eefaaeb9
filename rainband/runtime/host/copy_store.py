"""The copies that this host keeps of other hosts' state files.

    <state>/copies/<cluster id>/<topology id>/<owner>/<name>     a state file, followed by its CRC-32

A file has its name only once it is synced, so a listing says which files are safe here.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from pathlib import Path

from rainband.core.storage.local_files import make_local_folders, replace_file, sync_directory
from rainband.errors import Refused, StoreError
from rainband.messaging.checksums import crc32
from rainband.records.copies import CopyFiles, Folder
from rainband.runtime.host.directories import is_id

COPIES = "copies"
CHECKSUM_BYTES = 4


class CopyStore:
    """The copies for one cluster, in the `state` directory of a supervisor. The methods raise OSError."""

    def __init__(self, state: Path, cluster_id: str) -> None:
        self.root = join_names(state / COPIES, cluster_id)

    def list_folders(self) -> list[Folder]:
        return sorted((path.parent.name, path.name) for path in self.root.glob("*/*") if is_id(path.parent.name))

    def store(self, request: CopyFiles) -> tuple[str, ...]:
        """Carry out the request, and return the names of all files in its folder."""
        folder = join_names(self.root, *request.folder)
        make_local_folders(folder, 0o700)
        for name in request.obsolete:
            join_names(folder, name).unlink(missing_ok=True)
        owner = request.folder[1]
        for name, (topology_id, old_name) in request.links.items():
            with contextlib.suppress(OSError):  # then the sender finds it missing, and sends it
                os.link(join_names(self.root, topology_id, owner, old_name), join_names(folder, name))
        for name, data in request.files.items():
            with replace_file(join_names(folder, name), 0o600, sync_name=False) as file:
                file.writelines([data, compute_checksum(data)])
        if request.files or request.links:
            sync_directory(folder)
        return tuple(sorted(os.listdir(folder)))

    def read(self, folder: Folder, name: str) -> bytes:
        """Return the contents of a state file. See `read_copy`."""
        return read_copy(join_names(self.root, *folder, name))

    def remove(self, folder: Folder) -> None:
        path = join_names(self.root, *folder)
        shutil.rmtree(path, ignore_errors=True)
        with contextlib.suppress(OSError):  # it may have the copies of another owner
            path.parent.rmdir()


def find_copy(state: Path, topology_id: str, name: str) -> Path | None:
    """Return the copy of a state file, if this host has one. Its name is unique within its topology."""
    folders = (state / COPIES).glob(f"*/{topology_id}/*")
    return next((folder / name for folder in folders if (folder / name).exists()), None)


def read_copy(path: Path) -> bytes:
    """Return the state file in a copy. Raises StoreError, and never DamagedFile, because the original may be whole."""
    try:
        stored = path.read_bytes()
    except OSError as error:
        raise StoreError(f"cannot read the copy {path}: {error.strerror or error}") from None
    data = stored[:-CHECKSUM_BYTES]
    if not matches_checksum(data, stored[-CHECKSUM_BYTES:]):
        raise StoreError(f"the copy {path} is damaged")
    return data


def matches_checksum(data: bytes, checksum: bytes) -> bool:
    return compute_checksum(data) == checksum


def compute_checksum(data: bytes) -> bytes:
    # It starts from the length, because four zero bytes would otherwise pass as an empty file.
    return crc32(data, len(data) + 1).to_bytes(CHECKSUM_BYTES, "little")


def join_names(root: Path, *names: str) -> Path:
    """Return a path below `root`. Raises Refused for a name that could lead elsewhere."""
    for name in names:
        if "/" in name or "\0" in name or name in ("", ".", ".."):
            raise Refused(f"{name[:80]!r} is not a plain name")
    return root.joinpath(*names)
