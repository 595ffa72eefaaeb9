"""Reads the table of a `SqlSink` again, to show it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sql
from sqlalchemy import Engine

from rainband.connectors.database.sink.database import Table


def last_rows(engine: Engine, table: Table, fields: Sequence[str], rows_max: int) -> list[dict[str, Any]]:
    """Those with the highest keys, or else in SQLite the newest. No order may need a scan, for a table may be huge."""
    with engine.connect() as connection:
        inspector = sql.inspect(connection)
        if not inspector.has_table(table.name, table.schema):
            return []
        columns = [column["name"] for column in table.reflected_columns(connection) if column["name"] in fields]
        key = inspector.get_pk_constraint(table.name, table.schema)["constrained_columns"]
        order = key or (["rowid"] if engine.name == "sqlite" else [])
        query: Any = sql.select(*map(sql.column, columns)).select_from(sql.table(table.name, schema=table.schema))
        query = query.order_by(*[sql.column(name).desc() for name in order]).limit(rows_max)
        return [dict(zip(columns, row, strict=True)) for row in connection.execute(query)] if columns else []
