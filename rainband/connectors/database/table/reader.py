"""The connection of a `SqlTable`, and its statement. The types of the keys come from the database."""

from __future__ import annotations

import warnings
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from datetime import date, datetime
from operator import itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any

import sqlalchemy as sql

from rainband import UsageError
from rainband.connectors.database.connection import engine_of, inode_of
from rainband.connectors.database.source.dialects import dialect_of
from rainband.connectors.database.table.key_columns import key_columns, unusual_time
from rainband.connectors.database.table.key_join import KeyJoin
from rainband.connectors.freshness import Freshness
from rainband.formats import Fields
from rainband.formats.fields import find_needs, find_wanted
from rainband.formats.source_options import Needs
from rainband.tables.contract import Found, TableUnavailable

if TYPE_CHECKING:
    from rainband.connectors.database.table import SqlTable

VALUES_MAX = 10_000  # in one statement. SQLite takes 32,766
SAMPLE_ROWS = 1000
# Errors about a value that drivers do not raise as DataError: MariaDB's about character sets, and PostgreSQL's
# syntax_error and name_too_long, by which types such as ltree refuse a text.
VALUE_ERRORS = (1267, 1270, 1271, 1300, 3854, 3988, "42601", "42622")


class KeyReader:
    """It keeps one connection, and no transaction between two calls. Raises UsageError for a wrong URL."""

    def __init__(self, table: SqlTable, url: str, told: set[str]) -> None:
        self.table = table
        self.engine = engine_of("SqlTable", url)
        self.resources = ExitStack()
        self.resources.callback(self.engine.dispose)
        self.connection: Any = None
        self.file = self.engine.url.database or "" if self.engine.name == "sqlite" else ""
        self.inode = inode_of(self.file)
        self.told = told  # the kinds of notices so far, also of earlier readers
        self.sampled: set[str] = set()  # the key columns whose times were checked

    def close(self) -> None:
        with suppress(sql.exc.DBAPIError):
            self.resources.close()

    def find(self, keys: Sequence[Any]) -> Found:
        """Raises TableUnavailable."""
        try:
            if self.file and not (Path(self.file).exists() and inode_of(self.file) == self.inode):
                raise UsageError("there is no such file", "Correct the URL")  # connecting would create it
            if self.connection is None:
                self._connect()
            return self._found(keys)
        except (sql.exc.DBAPIError, UsageError) as error:
            url = self.engine.url
            where = url.difference_update_query(url.query.keys() - {"host", "port"})
            raise TableUnavailable(f"the table {self.table.name} at {where} cannot be read: {_reason(error)}") from None

    def _connect(self) -> None:
        table, connection = self.table, self.resources.enter_context(self.engine.connect())
        schema, _, name = table.name.rpartition(".")
        name, kinds = _columns_of(connection, schema or None, name)
        keys, names = _spelled(table.key, kinds), _spelled(table.columns, kinds) or list(kinds)
        if table.of is not None:
            fields = Fields(of=table.of)
            fields.check_columns("it", names)
            if find_needs(fields) is not Needs.ALL_KEYS:
                names = [names[place] for place in find_wanted(fields, names)]
        self.names = names
        self.selected = selected = list(dict.fromkeys([*names, *keys]))
        self.stored = stored = sql.table(name, schema=schema or None)
        self.keys = key_columns(connection, stored, {key: kinds[key] for key in keys})
        self.key_places = list(map(selected.index, keys))
        self.key_in = itemgetter(*self.key_places)
        self.is_plain = all(key.is_plain for key in self.keys)
        rows: Any = sql.select(*map(sql.column, selected)).select_from(stored)
        rows = rows.where(*self._conditions()) if self.is_plain else rows
        self.dialect = dialect_of(self.engine, sql.select(sql.text("*")).select_from(stored), exact=False)
        self.dialect.json_fields = table._json_columns
        self.dialect.begin(connection)
        self.statement = self.dialect.select(connection, rows.subquery("found"))
        self.join = KeyJoin(self.engine.dialect, stored, self.keys, selected, getattr(self.dialect, "timestamps", ()))
        connection.rollback()  # if no key fits, no query follows, and its locks would block a migration
        self.connection = connection
        self.freshness = Freshness()

    @property
    def _has_integer_array(self) -> bool:
        """Then the keys are sent as one text, because the driver would convert a list item by item."""
        return self.engine.driver.startswith("psycopg") and [key.kind for key in self.keys] == [int]

    def _conditions(self) -> list[Any]:
        """PostgreSQL gets one array for each column, so that the text of the statement is always the same."""
        columns = [key.column for key in self.keys]
        if self.engine.name == "postgresql":
            arrays = [sql.bindparam(f"keys{at}", type_=sql.ARRAY(one.type)) for at, one in enumerate(columns)]
            if self._has_integer_array:
                return [columns[0] == sql.any_(sql.cast(sql.text(":keys0"), arrays[0].type))]
            if len(columns) == 1:
                return [columns[0] == sql.any_(arrays[0])]
            typed = [sql.func.unnest(sql.cast(array, array.type)) for array in arrays]
            return [sql.tuple_(*columns).in_(sql.select(*typed))]
        first = columns[0].in_(sql.bindparam("keys0", [], expanding=True))  # SQLite uses no index for the other
        whole = sql.tuple_(*columns).in_(sql.bindparam("keys", [], expanding=True))
        return [first, whole][: len(columns)]

    def _found(self, keys: Sequence[Any]) -> Found:
        if self.is_plain and len(self.keys) == 1 and self.keys[0].takes_as_they_are(keys):
            return self._all_rows(list(keys), joins=False)
        asked: dict[Any, list[Any]] = {}  # 17 and "17" are two keys with one row
        for key in keys:
            asked.setdefault(self._value(key), []).append(key)
        unfit = [key for key in asked.pop(None, ()) if not (isinstance(key, tuple) and None in key)]
        if unfit and self.freshness.is_stale:  # `SqlTable.find` asks a new reader, in case the column was widened
            raise TableUnavailable(f"the definition of the table {self.table.name} must be read again")
        self._warn(unfit)
        # In SQLite, a time or a UUID has several spellings also in a column of text.
        is_spelled = self.engine.name == "sqlite" and not all(
            type(part) is key.kind for value in asked for key, part in zip(self.keys, self._parts(value), strict=True)
        )
        rows = self._all_rows(list(asked), joins=is_spelled or not self.is_plain)
        if self.engine.name == "sqlite" and len(rows) < len(asked):
            self._check_times(next(iter(asked)))
        return [(key, row) for value, row in rows for key in asked[value]]

    def _check_times(self, value: Any) -> None:
        """After a miss, look once at a sample of each column in which times are looked up. `value` is any key."""
        for key, part in zip(self.keys, self._parts(value), strict=True):
            if key.name in self.sampled or not (key.kind in (date, datetime) or isinstance(part, date)):
                continue
            self.sampled.add(key.name)
            sample: Any = sql.select(sql.column(key.name)).select_from(self.stored).limit(SAMPLE_ROWS)
            with suppress(sql.exc.DBAPIError), self.connection.begin():
                if how := max(map(unusual_time, self.connection.execute(sample).scalars()), default=""):
                    notice = f"the column {key.name} of {self.table.name} stores times {how}, so a key for the same"
                    self._tell("times", f"{notice} time may match no row. Store them as text in UTC")

    def _all_rows(self, values: list[Any], joins: bool) -> Found:
        size = self.join.size if joins else VALUES_MAX // len(self.keys)
        parts = [values[start : start + size] for start in range(0, len(values), size)]
        return [pair for part in parts for pair in self._rows(part, joins)]

    def _parts(self, value: Any) -> Any:
        return [value] if len(self.keys) == 1 else value

    def _value(self, key: Any) -> Any:
        if len(self.keys) == 1:
            return self.keys[0].value(key)
        if not isinstance(key, tuple) or len(key) != len(self.keys):
            return None
        parts = tuple([column.value(part) for column, part in zip(self.keys, key, strict=True)])
        return None if None in parts else parts

    def _rows(self, values: list[Any], joins: bool) -> Found:
        """The rows, by the values that they answer. A value for which the database fails is found by halving."""
        rows = self._run(values, joins)
        if not isinstance(rows, Exception):
            names, converted = self.names, self.dialect.with_parsed_json(self.dialect.values(rows), self.selected)
            answered = self._joined(values, rows) if joins else self._equal(values, converted)
            if None in answered:
                notice = f"the database returned the row {self.key_in(rows[answered.index(None)])!r:.80} for a key that"
                self._tell("unequal", f"{notice} does not equal {self._where()} exactly, so such keys match no row")
            pairs = zip(answered, converted, strict=True)
            return [(value, dict(zip(names, row, strict=False))) for value, row in pairs if value is not None]
        if len(values) > 1:
            return self._rows(values[: len(values) // 2], joins) + self._rows(values[len(values) // 2 :], joins)
        if isinstance(self._run(values, joins, reads_table=False), Exception):  # such as an unknown label of an enum
            self._warn(values)
            return []
        return [(values[0], ValueError(f"the row {values[0]!r:.80} of {self.table.name}: {_reason(rows)}"))]

    def _equal(self, values: list[Any], rows: Sequence[Any]) -> list[Any]:
        """For each row the value that equals its key, or None if only a collation has taken them for equal."""
        wanted, found = set(values), list(map(self.key_in, rows))
        if wanted.issuperset(found):
            return found
        return [value if value in wanted else None for value in map(self._value, found)]

    def _joined(self, values: list[Any], rows: list[Any]) -> list[Any]:
        """As `_equal`, for rows that end with the number of their value."""
        found = [values[row[-1]] for row in rows]
        for at, (key, place) in enumerate(zip(self.keys, self.key_places, strict=True)):
            for index, value in enumerate(found if key.kind is str else ()):
                if value is not None and type(part := self._parts(value)[at]) is str:
                    found[index] = value if key.value(rows[index][place]) == part else None
        return found

    def _run(self, values: list[Any], joins: bool, reads_table: bool = True) -> list[Any] | Exception:
        """The rows, or the error if a value is at fault. Raises all other errors."""
        try:
            self.dialect.begin(self.connection)
            if joins:
                return list(self.connection.exec_driver_sql(*self.join.statement(values, reads_table)))
            statement = self.statement if reads_table else self.statement.limit(0)
            rows: list[Any] = self.connection.execute(statement, self._parameters(values)).fetchall()
            return rows
        except (sql.exc.StatementError, UnicodeError, OverflowError) as error:
            if isinstance(error, sql.exc.DBAPIError) and not _is_about_value(error):
                raise
            return error
        finally:
            self.connection.rollback()

    def _parameters(self, values: list[Any]) -> dict[str, Any]:
        if self._has_integer_array:
            return {"keys0": f"{{{str(values)[1:-1]}}}"}
        columns = [values] if len(self.keys) == 1 else map(list, zip(*values, strict=True))
        return {"keys": values, **{f"keys{at}": column for at, column in enumerate(columns)}}

    def _warn(self, keys: list[Any]) -> None:
        if keys:
            types = ", ".join([type(part).__name__ for part in keys[0]] if isinstance(keys[0], tuple) else ())
            key = f"the key {keys[0]!r:.80} ({types or type(keys[0]).__name__})"
            self._tell("unfit", f"{key} does not fit {self._where()}, so it matches no row")

    def _where(self) -> str:
        return f"{', '.join(self.table.key)} of {self.table.name}"

    def _tell(self, kind: str, notice: str) -> None:
        if kind not in self.told:
            self.told.add(kind)
            self.table.context.report_notice(notice)


def _is_about_value(error: Any) -> bool:
    code = getattr(error.orig, "sqlstate", None) or getattr(error.orig, "pgcode", None)
    return isinstance(error, sql.exc.DataError) or any(one in VALUE_ERRORS for one in (code, *error.orig.args[:1]))


def _reason(error: Exception) -> str:
    return str(getattr(error, "orig", error)).strip().partition("\n")[0]


def _columns_of(connection: Any, schema: str | None, name: str) -> tuple[str, dict[str, Any]]:
    """The table's name as the database spells it, and the types of its columns by name. Raises UsageError."""
    with warnings.catch_warnings(action="ignore", category=sql.exc.SAWarning):  # about types that it does not know
        for spelled in dict.fromkeys([name, name.lower()]):
            with suppress(sql.exc.NoSuchTableError):
                columns = sql.inspect(connection).get_columns(spelled, schema)
                return spelled, {one["name"]: one["type"] for one in columns}
    raise UsageError("it does not exist", "Correct its name, or create it")


def _spelled(wanted: Sequence[str], names: dict[str, Any]) -> list[str]:
    """The names as the database spells them. Raises UsageError."""
    fields, known = Fields(wanted), list(names)
    for name, places in zip(wanted, fields.places_in(known), strict=True):
        if not places:
            raise UsageError(f"it has no column {name!r}, only {known!r:.300}", "Correct the name")
    return [known[places[0]] for places in fields.places_in(known)]
