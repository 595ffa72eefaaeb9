"""Turns a batch into the changes that a table needs. Of the rows of one key, only the newest is needed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Any

from msgspec import UNSET, UnsetType

from rainband import Tuple
from rainband.connectors.database.sink.columns import Column, Kind
from rainband.formats.plain import Columns, runs_of, stored_rows
from rainband.messaging.codec.columns import columns_at, types_of
from rainband.sinks.keys import key_json, normalize_key
from rainband.sinks.table_sink import Deletions
from rainband.topology.rows.table_rows import TableRows, list_values

Row = tuple[Any, ...]
LIMITS = ("precision", "scale", "unsigned")  # the attributes of a type that decide which numbers fit


class Change:
    """Rows to store or keys to delete: the fields `names` of `rows`, by column. To delete no keys is to delete all."""

    def __init__(
        self, fields: Sequence[str], rows: list[Row] | TableRows, names: Sequence[str], *, deletes: bool = False
    ) -> None:
        if isinstance(rows, TableRows):
            columns = [list_values(rows.arrays[name]) for name in names]
        else:
            columns = columns_at(rows, list(map(fields.index, names)))
        self.columns: Columns = dict(zip(names, columns, strict=True))
        self.types = {name: types_of(values) for name, values in self.columns.items()}
        self.deletes = deletes
        self.truncates = deletes and not rows
        self.converted: dict[tuple[object, ...], list[Any]] = {}

    def stored(self, column: Column) -> list[Any]:
        """The values for a column. Numbers are kept, because their column's width is checked by converting them."""
        values, types = self.columns[column.name], self.types[column.name]
        if column.kind not in (Kind.INTEGER, Kind.DECIMAL):
            return column.stored(values, types)
        key = column.name, type(column), *[getattr(column.sql_type, name, None) for name in LIMITS]
        if key not in self.converted:
            self.converted[key] = column.stored(values, types)
        return self.converted[key]


def changes_of(
    tups: Sequence[Tuple], key: Sequence[str], delete_if: Mapping[str, object], truncate_if: Mapping[str, object]
) -> list[Change]:
    """The changes in the order in which to make them."""
    if isinstance(tups, TableRows) and not (key or delete_if or truncate_if):
        return [Change(tups.source.fields, tups, tups.source.fields)]
    changes: list[Change] = []
    if truncate_if:
        truncates, tups = Deletions(delete_if, truncate_if).after_truncation(tups)
        if truncates:
            changes.append(Change(key, [], key, deletes=True))
    for run in runs_of(tups):
        fields, rows = run[0].fields, stored_rows(run)
        found = list(_changes(fields, rows, key, delete_if))
        if not any(UnsetType in types for change in found for types in change.types.values()):
            changes += found
            continue
        # A field that is UNSET leaves its column alone, so older rows count, too.
        for given, part in groupby(rows, lambda row: [at for at, value in enumerate(row) if value is not UNSET]):
            kept = [at for at, name in enumerate(fields) if at in given or name in key]
            shorter = [tuple([row[at] for at in kept]) for row in part]
            changes += _changes([fields[at] for at in kept], shorter, key, delete_if)
    return changes


def _changes(
    fields: Sequence[str], rows: list[Row], key: Sequence[str], delete_if: Mapping[str, object]
) -> Iterator[Change]:
    if key:
        rows = _newest(rows, [fields.index(name) for name in key])
    if delete_if and delete_if.keys() <= set(fields):
        mark_of, mark = itemgetter(*map(fields.index, delete_if)), itemgetter(*delete_if)(delete_if)
        if deleted := [row for row in rows if mark_of(row) == mark]:
            yield Change(fields, deleted, key, deletes=True)
            rows = [row for row in rows if mark_of(row) != mark]
    if rows:
        yield Change(fields, rows, [name for name in fields if name not in delete_if])


def _newest(rows: list[Row], positions: list[int]) -> list[Row]:
    key_of = itemgetter(*positions)
    try:
        return list(dict(zip(map(key_of, rows), rows, strict=True)).values())
    except TypeError:  # a list or a dict as key
        return list({key_json(normalize_key(key_of(row))): row for row in rows}.values())
