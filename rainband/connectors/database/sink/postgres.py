"""A table in PostgreSQL. Rows are sent as one JSON parameter, which the server parses as it would parse COPY.

Unlike COPY, that works for upserts, views and row security, and with every driver.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime, time, timedelta
from decimal import Decimal
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec
import sqlalchemy as sql
from sqlalchemy import Connection
from sqlalchemy.dialects import postgresql

from rainband import UsageError
from rainband.connectors.database.connection import POSTGRES_FORMATS
from rainband.connectors.database.sink import columns as kinds
from rainband.connectors.database.sink.columns import Column, Kind, decimal_of
from rainband.connectors.database.sink.database import OWN, Table
from rainband.formats import text_of
from rainband.formats.intervals import parse_interval
from rainband.formats.json.embedded import dump_json, has_json_text
from rainband.formats.json.writing import embedding_value, object_maker
from rainband.formats.plain import Columns, plain
from rainband.formats.script_types import in_utc, parse_iso_time
from rainband.messaging.codec.columns import zones_of

if TYPE_CHECKING:
    from rainband.connectors.database.sink.libpq import LibpqConnection

ROWS_AT_ONCE = 5000
NAME_BYTES_MAX = 63
# A key twice in one statement, data, constraints, the check option of a view, too large, RAISE in a trigger.
ROW_STATES = ("21", "22", "23", "44", "54000", "P0001")
SEQUENCE_EXHAUSTED = "2200H"
BEYOND_PYTHON = re.compile(r"-?infinity|24:00:00[\d:+-]*|\d{5,}-[\d :.+-]+|[\d :.+-]+ BC")

TYPE_NAMES = "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = %s::regclass"
# Whether a rule or a BEFORE INSERT trigger, perhaps of a partition, may complete a row before it is checked.
REWRITES_ROWS = """
    SELECT relhasrules OR relkind <> 'r'
        OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = pg_class.oid AND tgtype & 6 = 6)
    FROM pg_class WHERE oid = %s::regclass"""
# One text, because each batch asks for it, and the driver takes its time over every column and row.
VERSION = """
    SELECT array(SELECT (attrelid, attname, atttypid, atttypmod, attnotnull, atthasdef) FROM pg_attribute
                 WHERE attrelid = %s::regclass AND attnum > 0 ORDER BY attnum)::text
        || array(SELECT indexrelid FROM pg_index
                 WHERE indrelid = %s::regclass AND indisunique AND indisvalid ORDER BY 1)::text"""
UNIQUE_INDEXES = """
    SELECT array(SELECT attname::text FROM pg_attribute
                 WHERE attrelid = indrelid AND attnum = ANY((indkey::int2[])[0:indnkeyatts - 1]))
    FROM pg_index WHERE indrelid = %s::regclass
    AND indisunique AND indisvalid AND indimmediate AND indpred IS NULL AND indexprs IS NULL"""
NUMBERED = """
    SELECT attname FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
    WHERE attrelid = %s::regclass AND (attidentity <> '' OR strpos(pg_get_expr(adbin, adrelid), 'nextval(') > 0)"""
# The bits stand for FOR EACH ROW, BEFORE and INSERT, without UPDATE.
INSERT_TRIGGER = "SELECT tgname FROM pg_trigger WHERE tgrelid = %s::regclass AND tgtype & 23 = 7 AND tgenabled <> 'D'"
USES_IDS = (
    "Each update of '{table}' uses up a value of the sequence of '{column}', because the trigger {trigger} has to see "
    "it as an insert. To avoid that, let the trigger run BEFORE INSERT OR UPDATE"
)
OTHER_ZONE = """
    SELECT current_setting('TimeZone')
    WHERE extract(timezone FROM now()) <> 0 OR extract(timezone FROM now() + interval '6 months') <> 0"""
LOCAL_TIMES = (
    "The column '{column}' of '{table}' gets times without a zone, which PostgreSQL reads as local times in {zone}. "
    "If they are UTC, give them that zone"
)
JSON_NULL = msgspec.Raw(b"null")


class PostgresFloat(kinds.FloatColumn):
    single = "REAL"

    def convert(self, value: Any) -> object:
        return super().convert(value) if (number := decimal_of(value)).is_finite() else number


class PostgresDecimal(kinds.DecimalColumn):
    def takes(self, values: list[Any]) -> bool:
        return self.sql_type.precision is None or super().takes(values)

    def convert(self, value: Any) -> object:
        return super().convert(value) if (number := decimal_of(value)).is_finite() else number


class PostgresMoney(Column):
    native = None

    def convert(self, value: Any) -> object:
        if type(value) is not str:
            kinds.check_places(decimal_of(value), 2)
        return super().convert(value)


class PostgresBytes(kinds.BytesColumn):
    native = None

    def convert(self, value: Any) -> Any:
        return "\\x" + super().convert(value).hex()


class PostgresJson(kinds.JsonColumn):
    def convert(self, value: Any) -> Any:
        return msgspec.Raw(super().convert(value))


class AnyTime(Column):
    """Also takes PostgreSQL's own text for the times that Python does not have.

    If the column has a time zone, the server reads a value without one in the zone of the session. `on_zoneless` gets
    each such value, and returns the one to send.
    """

    on_zoneless: Callable[[Any], Any] | None = None

    def convert(self, value: Any) -> Any:
        return value if type(value) is str and BEYOND_PYTHON.fullmatch(value) else super().convert(value)

    def check_zone(self, value: Any) -> Any:
        if self.on_zoneless is not None and type(value) in (datetime, time) and value.tzinfo is None:
            return self.on_zoneless(value)
        return value


class PostgresTimestamp(AnyTime, kinds.TimestampColumn):
    def stored(self, values: list[Any], types: set[type]) -> list[Any]:
        moments = super().stored(values, types)
        if self.on_zoneless is None or (types == {datetime} and None not in zones_of(moments)):
            return moments
        return list(map(self.check_zone, moments))

    def convert(self, value: Any) -> Any:
        return self.check_zone(super().convert(value))


class PostgresDate(AnyTime, kinds.DateColumn):
    pass


class PostgresTime(AnyTime, kinds.TimeColumn):
    def convert(self, value: Any) -> Any:
        if type(value) is str and not BEYOND_PYTHON.fullmatch(value):
            value = parse_iso_time(value)
        return super().convert(self.check_zone(value))


class PostgresInterval(Column):
    native = None

    def convert(self, value: Any) -> object:
        if type(value) is str and (parts := parse_interval(value)) and parts.months:
            # With IntervalStyle = sql_standard, a leading minus would apply to all parts that have no sign.
            rest = Decimal(parts.microseconds).scaleb(-6)
            kinds.check_places(rest, self.sql_type.precision)
            return f"{parts.months:+} months {parts.days:+} days {rest:+f} seconds"
        if type(value) is not timedelta:
            return super().convert(value)
        sign, size = "-" if value.days < 0 else "+", abs(value)  # so that -30 minutes do not become -1 day +23:30
        seconds = f"{sign}{size.seconds}.{size.microseconds:06}"
        kinds.check_places(Decimal(seconds), self.sql_type.precision)
        return f"{sign}{size.days} days {seconds} seconds"


class PostgresHstore(Column):
    def convert(self, value: Any) -> object:
        if type(value) is str:
            return value
        return ",".join([f"{_quote_item(key)}=>{_quote_item(item)}" for key, item in dict(value).items()])


def _quote_item(value: object) -> str:
    """Spell a value inside the text of an array or an hstore."""
    return "NULL" if value is None else '"' + text_of(value).replace("\\", "\\\\").replace('"', '\\"') + '"'


class PostgresArray(Column):
    native = None

    def __init__(self, sql_type: Any, item: Column) -> None:
        super().__init__(item.name, sql_type, item.is_key)
        self.item = item
        self.takes_text = True

    def convert(self, value: Any) -> object:
        if type(value) is str and self.takes_text:  # PostgreSQL's own spelling
            return value
        if type(value) is not list:
            raise TypeError("it is not a list")
        if isinstance(self.item, PostgresJson) and has_json_text(value):
            # The server would take a document that is an array for a further dimension, and null for NULL.
            texts = [None if each is None else dump_json(embedding_value(each)) for each in value]
            return "{" + ",".join(map(_quote_item, texts)) + "}"
        return [(self.convert if type(each) is list else self.item.stored_value)(each) for each in map(plain, value)]


class Vector(sql.types.UserDefinedType[Any]):
    """The type of pgvector, which SQLAlchemy does not know. The server parses the JSON text of a list as one."""

    cache_ok = True

    def __init__(self, dimensions: object = None) -> None:
        self.dimensions = dimensions

    def get_col_spec(self, **kw: Any) -> str:
        return f"vector({self.dimensions})"


class PostgresTable(Table):
    TYPES: ClassVar = Table.TYPES | {Kind.DECIMAL: sql.Numeric()}
    COLUMNS: ClassVar = Table.COLUMNS | {
        sql.Float: PostgresFloat, sql.Numeric: PostgresDecimal, sql.LargeBinary: PostgresBytes, sql.JSON: PostgresJson,
        postgresql.INTERVAL: PostgresInterval, postgresql.HSTORE: PostgresHstore, postgresql.MONEY: PostgresMoney,
        sql.DateTime: PostgresTimestamp, sql.Date: PostgresDate, sql.Time: PostgresTime,
    }  # fmt: skip
    SCRIPT_TYPES: ClassVar[dict[str, Any]] = {
        "UBIGINT": sql.Numeric(20, 0), "TIMESTAMP WITH TIME ZONE": sql.DateTime(timezone=True),
        **{f"TIMESTAMP{unit}": sql.DateTime() for unit in ("", "_S", "_MS", "_NS")},
    }  # fmt: skip
    other_zone: str | None = None  # that of the session, unless it is UTC

    def sql_type(self, name: str, kind: Kind, has_zones: bool) -> Any:
        declared = self.script_types.get(name)
        if declared in self.SCRIPT_TYPES:
            return self.SCRIPT_TYPES[declared]
        if declared == "JSON" and name not in self.key:
            return self.TYPES[Kind.JSON]
        return sql.DateTime(timezone=has_zones) if kind is Kind.TIMESTAMP else self.TYPES[kind]

    def column(self, name: str, sql_type: Any) -> Column:
        if isinstance(sql_type, postgresql.DOMAIN):
            return self.column(name, sql_type.data_type)
        if isinstance(sql_type, sql.ARRAY):
            return PostgresArray(sql_type, self.column(name, sql_type.item_type))
        column = super().column(name, sql_type)
        if isinstance(column, AnyTime) and getattr(sql_type, "timezone", False):
            if self.script_types.get(name, "").startswith(("TIME", "DATE")):
                column.on_zoneless = in_utc
            elif self.other_zone:
                column.on_zoneless = partial(self._report_zone, column)
        return column

    def _report_zone(self, column: AnyTime, value: Any) -> Any:
        column.on_zoneless = None  # once is enough
        self.notify(LOCAL_TIMES.format(column=column.name, table=self.name, zone=self.other_zone))
        return value

    def check_name(self, name: str) -> None:
        if len(name.encode()) > NAME_BYTES_MAX:
            problem = f"the field '{name}' is too long for a column of PostgreSQL, which allows {NAME_BYTES_MAX} bytes"
            raise UsageError(problem, "Rename the field")

    def vector_column(self, name: str) -> Column:
        return self.column(name, Vector(self.vectors[name]))

    def reflected_columns(self, connection: Connection) -> list[Any]:
        dialect: Any = connection.dialect
        dialect.ischema_names = {"vector": Vector, "halfvec": Vector, **dialect.ischema_names}
        return super().reflected_columns(connection)

    def current_version(self, connection: Connection) -> object:
        table = self.quoted.replace("%%", "%")
        return connection.exec_driver_sql(VERSION, (table, table)).scalar()

    def may_fill_required(self, connection: Connection) -> bool:
        return bool(connection.exec_driver_sql(REWRITES_ROWS, (self.quoted.replace("%%", "%"),)).scalar())

    def require_version(self, connection: LibpqConnection) -> None:
        """Have the server fail the transaction if the definition has changed since it was read."""
        table = self.quoted.replace("%%", "%")
        connection.require_result(VERSION, (table, table), self.version)

    def reflect(self, connection: Connection) -> None:
        self.other_zone = connection.exec_driver_sql(OTHER_ZONE).scalar()
        super().reflect(connection)
        self.is_own = OWN in (sql.inspect(connection).get_table_comment(self.name, self.schema)["text"] or "")
        table = (self.quoted.replace("%%", "%"),)
        self.type_names: dict[str, str] = {row[0]: row[1] for row in connection.exec_driver_sql(TYPE_NAMES, table)}
        for name, column in self.columns.items():  # SQLAlchemy knows no array whose items it does not know
            if type(column) is Column and self.type_names[name].endswith("[]"):
                self.columns[name] = PostgresArray(column.sql_type, column)
            elif isinstance(column, PostgresArray) and type(column.item) is not Column:
                column.takes_text = "(" not in self.type_names[name]  # a precision would round its items unseen
        self.unique = list(map(set, connection.exec_driver_sql(UNIQUE_INDEXES, table).scalars()))
        self.numbered = set(connection.exec_driver_sql(NUMBERED, table).scalars())
        self.insert_trigger = connection.exec_driver_sql(INSERT_TRIGGER, table).scalar()

    @contextmanager
    def locked(self, connection: Connection) -> Iterator[None]:
        # While this waits for a long query, all other readers wait behind it.
        connection.exec_driver_sql("SET LOCAL lock_timeout = '10s'")
        connection.exec_driver_sql(f"LOCK TABLE {self.quoted}")
        yield

    def widen(self, connection: Connection, old: Column, new: Column) -> None:
        name, wider = self.quote(old.name), new.sql_type.compile(self.dialect)
        connection.exec_driver_sql(POSTGRES_FORMATS)
        # By way of text, because a cast from float to numeric keeps only 15 digits.
        step = "int::text" if old.kind is Kind.BOOLEAN and new.kind is not Kind.TEXT else "text"
        connection.exec_driver_sql(f"ALTER TABLE {self.quoted} ALTER {name} TYPE {wider} USING {name}::{step}::{wider}")

    def begin(self, connection: Connection, *, by_halves: bool) -> None:
        if by_halves:  # or a deferred constraint would fail only at the end
            connection.exec_driver_sql("SET CONSTRAINTS ALL IMMEDIATE")

    def defer_constraints(self, connection: Connection) -> None:
        connection.exec_driver_sql("SET CONSTRAINTS ALL DEFERRED")

    def is_about_row(self, error: sql.exc.DBAPIError) -> bool:
        state: str | None = getattr(error.orig, "sqlstate", None) or getattr(error.orig, "pgcode", None)
        return state.startswith(ROW_STATES) and state != SEQUENCE_EXHAUSTED if state else super().is_about_row(error)

    def insert(self, connection: Connection, columns: Columns, on_conflict: str = "") -> None:
        # As with COPY, given ids go into an identity column, so that a mirror can be defined like its original.
        start = f"INSERT INTO {self.quoted} ({self.listed(columns)}) OVERRIDING SYSTEM VALUE SELECT * FROM"
        self._run(connection, start, columns, on_conflict)

    def upsert(self, connection: Connection, columns: Columns) -> None:
        """An upsert takes the next serial id even if it only updates, so a table with one is updated first."""
        generated = self.numbered - columns.keys()
        if generated and self.insert_trigger:
            self.notify(USES_IDS.format(table=self.name, column=min(generated), trigger=self.insert_trigger))
        if not generated or self.insert_trigger:
            super().upsert(connection, columns)
            return
        # The rest is still an upsert, because another writer may commit one of its keys after the UPDATE has begun.
        names = self.listed(columns)
        start = "WITH given AS (SELECT *, row_number() OVER () AS rainband_row FROM"
        end = f"""), updated AS ({self._update_from(columns)} given {self._where(columns)} RETURNING given.rainband_row)
            INSERT INTO {self.quoted} ({names}) OVERRIDING SYSTEM VALUE SELECT {names} FROM given
            WHERE rainband_row NOT IN (SELECT rainband_row FROM updated) {self.on_conflict(self.updated(columns))}"""
        self._run(connection, start, columns, end)

    def update(self, connection: Connection, row: Mapping[str, object]) -> bool:
        columns = {name: [value] for name, value in row.items()}
        (result,) = self._run(connection, self._update_from(columns), columns, self._where(columns))
        return result.rowcount > 0

    def _update_from(self, columns: Columns) -> str:
        new = ", ".join([f"{name} = given.{name}" for name in map(self.quote, self.updated(columns))])
        return f"UPDATE {self.quoted} AS stored SET {new} FROM"

    def delete(self, connection: Connection, keys: Columns) -> None:
        self._run(connection, f"DELETE FROM {self.quoted} AS stored USING", keys, self._where(keys))

    def _where(self, columns: Columns) -> str:
        # Only = can use an index.
        equals = {self.quote(name): "IS NOT DISTINCT FROM" if None in columns[name] else "=" for name in self.key}
        return "WHERE " + " AND ".join([f"stored.{name} {equals[name]} given.{name}" for name in equals])

    def _run(self, connection: Connection, before: str, columns: Columns, after: str) -> list[sql.CursorResult[Any]]:
        """Run a statement in whose middle the rows are the table `given`. Returns a result for each part of them."""
        given, columns = self._as_given(columns)
        statement = f"{before} {given} {after}"
        rows = map(object_maker(tuple(columns)), *columns.values())
        parts = iter(lambda: list(islice(rows, ROWS_AT_ONCE)), [])
        return [connection.exec_driver_sql(statement, (msgspec.json.encode(part).decode(),)) for part in parts]

    def _as_given(self, columns: Columns) -> tuple[str, Columns]:
        """Return the SQL for the table `given`, and the values for its parameter.

        The server takes JSON's null for NULL, so a column of documents that has one is sent as text, and then cast.
        """
        documents = [name for name in columns if isinstance(self.columns[name], PostgresJson)]
        texts = {
            name: [None if value is None else dump_json(value) for value in columns[name]]
            for name in documents
            if JSON_NULL in columns[name]
        }
        types = {name: "text" if name in texts else self.type_names[name] for name in columns}
        declared = ", ".join([f"{self.quote(name)} {types[name]}" for name in columns])
        given = f"json_to_recordset(%s::json) AS given({declared})"
        if not texts:
            return given, columns
        casts = ", ".join([f"{self.quote(name)}::{self.type_names[name]}" for name in columns])
        return f"(SELECT {casts} FROM {given}) AS given", columns | texts
