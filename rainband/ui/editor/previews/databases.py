"""Asks a database for the columns, the exact types and the key of a table, and for its first rows."""

from __future__ import annotations

import re
import warnings
from contextlib import closing
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

import sqlalchemy
from sqlalchemy import types
from sqlalchemy.dialects import postgresql

from rainband.connectors.addresses import Server
from rainband.connectors.database.connection import engine_of
from rainband.connectors.database.mysql_connection import MySqlAddress
from rainband.connectors.database.source import check_file
from rainband.connectors.mysql.source.catalog import ColumnType, describe
from rainband.errors import UsageError
from rainband.sql.connectors import gives_changes
from rainband.sql.plan import Table
from rainband.sql.types import TIMESTAMPTZ
from rainband.ui.editor.records import SAMPLE_ROWS

DIGITS_MAX = 38
SCALE, SCALE_MAX = 9, 20  # which leaves 18 digits before the point
TABLES_NAMED_MAX = 12
# The first that fits counts, because some are subclasses of later ones.
SQL_TYPES: dict[type, str] = {
    types.Boolean: "BOOLEAN", types.SmallInteger: "SMALLINT", types.BigInteger: "BIGINT", types.Integer: "INTEGER",
    types.Float: "DOUBLE", types.Date: "DATE", types.Uuid: "UUID", types.JSON: "JSON", types.LargeBinary: "BLOB",
    types.String: "VARCHAR",
}  # fmt: skip
MYSQL_TYPES = {
    **dict.fromkeys(("tinyint", "smallint", "mediumint", "int", "year"), "INTEGER"), "bigint": "BIGINT",
    "bit": "UBIGINT", "float": "DOUBLE", "double": "DOUBLE", "date": "DATE", "datetime": "TIMESTAMP",
    "timestamp": TIMESTAMPTZ, "time": "INTERVAL", "set": "VARCHAR[]", "json": "JSON", "vector": "FLOAT[]",
    "uuid": "UUID", "inet4": "VARCHAR", "inet6": "VARCHAR",
}  # fmt: skip


@dataclass
class Described:
    """`types` has "" for a column whose values must show its type."""

    rows: list[dict[str, Any]]
    types: dict[str, str]
    key: list[str] = field(default_factory=list)


def described(table: Table, url: str) -> Described:
    """Changes nothing there. Raises UsageError, or the error of the database."""
    if table.connector == "mysql-changes":
        return _mysql_table(table, url)
    engine = engine_of(table.name, url, makes_folder=False)
    try:
        check_file(engine.url)
        with engine.connect() as connection:  # which rolls back
            return _query(connection, table.options["query"]) if "query" in table.options else _table(connection, table)
    finally:
        engine.dispose()


def _first_rows(connection: Any, source: Any, *names: str) -> Any:
    columns: list[Any] = [sqlalchemy.column(name) for name in names] or [sqlalchemy.text("*")]
    return connection.execute(sqlalchemy.select(*columns).select_from(source).limit(SAMPLE_ROWS))


def _query(connection: Any, query: str) -> Described:
    """Drivers describe the columns of a result in their own ways, but all give the digits of a decimal."""
    query = query.rstrip("; \t\r\n") + "\n"  # it may end in a comment
    result = _first_rows(connection, sqlalchemy.text(f"({query}) AS sampled".replace(":", r"\:")))
    digits = {column[0]: column[4:6] for column in result.cursor.description}
    rows = [dict(row) for row in result.mappings()]
    decimals = {name: _decimal(*digits[name]) or kind for name, kind in _decimals_in(rows).items()}
    return Described(rows, {name: decimals.get(name, "") for name in digits if rows})


def _table(connection: Any, table: Table) -> Described:
    prefix, _, name = str(table.options.get("table", table.name)).rpartition(".")
    schema, catalog = table.options.get("schema") or prefix or None, sqlalchemy.inspect(connection)
    if not catalog.has_table(name, schema):
        names = sorted(catalog.get_table_names(schema))
        listed = ", ".join([*names[:TABLES_NAMED_MAX], *["..."] * (len(names) > TABLES_NAMED_MAX)])
        fix = f"Enter one of {listed}" if len(names) > 1 else f"Its only table is {listed}" if names else "Create it"
        raise UsageError(f"the database has no table {name}", fix)
    with warnings.catch_warnings(action="ignore"):  # about types that SQLAlchemy does not know
        columns = catalog.get_columns(name, schema)
    key = catalog.get_pk_constraint(name, schema)["constrained_columns"]
    if gives_changes(table):
        from rainband.connectors.postgres.catalog import Catalog  # it imports psycopg

        # The log has no generated columns, and may name rows by another index than the primary key.
        columns = [column for column in columns if "computed" not in column]
        key = Catalog(connection.connection.driver_connection, exact=False).key(catalog.get_table_oid(name, schema))
    declared = {one["name"]: _sql_type(one["type"], connection.dialect.name) for one in columns}
    # Only these need values. The driver may fail on those of others, such as the time 'infinity'.
    untyped, source = [name for name, kind in declared.items() if not kind], sqlalchemy.table(name, schema=schema)
    rows = [dict(row) for row in _first_rows(connection, source, *untyped).mappings()] if untyped else []
    decimals = _decimals_in(rows)
    return Described(rows, {name: kind or decimals.get(name, "") for name, kind in declared.items()}, list(key))


def _mysql_table(table: Table, url: str) -> Described:
    """Connects as the spout does, and gives the types of the values that it emits."""
    address = MySqlAddress(table.name, url, "", table.options.get("tls"))
    name = str(table.options.get("table", table.name))
    with closing(address.connect(Server(address, url))) as connection:
        mysql_table = describe(connection, name)
    if mysql_table is None:
        raise UsageError(f"the database has no table {name}", "Create it, or correct its name")
    return Described([], {column: _mysql_type(kind) for column, kind in mysql_table.columns.items()}, mysql_table.key)


def _mysql_type(column: ColumnType) -> str:
    if column.kind == "decimal":
        return _decimal(*map(int, re.findall(r"\d+", column.text)[:2])) or "VARCHAR"
    if column.kind in ("int", "bigint") and "unsigned" in column.text:
        return "BIGINT" if column.kind == "int" else "UBIGINT"
    return MYSQL_TYPES.get(column.kind, "BLOB" if column.charset == "binary" else "VARCHAR")


def _decimals_in(rows: list[dict[str, Any]]) -> dict[str, str]:
    """For columns that declare no scale: a type that rounds none of these values."""
    scales: dict[str, int] = {}
    for name, value in [pair for row in rows for pair in row.items() if isinstance(pair[1], Decimal)]:
        scales[name] = max(scales.get(name, SCALE), -value.as_tuple().exponent if value.is_finite() else 0)
    return {name: _decimal(DIGITS_MAX, scale) if scale <= SCALE_MAX else "VARCHAR" for name, scale in scales.items()}


def _sql_type(kind: Any, dialect: str) -> str:
    if isinstance(kind, types.ARRAY):
        return (item := _sql_type(kind.item_type, dialect)) and f"{item}[]"
    if isinstance(kind, types.DateTime):
        return TIMESTAMPTZ if kind.timezone else "TIMESTAMP"
    if isinstance(kind, types.Integer) and (dialect == "sqlite" or getattr(kind, "unsigned", False)):
        return "UBIGINT" if dialect != "sqlite" and isinstance(kind, types.BigInteger) else "BIGINT"
    if isinstance(kind, types.Numeric) and not isinstance(kind, types.Float):
        return _decimal(kind.precision, kind.scale or 0)
    known = next((name for own, name in SQL_TYPES.items() if isinstance(kind, own)), "")
    if known or dialect != "postgresql":
        return known
    if isinstance(kind, postgresql.DOMAIN):
        return _sql_type(kind.data_type, dialect)
    if isinstance(kind, types.Time) and not kind.timezone:
        return "TIME"
    return "INTERVAL" if isinstance(kind, postgresql.INTERVAL) else "VARCHAR"  # all others arrive as text


def _decimal(precision: int | None, scale: int | None) -> str:
    fits = precision is not None and scale is not None and 0 <= scale <= precision <= DIGITS_MAX
    return f"DECIMAL({precision},{scale})" if fits else ""
