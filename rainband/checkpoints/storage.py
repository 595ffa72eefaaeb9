"""Files with state, on this host or in any storage that fsspec supports. A separate thread writes them.

A file is written under another name and then renamed. No checkpoint names it before it has been synced.
"""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

from rainband.buckets import file_system_at, make_folders
from rainband.checkpoints.pieces import DamagedFile
from rainband.errors import StoreError, UsageError

PART = ".part"


class WrittenBeside:
    """The common base of both kinds of files. Writing does not block the worker. `name` is a full path or URL."""

    mark = ""

    def __init__(self, root: str) -> None:
        self.root = root
        self._thread = ThreadPoolExecutor(1, "rainband-state")
        self._writes: dict[str, Future[None]] = {}

    def write(self, name: str, data: bytes) -> None:
        self._writes[name] = self._thread.submit(self._put, name, data)

    def written(self, name: str) -> bool:
        write = self._writes[name]
        if not write.done():
            return False
        del self._writes[name]
        error = write.exception()
        if error is not None:
            fix = "Nothing is lost, and the next checkpoint will retry"
            raise StoreError(f"cannot write the state file {name}: {error}", fix)
        return True

    def when_written(self, name: str, wake: Callable[[], None]) -> None:
        self._writes[name].add_done_callback(lambda write: wake())

    def adopt(self, name: str, read: Callable[[], bytes], path: Path | None) -> int:
        # On the thread, or an earlier `keep_only` could delete the file.
        if path is not None and (size := self._thread.submit(self._link, name, path).result()):
            return size
        data = read()
        self.write(name, data)
        self._writes[name].exception()
        self.written(name)
        return len(data)

    def keep_only(self, prefix: str, names: frozenset[str]) -> None:
        self._thread.submit(self._clean, prefix, names)

    def _link(self, name: str, path: Path) -> int:
        """Returns the size of the file, or 0 if it must be copied."""
        return 0

    def _put(self, name: str, data: bytes) -> None:
        raise NotImplementedError

    def _clean(self, prefix: str, names: frozenset[str]) -> None:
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
                raise DamagedFile(f"the state file {name} is gone or damaged: {error.strerror}") from None
            raise StoreError(
                f"cannot read the state file {name}: {error.strerror or error}",
                "It is on the host whose worker wrote it. Set topology.state.url to a storage that all hosts can reach",
            ) from None

    def _link(self, name: str, path: Path) -> int:
        """The next `_put` syncs the directory."""
        try:
            os.makedirs(self.root, mode=0o700, exist_ok=True)
            Path(name).unlink(missing_ok=True)
            os.link(path, name)
            with open(name, "rb") as file:
                os.fsync(file.fileno())
            return os.stat(name).st_size
        except OSError:
            return 0

    def _put(self, name: str, data: bytes) -> None:
        if not os.path.isdir(self.root):
            os.makedirs(self.root, mode=0o700, exist_ok=True)
        with open(name + PART, "wb") as file:
            file.write(data)
            file.flush()
            # In this order, a journaling file system commits the data and the name together.
            os.replace(name + PART, name)
            os.fsync(file.fileno())
        directory = os.open(self.root, os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)

    def _clean(self, prefix: str, names: frozenset[str]) -> None:
        kept = set(map(os.path.basename, names))
        for name in os.listdir(self.root):
            if (self.root + name).startswith(prefix) and name not in kept:
                with contextlib.suppress(OSError):
                    os.unlink(self.root + name)


class RemoteStateFiles(WrittenBeside):
    """Files below an fsspec URL such as s3://bucket/state. Raises UsageError for a URL that fsspec cannot use."""

    def __init__(self, url: str, topology_id: str) -> None:
        try:
            self._files, root = file_system_at("topology.state.url", url)
        except UsageError:
            raise
        except Exception as error:  # unknown scheme, missing driver, wrong credentials
            raise UsageError(f"topology.state.url: {url}: {error}", "See fsspec's documentation") from None
        WrittenBeside.__init__(self, f"{root.rstrip('/')}/{topology_id}/")

    def delete_all(self) -> None:
        """Delete the folder of a topology that has ended. Several hosts may do so at once. Raises StoreError."""
        folder = self.root.rstrip("/")
        for tries_left in (2, 1, 0):
            try:
                self._files.invalidate_cache()
                if self._files.exists(folder):
                    self._files.rm(folder, recursive=True)
                return
            except FileNotFoundError:
                pass  # another host is deleting it too, and the one that gets to the end leaves nothing
            except Exception as error:
                if not tries_left:
                    raise StoreError(f"cannot delete the state in {folder}: {error}", "Delete it yourself") from None

    def read(self, name: str) -> bytes:
        try:
            data: bytes = self._files.cat_file(name)
        except FileNotFoundError:
            raise DamagedFile(f"the state file {name} is gone") from None
        except Exception as error:
            raise StoreError(f"cannot read the state file {name}: {error}") from None
        return data

    def _put(self, name: str, data: bytes) -> None:
        make_folders(self._files, self.root)
        self._files.pipe_file(name + PART, data)
        self._files.mv(name + PART, name)

    def _clean(self, prefix: str, names: frozenset[str]) -> None:
        self._files.invalidate_cache()
        found: list[Any] = self._files.ls(self.root, detail=False)
        for path in map(str, found):
            if path.startswith(prefix) and path not in names:
                with contextlib.suppress(Exception):
                    self._files.rm_file(path)
