"""The scheduled savepoints of one lineage, in a folder or a bucket. Each file is named by its time and its lineage."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from rainband.core.storage.filesystems import has_buckets, local_path, make_folders, storage_at
from rainband.core.storage.local_files import make_local_folders, refuse_other_spelling, replace_file
from rainband.errors import RainbandError, StoreError
from rainband.errors.passwords import without_passwords

TIME = "%Y-%m-%dT%H-%M-%S.%fZ"
NAME = re.compile(r"(?P<time>.+Z)(?:\.(?P<lineage>\w+))?\.savepoint")


class SavepointFolder:
    """The folder `topology` below `url`. A plain path needs no fsspec. All methods may wait, and raise StoreError.

    Topologies of the same name share the folder. Without a `lineage`, these are the files of release 0.3.0.
    """

    def __init__(self, url: str, topology: str, lineage: str = "") -> None:
        self._lineage = lineage
        self._suffix = f".{lineage}" if lineage else ""
        self.url = f"{url.rstrip('/')}/{topology}"
        self._files: Any = None
        if (path := local_path(self.url)) is not None:  # fsspec would neither sync its files nor make them private
            self._root = path
        else:
            with self._trouble("cannot use"):
                self._files, self._root = storage_at("topology.savepoint.url", self.url)

    def times(self) -> list[float]:
        """The wall times of the savepoints of this lineage, oldest first."""
        return [at for at, lineage in self.of_all_lineages() if lineage == self._lineage]

    def of_all_lineages(self) -> list[tuple[float, str]]:
        """The wall time and the lineage of each savepoint, oldest first. Other files are ignored."""
        paths: list[str] = []
        with self._trouble("cannot list"), contextlib.suppress(FileNotFoundError):
            if self._files is None:
                paths = os.listdir(self._root)
            else:
                self._files.invalidate_cache()
                paths = self._files.ls(self._root, detail=False)
        found = []
        for path in paths:
            if name := NAME.fullmatch(path.rpartition("/")[2]):
                with contextlib.suppress(ValueError):
                    at = datetime.strptime(name["time"], TIME).replace(tzinfo=UTC).timestamp()
                    found.append((at, name["lineage"] or ""))
        return sorted(found)

    def check_spelling(self) -> None:
        """Raise Refused if this lineage would begin to use the folder of a name that differs only in case."""
        if self._files is None and not (self._lineage and self.times()):
            refuse_other_spelling(Path(self._root), f"the savepoints in {self.url}")

    def put(self, file: Path, at: float) -> None:
        """Copy a savepoint there. It gets its name only when it is complete."""
        part = f"{self._root}/upload{self._suffix}.part"
        with self._trouble("cannot write to"):
            if self._files is None:
                make_local_folders(Path(self._root))
                with file.open("rb") as original, replace_file(Path(self._path(at)), 0o600, part=Path(part)) as copy:
                    shutil.copyfileobj(original, copy)
            elif has_buckets(self._files):
                self._files.put_file(str(file), self._path(at))
            else:
                make_folders(self._files, self._root)
                self._files.put_file(str(file), part)
                self._files.mv(part, self._path(at))

    def get(self, at: float, spare: Path) -> Path:
        """A local file with that savepoint. One from a bucket is downloaded to `spare`."""
        if self._files is None:
            return Path(self._path(at))
        with self._trouble("cannot read from"):
            self._files.get_file(self._path(at), str(spare))
        return spare

    def delete(self, at: float) -> None:
        with self._trouble("cannot delete from"), contextlib.suppress(FileNotFoundError):
            (os.unlink if self._files is None else self._files.rm_file)(self._path(at))

    def file_name(self, at: float) -> str:
        return f"{datetime.fromtimestamp(at, UTC):{TIME}}{self._suffix}.savepoint"

    def _path(self, at: float) -> str:
        return f"{self._root}/{self.file_name(at)}"

    @contextlib.contextmanager
    def _trouble(self, what: str) -> Iterator[None]:
        try:
            yield
        except RainbandError:
            raise
        except Exception as error:  # each driver raises its own errors
            raise StoreError(without_passwords(f"{what} {self.url}: {type(error).__name__}: {error}")[:500]) from error
