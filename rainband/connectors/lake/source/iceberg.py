"""The history of an Iceberg table. PyIceberg plans and reads all files.

Its own incremental scan passes over each snapshot that is not an append, and so would lose rows in silence.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import copy
from datetime import datetime
from functools import partial
from operator import attrgetter
from typing import Any

import pyarrow as arrow
from pyiceberg.exceptions import NoSuchNamespaceError, NoSuchTableError
from pyiceberg.expressions import AlwaysTrue
from pyiceberg.io.pyarrow import ArrowScan, schema_to_pyarrow
from pyiceberg.manifest import FileFormat, ManifestEntryStatus
from pyiceberg.table import FileScanTask
from pyiceberg.table.snapshots import Operation

from rainband.connectors.lake.arguments import qualify
from rainband.connectors.lake.iceberg_catalog import count_of, open_catalog_of
from rainband.connectors.lake.source.history import Commit, Lost, Piece, Version
from rainband.connectors.lake.source.iceberg_polls import MetadataPointer
from rainband.sources.contract import Impasse

EMPTY = Version(0, 0)  # before the first snapshot
USE_FORMAT_2 = "Read a table with format-version 2"


class IcebergLake:
    """See Lake."""

    def __init__(self, name: str, catalog: str, settings: Mapping[str, str]) -> None:
        self.name = qualify(name)
        self.catalog = open_catalog_of(self.name, catalog, settings)
        self.pointer = MetadataPointer(self.catalog, self.name)
        self.history: IcebergHistory | None = None

    def load(self) -> IcebergHistory | None:
        location = self.history and self.history.table.metadata_location
        if location and self.pointer.read() == location:
            return self.history
        try:
            table = self.catalog.load_table(self.name)
        except NoSuchTableError, NoSuchNamespaceError:
            return None
        except Exception as error:  # its class depends on the catalog
            if "Unsupported field type" not in str(error):
                raise
            raise Impasse(f"the table '{self.name}' has a type that PyIceberg cannot read", USE_FORMAT_2) from None
        if table.format_version != 2:
            problem = f"the table '{self.name}' cannot be read, because it has format version {table.format_version}"
            raise Impasse(problem, USE_FORMAT_2)
        self.history = IcebergHistory(self.name, table)
        return self.history

    def close(self) -> None:
        self.catalog.close()


class IcebergHistory:
    """See History. The number of a version is its sequence number, and its id is that of its snapshot.

    `line` has the snapshots that lead to the current one, oldest first, as far back as they are linked.
    """

    origin = EMPTY

    def __init__(self, name: str, table: Any) -> None:
        self.name = name
        self.table = table
        self.identity = str(table.metadata.table_uuid)
        self.newest = _version_of(table.current_snapshot())
        self._take_columns(table.schema())
        self.snapshots = {snapshot.snapshot_id: snapshot for snapshot in table.snapshots()}
        self.line: list[Any] = []
        snapshot = table.current_snapshot()
        while snapshot is not None:
            self.line.append(snapshot)
            snapshot = self.snapshots.get(snapshot.parent_snapshot_id)
        self.line.reverse()
        self.children = {snapshot.parent_snapshot_id: snapshot for snapshot in self.line}

    def _take_columns(self, schema: Any) -> None:
        self.iceberg_schema = schema
        self.schema = schema_to_pyarrow(schema, include_field_ids=False)
        self.column_ids: Mapping[str, object] = {field.name: field.field_id for field in schema.fields}

    def with_columns_of(self, version: Version) -> IcebergHistory:
        """A snapshot need not name its schema."""
        history = copy(self)
        if snapshot := self.snapshots.get(version.id):
            history._take_columns(self.table.schemas().get(snapshot.schema_id, self.iceberg_schema))
        return history

    def find(self, as_of: int | datetime, *, to_follow: bool) -> Version | None:
        if not isinstance(as_of, datetime):
            snapshot = self.snapshots.get(as_of)
        elif to_follow:
            snapshot = next((each for each in reversed(self.line) if _is_until(each, as_of)), None)
        else:
            snapshot = self._find_in_log(as_of)
        return None if snapshot is None else _version_of(snapshot)

    def _find_in_log(self, moment: datetime) -> Any:
        """Return the snapshot that was current then, or None.

        PyIceberg's expiry leaves gaps in the log, so the entry before a gap says nothing about the time after it.
        """
        successor = None
        for entry in reversed(self.table.history()):
            snapshot = self.snapshots.get(entry.snapshot_id)
            if _is_until(entry, moment):
                return None if snapshot and successor and self._has_gap(snapshot, successor) else snapshot
            successor = snapshot
        return None

    def _has_gap(self, earlier: Any, later: Any) -> bool:
        return later.parent_snapshot_id not in self.snapshots and later.sequence_number > earlier.sequence_number + 1

    def count_commits_after(self, version: Version) -> int:
        return len(self.line) - bisect_right(self.line, version.number, key=attrgetter("sequence_number"))

    def list_pieces(self, version: Version) -> Sequence[Piece]:
        return self._make_pieces(self._plan(version).values())

    def read_commit_after(self, version: Version) -> Commit:
        snapshot = self.children.get(version.id) or self._find_orphan_after(version)
        reached = _version_of(snapshot)
        operation = snapshot.summary and snapshot.summary.operation
        if operation == Operation.REPLACE:
            return Commit(reached)
        if operation == Operation.APPEND:
            return Commit(reached, self._make_pieces(self._plan_appended(snapshot)))
        old = self._plan(version)
        new = self._plan(reached)
        added = [task for rows, task in new.items() if rows not in old]
        removed = [task for rows, task in old.items() if rows not in new]
        return Commit(reached, self._make_pieces(added), self._make_pieces(removed))

    def _find_orphan_after(self, version: Version) -> Any:
        """PyIceberg's expiry erases the link to a parent. Then the numbers of a snapshot must show what it follows."""
        if version.id in self.snapshots or not self.line:
            raise Lost("the table was rolled back or replaced")
        first = self.line[0]
        if first.parent_snapshot_id is not None or first.sequence_number != version.number + 1:
            raise Lost("the snapshots that follow have expired, or the table was rolled back")
        growth = count_of(first, "added-records") - count_of(first, "deleted-records")
        if version.records + growth != count_of(first, "total-records"):
            raise Lost("the table was rolled back or replaced")
        return first

    def _plan_appended(self, snapshot: Any) -> Iterator[Any]:
        """A manifest of the snapshot may also list older files, if its writer has merged manifests."""
        for manifest in snapshot.manifests(self.table.io):
            if manifest.added_snapshot_id == snapshot.snapshot_id:
                for entry in manifest.fetch_manifest_entry(self.table.io):
                    if entry.status == ManifestEntryStatus.ADDED and entry.snapshot_id == snapshot.snapshot_id:
                        yield FileScanTask(entry.data_file)

    def _plan(self, version: Version) -> dict[object, Any]:
        """Return the task for each file, by a value that changes with its rows."""
        if version == EMPTY:
            return {}
        if version.id not in self.snapshots:
            raise Lost("that snapshot has expired")
        try:
            tasks = self.table.scan(snapshot_id=version.id).plan_files()
        except (ValueError, NotImplementedError) as error:
            if "equality delete" not in str(error).lower():
                raise
            raise self._refuse("equality deletes", "Let its writer use position deletes or copy-on-write") from None
        return {(_path_of(task), frozenset([file.file_path for file in task.delete_files])): task for task in tasks}

    def _refuse(self, what: str, fix: str) -> Impasse:
        problem = f"the table '{self.name}' cannot be read, because it has {what}"
        return Impasse(problem, f"{fix}, rewrite its files, and start over with --drop-state")

    def _make_pieces(self, tasks: Iterable[Any]) -> list[Piece]:
        ordered = sorted(tasks, key=_path_of)
        return [Piece(_path_of(task), partial(self._read, task), task.file.record_count) for task in ordered]

    def _read(self, task: Any, columns: Sequence[str]) -> Iterator[Any]:
        if task.file.file_format == FileFormat.AVRO:
            raise self._refuse("Avro data files", "Let its writer use Parquet")
        schema = arrow.schema([self.schema.field(name) for name in columns])
        scan = ArrowScan(self.table.metadata, self.table.io, self.iceberg_schema.select(*columns), AlwaysTrue())
        for batch in scan.to_record_batches([task]):  # which decodes the whole file first
            yield arrow.record_batch(batch.select(columns).columns, schema=schema)


def _is_until(event: Any, moment: datetime) -> bool:
    return bool(event.timestamp_ms <= moment.timestamp() * 1000)


def _path_of(task: Any) -> str:
    return str(task.file.file_path)


def _version_of(snapshot: Any) -> Version:
    if snapshot is None:
        return EMPTY
    return Version(snapshot.sequence_number, snapshot.snapshot_id, count_of(snapshot, "total-records"))
