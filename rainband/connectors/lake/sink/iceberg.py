"""A table of Iceberg, through PyIceberg.

The marks are a property of the table, which outlives the expiry of snapshots. Each commit also adds a snapshot, and the
catalog takes it only if no other has been added. PyIceberg would then try again without looking at the marks, and write
a batch twice. So this module commits by itself, for which it needs private names of one minor version.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import reduce
from typing import Any
from uuid import uuid4

import msgspec
import pyarrow as arrow
from pyarrow import compute
from pyiceberg import expressions, transforms
from pyiceberg.exceptions import CommitFailedException, NoSuchNamespaceError, NoSuchTableError
from pyiceberg.io import pyarrow as pyiceberg_arrow
from pyiceberg.io.pyarrow import ArrowScan, PyArrowFileIO, _dataframe_to_data_files, schema_to_pyarrow
from pyiceberg.schema import index_by_id
from pyiceberg.table.snapshots import Operation
from pyiceberg.table.update import AssertTableUUID
from pyiceberg.types import BooleanType, TimeType

from rainband import Batch, UsageError
from rainband.connectors.files.sink.folders import ArrowFolder, Folder, folder_at
from rainband.connectors.lake.arguments import qualify
from rainband.connectors.lake.iceberg_catalog import count_of, open_catalog_of
from rainband.connectors.lake.sink.iceberg_checks import check_files, check_metadata, takes_names
from rainband.connectors.lake.sink.iceberg_compaction import FILES_STEP, small_files
from rainband.connectors.lake.sink.iceberg_snapshots import (
    Marks,
    Rewrite,
    SnapshotTransaction,
    has_lost_rows,
    order_of,
    rows_of,
)
from rainband.connectors.lake.sink.rows import bounds_of, has_keys, in_schema
from rainband.connectors.lake.sink.sinks import Partition
from rainband.connectors.lake.sink.syncing import sync_table_files
from rainband.connectors.lake.sink.table import FOLDER, Change, Conflict, Unwritable
from rainband.core.storage.filesystems import local_path

MARKS = "rainband.marks"
METRICS = "write.metadata.metrics."
WRITERS_MAX = 1000
FOR_SPARK = "rainband.readable-by-spark"  # a property of the tables that need no repair of their types
VECTORIZED = "read.parquet.vectorization.enabled"
METADATA_COLUMNS = {"_deleted", "_file", "_partition", "_pos", "_spec_id", "_row_id", "_last_updated_sequence_number"}
PROPERTIES = {
    FOR_SPARK: "true",
    # Without these, each commit would make the next one slower, and leave a copy of all metadata.
    "commit.manifest-merge.enabled": "true",
    "write.metadata.delete-after-commit.enabled": "true",
    "write.metadata.previous-versions-max": "20",
}


def _with_old_pages(options_of: Callable[[Any], dict[str, Any]]) -> Callable[[Any], dict[str, Any]]:
    """Newer versions of pyarrow write pages of version 2, whose booleans Spark's vectorized reader cannot decode."""
    return lambda properties: options_of(properties) | {"data_page_version": "1.0"}


pyiceberg_arrow._get_parquet_writer_kwargs = _with_old_pages(pyiceberg_arrow._get_parquet_writer_kwargs)


class IcebergTable:
    """See LakeTable. Rewritten rows are collected in files of `file_bytes` in memory.

    Its `types` lack times of day, because Spark cannot read a table that has them.
    """

    types = (
        *map(arrow.type_for_alias, ("bool", "int32", "int64", "float", "double", "string", "binary", "date32")),
        arrow.uuid(),
    )
    written_files: Sequence[str] = ()
    null_partitions: tuple[str, ...] = ()
    grows_in_maps = True

    def __init__(
        self, name: str, catalog: str, settings: Mapping[str, str], partitions: Sequence[Partition], file_bytes: int
    ) -> None:
        self.name = qualify(name)
        self.partitions = partitions
        self.file_bytes = file_bytes
        self.catalog = open_catalog_of(self.name, catalog, settings)
        self.table: Any = None
        self.marks = Marks()
        self.renames: tuple[object, dict[int, list[str]]] = None, {}  # for one version of the schema
        self.checked: object = None  # what `check` has accepted last
        self.fewest_files = 0  # the lowest file count since the last search for small files

    def load(self) -> bool:
        try:
            self._use(self.catalog.load_table(self.name))
        except NoSuchTableError, NoSuchNamespaceError:
            return False
        except Exception as error:  # its class depends on the catalog
            if unknown := re.search(r"Unsupported field type: (\S+)", str(error)):
                problem = f"the table '{self.name}' has the type {unknown[1]}, which PyIceberg cannot write"
                raise Unwritable(problem, "Write to a table with format-version 1 or 2") from None
            raise
        return True

    def _use(self, table: Any) -> None:
        self.table = table
        self.marks = msgspec.json.decode(table.properties.get(MARKS, "{}"), type=Marks)

    def check(self, upserts: bool, truncates: bool = False) -> None:
        table = self.table
        options = {name: value for name, value in table.properties.items() if name.startswith("write.")}
        definition = self.identity(), table.format_version, table.schema(), table.spec(), options, upserts
        is_new = definition != self.checked
        if is_new:
            check_metadata(self.name, table.metadata)
        equality_deletes = count_of(table.current_snapshot(), "total-equality-deletes")
        if (upserts and is_new) or ((upserts or truncates) and equality_deletes):
            check_files(self.name, table)
        self.checked = definition

    def takes_names(self, fields: Sequence[Any]) -> bool:
        return takes_names(fields)

    def repair(self) -> list[str]:
        # These are not renamed, because queries of other engines may depend on them.
        reserved = [
            f"Spark cannot read the column '{column.name}' of '{self.name}', because Iceberg reserves that name. "
            "Rename the column in the table, and the sink will keep filling it"
            for column in self.table.schema().fields
            if column.name in METADATA_COLUMNS
        ]
        return [*self._repair_names(), *self._repair_types(), *reserved]

    def _repair_types(self) -> list[str]:
        """Release 0.3.0 may have written booleans that only Spark's slower reader decodes, and times of day."""
        if FOR_SPARK in self.table.properties:
            return []
        fields, changes = index_by_id(self.table.schema()).values(), {FOR_SPARK: "true"}
        notices = [
            f"Spark cannot read '{self.name}', because '{field.name}' is a time of day. A new table stores it as text"
            for field in fields
            if field.field_type == TimeType()
        ]
        if VECTORIZED not in self.table.properties and any(field.field_type == BooleanType() for field in fields):
            changes[VECTORIZED] = "false"
            notices.append(
                f"'{self.name}' now has the property {VECTORIZED} set to false, so that Spark can read its booleans. "
                "You can remove that after all its files have been rewritten"
            )
        try:
            self.table.transaction().set_properties(changes).commit_transaction()
        except CommitFailedException:
            raise Conflict from None
        self._use(self.table)
        self._sync_metadata()
        return notices

    def _repair_names(self) -> list[str]:
        """Release 0.3.0 added columns whose names differ only in case. Rows still find a column by its former name."""
        schema, notices = self.table.schema(), []
        paths = {number: schema.find_column_name(number) for number in sorted(index_by_id(schema))}
        taken, seen = {path.lower() for path in paths.values()}, set()
        for number, path in paths.items():
            if path.lower() in seen:
                name = schema.find_field(number).name
                suffix = next(f"_{n}" for n in itertools.count(2) if f"{path}_{n}".lower() not in taken)
                self._alter(self.table.update_schema().rename_column(path, name + suffix))
                notices.append(
                    f"The column '{path}' of '{self.name}' is now called '{path}{suffix}', because Spark cannot read "
                    "a table with names that differ only in case"
                )
                return notices + self._repair_names()
            seen.add(path.lower())
        return notices

    def create(self, schema: Any, properties: Mapping[str, str]) -> None:
        with suppress(Exception):  # it may exist although this user cannot create it. If not, the next call says so
            self.catalog.create_namespace_if_not_exists(self.name.rpartition(".")[0])
        try:
            draft = self._draft(schema, {**PROPERTIES, **properties})
            check_metadata(self.name, draft)
            self.catalog.create_table(
                self.name, draft.schema(), partition_spec=draft.spec(), properties={**PROPERTIES, **properties}
            )
        except ValueError as error:
            problem = f"the table '{self.name}' cannot be created: {error}"
            if "cannot transform" in str(error):
                raise UsageError(
                    problem, "Specify the type of that field with of=, such as datetime for text in ISO 8601"
                ) from None
            raise UsageError(problem, "Check warehouse and partition_by") from None
        self.load()
        self._sync_metadata()

    def _draft(self, schema: Any, properties: dict[str, str]) -> Any:
        """Return the metadata of a new table. It is staged in memory, because Glue and S3 Tables cannot stage it."""
        from pyiceberg.catalog.memory import InMemoryCatalog  # which takes long to import

        with InMemoryCatalog("drafts") as catalog:
            creation = catalog.create_table_transaction("drafts.draft", schema, "file:///draft", properties=properties)
            with creation.update_spec() as spec:
                for column, transform, width in self.partitions:
                    spec.add_field(column, transforms.parse_transform(f"{transform}[{width}]" if width else transform))
            return creation.table_metadata

    def add_columns(self, schema: Any) -> None:
        self._alter(self.table.update_schema().union_by_name(schema))

    def _alter(self, update: Any) -> None:
        try:
            update.commit()
        except CommitFailedException:
            raise Conflict from None
        self._use(self.table)

    def identity(self) -> str:
        return str(self.table.metadata.table_uuid)

    def schema(self) -> Any:
        return schema_to_pyarrow(self.table.schema(), include_field_ids=False)

    def schema_with_ids(self) -> Any:
        return schema_to_pyarrow(self.table.schema())

    def former_names(self) -> Mapping[int, Sequence[str]]:
        version = self.identity(), self.table.metadata.current_schema_id
        if self.renames[0] != version:
            current, former = index_by_id(self.table.schema()), dict[int, list[str]]()
            for schema in reversed(self.table.metadata.schemas):
                for number, field in index_by_id(schema).items():
                    if number in current and field.name != current[number].name:
                        former.setdefault(number, []).append(field.name)
            self.renames = version, former
        return self.renames[1]

    def properties(self) -> Mapping[str, str]:
        return dict(self.table.properties)

    def partition_columns(self) -> dict[str, int | None]:
        return {
            self.table.schema().find_column_name(field.source_id): getattr(field.transform, "width", None)
            for field in self.table.spec().fields
            if isinstance(field.transform, transforms.IdentityTransform | transforms.TruncateTransform)
        }

    def folder(self) -> Folder:
        files = PyArrowFileIO(self.table.io.properties)
        url = f"{self.table.location().rstrip('/')}/{FOLDER}{self.identity()}"
        scheme, host, path = files.parse_location(url, files.properties)
        if scheme in ("file", "hdfs", "viewfs"):  # there a file must be renamed to appear at once
            return folder_at(path if scheme == "file" else url)
        return ArrowFolder(files.fs_by_scheme(scheme, host), f"{path}/")

    def mark(self, writer: str) -> int:
        return self.marks.writers.get(writer, -1)

    def was_rolled_back(self) -> bool:
        return has_lost_rows(self.table.metadata, self.marks)

    def scan(self, keys: Any = None) -> Iterator[Any]:
        for task in self._files(keys):
            yield from self._read(task, self.table.schema())

    def _files(self, keys: Any) -> list[Any]:
        """The files whose statistics allow for these keys."""
        limits: list[Any] = [expressions.AlwaysTrue()]
        for name, (least, greatest) in ({} if keys is None else bounds_of(keys)).items():
            limits += [expressions.GreaterThanOrEqual(name, least), expressions.LessThanOrEqual(name, greatest)]
        return list(self.table.scan(reduce(expressions.And, limits)).plan_files())

    def _read(self, task: Any, columns: Any) -> Iterator[Any]:
        schema = schema_to_pyarrow(columns, include_field_ids=False)
        scan = ArrowScan(self.table.metadata, self.table.io, columns, expressions.AlwaysTrue())
        return (in_schema(arrow.Table.from_batches([batch]), schema) for batch in scan.to_record_batches([task]))

    def commit(self, change: Change, last: Batch | None) -> None:
        """After another writer's commit, the same new files are offered again, if they replace the same old ones."""

        def basis() -> object:
            table = self.table
            return table.metadata.table_uuid, table.spec(), table.schema(), last and self.mark(last.writer)

        seen: dict[object, bool] = {}
        before, replaced = basis(), self._replaced(change, seen)
        merged = self._files_to_merge(replaced) if change.keys is not None else []
        files = self._write(change, replaced + merged)
        self.written_files = [file.file_path for file in files]
        while True:
            with suppress(CommitFailedException):
                self._offer(files, [task.file for task in replaced + merged], last)
                if merged:  # only now, so that a merge is tried again after a conflict
                    self.fewest_files = self._count_files()
                return
            head = self.table.current_snapshot()
            if not self.load() or (last and self.mark(last.writer) >= last.number):
                raise Conflict  # it may be this commit, whose answer was lost, so its files must stay
            if basis() != before or {*map(_version_of, self._replaced(change, seen))} != {*map(_version_of, replaced)}:
                break
            if merged and not {*map(_version_of, merged)} <= {*map(_version_of, self._files(None))}:
                break
            if self.table.current_snapshot() == head:  # no other snapshot is the reason, so count this try
                break
        if last:
            for file in files:
                self.table.io.delete(file.file_path)
        raise Conflict

    def _replaced(self, change: Change, seen: dict[object, bool]) -> list[Any]:
        if change.keys is None:
            return self._files(None) if change.truncates else []
        tasks, columns = self._files(change.keys), self.table.schema().select(*change.keys.column_names)
        for task in tasks:
            if _version_of(task) not in seen:
                found = (compute.any(has_keys(rows, change.keys)).as_py() for rows in self._read(task, columns))
                seen[_version_of(task)] = any(found)
        return [task for task in tasks if seen[_version_of(task)]]

    def _count_files(self) -> int:
        return count_of(self.table.current_snapshot(), "total-data-files")

    def _files_to_merge(self, replaced: list[Any]) -> list[Any]:
        """Finding them reads all manifests, so it is done only after the table has gained several files."""
        count = self._count_files()
        self.fewest_files = min(self.fewest_files, count)
        if count < self.fewest_files + FILES_STEP:
            return []
        rewritten = {*map(_version_of, replaced)}
        others = [task for task in self._files(None) if _version_of(task) not in rewritten]
        small = small_files(others, self.table.spec().spec_id, self.file_bytes)
        if not small:
            self.fewest_files = count
        return small

    def _write(self, change: Change, replaced: list[Any]) -> list[Any]:
        """The rows that stay share their files with the new ones, so that upserts do not leave ever smaller files."""
        files: list[Any] = []
        parts: list[Any] = []

        def flush() -> None:
            if any(map(len, parts)):
                files.extend(self._files_of(arrow.concat_tables(parts)))
            parts.clear()

        old = (rows for task in replaced if not change.truncates for rows in self._read(task, self.table.schema()))
        staying = (rows.filter(compute.invert(has_keys(rows, change.keys))) for rows in old)
        for rows in itertools.chain(staying, [change.rows]):
            if sum([part.nbytes for part in parts]) >= self.file_bytes:
                flush()
            parts.append(rows)
        flush()
        return files

    def _files_of(self, rows: Any) -> list[Any]:
        metadata = self.table.metadata
        try:
            return list(_dataframe_to_data_files(metadata, rows, self.table.io, uuid4()))
        except UnicodeEncodeError:  # PyIceberg shortens the greatest text by raising a character, even to a surrogate
            properties = {name: value for name, value in metadata.properties.items() if not name.startswith(METRICS)}
            metadata = metadata.model_copy(update={"properties": properties | {f"{METRICS}default": "counts"}})
            return list(_dataframe_to_data_files(metadata, rows, self.table.io, uuid4()))

    def _offer(self, added: list[Any], deleted: list[Any], last: Batch | None) -> None:
        transaction = SnapshotTransaction(self.table)
        if deleted:
            update = Rewrite(Operation.OVERWRITE, transaction, self.table.io)
        else:
            update = transaction._append_snapshot_producer({})
        with update:
            for file in deleted:
                update.delete_data_file(file)
            for file in added:
                update.append_data_file(file)
        writers = dict(self.marks.writers)
        if last:
            writers.pop(last.writer, None)
            writers[last.writer] = last.number
        snapshot = transaction.new_snapshot
        newest = dict(list(writers.items())[-WRITERS_MAX:])
        marks = Marks(newest, snapshot.snapshot_id, order_of(snapshot), rows_of(snapshot))
        transaction.set_properties({MARKS: msgspec.json.encode(marks).decode()})
        same_table = AssertTableUUID(uuid=self.table.metadata.table_uuid)
        self._sync_snapshot(snapshot, added)
        self.table._do_commit(transaction._updates, (*transaction._requirements, same_table))
        self._use(self.table)
        self._sync_metadata()

    def _sync_snapshot(self, snapshot: Any, added: list[Any]) -> None:
        """Sync the new files of a local table, before its catalog refers to them."""
        if local_path(snapshot.manifest_list) is None:
            return
        manifests = snapshot.manifests(self.table.io)
        urls = [each.manifest_path for each in manifests if each.added_snapshot_id == snapshot.snapshot_id]
        urls += [file.file_path for file in added]
        sync_table_files(self.table.location(), [*urls, snapshot.manifest_list])

    def _sync_metadata(self) -> None:
        sync_table_files(self.table.location(), [self.table.metadata_location])

    def close(self) -> None:
        self.catalog.close()


def _version_of(task: Any) -> object:
    """It changes with the rows of a file, which other engines delete by further files."""
    return task.file.file_path, frozenset([file.file_path for file in task.delete_files])
