"""One table in any database that SQLAlchemy supports.

SQLAlchemy connects, quotes and reads definitions. Rows go straight to the driver, which is several times faster.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import lru_cache
from itertools import count, islice, repeat
from typing import Any, ClassVar

import sqlalchemy as sql
from sqlalchemy import Connection, Engine

from rainband.connectors.database.sink import columns as kinds
from rainband.connectors.database.sink.columns import Column, Kind
from rainband.formats.plain import Columns, rows_of

# The mark is part of the table, so a table that a user has dropped and made again does not have it.
OWN = "made_by_rainband"


class Table:
    """Works with standard SQL only: it has no upsert, and never alters a table. `read` must come before any change."""

    TYPES: ClassVar[dict[Kind, Any]] = {
        Kind.BOOLEAN: sql.Boolean(), Kind.INTEGER: sql.BigInteger(), Kind.FLOAT: sql.Double(),
        Kind.DECIMAL: sql.Numeric(38, 18), Kind.TEXT: sql.Text(), Kind.BYTES: sql.LargeBinary(), Kind.DATE: sql.Date(),
        Kind.TIMESTAMP: sql.DateTime(timezone=True), Kind.JSON: sql.JSON(),
    }  # fmt: skip
    COLUMNS: ClassVar[dict[type, type[Column]]] = {
        sql.String: kinds.TextColumn, sql.Boolean: kinds.BooleanColumn, sql.Integer: kinds.IntegerColumn,
        sql.Float: kinds.FloatColumn, sql.Numeric: kinds.DecimalColumn, sql.types._Binary: kinds.BytesColumn,
        sql.DateTime: kinds.TimestampColumn, sql.Date: kinds.DateColumn, sql.Time: kinds.TimeColumn,
        sql.JSON: kinds.JsonColumn, object: Column,
    }  # fmt: skip
    LOCKING: ClassVar[str] = ""
    vectors: Mapping[str, int] = {}  # the dimensions of the vector columns to create
    script_types: Mapping[str, str] = {}  # DuckDB's types of the fields, if a SQL script writes the table

    def __init__(self, engine: Engine, name: str, schema: str | None, key: Sequence[str]) -> None:
        self.dialect = engine.dialect
        self.name = name
        self.schema = schema
        self.key = key
        self.quote: Callable[[str], str] = lru_cache(None, typed=True)(engine.dialect.identifier_preparer.quote)
        self.quoted = ".".join(map(self.quote, filter(None, (schema, name))))
        self.columns: dict[str, Column] = {}
        self.required: set[str] = set()  # NOT NULL without a default
        self.unique: list[set[str]] = []
        self.is_own = False
        self.version: object = None
        self.notify: Callable[[str], None] = lambda notice: None  # takes notices for the user, which may repeat

    # Its definition

    def sql_type(self, name: str, kind: Kind, has_zones: bool) -> Any:
        """The type of a new column."""
        return sql.String(255) if kind is Kind.TEXT and name in self.key else self.TYPES[kind]

    def vector_column(self, name: str) -> Column:
        """One of `vectors`, which only PostgreSQL has."""
        raise NotImplementedError

    def column(self, name: str, sql_type: Any) -> Column:
        made = next(self.COLUMNS[base] for base in type(sql_type).__mro__ if base in self.COLUMNS)
        return made(name, sql_type, name in self.key)

    def check_name(self, name: str) -> None:
        """Raise UsageError if the database would shorten or refuse this name of a column."""

    def definition(self, types: Mapping[str, Any]) -> sql.Table:
        columns = [sql.Column(name, types[name], primary_key=name in self.key, autoincrement=False) for name in types]
        return sql.Table(self.name, sql.MetaData(), *columns, schema=self.schema, comment=OWN)

    def add_required_key(self, engine: Engine, definition: sql.Table) -> None:
        """Give a new table without a key a hidden one, if the server demands that."""

    def read(self, connection: Connection) -> None:
        """Read the definition, if its owner or another task has altered it."""
        if not self.columns:
            self.reflect(connection)
        if self.is_own:  # this keeps the columns as they are until the transaction ends
            connection.exec_driver_sql(f"SELECT * FROM {self.quoted} WHERE 1 = 0 {self.LOCKING}").close()
        version = self.current_version(connection)
        if version != self.version:
            self.reflect(connection)
            self.version = version

    def current_version(self, connection: Connection) -> object:
        """Something that changes with the definition. It must need no right but to insert."""
        return None

    def reflected_columns(self, connection: Connection) -> list[Any]:
        return sql.inspect(connection).get_columns(self.name, self.schema)

    def reflect(self, connection: Connection) -> None:
        found = self.reflected_columns(connection)
        self.columns = {each["name"]: self.column(each["name"], each["type"]) for each in found}
        fillers = ("nullable", "default", "autoincrement", "identity", "computed")
        self.required = {each["name"] for each in found if not any(map(each.get, fillers))}

    def may_fill_required(self, connection: Connection) -> bool:
        """Whether an insert may succeed without a `required` column, as with a trigger."""
        return True

    def has_row(self, connection: Connection, name: str, condition: str) -> bool:
        """Whether a value of the column `name`, which is {0} in `condition`, meets it."""
        query = f"SELECT 1 FROM {self.quoted} WHERE {condition.format(self.quote(name))} LIMIT 1"
        return connection.exec_driver_sql(query).scalar() is not None

    def would_round(self, connection: Connection, old: Column, new: Column) -> bool:
        """Whether a wider type would change a value that is stored."""
        to_float = (old.kind, new.kind) == (Kind.INTEGER, Kind.FLOAT)
        return to_float and self.has_row(connection, old.name, f"{{0}} NOT BETWEEN -{2**53} AND {2**53}")

    def declaration(self, column: Column) -> str:
        return f"{self.quote(column.name)} {column.sql_type.compile(self.dialect)}"

    def add(self, connection: Connection, column: Column) -> None:
        connection.exec_driver_sql(f"ALTER TABLE {self.quoted} ADD COLUMN {self.declaration(column)}")

    def locked(self, connection: Connection) -> AbstractContextManager[None]:
        """Keep all other writers out. Only databases that set `is_own` need this and `widen`."""
        raise NotImplementedError

    def widen(self, connection: Connection, old: Column, new: Column) -> None:
        raise NotImplementedError

    # Its rows

    def begin(self, connection: Connection, *, by_halves: bool) -> None:
        """Set up the transaction of a batch."""

    def defer_constraints(self, connection: Connection) -> None:
        """Check them only when the transaction commits, as far as the database can."""

    def is_about_row(self, error: sql.exc.DBAPIError) -> bool:
        return isinstance(error, (sql.exc.DataError, sql.exc.IntegrityError))

    def store(self, connection: Connection, columns: Columns) -> None:
        """Insert rows, or update those whose key exists."""
        if not self.key:
            self.insert(connection, columns)
        # An upsert checks NOT NULL before it looks for the old row, and never finds a key that is NULL.
        elif self.can_upsert(columns) and self.required <= columns.keys() and not self.has_null_key(columns):
            self.upsert(connection, columns)
        else:
            self.store_one_by_one(connection, columns)

    def upsert(self, connection: Connection, columns: Columns) -> None:
        self.insert(connection, columns, self.on_conflict(self.updated(columns)))

    def store_one_by_one(self, connection: Connection, columns: Columns) -> None:
        for row in rows_of(columns):
            if not self.update(connection, row):
                self.insert(connection, {name: [value] for name, value in row.items()})

    def can_upsert(self, names: Collection[str]) -> bool:
        return set(self.key) in self.unique

    def has_null_key(self, columns: Columns) -> bool:
        return any(None in columns[name] for name in self.key)

    def updated(self, names: Collection[str]) -> list[str]:
        """The columns to set. A statement needs at least one."""
        return [name for name in names if name not in self.key] or list(self.key)

    def on_conflict(self, names: Sequence[str]) -> str:
        new = ", ".join([f"{name} = excluded.{name}" for name in map(self.quote, names)])
        return f"ON CONFLICT ({self.listed(self.key)}) DO UPDATE SET {new}"

    def insert(self, connection: Connection, columns: Columns, on_conflict: str = "") -> None:
        marks = ", ".join(islice(self.marks(), len(columns)))
        statement = f"INSERT INTO {self.quoted} ({self.listed(columns)}) VALUES ({marks}) {on_conflict}"
        connection.exec_driver_sql(statement, list(zip(*columns.values(), strict=True)))

    def update(self, connection: Connection, row: Mapping[str, object]) -> bool:
        """Returns whether the key exists."""
        marks, names = self.marks(), self.updated(row)
        new = ", ".join([f"{self.quote(name)} = {next(marks)}" for name in names])
        where, key = self._same_key(row, marks)
        statement = f"UPDATE {self.quoted} SET {new} WHERE {where}"
        return connection.exec_driver_sql(statement, (*[row[name] for name in names], *key)).rowcount > 0

    def delete(self, connection: Connection, keys: Columns) -> None:
        for row in rows_of(keys):
            where, key = self._same_key(row, self.marks())
            connection.exec_driver_sql(f"DELETE FROM {self.quoted} WHERE {where}", tuple(key))

    def _same_key(self, row: Mapping[str, object], marks: Iterator[str]) -> tuple[str, list[object]]:
        tests = [self.quote(name) + (" IS NULL" if row[name] is None else f" = {next(marks)}") for name in self.key]
        return " AND ".join(tests), [row[name] for name in self.key if row[name] is not None]

    def marks(self) -> Iterator[str]:
        """The driver's placeholders for the parameters of one statement."""
        style = self.dialect.paramstyle
        if style in ("qmark", "format", "pyformat"):
            return repeat("?" if style == "qmark" else "%s")
        return map(("${}" if style == "numeric_dollar" else ":{}").format, count(1))

    def listed(self, names: Collection[str]) -> str:
        return ", ".join(map(self.quote, names))
