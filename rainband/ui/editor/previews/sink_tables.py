"""Compares the columns that a sink writes with those of the table that its database already has."""

from __future__ import annotations

import warnings
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import sqlalchemy

from rainband.connectors.database.connection import engine_of
from rainband.sql.plan import Table
from rainband.ui.editor.records import TableConflict


class Existing(NamedTuple):
    """A table's columns, those `unfilled` by the database, and the `required` ones among these. It may not exist."""

    columns: tuple[str, ...] = ()
    unfilled: tuple[str, ...] = ()
    required: tuple[str, ...] = ()
    has_rows: bool = False


def find_conflict(table: Table, url: str, written: Collection[str]) -> TableConflict | None:
    """Return how an existing table differs, if it does. Changes nothing. Raises the database's errors."""
    prefix, _, name = str(table.options.get("table", table.name)).rpartition(".")
    existing = _read_columns(table.name, url, name, table.options.get("schema") or prefix or None)
    added = [column for column in written if column not in existing.columns]
    unwritten = [column for column in existing.unfilled if column not in written]
    if not existing.columns or not (added or unwritten):
        return None
    facts = [f"it lacks {', '.join(added)}"] * bool(added)
    facts += [f"this flow does not write its {', '.join(unwritten)}"] * bool(unwritten)
    # Some databases ignore the case of names.
    ours, theirs, required = [set(map(str.lower, names)) for names in (written, existing.columns, existing.required)]
    return TableConflict(
        message=f"the table {name} already exists with other columns: {', and '.join(facts)}",
        fix=f"If it belongs to another flow, enter a new name under Table in the form of {table.name}",
        stops_any_sink=bool(ours - theirs and required - ours),
        stops_new_sink=existing.has_rows and ours.isdisjoint(theirs),
    )


def _read_columns(owner: str, url: str, name: str, schema: str | None) -> Existing:
    engine = engine_of(owner, url, makes_folder=False)
    try:
        if engine.name == "sqlite" and not Path(engine.url.database or "").is_file():  # connecting would create it
            return Existing()
        with engine.connect() as connection, warnings.catch_warnings(action="ignore"):  # about unknown types
            catalog = sqlalchemy.inspect(connection)
            if not catalog.has_table(name, schema):
                return Existing()
            columns = catalog.get_columns(name, schema)
            key = catalog.get_pk_constraint(name, schema)["constrained_columns"]
            has_rows = False
            with suppress(sqlalchemy.exc.DBAPIError):  # the sink's user may be allowed only to write
                first = sqlalchemy.select(1).select_from(sqlalchemy.table(name, schema=schema)).limit(1)
                has_rows = connection.execute(first).first() is not None
    finally:
        engine.dispose()
    fillers = ("default", "autoincrement", "identity", "computed")
    unfilled = [column for column in columns if not any(map(column.get, fillers))]
    return Existing(
        columns=tuple([column["name"] for column in columns]),
        unfilled=tuple([column["name"] for column in unfilled]),
        required=tuple([column["name"] for column in unfilled if column["name"] in key or not column["nullable"]]),
        has_rows=has_rows,
    )
