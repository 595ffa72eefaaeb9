"""Compares the columns that a sink writes with those of the table that its database already has."""

from __future__ import annotations

import warnings
from collections.abc import Collection
from pathlib import Path

import sqlalchemy

from rainband.connectors.database.connection import engine_of
from rainband.sql.plan import Table


def describe_other_columns(table: Table, url: str, written: Collection[str]) -> str:
    """Return a warning if the table exists with other columns, or ''. Changes nothing. Raises the database's errors."""
    prefix, _, name = str(table.options.get("table", table.name)).rpartition(".")
    existing = _read_columns(table.name, url, name, table.options.get("schema") or prefix or None)
    added = [column for column in written if column not in existing]
    unwritten = [column for column, is_filled in existing.items() if column not in written and not is_filled]
    if not existing or not (added or unwritten):
        return ""
    facts = [f"it lacks {', '.join(added)}"] * bool(added)
    facts += [f"this flow does not write its {', '.join(unwritten)}"] * bool(unwritten)
    return (
        f"the table {name} already exists with other columns: {', and '.join(facts)}. "
        f"If it belongs to another flow, enter a new name under Table in the form of {table.name}"
    )


def _read_columns(owner: str, url: str, name: str, schema: str | None) -> dict[str, bool]:
    """Return whether the database fills each column by itself. There are none if the table does not exist."""
    engine = engine_of(owner, url, makes_folder=False)
    try:
        if engine.name == "sqlite" and not Path(engine.url.database or "").is_file():  # connecting would create it
            return {}
        with engine.connect() as connection, warnings.catch_warnings(action="ignore"):  # about unknown types
            catalog = sqlalchemy.inspect(connection)
            columns = catalog.get_columns(name, schema) if catalog.has_table(name, schema) else []
    finally:
        engine.dispose()
    fillers = ("default", "autoincrement", "identity", "computed")
    return {column["name"]: any(map(column.get, fillers)) for column in columns}
