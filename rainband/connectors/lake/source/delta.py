"""The history of a Delta Lake table.

`deltalake` finds the files of a version, but does not show what one commit has done, and scans rows in no fixed order.
So this module reads the actions of each commit, and `delta_files.py` the data files.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import copy
from datetime import datetime
from functools import cache, partial
from typing import Any
from urllib.parse import unquote

import pyarrow as arrow
from deltalake import DeltaTable
from deltalake.exceptions import DeltaError, TableNotFoundError
from deltalake.fs import DeltaStorageHandler

from rainband.connectors.lake.source.delta_files import (
    NEW_ROWS,
    OLD_ROWS,
    DataFile,
    make_plain_type,
    physical_name,
    read_rows,
)
from rainband.connectors.lake.source.history import Commit, Lost, Piece, Version
from rainband.sources.contract import Impasse

READER_FEATURES = {
    "columnMapping", "deletionVectors", "timestampNtz", "typeWidening", "v2Checkpoint", "vacuumProtocolCheck",
    "variantType",
}  # fmt: skip
LISTED_COLUMNS = ("path", "partition", "deletion_vector", "num_records")
EXPIRED = "that part of its log has expired"
Masks = Callable[[], Mapping[str, Any]]


class DeltaLake:
    """See Lake."""

    def __init__(self, path: str, settings: Mapping[str, str]) -> None:
        self.path = os.path.expanduser(path)
        self.settings = dict(settings)
        self.history: DeltaHistory | None = None

    def load(self) -> DeltaHistory | None:
        # Loading lists the whole log, and an update would not notice that the table was deleted and written again.
        if self.history is None or not self.history.is_current():
            try:
                self.history = DeltaHistory(self.path, self.settings)
            except TableNotFoundError:
                self.history = None
        return self.history

    def close(self) -> None:
        pass


class DeltaHistory:
    """See History. The id of a version is its number. Raises TableNotFoundError, Impasse."""

    origin = Version(-1, -1)

    def __init__(self, path: str, settings: dict[str, str]) -> None:
        self.path = path
        self.settings = settings
        self.table = table = self._load_supported()
        self.identity = str(table.metadata().id)
        self.newest = _version_of(table.version())
        self._take_columns(table)
        self.store = DeltaStorageHandler.from_table(table._table, settings)
        self.stamp = self._stat_commit(self.newest.number)

    def _take_columns(self, table: Any) -> None:
        self.fields = {field.name: field for field in arrow.schema(table.schema().to_arrow())}
        self.schema = arrow.schema({name: make_plain_type(field.type) for name, field in self.fields.items()})
        self.column_ids: Mapping[str, object] = {
            name: physical_name(field).lower() for name, field in self.fields.items()
        }
        self.is_partitioned = bool(table.metadata().partition_columns)

    def with_columns_of(self, version: Version) -> DeltaHistory:
        history = copy(self)
        history._take_columns(self._load_version(version.number))
        return history

    def _load_supported(self) -> Any:
        try:
            table = DeltaTable(self.path, storage_options=self.settings)
        except DeltaError as error:
            if "is not supported" not in str(error):
                raise
            raise self._refuse(f"a feature that deltalake lacks ({error})") from None
        if unknown := set(table.protocol().reader_features or ()) - READER_FEATURES:
            raise self._refuse(f"the feature {min(unknown)}")
        if table.metadata().configuration.get("delta.columnMapping.mode") == "id":
            raise self._refuse("column mapping by id")
        return table

    def _refuse(self, feature: str) -> Impasse:
        problem = f"the table '{self.path}' cannot be read, because it has {feature}"
        return Impasse(problem, "Read a copy of the table without that")

    def is_current(self) -> bool:
        """Whether its newest commit is still the same file, and has no successor. That takes two looks."""
        number = self.newest.number
        return bool(self.stamp) and self._stat_commit(number) == self.stamp and not self._stat_commit(number + 1)

    def _stat_commit(self, number: int) -> tuple[int, int] | None:
        (info,) = self.store.get_file_info([_log_file(number)])
        return (info.size, info.mtime_ns) if info.is_file else None

    def _open(self, path: str) -> Any:
        """If the library had to ask for the size, it would stop all threads until the answer came."""
        (info,) = self.store.get_file_info([path])
        if not info.is_file:
            raise FileNotFoundError(path)
        return DeltaStorageHandler.from_table(self.table._table, self.settings, {path: info.size}).open_input_file(path)

    def _load_version(self, number: int) -> Any:
        if number == self.newest.number:
            return self.table
        try:
            return DeltaTable(self.path, version=number, storage_options=self.settings)
        except DeltaError:
            if self._stat_commit(0) and self._stat_commit(number):  # so the log is whole, and the store is at fault
                raise
            raise Lost(EXPIRED) from None

    def find(self, as_of: int | datetime, *, to_follow: bool) -> Version | None:
        if isinstance(as_of, datetime):  # the library's own search takes the first version for any earlier time
            until_ms = as_of.timestamp() * 1000
            commits = self.table.history()
            as_of = next((commit["version"] for commit in commits if _time_ms(commit) <= until_ms), -1)
        return _version_of(as_of) if 0 <= as_of <= self.newest.number and self._stat_commit(as_of) else None

    def count_commits_after(self, version: Version) -> int:
        return max(0, self.newest.number - version.number)

    def list_pieces(self, version: Version) -> Sequence[Piece]:
        files = arrow.table(self._load_version(version.number).get_add_actions())
        files = files.sort_by([("modification_time", "ascending"), ("path", "ascending")])
        masks = self._defer_masks(version.number)
        pieces = []
        for file in files.select([name for name in files.schema.names if name in LISTED_COLUMNS]).to_pylist():
            own_masks = masks if file.get("deletion_vector") else None
            piece = self._make_piece(file["path"], file.get("partition") or {}, own_masks)
            pieces.append(piece._replace(rows=file.get("num_records") or 0))
        return pieces

    def read_commit_after(self, version: Version) -> Commit:
        number = version.number + 1
        if version.number > self.newest.number:
            raise Lost("the table was rolled back, and has only older versions")
        try:
            with self._open(_log_file(number)) as file:
                actions = [json.loads(line) for line in file.read().splitlines() if line.strip()]
        except FileNotFoundError:
            raise Lost(EXPIRED) from None
        added, removed = (
            [action[kind] for action in actions if action.get(kind) and action[kind]["dataChange"]]
            for kind in ("add", "remove")
        )
        change_files = [action["cdc"] for action in actions if action.get("cdc")]
        if removed and change_files:  # they have only the changed rows, and not their neighbours
            new = self._make_pieces(change_files, None, NEW_ROWS)
            old = self._make_pieces(change_files, None, OLD_ROWS)
        else:
            new = self._make_pieces(added, self._defer_masks(number))
            old = self._make_pieces(removed, self._defer_masks(version.number))
        return Commit(_version_of(number), new, old)

    def _defer_masks(self, number: int) -> Masks:
        """Return a function that tells which rows are left in a version, by the path of each file that lacks some."""

        @cache
        def read_masks() -> dict[str, Any]:
            table = self._load_version(number)
            vectors = arrow.table(table.deletion_vectors())
            root = unquote(table.table_uri).rstrip("/") + "/"
            paths = [unquote(path).removeprefix(root) for path in vectors["filepath"].to_pylist()]
            return {path: mask.values for path, mask in zip(paths, vectors["selection_vector"], strict=True)}

        return read_masks

    def _make_pieces(self, files: Sequence[Any], masks: Masks | None, change_types: Sequence[str] = ()) -> list[Piece]:
        pieces = []
        for file in files:
            own_masks = masks if file.get("deletionVector") else None
            piece = self._make_piece(file["path"], file.get("partitionValues"), own_masks, change_types)
            pieces.append(piece._replace(rows=json.loads(file.get("stats") or "{}").get("numRecords") or 0))
        return pieces

    def _make_piece(self, uri: str, partition: Any, masks: Masks | None, change_types: Sequence[str] = ()) -> Piece:
        if "://" in uri or uri.startswith(("/", "file:")):
            raise self._refuse("files outside its folder, as a shallow clone has")
        path = unquote(uri)
        return Piece(path, partial(self._read, path, partition, masks, change_types))

    def _read(
        self, path: str, partition: Any, masks: Masks | None, change_types: Sequence[str], columns: Sequence[str]
    ) -> Iterator[Any]:
        if partition is None and self.is_partitioned:
            raise Lost("the next commit does not say in which partition a removed file was")
        mask = masks()[path] if masks else None
        with self._open(path) as stream:
            file = DataFile(stream=stream, partition=partition or {}, mask=mask, change_types=change_types)
            yield from read_rows(file, [self.fields[name] for name in columns])


def _version_of(number: int) -> Version:
    return Version(number, number)


def _log_file(number: int) -> str:
    return f"_delta_log/{number:020}.json"


def _time_ms(commit: Mapping[str, Any]) -> float:
    """A writer need not record the time of a commit. It then counts as part of the next one that has a time."""
    return float(commit.get("inCommitTimestamp") or commit.get("timestamp") or "inf")
