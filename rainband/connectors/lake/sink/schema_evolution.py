"""Keeps the columns of a table that a sink has created fit for its rows."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any, NamedTuple

import pyarrow as arrow
from msgspec import UNSET

from rainband import FailTuple, Tuple, UsageError
from rainband.connectors.lake.sink.columns import (
    as_spelled,
    case_clash,
    chosen_types,
    grown,
    has_unknown_keys,
    id_of,
    names_by_id,
    new_fields,
    renamed,
    trimmed,
    with_zones,
)
from rainband.connectors.lake.sink.lost_types import describe_lost_types
from rainband.connectors.lake.sink.rows import DELETED, UNSET_IN
from rainband.connectors.lake.sink.table import CREATED, UNTYPED, LakeTable, is_field_name
from rainband.formats import text_of
from rainband.formats.plain import Columns
from rainband.formats.script_types import script_types_of
from rainband.sinks.table_sink import Deletions

ZONELESS = re.compile(r"TIMESTAMP(?! WITH)|DATE")  # in a type of a script


class Rules(NamedTuple):
    """The arguments of the sink that say how rows are written."""

    key: tuple[str, ...]
    partition_by: tuple[str, ...]
    times: tuple[str, ...]  # those of `partition_by` that are divided by a unit of time
    of: type | None
    deletions: Deletions
    commit_bytes: int
    has_lake_source: bool  # its rows come from a table, whose types a new one is expected to get


class Shaper:
    """`notify` takes notices for the user, which may repeat."""

    def __init__(self, table: LakeTable, rules: Rules, notify: Callable[[str], None]) -> None:
        self.table = table
        self.rules = rules
        self.notify = notify

    def first_schema(self, tups: Sequence[Tuple], columns: Columns) -> tuple[Any, dict[str, str]]:
        """The columns and the properties of a new table."""
        rules = self.rules
        types = self._chosen(columns)
        if untyped := [name for name in rules.key if types.get(name) is None]:
            raise FailTuple(f"the key '{untyped[0]}' is None", tups=tups)
        needed = types if all(kind is None for kind in types.values()) else rules.partition_by
        untyped = [name for name in needed if types.get(name) is None]
        for name in untyped:
            types[name] = arrow.timestamp("us", "UTC") if name in rules.times else arrow.string()
        fields = self._new_columns([], types, columns)
        if not fields:
            raise FailTuple("none of its fields has a valid column name", tups=tups)
        self._report_lost_types(fields, columns)
        return arrow.schema(fields), {UNTYPED: json.dumps(untyped)} if untyped else {}

    def schema_for(self, columns: Columns) -> Any:
        """The table's schema, with the names that these columns use."""
        schema, former = self.table.schema_with_ids(), self.table.former_names()
        return arrow.schema(as_spelled(list(schema), columns, former)) if former else schema

    def misfits(self, columns: Columns, schema: Any) -> Columns:
        """Those for which the table lacks a column or a field. Raises UsageError for a column that cannot be added."""
        types = dict(zip(schema.names, schema.types, strict=True))
        unknown = [name for name in columns if name not in types]
        if CREATED in self.table.properties():
            return {name: own for name, own in columns.items() if name in unknown or has_unknown_keys(own, types[name])}
        # The user cannot add a second spelling of a column, so rows that use one are refused later.
        if missing := [name for name in unknown if not case_clash(name, types)]:
            problem = f"the table '{self.table.name}' has no column '{missing[0]}'"
            raise UsageError(problem, "Add it, or do not emit that field")
        return {}

    def additions(self, misfits: Columns, schema: Any) -> list[Any]:
        """The new columns, and those that gain fields, under their names in the table."""
        columns = {field.name: field for field in self.table.schema()}
        fields = []
        nested = [field for field in schema if field.name in misfits]
        stated = self._chosen({field.name: [None] for field in nested})
        current = names_by_id(self.table.schema_with_ids())
        for field in nested:
            kind = grown(field.type, misfits[field.name], stated.get(field.name), self.table)
            if kind == field.type:
                continue
            wider = renamed(field.with_type(kind), lambda each: current.get(id_of(each) or 0, each.name))
            widened = columns | {wider.name: wider}
            if self.table.takes_names(list(widened.values())):
                columns = widened
                fields.append(wider)
        new = self._chosen({name: values for name, values in misfits.items() if name not in schema.names})
        return fields + self._new_columns(list(columns.values()), new, misfits)

    def _new_columns(self, known: list[Any], types: dict[str, Any], columns: Columns) -> list[Any]:
        """If names clash, the one that the sink's options use wins, or else the one that most rows have."""

        def rank(name: str) -> tuple[bool, int]:
            is_needed = name in self.rules.key or name in self.rules.partition_by
            return is_needed, sum([value is not None and value is not UNSET for value in columns.get(name, ())])

        ranked = {name: types[name] for name in sorted(types, key=rank, reverse=True)}
        fields = {field.name: field for field in new_fields(known, ranked, self.table)}
        return [fields[name] for name in types if name in fields]

    def add_columns(self, columns: Columns) -> None:
        """Raises Conflict."""
        schema = self.schema_for(columns)
        if fields := self.additions(self.misfits(columns, schema), schema):
            self.table.add_columns(arrow.schema(fields))
            self._report_lost_types(fields, columns)

    def _report_lost_types(self, fields: Sequence[Any], columns: Columns) -> None:
        if self.rules.has_lake_source:
            for notice in describe_lost_types(fields, columns, self.rules.of, self.table):
                self.notify(notice)

    def report_case_clashes(self, columns: Columns, schema: Any) -> None:
        """They often come from a deploy, so the user should not have to find them among the dead letters."""
        unknown = columns.keys() - schema.names
        if not unknown:
            return
        existing = self.table.schema().names
        for name in unknown:
            if clash := case_clash(name, existing):
                self.notify(f"Rows that set '{name}' are not written to '{self.table.name}', because {clash}")

    def fitted(self, columns: Columns, schema: Any, misfits: Collection[str]) -> Columns:
        """Without the empty values that have no place yet, and with text for the columns that began without a type.

        A script's times get the zone UTC where the table needs one.
        """
        fitted = dict(columns)
        for name in columns.keys() & misfits:
            kind = schema.field(name).type if name in schema.names else None
            on_loss = partial(self._report_empty_values, name)
            fitted[name] = [trimmed(value, kind, on_loss) for value in columns[name]]
        for name in columns.keys() & json.loads(self.table.properties().get(UNTYPED, "[]")):
            if name in schema.names and not arrow.types.is_timestamp(schema.field(name).type):
                fitted[name] = [self._as_text(name, value) for value in columns[name]]
        for name, declared in script_types_of(self.rules.of).items():
            if name in fitted and name in schema.names and ZONELESS.search(declared):
                fitted[name] = with_zones(fitted[name], schema.field(name).type)
        return fitted

    def _chosen(self, columns: Columns) -> dict[str, Any]:
        usable = {
            name: values
            for name, values in columns.items()
            if is_field_name(name) and not name.startswith((DELETED, UNSET_IN))
        }
        return chosen_types(usable, self.rules.of, self.rules.key, self.table)

    def _report_empty_values(self, name: str) -> None:
        self.notify(
            f"Empty lists or dicts in the field '{name}' are stored as null in '{self.table.name}', until a value "
            "shows their type. To keep them, specify the type with of="
        )

    def _as_text(self, name: str, value: Any) -> Any:
        if value is None or value is UNSET or type(value) is str:
            return value
        self.notify(
            f"The column '{name}' of '{self.table.name}' stores its values as text, because the table was created "
            "from rows that had only None there. For another type, create the table with of="
        )
        return text_of(value)
