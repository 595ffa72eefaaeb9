"""What `SqlSpout` does for each database, so that values and positions do not depend on its time zone and formats.

The session keeps its zone, because `now()` and the times in the user's query must keep their meaning.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from itertools import chain, product
from typing import Any

import sqlalchemy as sql
from sqlalchemy import Connection, Engine

from rainband import UsageError
from rainband.connectors.database.connection import POSTGRES_FORMATS, inode_of
from rainband.formats import Fields
from rainband.formats.plain import EPOCH
from rainband.sources.messages import text_or_bytes

TIMESTAMP = 7  # the number of that type in MariaDB's protocol
FLOAT = 4
SHIFT_MAX_S = 3 * 3600  # of a change of the clocks
ALL_ROWS = 2**63 - 1
MICROSECOND = timedelta(microseconds=1)


def dialect_of(engine: Engine, query: Any, exact: bool) -> Dialect:
    kinds = {"sqlite": Sqlite, "postgresql": Postgres, "mysql": MariaDb, "mariadb": MariaDb}
    return kinds.get(engine.name, Dialect)(engine, query, exact)


class Dialect:
    """For one reader. With `exact`, values that Python's types would change stay text."""

    IDENTITY: Sequence[str] = ()  # queries for names and marks. They get the words of the user's query
    IS_REPLICA = ""
    json_fields: Sequence[str] = ()  # those that a SQL script reads as JSON text

    def __init__(self, engine: Engine, query: Any, exact: bool) -> None:
        self.engine = engine
        self.exact = exact
        self.text = query.rstrip("; \t\r\n") if isinstance(query, str) else None
        self.words = sorted(set(re.findall(r"\w+", self.text or str(query.compile(engine)))))
        self.identity_queries = list(self.IDENTITY)

    def begin(self, connection: Connection) -> None:
        """Set up a transaction."""

    def whole(self, connection: Connection, query: Any, report: Callable[[Exception], object]) -> Any:
        """The statement for all rows of `query`, in their order."""
        return query

    def select(self, connection: Connection, rows: Any) -> Any:
        """The statement for the rows of a subquery."""
        return sql.select(sql.text("*")).select_from(rows)

    def comparable(self, column: Any, value: Any) -> tuple[Any, Any]:
        """Without a type, a value goes back to the driver just as it came."""
        return column, sql.bindparam(None, value, sql.types.NullType())

    def for_index(self, column: Any, values: Sequence[Any]) -> list[Any]:
        """Further conditions that all rows from these values on meet."""
        return []

    def names(self, result: Any) -> list[str]:
        return list(result.keys())

    def rounded(self, result: Any) -> list[str]:
        """The columns whose values the server sends with fewer digits than it has."""
        return []

    def values(self, rows: list[Any]) -> list[Any]:
        """The rows to emit for those of the last result."""
        return rows

    def with_parsed_json(self, rows: Sequence[Any], names: Sequence[str]) -> Sequence[Any]:
        """The rows, in which only the columns of `json_fields` still have JSON as text."""
        return rows

    def formerly(self, connection: Connection, rows: list[Any]) -> list[Any]:
        """The rows as releases before 0.2 read them."""
        return rows

    def meanings(self, connection: Connection, names: Sequence[str], value: Sequence[Any]) -> list[Any]:
        """Where the rows of a value that such a release has stored may begin."""
        return [value]

    def identity(self, connection: Connection) -> dict[str, str]:
        """Marks of the server, and of the tables that the query names."""
        found: dict[str, str] = {}
        words: Any = sql.bindparam("words", [*self.words, *map(str.lower, self.words)], expanding=True)
        for query in list(self.identity_queries):
            try:
                statement = sql.text(query).bindparams(*[words] * (":words" in query))
                found |= {name: str(mark) for name, mark in connection.execute(statement)}
            except sql.exc.DBAPIError as error:  # a right is missing, or the server only speaks this protocol
                if error.connection_invalidated:
                    raise
                self.identity_queries.remove(query)
                connection.rollback()
                self.begin(connection)
        return found

    def is_replica(self, connection: Connection) -> bool:
        try:
            return bool(self.IS_REPLICA and connection.exec_driver_sql(self.IS_REPLICA).scalar())
        except sql.exc.DBAPIError as error:  # the server only speaks this protocol
            if error.connection_invalidated:
                raise
            connection.rollback()
            self.begin(connection)
            return False


class Sqlite(Dialect):
    def begin(self, connection: Connection) -> None:
        driver: Any = connection.connection.driver_connection
        if self.engine.driver == "pysqlite":  # SQLite stores any bytes as text, and one such row would stop all
            driver.text_factory = text_or_bytes

    def identity(self, connection: Connection) -> dict[str, str]:
        return {"the file": str(inode_of(self.engine.url.database or ""))}


class Postgres(Dialect):
    IS_REPLICA = "SELECT pg_is_in_recovery()"
    IDENTITY = (
        """SELECT 'the server or its timeline', system_identifier || '/' || CASE WHEN pg_is_in_recovery()
            THEN lpad(upper(to_hex(timeline_id)), 8, '0') ELSE left(pg_walfile_name(pg_current_wal_lsn()), 8) END
        FROM pg_control_system(), pg_control_checkpoint()""",
        """SELECT 'the table ' || oid::regclass, oid || '/' || relfilenode FROM pg_class
        WHERE relname IN :words AND relkind IN ('r', 'p')""",
    )

    def begin(self, connection: Connection) -> None:
        connection.exec_driver_sql(POSTGRES_FORMATS).close()
        if self.engine.driver == "psycopg" and not connection.info.get("has_loaders"):
            from rainband.connectors.postgres.loaders import load_like_changes

            driver = connection.connection.driver_connection
            load_like_changes(driver, exact=self.exact, keeps_json=bool(self.json_fields))
            connection.info["has_loaders"] = True

    def with_parsed_json(self, rows: Sequence[Any], names: Sequence[str]) -> Sequence[Any]:
        if not self.json_fields or self.engine.driver != "psycopg":
            return rows
        from rainband.connectors.postgres.loaders import parse_json_texts

        kept = set(chain.from_iterable(Fields(self.json_fields).places_in(names)))
        return [tuple([each if at in kept else parse_json_texts(each) for at, each in enumerate(row)]) for row in rows]

    def formerly(self, connection: Connection, rows: list[Any]) -> list[Any]:
        if self.engine.driver != "psycopg":
            return rows
        driver: Any = connection.connection.driver_connection
        (extra,) = driver.execute("SELECT reset_val::int FROM pg_settings WHERE name = 'extra_float_digits'").fetchone()

        def former(value: Any) -> Any:
            if type(value) is datetime and value.tzinfo:
                return value.astimezone(driver.info.timezone)
            return float(f"{value:.{max(1, 15 + extra)}g}") if type(value) is float and extra <= 0 else value

        return [tuple(map(former, row)) for row in rows]

    def meanings(self, connection: Connection, names: Sequence[str], value: Sequence[Any]) -> list[Any]:
        same = tuple([each.astimezone(UTC) if type(each) is datetime and each.tzinfo else each for each in value])
        return [same, tuple([each - abs(each) * 1e-14 if type(each) is float else each for each in same])]


class MariaDb(Dialect):
    """It sends a TIMESTAMP as a local time, which happens twice when summer time ends. So the statement also selects
    each as seconds since 1970. `columns` are those without these, and `timestamps` their places."""

    IS_REPLICA = "SHOW VARIABLES WHERE Variable_name IN ('read_only', 'innodb_read_only') AND Value <> 'OFF'"
    IDENTITY = (
        "SHOW VARIABLES WHERE Variable_name IN ('server_uid', 'server_uuid')",
        """SELECT CONCAT('the table ', table_name), create_time FROM information_schema.tables
        WHERE table_schema = DATABASE() AND table_name IN :words""",
    )
    columns: Sequence[str] = ()
    timestamps: Sequence[int] = ()
    is_utc = False

    def whole(self, connection: Connection, query: Any, report: Callable[[Exception], object]) -> Any:
        zone = connection.exec_driver_sql("SELECT IF(@@time_zone = 'SYSTEM', @@system_time_zone, @@time_zone)").scalar()
        self.is_utc = zone in ("UTC", "Etc/UTC", "+00:00")
        self.report = report
        if self.is_utc or not re.match(r"(?is)(\s|\(|--.*?\n|/\*.*?\*/)*(select|with)\b", self.text or "select"):
            return query
        connection.exec_driver_sql("SET sql_select_limit = 0")
        try:
            self._describe(connection, query)
            for statement in self._with_seconds(query) if self.timestamps else ():
                with suppress(sql.exc.DBAPIError):
                    connection.execute(statement).close()
                    return statement
        finally:
            connection.exec_driver_sql("SET sql_select_limit = DEFAULT")
        self.columns = ()
        return query

    def _with_seconds(self, query: Any) -> list[Any]:
        """Statements to try. A subquery keeps its order only if it has a limit, and it may have its own."""
        is_ordered = re.search(r"(?i)\border\s+by\b", self.text or str(query.compile(self.engine)))
        if self.text is None:
            rows = (query.limit(ALL_ROWS) if is_ordered and query._limit_clause is None else query).subquery()
            return [sql.select(rows, *self._seconds())]
        names = ", ".join([f"c{at}" for at in range(len(self.columns))])  # its own may be there twice
        seconds = ", ".join([f"UNIX_TIMESTAMP(c{at})" for at in self.timestamps])
        return [
            sql.text(f"WITH rainband_rows ({names}) AS ({query.text} {limit}) SELECT *, {seconds} FROM rainband_rows")
            for limit in ([f"LIMIT {ALL_ROWS}", ""] if is_ordered else [""])
        ]

    def select(self, connection: Connection, rows: Any) -> Any:
        plain = super().select(connection, rows)
        self._describe(connection, plain.limit(0))
        return plain.add_columns(*self._seconds())

    def _describe(self, connection: Connection, statement: Any) -> None:
        with connection.execute(statement) as result:
            self.columns, self.timestamps = list(result.keys()), _timestamps_in(result)

    def _seconds(self) -> list[Any]:
        return [sql.func.unix_timestamp(sql.column(self.columns[at])) for at in self.timestamps]

    def _is_timestamp(self, name: str, value: Any) -> bool:
        return type(value) is datetime and name.lower() in [self.columns[at].lower() for at in self.timestamps]

    def comparable(self, column: Any, value: Any) -> tuple[Any, Any]:
        if self._is_timestamp(column.name, value) and value.tzinfo:
            column, value = sql.func.unix_timestamp(column), Decimal((value - EPOCH) // MICROSECOND).scaleb(-6)
        return super().comparable(column, value)

    def for_index(self, column: Any, values: Sequence[Any]) -> list[Any]:
        """An index needs a local time. Near a change of the clocks, only an earlier one is safe."""
        if not (values and self._is_timestamp(column.name, values[0]) and values[0].tzinfo):
            return []
        at, func = int(values[0].timestamp()), sql.func
        early, exact, late = [func.from_unixtime(max(0, at + shift)) for shift in (-SHIFT_MAX_S, 0, SHIFT_MAX_S)]
        is_steady = func.timestampdiff(sql.text("SECOND"), early, late) == 2 * SHIFT_MAX_S
        return [column >= sql.case((is_steady, exact), else_=early)]

    def rounded(self, result: Any) -> list[str]:
        return [column[0] for column in result.cursor.description if column[1] == FLOAT]

    def names(self, result: Any) -> list[str]:
        if not self.columns:
            self.timestamps = _timestamps_in(result)
            if self.timestamps and not self.is_utc:
                problem = "the query cannot be a subquery, so its TIMESTAMP columns are read as local times"
                self.report(UsageError(problem, "Write a plain SELECT, or select them with UNIX_TIMESTAMP()"))
                self.timestamps = ()
        return list(self.columns or result.keys())

    def values(self, rows: list[Any]) -> list[Any]:
        return list(map(self._in_utc, rows)) if self.timestamps else rows

    def _in_utc(self, row: Any) -> tuple[Any, ...]:
        values = list(row[: len(self.columns) or None])
        for extra, at in enumerate(self.timestamps, len(values)):
            if type(values[at]) is datetime:  # not NULL, nor 0000-00-00
                values[at] = _moment(row[extra]) if self.columns else values[at].replace(tzinfo=UTC)
        return tuple(values)

    def formerly(self, connection: Connection, rows: list[Any]) -> list[Any]:
        return [row[: len(self.columns) or None] for row in rows]

    def meanings(self, connection: Connection, names: Sequence[str], value: Sequence[Any]) -> list[Any]:
        pairs = zip(names, value, strict=False)
        return list(
            product(*[_moments(connection, at) if self._is_timestamp(name, at) else [at] for name, at in pairs])
        )


def _timestamps_in(result: Any) -> list[int]:
    return [at for at, column in enumerate(result.cursor.description) if column[1] == TIMESTAMP]


def _moment(seconds: Any) -> datetime:
    return EPOCH + int(seconds * 1_000_000) * MICROSECOND


def _moments(connection: Connection, local: datetime) -> list[datetime]:
    """The moments at which the session's clocks show this time: with their offset before a change, or after it."""
    func, found = sql.func, set()
    for shift_s in (-SHIFT_MAX_S, 0, SHIFT_MAX_S):
        seconds = func.unix_timestamp(local + timedelta(seconds=shift_s)) - shift_s
        at, shown = connection.execute(sql.select(seconds, func.from_unixtime(seconds))).one()
        if shown == local:
            found.add(_moment(at))
    return sorted(found)
