"""Keeps the columns of a table that a sink has created fit for its rows."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any, NamedTuple

import pyarrow as arrow
from msgspec import UNSET

from rainband import FailTuple, Tuple, UsageError
from rainband.formats import text_of
from rainband.formats.plain import Columns
from rainband.sinks.lake.columns import (
    as_spelled,
    check_case,
    chosen_types,
    grown,
    has_unknown_keys,
    id_of,
    names_by_id,
    renamed,
    trimmed,
)
from rainband.sinks.lake.table import CREATED, UNTYPED, LakeTable
from rainband.sinks.table_sink import Deletions


class Rules(NamedTuple):
    """The arguments of the sink that say how rows are written."""

    key: tuple[str, ...]
    partition_by: tuple[str, ...]
    times: tuple[str, ...]  # those of `partition_by` that are divided by a unit of time
    of: type | None
    deletions: Deletions
    commit_bytes: int


class Shaper:
    """`notify` takes notices for the user, which may repeat."""

    def __init__(self, table: LakeTable, rules: Rules, notify: Callable[[str], None]) -> None:
        self.table = table
        self.rules = rules
        self.notify = notify

    def first_schema(self, tups: Sequence[Tuple], columns: Columns) -> tuple[Any, dict[str, str]]:
        """The columns and the properties of a new table."""
        rules = self.rules
        check_case((), columns, self.table.name)
        types = self._chosen(columns)
        if untyped := [name for name in rules.key if types.get(name) is None]:
            raise FailTuple(f"the key '{untyped[0]}' is None", tups=tups)
        needed = types if all(kind is None for kind in types.values()) else rules.partition_by
        untyped = [name for name in needed if types.get(name) is None]
        for name in untyped:
            types[name] = arrow.timestamp("us", "UTC") if name in rules.times else arrow.string()
        schema = arrow.schema({name: kind for name, kind in types.items() if kind is not None})
        return schema, {UNTYPED: json.dumps(untyped)} if untyped else {}

    def schema_for(self, columns: Columns) -> Any:
        """The table's schema, with the names that these columns use."""
        schema, former = self.table.schema_with_ids(), self.table.former_names()
        return arrow.schema(as_spelled(list(schema), columns, former)) if former else schema

    def misfits(self, columns: Columns, schema: Any) -> Columns:
        """Those for which the table lacks a column or a field. Raises UsageError for a column that cannot be added."""
        types = dict(zip(schema.names, schema.types, strict=True))
        unknown = [name for name in columns if name not in types]
        check_case(self.table.schema().names, unknown, self.table.name)
        if CREATED in self.table.properties():
            return {name: own for name, own in columns.items() if name in unknown or has_unknown_keys(own, types[name])}
        if unknown:
            problem = f"the table '{self.table.name}' has no column '{unknown[0]}'"
            raise UsageError(problem, "Add it, or emit no such field")
        return {}

    def additions(self, misfits: Columns, schema: Any) -> list[Any]:
        """The new columns, and those that gain fields, under their names in the table."""
        new = self._chosen({name: values for name, values in misfits.items() if name not in schema.names})
        fields = [arrow.field(name, kind) for name, kind in new.items() if kind is not None]
        nested = [field for field in schema if field.name in misfits]
        stated = self._chosen({field.name: [None] for field in nested})
        current = names_by_id(self.table.schema_with_ids())
        for field in nested:
            kind = grown(field.type, misfits[field.name], stated[field.name], self.table)
            if kind != field.type:
                fields.append(renamed(field.with_type(kind), lambda each: current.get(id_of(each) or 0, each.name)))
        return fields

    def add_columns(self, columns: Columns) -> None:
        """Raises Conflict."""
        schema = self.schema_for(columns)
        if fields := self.additions(self.misfits(columns, schema), schema):
            self.table.add_columns(arrow.schema(fields))

    def fitted(self, columns: Columns, schema: Any, misfits: Collection[str]) -> Columns:
        """Without the empty values that have no place yet, and with text for the columns that began without a type."""
        fitted = dict(columns)
        for name in columns.keys() & misfits:
            kind = schema.field(name).type if name in schema.names else None
            on_loss = partial(self._report_empty_values, name)
            fitted[name] = [trimmed(value, kind, on_loss) for value in columns[name]]
        for name in columns.keys() & json.loads(self.table.properties().get(UNTYPED, "[]")):
            if name in schema.names and not arrow.types.is_timestamp(schema.field(name).type):
                fitted[name] = [self._as_text(name, value) for value in columns[name]]
        return fitted

    def _chosen(self, columns: Columns) -> dict[str, Any]:
        return chosen_types(columns, self.rules.of, self.rules.key, self.table)

    def _report_empty_values(self, name: str) -> None:
        self.notify(
            f"Empty lists or dicts in the field '{name}' are stored as null in '{self.table.name}', until a value "
            "shows their type. To keep them, state the type with of="
        )

    def _as_text(self, name: str, value: Any) -> Any:
        if value is None or value is UNSET or type(value) is str:
            return value
        self.notify(
            f"The column '{name}' of '{self.table.name}' stores its values as text, because the table was created "
            "from rows that had only None there. For another type, create the table with of="
        )
        return text_of(value)
