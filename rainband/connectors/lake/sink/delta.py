"""A table of Delta Lake, through `deltalake`.

A mark is a transaction identifier of Delta's log. The library commits again by itself after the commits of others, but
refuses to if one of them has the same identifier.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any
from urllib.parse import unquote

import pyarrow as arrow
from deltalake import (
    CommitProperties,
    DeltaTable,
    PostCommitHookProperties,
    Schema,
    TableFeatures,
    Transaction,
    write_deltalake,
)
from deltalake.exceptions import CommitFailedError, DeltaError, TableNotFoundError
from deltalake.fs import DeltaStorageHandler
from pyarrow import compute
from pyarrow.fs import PyFileSystem

from rainband import Batch, UsageError
from rainband.connectors.files.sink.folders import ArrowFolder, Folder, folder_at
from rainband.connectors.files.sink.written_files import NO_VALUE
from rainband.connectors.lake.sink.rows import DELETED, bounds_of, has_keys, in_schema
from rainband.connectors.lake.sink.s3_folder import open_s3_folder
from rainband.connectors.lake.sink.syncing import sync_table_files
from rainband.connectors.lake.sink.table import FOLDER, Change, Conflict, Unwritable
from rainband.core.storage.filesystems import local_path

OWN = "rainband"  # in the description of a commit
HISTORY_MAX = 1000  # commits, each of which is a file to read
CLEANUP_INTERVAL = 100  # versions. The search for expired files of the log lists all of it
PROPERTIES = {
    "delta.setTransactionRetentionDuration": "interval 365 days",
    "delta.checkpointInterval": "10",  # as in Spark. Each commit reads the log since the last checkpoint
}
RULES = ("delta.invariants", "delta.generationExpression", "delta.identity.", "delta.constraints.")


class DeltaLakeTable:
    """See LakeTable."""

    types = tuple(
        map(
            arrow.type_for_alias,
            ("bool", "int8", "int16", "int32", "int64", "float", "double", "string", "binary", "date32"),
        )
    )
    null_partitions: tuple[str, ...] = ("", NO_VALUE)
    written_files: Sequence[str] = ()
    grows_in_maps = False  # the library could not read the older files any more

    def __init__(self, path: str, settings: Mapping[str, str], partition_by: Sequence[str]) -> None:
        self.name = path
        self.settings = dict(settings)
        self.partition_by = list(partition_by)
        self.table: Any = None
        self.marks: dict[str, int] = {}
        self.searched: int | None = None  # the version up to which `was_rolled_back` has read the log
        self.committed: tuple[str, int] | None = None  # the table and the version after the last commit made here
        self.checked: object = None  # the protocol and the properties that `check` has accepted last

    def load(self) -> bool:
        try:  # anew, because an update would not notice that the table was deleted and written again
            self.table, self.marks = DeltaTable(self.name, storage_options=self.settings), {}
        except TableNotFoundError:
            return False
        except DeltaError as error:
            if "is not supported" not in str(error):
                raise
            raise self._unsupported(error) from None
        return True

    def _unsupported(self, error: Exception) -> Unwritable:
        problem = f"the deltalake library cannot write the table '{self.name}': {error}"
        return Unwritable(problem, "Write to a table without that feature, or drop the feature")

    def check(self, upserts: bool, truncates: bool = False) -> None:
        notes = [
            *self.table.metadata().configuration,
            *[key for one in self.table.schema().fields for key in one.metadata],
        ]
        if rule := next((note for note in notes if note.startswith(RULES)), None):
            problem = f"the table '{self.name}' has {rule}, so one bad row could block all that are staged with it"
            raise Unwritable(problem, "Write to a table without constraints and generated columns")
        is_append_only = self.properties().get("delta.appendOnly", "").lower() == "true"
        if is_append_only and (upserts or truncates):
            problem = f"the table '{self.name}' has delta.appendOnly, but this sink replaces or deletes rows"
            raise Unwritable(problem, "Set that property to false, or leave out key and owns_table")
        protocol = self.table.protocol()
        if protocol.min_writer_version > 2 and self.checked != (protocol, is_append_only):
            self._try_to_write(is_append_only)
            self.checked = protocol, is_append_only

    def _try_to_write(self, is_append_only: bool) -> None:
        """The library does not tell which features it supports. A deletion of no rows commits nothing."""
        try:
            if is_append_only:
                write_deltalake(self.table, self.schema().empty_table(), mode="append")
            else:
                self.table.delete("false")
        except DeltaError as error:
            if "unsupported" not in str(error).lower():
                raise
            raise self._unsupported(error) from None

    def repair(self) -> list[str]:
        """Spark counts a required column as the feature `invariants`, and refuses a table that does not list it."""
        protocol = self.table.protocol()
        lists_features = protocol.min_writer_version >= 7
        if lists_features and "invariants" not in (protocol.writer_features or ()):
            with self._committing():
                self.table.alter.add_feature(TableFeatures.Invariants, allow_protocol_versions_increase=True)
        return []

    def takes_names(self, fields: Sequence[Any]) -> bool:
        return True

    def create(self, schema: Any, properties: Mapping[str, str]) -> None:
        if set(schema.names) <= set(self.partition_by):
            raise UsageError(
                f"all columns of the table '{self.name}' would be partitions", "Partition by fewer columns"
            )
        DeltaTable.create(
            self.name,
            schema,
            partition_by=self.partition_by,
            configuration={**PROPERTIES, **properties},
            storage_options=self.settings,
            raise_if_key_not_exists=False,
            commit_properties=CommitProperties(max_commit_retries=0),
        )
        self.load()
        self._sync([0])

    def add_columns(self, schema: Any) -> None:
        with self._committing():
            self.table.alter.add_columns(Schema.from_arrow(schema).fields)

    def identity(self) -> str:
        return str(self.table.metadata().id)

    def schema(self) -> Any:
        return arrow.schema(self.table.schema().to_arrow())

    def schema_with_ids(self) -> Any:
        return self.schema()

    def former_names(self) -> Mapping[int, Sequence[str]]:
        return {}

    def properties(self) -> Mapping[str, str]:
        return dict(self.table.metadata().configuration)

    def partition_columns(self) -> dict[str, int | None]:
        return dict.fromkeys(self.table.metadata().partition_columns)

    def folder(self) -> Folder:
        return self._folder(FOLDER + self.identity())

    def _folder(self, name: str) -> Folder:
        if self.name.partition("://")[0] in (self.name, "file", "hdfs", "viewfs"):  # a file must be renamed there
            return folder_at(f"{self.name}/{name}")
        if folder := open_s3_folder(f"{self.name.rstrip('/')}/{name}", self.settings):
            return folder
        return ArrowFolder(PyFileSystem(DeltaStorageHandler(self.name, self.settings)), f"{name}/")

    def mark(self, writer: str) -> int:
        if writer not in self.marks:
            number = self.table.transaction_version(writer)
            self.marks[writer] = -1 if number is None else number
        return self.marks[writer]

    def was_rolled_back(self) -> bool:
        """The log is read backwards, to the first commit of a sink that has been looked at before."""
        searched, self.searched = self.searched, self.table.version()
        if searched is not None and self.committed == (self.identity(), searched + 1) and self.searched == searched + 1:
            return False  # the only new commit is this writer's, and the history would list the whole log
        kept = float("inf")  # what later commits have left of the table is this version
        for commit in self.table.history(HISTORY_MAX):
            operation, details = commit.get("operation", ""), commit.get("operationParameters") or {}
            if OWN in commit:
                if commit["version"] > kept or searched is None or commit["version"] <= searched + 1:
                    return bool(commit["version"] > kept)
            elif searched is not None and commit["version"] <= searched and kept == float("inf"):
                break
            elif operation == "RESTORE":
                kept = min(kept, int(details.get("version") or -1))
            elif "REPLACE" in operation:
                kept = -1
            elif details.get("mode") == "Overwrite" and not details.get("predicate"):
                kept = -1 if self._changes_data(commit["version"]) else kept
        return False

    def _changes_data(self, version: int) -> bool:
        """Delta's manual recommends an overwrite without `dataChange` for compaction."""
        return any(details.get("dataChange") for action in self._read_actions(version) for details in action.values())

    def _read_actions(self, version: int) -> list[dict[str, Any]]:
        lines = self._folder("_delta_log").read(f"{version:020}.json").splitlines()
        return [json.loads(line) for line in lines if line.strip()]

    def scan(self, keys: Any = None) -> Iterator[Any]:
        bounds = {} if keys is None else bounds_of(keys)
        limits = [
            f"{_quoted(name)} BETWEEN {low} AND {high}" for name, (low, high) in bounds.items() if type(low) is int
        ]
        for batch in arrow.RecordBatchReader.from_stream(self.table.scan(predicate=" AND ".join(limits) or None)):
            yield in_schema(arrow.Table.from_batches([batch]), self.schema())

    def commit(self, change: Change, last: Batch | None) -> None:
        now_ms = int(datetime.now(UTC).timestamp() * 1000)  # by which a mark expires
        marks = [Transaction(last.writer, last.number, now_ms)] if last else None
        properties, rows = CommitProperties({OWN: str(last or "")}, app_transactions=marks), change.rows
        version = self.table.version()
        cleans_up = version % CLEANUP_INTERVAL == 0
        hooks = PostCommitHookProperties(cleanup_expired_logs=None if cleans_up else False)
        options: dict[str, Any] = {"commit_properties": properties, "post_commithook_properties": hooks}
        with self._committing():
            if change.keys is not None:
                self._merge(rows, change.keys, options)
                rows = rows.slice(0, 0)
            if change.keys is None or self.table.version() == version:  # a merge that changes nothing commits no mark
                mode: Any = "overwrite" if change.truncates else "append"
                write_deltalake(self.table, rows, mode=mode, **options)
        self.committed = self.identity(), self.table.version()
        if os.path.exists(f"{self.name.removeprefix('file://')}/_DELTA_LOG"):
            self.written_files = self.table.file_uris()

    def _merge(self, rows: Any, keys: Any, options: dict[str, Any]) -> None:
        gone = keys.filter(compute.invert(has_keys(keys, rows.select(keys.column_names).cast(keys.schema))))
        parts = [each.append_column(DELETED, arrow.repeat(each is gone, len(each))) for each in (rows, gone)]
        same_key = " AND ".join([f"old.{name} = new.{name}" for name in map(_quoted, keys.column_names)])
        values, is_gone = {name: f"new.{name}" for name in map(_quoted, rows.column_names)}, f"new.{_quoted(DELETED)}"
        source = arrow.concat_tables(parts, promote_options="default")
        source = in_schema(source, arrow.schema([field.with_nullable(True) for field in source.schema]))
        # Unless the source is streamed, its least and greatest keys spare the merge most files.
        merge = self.table.merge(source, same_key, "new", "old", streamed_exec=False, **options)
        merge.when_matched_delete(is_gone).when_matched_update(values).when_not_matched_insert(values, f"NOT {is_gone}")
        merge.execute()

    @contextmanager
    def _committing(self) -> Iterator[None]:
        version = self.table.version()
        try:
            yield
        except CommitFailedError:
            if self.load() and self.table.version() == version:  # so no other commit is the reason
                raise
            raise Conflict from None
        self.marks = {}
        self._sync(range(version + 1, self.table.version() + 1))

    def _sync(self, versions: Iterable[int]) -> None:
        """Sync the files that these commits have added to a local table."""
        root = local_path(self.name)
        if root is None:
            return
        log = f"{root}/_delta_log"
        paths = [f"{log}/_last_checkpoint"]
        for version in versions:
            added = [action["add"]["path"] for action in self._read_actions(version) if "add" in action]
            paths += [f"{root}/{unquote(path)}" for path in added]
            paths += [f"{log}/{version:020}.json", f"{log}/{version:020}.checkpoint.parquet"]
        sync_table_files(root, paths)

    def close(self) -> None:
        pass


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
