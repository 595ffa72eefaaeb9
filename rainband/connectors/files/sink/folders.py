"""A folder on this host or behind an fsspec URL, in which a file appears only when it is complete and durable."""

from __future__ import annotations

import contextlib
import io
import os
import posixpath
import shutil
from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import IO, Any, Protocol

from rainband import TopologyContext, UsageError
from rainband.core.storage.filesystems import file_system_at, has_buckets, local_path, make_folders
from rainband.core.storage.local_files import find_other_spelling, make_local_folders, replace_file
from rainband.runtime.host.outputs import note_sink_path


class Folder(Protocol):
    """All names are relative to the folder."""

    def writing(self, name: str) -> contextlib.AbstractContextManager[IO[bytes]]: ...
    def read(self, name: str) -> bytes: ...
    def names_in(self, folder: str) -> list[str]: ...
    def remove(self, names: list[str]) -> None: ...


class LocalFolder:
    """All names are relative to `root`."""

    def __init__(self, root: str) -> None:
        self.root = Path(root)

    @contextlib.contextmanager
    def writing(self, name: str) -> Iterator[IO[bytes]]:
        path = self.root / name
        make_local_folders(path.parent)
        with replace_file(path, part=Path(_hidden(str(path)))) as file:
            yield file

    def read(self, name: str) -> bytes:
        return (self.root / name).read_bytes()

    def names_in(self, folder: str) -> list[str]:
        return os.listdir(self.root / folder) if (self.root / folder).is_dir() else []

    def remove(self, names: list[str]) -> None:
        for name in names:
            (self.root / name).unlink(missing_ok=True)


class RemoteFolder:
    """Like LocalFolder. Raises UsageError if the library for the URL is missing."""

    def __init__(self, url: str) -> None:
        try:
            self.files, root = file_system_at("FileSink with a URL", url)
        except (ImportError, ValueError) as error:
            raise UsageError(f"FileSink cannot use {url}: {error}", "See fsspec's documentation") from None
        self.url = url
        self.root: str = root.rstrip("/")

    @contextlib.contextmanager
    def writing(self, name: str) -> Iterator[IO[bytes]]:
        path = f"{self.root}/{name}"
        part = path if has_buckets(self.files) else _hidden(path)
        # Not straight into a remote file, which fsspec completes even after an error.
        with NamedTemporaryFile() as local:
            yield local.file
            local.flush()
            make_folders(self.files, posixpath.dirname(path))
            try:
                self.files.put_file(local.name, part)
            except FileNotFoundError as error:
                raise UsageError(f"cannot write to {self.url}: {error}", "Correct the name, or create it") from None
        if part != path:
            self.files.mv(part, path)

    def read(self, name: str) -> bytes:
        data: bytes = self.files.cat_file(f"{self.root}/{name}")
        return data

    def names_in(self, folder: str) -> list[str]:
        self.files.invalidate_cache()
        try:
            return list(map(posixpath.basename, self.files.ls(f"{self.root}/{folder}", detail=False)))
        except FileNotFoundError:
            return []

    def remove(self, names: list[str]) -> None:
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                self.files.rm_file(f"{self.root}/{name}")


class ArrowFolder:
    """Like LocalFolder, in an object store that a file system of pyarrow has opened. All paths begin with `prefix`."""

    def __init__(self, files: Any, prefix: str) -> None:
        self.files = files
        self.prefix = prefix

    @contextlib.contextmanager
    def writing(self, name: str) -> Iterator[IO[bytes]]:
        yield (whole := io.BytesIO())  # because a stream is completed even after an error
        whole.seek(0)
        # The store of deltalake takes only bytes, which pyarrow makes of what has passed through its buffer.
        with self.files.open_output_stream(self.prefix + name, compression=None, buffer_size=4 << 20) as stream:
            shutil.copyfileobj(whole, stream, 1 << 20)

    def read(self, name: str) -> bytes:
        with self.files.open_input_file(self.prefix + name) as file:
            return bytes(file.read())

    def names_in(self, folder: str) -> list[str]:
        from pyarrow.fs import FileSelector

        found = self.files.get_file_info(FileSelector(self.prefix + folder, allow_not_found=True))
        return [each.base_name for each in found]

    def remove(self, names: list[str]) -> None:
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                self.files.delete_file(self.prefix + name)


def folder_at(place: str) -> Folder:
    path = local_path(place)
    return RemoteFolder(place) if path is None else LocalFolder(path)


def find_same_folder(folder: Folder, partition: str, others: list[str]) -> str:
    """Return the first of `others` that the disk takes for `partition`, or else `partition`."""
    if not others or (isinstance(folder, RemoteFolder) and has_buckets(folder.files)):
        return partition
    probe = f".{os.urandom(4).hex()}.part"  # inodes cannot tell, on exFAT for example
    with folder.writing(partition + probe):
        pass
    try:
        for other in others:
            with contextlib.suppress(FileNotFoundError):
                folder.read(other + probe)
                return other
        return partition
    finally:
        folder.remove([partition + probe])


@lru_cache(maxsize=4096)
def find_merged_folder(partition_url: str) -> tuple[str, str] | None:
    """Return the name of a level of a local partition and its name on disk, if they differ in case."""
    path = Path(local_path(partition_url) or "")
    for level in (path, *path.parents):
        # This spares a case-sensitive disk the listing.
        may_differ = "=" in level.name and os.path.exists(level.with_name(level.name.swapcase()))
        if may_differ and (other := find_other_spelling(level)):
            return level.name, other
    return None


def place_output(path: str, context: TopologyContext) -> str:
    """Return the path at which a sink writes its local `path`. Workers run in a copy of the code, which deploys delete.

    If it leads into that copy even so, the supervisor is told to keep it.
    """
    directory = getattr(context, "_output_directory", None)  # a test may bring its own context
    if directory is not None and not os.path.isabs(path):
        make_local_folders(directory.parent, 0o700)
        make_local_folders(directory)
        given, path = path, os.path.normpath(directory / path)
        if not context.task_index:
            context.report_notice(f"the rows for '{given}' go to {path}")
    code = getattr(context, "code_directory", None)
    if code is not None:
        note_sink_path(code.parent, path)
    return path


def _hidden(path: str) -> str:
    """Where to write a file first. A task's former process may be writing the same one, even with this process id."""
    folder, name = posixpath.split(path)
    return posixpath.join(folder, f".{name}.{os.urandom(4).hex()}.part")
