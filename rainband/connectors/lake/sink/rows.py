"""Converts a batch to the rows that are staged, and staged rows to the change of one commit.

With a key, staged rows also have the column DELETED, and for each field with UNSET values a column that says where.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any
from urllib.parse import quote

import pyarrow as arrow
from msgspec import UNSET, UnsetType
from pyarrow import compute

from rainband import Tuple, UsageError
from rainband.connectors.files.sink.partition_folders import NAME_BYTES_MAX
from rainband.connectors.lake.sink.columns import case_clash, id_of, names_by_id, renamed
from rainband.connectors.lake.sink.table import Change, LakeTable
from rainband.formats.arrow.columns import array_of, cast_exactly
from rainband.formats.plain import Columns
from rainband.messaging.codec.columns import types_of
from rainband.sinks.arrow_tables import values_by_field
from rainband.sinks.refused_rows import encode_batch
from rainband.sinks.table_sink import Deletions
from rainband.topology.rows.table_rows import TableRows, list_values

DELETED = "rainband.deleted"
UNSET_IN = "rainband.unset."
DROPPED = "rainband.dropped."
AT = "at"


def columns_to_stage(tups: Sequence[Tuple], key: Sequence[str], deletions: Deletions) -> Columns:
    """With a key, a field that a row lacks keeps its value."""
    return values_by_field(tups, deletions.delete_if, UNSET if key else None)


def staged_rows(
    tups: Sequence[Tuple],
    columns_of: Callable[[Sequence[Tuple]], Columns],
    schema: Any,
    table: LakeTable,
    key: Sequence[str],
    rule: Deletions,
) -> Any:
    """Raises FailTuple with all rows that the table would change or refuse, because a commit cannot refuse any.

    `schema` is the table's, with the names that these tuples use.
    """
    spelling = dict(zip(table.schema().names, schema.names, strict=True))
    in_folders = {spelling.get(name): length for name, length in table.partition_columns().items()}
    for name in key:
        if name not in schema.names or arrow.types.is_nested(schema.field(name).type):
            raise UsageError(f"the key '{name}' is not a simple column of the table '{table.name}'", "Correct the key")

    def encode(some: Sequence[Tuple]) -> Any:
        columns = columns_of(some)
        deleted = rule.deleted(some)
        deletions = sum(deleted) if rule.delete_if else 0
        arrays = {DELETED: arrow.array(deleted, arrow.bool_())} if key else {}
        for name in columns.keys() - schema.names:
            stored = [value for value, is_deleted in zip(columns[name], deleted, strict=True) if not is_deleted]
            _check_without_column(name, stored, spelling.keys(), is_upsert=bool(key))
        for field in schema:
            name = field.name
            if name not in columns and field.nullable:
                continue
            values = columns.get(name) or [None] * len(some)
            if deletions and name not in key:
                values = [None if is_deleted else value for value, is_deleted in zip(values, deleted, strict=True)]
            array = arrays[name] = array_of(values, field.with_nullable(True))
            if name in key and (array.null_count or _has_nan(array)):
                raise ValueError(f"the key '{name}' is None or NaN")
            is_unset = array.null_count > deletions and key and UnsetType in types_of(values)
            if array.null_count > deletions and not field.nullable:
                raise ValueError(f"the column '{name}' needs a value, but it is {'UNSET' if is_unset else 'None'}")
            if is_unset:
                arrays[UNSET_IN + name] = arrow.array([value is UNSET for value in values])
            if name in in_folders:
                _check_partitions(name, array, in_folders[name], table.null_partitions)
        arrays = arrays or {schema.names[0]: arrow.nulls(len(some), schema.types[0])}
        own = {field.name: field.with_nullable(True) for field in schema}  # with their ids
        fields = [own[name] if name in own else arrow.field(name, array.type) for name, array in arrays.items()]
        return arrow.table(list(arrays.values()), schema=arrow.schema(fields))

    return encode_batch(tups, encode)


def adopt_table(rows: TableRows, table: LakeTable, fit: Callable[[Columns], Columns]) -> Any:
    """Return what `staged_rows` would for rows without a key. `fit` prepares the values that need a conversion.

    Raises ValueError if the table needs a change, or if any row may be refused.
    """
    schema = table.schema_with_ids()
    required = {field.name for field in schema if not field.nullable}
    if table.former_names() or not required <= rows.arrays.keys() <= set(schema.names):
        raise ValueError("the table has other columns")
    in_folders = table.partition_columns()
    fields = [field.with_nullable(True) for field in schema if field.name in rows.arrays]
    arrays = []
    for field in fields:
        name = field.name
        array = cast_exactly(rows.arrays[name], field.type)
        if array is None:
            array = array_of(fit({name: list_values(rows.arrays[name])})[name], field)
        if name in required and array.null_count:
            raise ValueError(f"the column '{name}' needs a value")
        if name in in_folders:
            _check_partitions(name, array, in_folders[name], table.null_partitions)
        arrays.append(array)
    return arrow.table(arrays, schema=arrow.schema(fields))


def _check_without_column(name: str, values: list[Any], columns: Iterable[str], is_upsert: bool) -> None:
    """A field that has only None so far needs no column. Raises ValueError if anything would be lost."""
    has_value = bool(types_of(values) - {UnsetType})
    clears_column = is_upsert and any(value is None for value in values)
    if (has_value or clears_column) and (clash := case_clash(name, columns)):
        raise ValueError(clash)
    if has_value:
        raise ValueError(f"the table cannot have a column for the field {name!r:.80}. Rename it, or convert its value")


def _has_nan(array: Any) -> bool:
    return bool(arrow.types.is_floating(array.type) and compute.any(compute.is_nan(array)).as_py())


def _check_partitions(name: str, array: Any, length: int | None, read_as_null: Sequence[str]) -> None:
    if array.type == arrow.uuid():
        return
    for value in array.drop_null().unique().to_pylist():
        if type(value) in (float, bytes) or value in read_as_null:
            raise ValueError(f"field '{name}': {value!r:.80} would not be read back from a partition name")
        if len(quote(name, safe="")) + len(quote(str(value)[:length], safe="")) >= NAME_BYTES_MAX:
            raise ValueError(f"the value of '{name}' is too long for a folder name")


def with_current_names(rows: Any, key: Sequence[str], table: LakeTable, has_ids: bool) -> tuple[Any, list[str]]:
    """Staged rows and their key, as if they had been committed before any column was renamed or dropped."""
    schema = table.schema_with_ids()
    current = names_by_id(schema)
    if not current:
        return rows, list(key)
    if has_ids:
        fields = [renamed(field, lambda each: _current_name(each, current)) for field in rows.schema]
    else:  # an earlier release has staged them
        top, former = {id_of(field) for field in schema}, table.former_names()
        now = {old: current[number] for number in former if number in top for old in former[number]}
        now |= {name: name for name in schema.names}
        fields = [field.with_name(now.get(field.name, field.name)) for field in rows.schema]
    names = dict(zip(rows.column_names, [field.name for field in fields], strict=True))
    columns = {}
    for field, column in zip(fields, rows.columns, strict=True):
        name = field.name
        if name.startswith(UNSET_IN):
            name = UNSET_IN + names[name.removeprefix(UNSET_IN)]
        if DROPPED not in name:
            columns[name] = arrow.chunked_array([chunk.view(field.type) for chunk in column.chunks], field.type)
    if lost := [name for name in key if names[name] not in columns]:
        raise UsageError(f"staged rows have the key '{lost[0]}', whose column was dropped")
    return arrow.table(columns or {schema.names[0]: arrow.nulls(len(rows))}), [names[name] for name in key]


def _current_name(field: Any, current: dict[int, str]) -> str:
    number = id_of(field)
    return str(field.name) if number is None else current.get(number, f"{DROPPED}{number}")


def change_of(
    staged: Sequence[Any], schema: Any, key: Sequence[str], truncates: bool, scan: Callable[[Any], Iterable[Any]]
) -> Change:
    """What consecutive batches come to. Only the first may truncate. `scan` finds the values that rows leave unset."""
    if not key:
        return Change(in_schema(arrow.concat_tables([_in_columns(rows, schema) for rows in staged]), schema))
    rows = arrow.concat_tables([_in_columns(each, schema) for each in staged])
    deleted = _joined([each[DELETED] for each in staged])
    unset = {
        name: _joined([_unset(each, name) for each in staged])
        for name in schema.names
        if any(name not in each.column_names or UNSET_IN + name in each.column_names for each in staged)
    }
    if unset and not truncates:
        wanted = rows.select(key)
        found = [in_schema(old.filter(has_keys(old, wanted)), rows.schema) for old in scan(wanted)]
        no = arrow.repeat(False, sum(map(len, found)))
        rows, deleted = arrow.concat_tables([*found, rows]), _joined([no, deleted])
        unset = {name: _joined([no, where]) for name, where in unset.items()}
    # For each key, the place of its last row, and for each column that of the last row which sets it.
    at = arrow.arange(0, len(rows))
    places = {AT: at} | {f"in {name}": compute.if_else(where, None, at) for name, where in unset.items()}
    keys = _keys_of(rows, key)
    last = (
        arrow.table(keys | places).group_by(list(keys), use_threads=False).aggregate([(each, "max") for each in places])
    )
    kept = last.filter(compute.invert(deleted.take(last[f"{AT}_max"])))
    columns = [rows[name].take(kept[f"in {name}_max" if name in unset else f"{AT}_max"]) for name in schema.names]
    changed = None if truncates else rows.select(key).take(last[f"{AT}_max"])
    return Change(arrow.table(columns, schema=schema), changed, truncates)


def in_schema(rows: Any, schema: Any) -> Any:
    """Casts only the columns of another type, because any cast fails for a null struct that has required fields."""
    return arrow.table(rows.select(schema.names).columns, schema=schema)


def _in_columns(rows: Any, schema: Any) -> Any:
    """The table may have changed since the rows were staged."""
    for name in rows.column_names:
        if name not in schema.names and name != DELETED and not name.startswith(UNSET_IN):
            raise UsageError(f"staged rows have the column '{name}', which the table no longer has")
    return arrow.table(
        {
            name: rows[name].cast(kind) if name in rows.column_names else arrow.nulls(len(rows), kind)
            for name, kind in zip(schema.names, schema.types, strict=True)
        }
    )


def _unset(rows: Any, name: str) -> Any:
    if name not in rows.column_names:
        return compute.invert(rows[DELETED])
    return rows[UNSET_IN + name] if UNSET_IN + name in rows.column_names else arrow.repeat(False, len(rows))


def _joined(flags: list[Any]) -> Any:
    return arrow.chunked_array([chunk for each in flags for chunk in getattr(each, "chunks", [each])], arrow.bool_())


def has_keys(rows: Any, keys: Any) -> Any:
    """For each row, whether `keys` has its values in those columns."""
    at, key = arrow.arange(0, len(rows)), keys.column_names
    own, wanted = _keys_of(rows.select(key).cast(keys.schema), key), arrow.table(_keys_of(keys, key))
    found = arrow.table(own | {AT: at}).join(wanted, list(own), join_type="left semi", use_threads=False)
    return compute.is_in(at, found[AT].combine_chunks())


def _keys_of(rows: Any, key: Sequence[str]) -> dict[str, Any]:
    return {str(number): _comparable(rows[name]) for number, name in enumerate(key)}


def _comparable(column: Any) -> Any:
    """Arrow groups by bits, in which -0.0 is not 0.0, and not by extension types such as UUID."""
    if isinstance(column.type, arrow.BaseExtensionType):
        return column.cast(column.type.storage_type)
    return compute.add(column, arrow.scalar(0, column.type)) if arrow.types.is_floating(column.type) else column


def bounds_of(keys: Any) -> dict[str, tuple[Any, Any]]:
    """The least and the greatest value of those columns by which files can be skipped."""
    kinds = (arrow.types.is_integer, arrow.types.is_string, arrow.types.is_large_string, arrow.types.is_date)
    usable = [field.name for field in keys.schema if len(keys) and any(is_kind(field.type) for is_kind in kinds)]
    return {name: tuple(compute.min_max(keys[name]).as_py().values()) for name in usable}
