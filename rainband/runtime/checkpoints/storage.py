"""Files with state, on this host or in any storage that fsspec supports. A separate thread writes them.

A file appears only when it is complete. No checkpoint names it before it is durable.

A shared folder that is missing may only be unmounted. So its files do not count as damaged, which would send the
topology back to older state, and it is not created again, which would put files below the mount point.
"""

from __future__ import annotations

import contextlib
import errno
import glob
import os
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import NamedTuple

from rainband.core.storage.filesystems import has_buckets, make_folders, storage_at, store_file
from rainband.core.storage.local_files import PART, make_local_folders, sync_directory
from rainband.errors import StoreError, UsageError
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.runtime.checkpoints.run_folder import is_unused

DELETED_TOGETHER = 32  # objects, because each request costs money
DELETED_BYTES = 4 << 20  # so much does not wait for more objects


class MissingFolder(StoreError):
    """The folder of a run at `topology.state.url` is not there, although the run has stored files in it."""


class Listing(NamedTuple):
    """The `names` of the files in a state folder, without their path. Deleting the `undeleted` ones had no effect."""

    names: frozenset[str]
    undeleted: frozenset[str] = frozenset()


class WrittenBeside:
    """The common base of both kinds of files. Writing does not block the worker. `name` is a full path or URL."""

    mark = ""

    def __init__(self, root: str) -> None:
        self.root = root
        self._thread = ThreadPoolExecutor(1, "rainband-state")
        self._writes: dict[str, Future[None]] = {}
        self._deleted: set[str] = set()  # since the last listing. Only for the thread that deletes and lists

    def write(self, name: str, data: bytes) -> None:
        self._writes[name] = self._thread.submit(self._put, name, data)

    def written(self, name: str) -> bool:
        write = self._writes[name]
        if not write.done():
            return False
        del self._writes[name]
        error = write.exception()
        if isinstance(error, MissingFolder):
            raise error
        if error is not None:
            fix = "Nothing is lost, and the next checkpoint will retry"
            raise StoreError(f"cannot write the state file {name}: {error}", fix)
        return True

    def when_written(self, name: str, wake: Callable[[], None]) -> None:
        self._writes[name].add_done_callback(lambda write: wake())

    def wait_for_writes(self) -> None:
        wait(self._writes.values())

    def adopt(self, name: str, read: Callable[[], bytes], path: Path | None) -> int:
        # On the thread, or an earlier `keep_only` could delete the file.
        if path is not None and (size := self._thread.submit(self._link, name, path).result()):
            return size
        data = read()
        self.write(name, data)
        self._writes[name].exception()
        self.written(name)
        return len(data)

    def _link(self, name: str, path: Path) -> int:
        """Returns the size of the file, or 0 if it must be copied."""
        return 0

    def _put(self, name: str, data: bytes) -> None:
        raise NotImplementedError


class HostStateFiles(WrittenBeside):
    """Files in a directory of this host."""

    def __init__(self, directory: Path) -> None:
        WrittenBeside.__init__(self, f"{directory}/")

    def read(self, name: str) -> bytes:
        # The state directory may have been moved or copied since a checkpoint recorded that path.
        here = Path(self.root, Path(name).name)
        try:
            return (here if here.exists() else Path(name)).read_bytes()
        except OSError as error:
            if error.errno in (errno.ENOENT, errno.EIO) and os.path.isdir(self.root):
                raise DamagedFile(f"the state file {name} is missing or damaged: {error.strerror}") from None
            raise StoreError(
                f"cannot read the state file {name}: {error.strerror or error}",
                "It is on the host whose worker wrote it. Set topology.state.url to a storage that all hosts can reach",
            ) from None

    def keep_only(self, prefix: str, names: frozenset[str]) -> None:
        self._thread.submit(self._clean, prefix, names)  # on any other thread, it could find a later file

    def list_files(self) -> Future[Listing]:
        return self._thread.submit(self._list)

    def _list(self) -> Listing:
        deleted, self._deleted = self._deleted, set()
        try:
            names = frozenset(os.listdir(self.root))
        except FileNotFoundError:
            names = frozenset()
        return Listing(names, names & deleted)

    def _link(self, name: str, path: Path) -> int:
        """The next `_put` syncs the directory."""
        try:
            make_local_folders(Path(self.root), 0o700)
            Path(name).unlink(missing_ok=True)
            os.link(path, name)
            with open(name, "rb") as file:
                os.fsync(file.fileno())
            return os.stat(name).st_size
        except OSError:
            return 0

    def _put(self, name: str, data: bytes) -> None:
        if not os.path.isdir(self.root):
            make_local_folders(Path(self.root), 0o700)
        with open(name + PART, "wb") as file:
            file.write(data)
            file.flush()
            # In this order, a journaling file system commits the data and the name together.
            os.replace(name + PART, name)
            os.fsync(file.fileno())
        sync_directory(Path(self.root))

    def _clean(self, prefix: str, names: frozenset[str]) -> None:
        kept = set(map(os.path.basename, names))
        for name in os.listdir(self.root):
            if (self.root + name).startswith(prefix) and name not in kept:
                self._deleted.add(name)
                with contextlib.suppress(OSError):
                    os.unlink(self.root + name)


class RemoteStateFiles(WrittenBeside):
    """Files below an fsspec URL such as s3://bucket/state. Raises UsageError for a URL that fsspec cannot use.

    A second thread deletes, so that no checkpoint waits for it. It only gets names that existed when `keep_only` was
    called, and no name is used twice, so it may be arbitrarily late.

    With `creates_folder`, for a run that has no checkpoint yet, the first write creates the folder.
    """

    def __init__(self, url: str, topology_id: str, creates_folder: bool = True) -> None:
        try:
            self._files, root = storage_at("topology.state.url", url)
        except UsageError:
            raise
        except Exception as error:  # unknown scheme, missing driver, wrong credentials
            raise UsageError(f"topology.state.url: {url}: {error}", "See fsspec's documentation") from None
        WrittenBeside.__init__(self, f"{root.rstrip('/')}/{topology_id}/")
        self._cleaner = ThreadPoolExecutor(1, "rainband-cleaner")
        self._creates_folder = creates_folder
        self._has_listed = False
        self._finished: deque[tuple[str, int]] = deque()  # names and sizes, from the thread that writes
        self._sizes: dict[str, int] = {}  # of the files that were written here and have not been deleted
        self._listed: set[str] = set()
        self._undeleted: frozenset[str] = frozenset()

    def write(self, name: str, data: bytes) -> None:
        if not self._has_listed:
            self.list_files()
        super().write(name, data)

    def list_files(self) -> Future[Listing]:
        self._has_listed = True
        return self._cleaner.submit(self._list)

    def keep_only(self, prefix: str, names: frozenset[str]) -> None:
        self._sizes.update([self._finished.popleft() for _ in range(len(self._finished))])
        listed = self._listed
        obsolete = sorted([name for name in {*listed, *self._sizes} - names if name.startswith(prefix)])
        size = sum([self._sizes.get(name, DELETED_BYTES) for name in obsolete])
        can_wait = has_buckets(self._files) and len(obsolete) < DELETED_TOGETHER and size < DELETED_BYTES
        if obsolete and not can_wait:
            for name in obsolete:
                listed.discard(name)
                self._sizes.pop(name, None)
            self._cleaner.submit(self._delete, obsolete)

    def delete_all(self) -> None:
        """Delete the folder of a topology that has ended. Several hosts may do so at once. Raises StoreError."""
        folder = self.root.rstrip("/")
        for tries_left in (2, 1, 0):
            try:
                self._files.invalidate_cache()
                self._files.info(folder)  # `exists` would take any failure for a no
                self._files.rm(folder, recursive=True)
                return
            except FileNotFoundError:
                pass  # another host is deleting it too, and the one that gets to the end leaves nothing
            except Exception as error:
                if not tries_left:
                    raise StoreError(f"cannot delete the state in {folder}: {error}", "Delete it yourself") from None

    def read(self, name: str) -> bytes:
        try:
            try:
                data: bytes = self._files.cat_file(name)
            except FileNotFoundError:
                self._check_folder()
                data = self._files.cat_file(name)  # the folder may have been mounted just now
        except MissingFolder as error:
            fix = "The topology waits for its state files. If they are lost, submit it again from a savepoint"
            raise MissingFolder(error.message, fix) from None
        except FileNotFoundError:
            raise DamagedFile(f"the state file {name} is missing") from None
        except Exception as error:
            raise StoreError(f"cannot read the state file {name}: {error}") from None
        return data

    def _put(self, name: str, data: bytes) -> None:
        if not self._creates_folder and not has_buckets(self._files):
            self._check_folder()  # because some drivers create the parents of a file
        try:
            if self._creates_folder:
                make_folders(self._files, self.root)
            store_file(self._files, name, data, mode=0o660)  # hosts may share it through a group
        except Exception:
            self._finished.extend([(name, len(data)), (name + PART, 0)])  # either may exist
            raise
        self._finished.append((name, len(data)))
        self._creates_folder = False

    def _check_folder(self) -> None:
        """Raises MissingFolder. In a bucket, a folder exists only through its files."""
        if has_buckets(self._files):
            if is_unused(self._names()):
                raise MissingFolder(f"cannot find any state file in {self.root}")
            return
        try:
            self._files.info(self.root.rstrip("/"))
        except FileNotFoundError:
            problem = f"cannot find the state folder {self.root}: mount it, or recreate it if it was deleted"
            raise MissingFolder(problem, "Checkpoints wait until then") from None

    def _names(self) -> frozenset[str]:
        self._files.invalidate_cache()
        try:
            return frozenset([os.path.basename(path) for path in self._files.ls(self.root, detail=False)])
        except FileNotFoundError:
            if has_buckets(self._files):
                return frozenset()
            self._check_folder()
            raise

    def _list(self) -> Listing:
        """Also find what earlier workers and failed deletions have left behind, for the next `keep_only`."""
        deleted, self._deleted = self._deleted, set()
        names = self._names()
        failed = names & deleted
        self._undeleted = (self._undeleted & names) | failed
        # While deletions fail, retrying all of them would take ever longer, and hold up the listings.
        postponed = sorted(self._undeleted)[DELETED_TOGETHER:] if failed else []
        self._listed = {self.root + name for name in names.difference(postponed)}
        return Listing(names, failed)

    def _delete(self, names: list[str]) -> None:
        """The next listing shows what has failed. Errors would not, because s3fs ignores those of a bulk delete."""
        self._deleted.update(map(os.path.basename, names))
        if has_buckets(self._files) and not any(map(glob.has_magic, names)):  # `rm` would take them for patterns
            with contextlib.suppress(Exception):  # not every store can delete in bulk
                self._files.rm(names)
                return
        for name in names:
            with contextlib.suppress(Exception):
                self._files.rm_file(name)
