"""Lets a key that is stored as JSON text find its row, if the table has it in another spelling than the normal one."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import sqlalchemy as sql
from sqlalchemy import Connection

from rainband.connectors.database.sink.changes import Change
from rainband.connectors.database.sink.columns import TextColumn
from rainband.connectors.database.sink.database import Table
from rainband.sinks.keys import CONTAINERS, key_json, normalize_key
from rainband.sinks.refused_rows import VALUE_ERRORS

KEYS_MAX = 900  # in one query, which is within SQLite's limit on parameters


def find_own_spellings(table: Table, change: Change) -> dict[str, dict[int, str]]:
    """Return the JSON of each key that is not in its normal form, by column and then by row."""
    spellings: dict[str, dict[int, str]] = {}
    for name in table.key:
        has_containers = any(issubclass(kind, CONTAINERS) for kind in change.types.get(name, ()))
        if has_containers and isinstance(table.columns.get(name), TextColumn):
            for index, value in enumerate(change.columns[name]):
                if text := _spell_unless_normal(value):
                    spellings.setdefault(name, {})[index] = text
    return spellings


def _spell_unless_normal(value: object) -> str | None:
    with suppress(*VALUE_ERRORS):  # its column rejects such a key, and says why
        if isinstance(value, CONTAINERS) and (normal := normalize_key(value)) is not value:
            text = key_json(value)
            return None if text == key_json(normal) else text
    return None


def keep_stored_spellings(connection: Connection, table: Table, change: Change, columns: dict[str, list[Any]]) -> None:
    """Replace the normal spelling of a key in `columns` with its own, wherever the table already has that."""
    rows = sql.table(table.name, schema=table.schema)
    for name, spellings in find_own_spellings(table, change).items():
        key: Any = sql.column(name)
        texts = list(set(spellings.values()))
        stored: set[str] = set()
        for start in range(0, len(texts), KEYS_MAX):
            query = sql.select(key).distinct().select_from(rows).where(key.in_(texts[start : start + KEYS_MAX]))
            stored.update(connection.execute(query).scalars())
        for index, text in spellings.items():
            if text in stored:
                columns[name][index] = text
