"""A table in MariaDB or MySQL, whose default types drop cents, fractions of seconds and the case of keys."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import datetime, timedelta
from itertools import chain, islice
from typing import Any, ClassVar

import sqlalchemy as sql
from sqlalchemy import Connection, Engine
from sqlalchemy.dialects import mysql

from rainband import UsageError
from rainband.connectors.database.sink import columns as kinds
from rainband.connectors.database.sink.collations import exact_collation
from rainband.connectors.database.sink.columns import Column, Kind
from rainband.connectors.database.sink.database import OWN, Table
from rainband.formats import text_of
from rainband.formats.plain import EPOCH, Columns

KEY_BYTES_MAX = 3072
NAME_LENGTH_MAX = 64
KEYS_AT_ONCE = 500
ACCESS_DENIED = {1142, 1143}  # to a table, and to a column
# In ANSI mode, SHOW CREATE TABLE leaves the comment out.
COMMENT = sql.text("""SELECT table_comment FROM information_schema.tables
    WHERE table_schema = coalesce(:schema, database()) AND table_name = :name""")
KEY_DEMANDS = """SHOW VARIABLES
    WHERE Variable_name IN ('sql_require_primary_key', 'innodb_force_primary_key') AND Value = 'ON'"""
DURATION = re.compile(r"(2[4-9]|[3-9]\d|\d{3}):(\d\d):([\d.]+)")
CLOCK = re.compile(r"\b(current_(timestamp|date|time)|now|curdate|curtime|sysdate|localtime(stamp)?)\b", re.IGNORECASE)
OTHER_ZONE = """SELECT if(@@global.time_zone = 'SYSTEM', @@system_time_zone, @@global.time_zone) FROM DUAL
    WHERE convert_tz('2026-01-01', '+00:00', @@global.time_zone) <> '2026-01-01'
       OR convert_tz('2026-07-01', '+00:00', @@global.time_zone) <> '2026-07-01'"""
DEFAULTS_IN_UTC = (
    "In '{table}', the default of {columns} is the time in UTC, not in the server's zone {zone}, because the sink "
    "needs UTC for the TIMESTAMP columns. Give each such column the type TIMESTAMP too, or emit its value"
)
USES_IDS = "Each update of '{table}' uses up a value of '{column}'. To avoid that, grant the sink SELECT on the table"
# Errors about a row that drivers do not class as such: a bad time, no default, a bad geometry, no partition, SIGNAL in
# a trigger, out of range, bad JSON, and CHECK in MySQL and in MariaDB.
ROW_ERRORS = {1292, 1364, 1416, 1526, 1644, 1690, 3140, 3819, 4025}

Key = tuple[Any, ...]


class MariaFloat(kinds.FloatColumn):
    single = "FLOAT"


class MariaTinyInteger(kinds.IntegerColumn):
    """What BOOLEAN stands for."""

    kind = Kind.BOOLEAN


class MariaTime(kinds.TimeColumn):
    """Also holds durations."""

    def convert(self, value: Any) -> object:
        if type(value) is str and (parts := DURATION.fullmatch(value)):  # as PostgreSQL spells it
            value = timedelta(hours=int(parts[1]), minutes=int(parts[2]), seconds=float(parts[3]))
        if type(value) is not timedelta:
            return super().convert(value)
        kinds.check_seconds(EPOCH + value, self.sql_type)
        return value


class MariaBits(kinds.IntegerColumn):
    """Drivers read it as bytes."""

    def convert(self, value: Any) -> object:
        return int.from_bytes(value) if type(value) is bytes else super().convert(value)


class MariaYear(kinds.IntegerColumn):
    def takes(self, values: list[Any]) -> bool:
        return False

    def convert(self, value: Any) -> object:
        if (year := super().convert(value)) in range(1, 100):
            raise ValueError("it would be expanded to a four-digit year")
        return year


class MariaEnum(Column):
    """The server takes a number for the place of a member, and ignores case."""

    native = None

    def convert(self, value: Any) -> object:
        return self.member(text_of(value), self.sql_type.enums)

    def member(self, text: str, members: Collection[str]) -> str:
        # The definition shows some characters as ? or with escapes, so only the server can compare those.
        is_shown = text.isdigit() or not re.search(r"[?\\%]", "".join(members))
        if is_shown and text not in members:
            raise ValueError("it is not one of its members")
        return text


class MariaSet(MariaEnum):
    def convert(self, value: Any) -> object:
        items = map(text_of, value) if type(value) is list else filter(None, text_of(value).split(","))
        return ",".join([self.member(item, self.sql_type.values) for item in items])


class RowId(sql.types.UserDefinedType[int]):
    """The type of a generated primary key that `SELECT *` does not show."""

    cache_ok = True

    def get_col_spec(self, **options: Any) -> str:
        return "BIGINT UNSIGNED AUTO_INCREMENT INVISIBLE"


def _has_clock_default(column: Mapping[str, Any]) -> bool:
    """Whether a reflected column has a default that depends on the zone of the session."""
    return not isinstance(column["type"], sql.TIMESTAMP) and bool(CLOCK.search(column.get("default") or ""))


def _as_read(value: object) -> object:
    """A time with a zone is stored in UTC, and comes back without it."""
    return value.replace(tzinfo=None) if isinstance(value, datetime) else value


def _rows_at(columns: Columns, indexes: Sequence[int]) -> Columns:
    return {name: [values[at] for at in indexes] for name, values in columns.items()}


class MariaTable(Table):
    TYPES: ClassVar = Table.TYPES | {
        Kind.DECIMAL: sql.Numeric(65, 30), Kind.BYTES: mysql.LONGBLOB(), Kind.TIMESTAMP: mysql.DATETIME(fsp=6),
    }  # fmt: skip
    COLUMNS: ClassVar = Table.COLUMNS | {
        sql.Float: MariaFloat, mysql.TINYINT: MariaTinyInteger, mysql.BIT: MariaBits, sql.Time: MariaTime,
        mysql.SET: MariaSet, mysql.ENUM: MariaEnum, mysql.YEAR: MariaYear,
    }  # fmt: skip
    LOCKING = "FOR UPDATE"  # a lock for reading could not be raised while another task waits to alter the table
    may_select = True

    def sql_type(self, name: str, kind: Kind, has_zones: bool) -> Any:
        if self.script_types.get(name) == "UBIGINT":
            return mysql.BIGINT(unsigned=True)
        if kind is Kind.BYTES and name in self.key:
            return mysql.VARBINARY(KEY_BYTES_MAX // len(self.key))
        if kind not in (Kind.TEXT, Kind.JSON):
            return self.TYPES[kind]
        if name not in self.key:
            return mysql.LONGTEXT(charset="utf8mb4")
        exact = exact_collation(self.dialect)
        return mysql.VARCHAR(KEY_BYTES_MAX // 4 // len(self.key), charset="utf8mb4", collation=exact)

    def check_name(self, name: str) -> None:
        if len(name) > NAME_LENGTH_MAX:
            problem = f"the field '{name}' is too long for a column, whose name may have {NAME_LENGTH_MAX} characters"
            raise UsageError(problem, "Rename the field")

    def add_required_key(self, engine: Engine, definition: sql.Table) -> None:
        if not self.key:
            with engine.connect() as connection:
                if connection.exec_driver_sql(KEY_DEMANDS).first():
                    definition.append_column(sql.Column("rainband_row_id", RowId(), primary_key=True))

    def reflected_columns(self, connection: Connection) -> list[Any]:
        # SQLAlchemy leaves the escapes in names with special characters.
        names = connection.exec_driver_sql(f"SHOW COLUMNS FROM {self.quoted}").scalars().all()
        return [each | {"name": name} for each, name in zip(super().reflected_columns(connection), names, strict=True)]

    def current_version(self, connection: Connection) -> object:
        definition = connection.exec_driver_sql(f"SHOW CREATE TABLE {self.quoted}").one()[1]
        return re.findall(r"(?m)^(?:  |CREATE ).*", definition)  # without the options, which have the next id

    def reflect(self, connection: Connection) -> None:
        super().reflect(connection)
        self.is_own = OWN in (connection.execute(COMMENT, {"schema": self.schema, "name": self.name}).scalar() or "")
        indexes: dict[str, set[str]] = {}
        for part in connection.exec_driver_sql(f"SHOW INDEX FROM {self.quoted} WHERE NOT Non_unique"):
            # An index on the beginning of a column also finds other keys, so it must not equal the key.
            indexes.setdefault(part.Key_name, set()).add("" if part.Sub_part else part.Column_name)
        self.unique = list(indexes.values())
        self.index_names = {min(columns): name for name, columns in indexes.items() if len(columns) == 1}
        found = self.reflected_columns(connection)
        self.numbered = {each["name"] for each in found if each.get("autoincrement")}
        self.not_null = {each["name"] for each in found if not each["nullable"]}
        self.clock_defaults = [each["name"] for each in found if _has_clock_default(each)]
        self.packet_bytes: int = connection.exec_driver_sql("SELECT @@max_allowed_packet").scalar_one()

    def would_round(self, connection: Connection, old: Column, new: Column) -> bool:
        if (old.kind, new.kind) == (Kind.FLOAT, Kind.DECIMAL):  # 17 digits must fit into DECIMAL(65, 30)
            return self.has_row(connection, old.name, "{0} <> 0 AND abs({0}) NOT BETWEEN 1e-13 AND 1e34")
        return super().would_round(connection, old, new)

    @contextmanager
    def locked(self, connection: Connection) -> Iterator[None]:
        connection.exec_driver_sql("SET lock_wait_timeout = 10")
        connection.exec_driver_sql(f"LOCK TABLES {self.quoted} WRITE")
        try:
            yield
        finally:
            if not connection.invalidated:
                connection.exec_driver_sql("UNLOCK TABLES")

    def widen(self, connection: Connection, old: Column, new: Column) -> None:
        connection.exec_driver_sql(f"ALTER TABLE {self.quoted} MODIFY {self.declaration(new)}")

    def begin(self, connection: Connection, *, by_halves: bool) -> None:
        # Without these, the server cuts what is too long, and takes the key 0 for "the next number".
        connection.exec_driver_sql("SET sql_mode = CONCAT(@@sql_mode, ',STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO')")

    def is_about_row(self, error: sql.exc.DBAPIError) -> bool:
        return super().is_about_row(error) or bool(error.orig and ROW_ERRORS.intersection(error.orig.args[:1]))

    def store(self, connection: Connection, columns: Columns) -> None:
        if self._set_zone(connection, columns):
            self._report_clock_defaults(connection, columns)
        for name, values in columns.items():
            column = self.columns[name]
            if isinstance(column.sql_type, sql.TIMESTAMP) and name in self.not_null and None in values:
                raise ValueError(f"None does not fit the timestamp column '{name}': it would become the current time")
            if column.kind in (Kind.TEXT, Kind.BYTES, Kind.JSON):
                self._check_size(name, max(filter(None, values), key=len, default=""))
        super().store(connection, columns)

    def delete(self, connection: Connection, keys: Columns) -> None:
        self._set_zone(connection, keys)
        super().delete(connection, keys)

    def _set_zone(self, connection: Connection, names: Collection[str]) -> bool:
        """A value for a TIMESTAMP is read in the zone of the session. Returns whether that had to be set."""
        has_timestamps = any(isinstance(self.columns[name].sql_type, sql.TIMESTAMP) for name in names)
        if has_timestamps:
            connection.exec_driver_sql("SET time_zone = '+00:00'")
        return has_timestamps

    def _report_clock_defaults(self, connection: Connection, written: Collection[str]) -> None:
        """Local times would avoid this, but they are ambiguous when the clocks go back."""
        unwritten = [name for name in self.clock_defaults if name not in written]
        if unwritten:
            self.clock_defaults = []  # once is enough
            if zone := connection.exec_driver_sql(OTHER_ZONE).scalar():
                self.notify(DEFAULTS_IN_UTC.format(columns=", ".join(map(repr, unwritten)), table=self.name, zone=zone))

    def _check_size(self, name: str, value: str | bytes) -> None:
        """The server answers a statement that is too large by closing the connection, which looks like an outage."""
        escaped = len(value.encode()) + sum(map(value.count, "\0\n\r\\'\"")) if type(value) is str else 2 * len(value)
        if escaped > 0.95 * self.packet_bytes:
            raise ValueError(f"the value of '{name}' is too large for the server's max_allowed_packet")

    def can_upsert(self, names: Collection[str]) -> bool:
        """ON DUPLICATE KEY would also replace the row of another key that has the same value in any unique column."""
        if "%" in "".join(names):  # drivers do not unescape it behind the rows
            return False
        automatic = self.numbered - set(names)
        return super().can_upsert(names) and all(index >= set(self.key) or index & automatic for index in self.unique)

    def upsert(self, connection: Connection, columns: Columns) -> None:
        """An upsert takes the next AUTO_INCREMENT id even if it only updates, unless it is given the row's own."""
        generated = next(iter(self.numbered - columns.keys()), None)
        if generated is None or not self.may_select:
            super().upsert(connection, columns)
            return
        keys = list(zip(*[map(_as_read, columns[name]) for name in self.key], strict=True))
        ids = self._lock_ids(connection, generated, keys)
        known = [at for at, key in enumerate(keys) if key in ids]
        others = [at for at, key in enumerate(keys) if key not in ids]
        if known:
            with_ids = _rows_at(columns, known) | {generated: [ids[keys[at]] for at in known]}
            self.insert(connection, with_ids, self.on_conflict(self.updated(columns)))
        if others and ids.keys() <= set(keys):
            super().upsert(connection, _rows_at(columns, others))
        elif others:  # the server spells some keys differently, so only it can tell which of them exist
            self.store_one_by_one(connection, _rows_at(columns, others))

    def _lock_ids(self, connection: Connection, generated: str, keys: Sequence[Key]) -> dict[Key, int]:
        """Lock the rows that have these keys, and return their ids by key.

        They are locked by id, because a lock on a missing key covers a gap, in which two tasks would deadlock.
        """
        try:
            ids = [row[:1] for row in self._select_by(connection, generated, self.key, keys)]
        except sql.exc.DBAPIError as error:
            if not (error.orig and ACCESS_DENIED.intersection(error.orig.args[:1])):
                raise
            self.may_select = False
            self.notify(USES_IDS.format(table=self.name, column=generated))
            return {}
        return {row[1:]: row[0] for row in self._select_by(connection, generated, [generated], ids, locks=True)}

    def _select_by(
        self, connection: Connection, generated: str, names: Sequence[str], values: Sequence[Key], locks: bool = False
    ) -> Iterator[Key]:
        """Yield the id and the key of each row whose columns `names` have one of these `values`."""
        source = self.quoted
        if locks and generated in self.index_names:  # or a small table would be scanned, which locks all of it
            source += f" FORCE INDEX ({self.quote(self.index_names[generated])})"
        start = f"SELECT {self.listed([generated, *self.key])} FROM {source} WHERE ({self.listed(names)}) IN"
        locking = self.LOCKING if locks else ""
        marks = f"({', '.join(islice(self.marks(), len(names)))})"
        for first in range(0, len(values), KEYS_AT_ONCE):
            part = values[first : first + KEYS_AT_ONCE]
            statement = f"{start} ({', '.join([marks] * len(part))}) {locking}"
            yield from map(tuple, connection.exec_driver_sql(statement, tuple(chain.from_iterable(part))).all())

    def on_conflict(self, names: Sequence[str]) -> str:
        return "ON DUPLICATE KEY UPDATE " + ", ".join([f"{name} = VALUES({name})" for name in map(self.quote, names)])
