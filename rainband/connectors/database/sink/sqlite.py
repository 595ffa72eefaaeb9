"""A table in SQLite, whose columns take any value, but turn text into a number if they are declared for numbers."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import date, datetime
from decimal import Decimal
from typing import Any, ClassVar

import msgspec
import sqlalchemy as sql
from sqlalchemy import Connection

from rainband import UsageError
from rainband.connectors.database.sink import columns as kinds
from rainband.connectors.database.sink.columns import Column, Kind, decimal_of
from rainband.connectors.database.sink.database import OWN, Table
from rainband.formats.plain import Columns, plain
from rainband.formats.schema.exactness import have_digits

PARAMETERS = 4096  # in one statement
CACHE_KB = 32 * 1024
FLOAT_DIGITS = 15  # that a float always keeps


def _number(value: Any) -> object:
    """Columns for integers and for decimals both hold integers of 64 bits and floats."""
    exact = decimal_of(value)
    if not exact.is_infinite():
        kinds.check_finite(exact)  # NaN would become NULL
    if type(value) is float:
        return value
    if -(2**63) <= exact < 2**63 and exact == int(exact):
        return int(exact)
    if abs(exact) >= 2**53 and exact.is_finite():
        raise ValueError("it is too large")
    if decimal_of(float(exact)) != exact:
        raise ValueError(kinds.ROUNDED)
    return float(exact)


class SqliteInteger(kinds.IntegerColumn):
    def convert(self, value: Any) -> object:
        return _number(value)


class SqliteDecimal(kinds.DecimalColumn):
    """Also every column with an unknown type, such as UUID or STRING. So what is no number stays text."""

    native = None

    def convert_all(self, values: list[Any], types: set[type]) -> list[Any] | None:
        if types != {Decimal}:
            return None
        array = msgspec.json.encode(values)
        if not any(have_digits(array, FLOAT_DIGITS - places, places) for places in (2, 4, 8, 12)):
            return None
        numbers = msgspec.json.decode(array.replace(b'"', b""), type=list[float | None])
        return [int(number) if number is not None and number.is_integer() else number for number in numbers]

    def convert(self, value: Any) -> object:
        try:
            decimal_of(value)
        except ValueError:
            return value if type(value) is bytes else Column.convert(self, value)
        return _number(value)


class SqliteFloat(kinds.FloatColumn):
    def convert(self, value: Any) -> object:
        return value if type(value) is float and math.isinf(value) else super().convert(value)


class SqliteText(kinds.TextColumn):
    length = math.inf


class SqliteUntyped(SqliteText):
    kind = None

    def simplified(self, value: object) -> object:
        return plain(value) if isinstance(value, (int, float, bytes)) else super().simplified(value)

    def convert(self, value: Any) -> object:
        return value if type(value) in (bool, int, float, bytes) and value == value else super().convert(value)


class SqliteTimestamp(kinds.TimestampColumn):
    """Text as SQLAlchemy writes it: 2026-01-02 03:04:05.000000."""

    def stored(self, values: list[Any], types: set[type]) -> list[Any]:
        moments: list[datetime | None] = super().stored(values, types)
        texts = msgspec.json.decode(msgspec.json.encode(moments).replace(b"T", b" ").replace(b"Z", b""))
        return [text if text is None or "." in text else text + ".000000" for text in texts]


class SqliteDate(kinds.DateColumn):
    native = None

    def convert_all(self, values: list[Any], types: set[type]) -> list[Any] | None:
        return msgspec.to_builtins(values) if types == {date} else None

    def convert(self, value: Any) -> Any:
        return super().convert(value).isoformat()


class SqliteTable(Table):
    TYPES: ClassVar = Table.TYPES | {Kind.DECIMAL: sql.Numeric()}
    COLUMNS: ClassVar = Table.COLUMNS | {
        sql.Integer: SqliteInteger, sql.Numeric: SqliteDecimal, sql.Float: SqliteFloat, sql.String: SqliteText,
        sql.DateTime: SqliteTimestamp, sql.Date: SqliteDate, object: SqliteUntyped,
    }  # fmt: skip
    verb = "INSERT"

    def definition(self, types: Mapping[str, Any]) -> sql.Table:
        table = super().definition(types)
        table.append_constraint(sql.CheckConstraint("1", name=OWN))  # SQLite has no comments on tables
        return table

    def current_version(self, connection: Connection) -> list[str]:
        """The statements that have made the table, then its indexes and triggers."""
        query = f"SELECT sql FROM {self.quote(self.schema or 'main')}.sqlite_master WHERE tbl_name = ? COLLATE NOCASE"
        found = connection.exec_driver_sql(f"{query} AND sql IS NOT NULL ORDER BY type != 'table'", (self.name,))
        return list(found.scalars())

    def reflect(self, connection: Connection) -> None:
        super().reflect(connection)
        statements = self.current_version(connection)
        self.is_own = f"CONSTRAINT {OWN} " in statements[0]
        # To undo a failed statement, SQLite writes each page to a second journal, but the writer rolls back anyway.
        # OR FAIL saves that. It would override what the table or its triggers say about conflicts.
        has_rules = re.search(r"\b(CONFLICT|TRIGGER|VIRTUAL)\b", " ".join(statements), re.IGNORECASE)
        self.verb = "INSERT" if has_rules else "INSERT OR FAIL"
        query = """SELECT json_group_array(part.name) FROM pragma_index_list(?) AS list,
            pragma_index_info(list.name) AS part WHERE list."unique" AND NOT list.partial GROUP BY list.name"""
        indexes = connection.exec_driver_sql(query, (self.name,)).scalars()
        self.unique = [set(msgspec.json.decode(names)) for names in indexes]
        primary = set(sql.inspect(connection).get_pk_constraint(self.name, self.schema)["constrained_columns"])
        if primary not in self.unique:  # an INTEGER PRIMARY KEY has no index, and numbers the rows by itself
            self.unique.append(primary)
            self.required -= primary

    def may_fill_required(self, connection: Connection) -> bool:
        """Whether a row may lack a required column.

        That takes a trigger that diverts it, since SQLite's cannot change it.
        """
        query = "SELECT 1 FROM sqlite_master WHERE type = 'trigger' AND tbl_name = ? COLLATE NOCASE"
        return connection.exec_driver_sql(query, (self.name,)).first() is not None

    @contextmanager
    def locked(self, connection: Connection) -> Iterator[None]:
        # With foreign keys switched on, DROP TABLE would delete the rows that refer to this table.
        enforced = connection.exec_driver_sql("PRAGMA foreign_keys").scalar()
        connection.exec_driver_sql("PRAGMA foreign_keys = 0")
        try:
            connection.exec_driver_sql("BEGIN IMMEDIATE")
            yield
        finally:
            connection.rollback()
            connection.exec_driver_sql(f"PRAGMA foreign_keys = {enforced}")

    def widen(self, connection: Connection, old: Column, new: Column) -> None:
        """SQLite cannot change a column, so make the table again, with all that users have added to it."""
        create, *additions = self.current_version(connection)
        declared = rf"(?<=[\s(]){re.escape(self.declaration(old))}(?!\w)"
        create, found = re.subn(declared, lambda _: self.declaration(new), create, count=1, flags=re.IGNORECASE)
        if not found:
            raise UsageError(f"cannot widen the column '{old.name}' of '{self.name}'", "Specify its type with of=")
        values = {name: self.quote(name) for name in self.columns}
        if new.kind is Kind.TEXT:  # SQLite itself would print only 15 digits of a float
            connection.connection.create_function("exact_text", 1, new.stored_value)
            values[old.name] = f"exact_text({values[old.name]})"
        for statement in (
            f"CREATE TEMP TABLE rainband_rows AS SELECT * FROM {self.quoted}",
            f"DROP TABLE {self.quoted}",
            create,
            f"INSERT INTO {self.quoted} ({self.listed(values)}) SELECT {', '.join(values.values())} FROM rainband_rows",
            "DROP TABLE rainband_rows",
            *additions,
        ):
            connection.exec_driver_sql(statement)

    def begin(self, connection: Connection, *, by_halves: bool) -> None:
        """With the default cache of 2 MB, a large batch writes the same pages again and again."""
        connection.exec_driver_sql(f"PRAGMA cache_size = -{CACHE_KB}")

    def insert(self, connection: Connection, columns: Columns, on_conflict: str = "") -> None:
        """Many rows in each statement, because the driver gives up the GIL for each, and must wait to get it back."""
        width = len(columns)
        flat: list[object] = [None] * sum(map(len, columns.values()))
        for at, values in enumerate(columns.values()):
            flat[at::width] = values
        start, row = f"{self.verb} INTO {self.quoted} ({self.listed(columns)}) VALUES", f"({','.join('?' * width)})"
        most = PARAMETERS if (self.dialect.server_version_info or ()) >= (3, 32) else 999
        done = 0
        while done < len(flat):
            # A power of two, so that the driver has to compile and keep only a few different statements.
            rows = 1 << max(1, min(most, len(flat) - done) // width).bit_length() - 1
            parameters = tuple(flat[done : done + rows * width])
            connection.exec_driver_sql(f"{start} {','.join([row] * rows)} {on_conflict}", parameters)
            done += len(parameters)
