"""The connection of a `SqlTable`, and its statement. The types of the keys come from the database."""

from __future__ import annotations

import warnings
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from datetime import UTC, date, datetime
from decimal import Decimal
from operator import itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any
from uuid import UUID

import sqlalchemy as sql

from rainband import UsageError
from rainband.connections.databases import engine_of, inode_of
from rainband.formats import Fields
from rainband.formats.converting import Converter
from rainband.formats.fields import Field
from rainband.sources.sql_dialects import dialect_of
from rainband.tables.contract import Found, TableUnavailable

if TYPE_CHECKING:
    from rainband.tables.sql import SqlTable

CONVERTED = (int, float, Decimal, str, bool, UUID, date, datetime)
VALUES_MAX = 10_000  # in one statement. SQLite takes 32,766
LOWEST, HIGHEST = -(2**63), 2**63 - 1


class KeyColumn:
    """Gives a key and the value in its row the same form, so that "17" from a CSV file finds the id 17."""

    def __init__(self, name: str, kind: Any, backend: str) -> None:
        self.kind: Any = Any
        with suppress(NotImplementedError):
            self.kind = kind.python_type if kind.python_type in CONVERTED else Any
        self.converter = Converter(Field(name, name, self.kind), Fields(), None)
        self.is_padded = isinstance(kind, sql.CHAR)
        self.has_zone = getattr(kind, "timezone", False)
        self.highest = 2 * HIGHEST + 1 if backend in ("mysql", "mariadb") else HIGHEST
        self.column = sql.column(name, sql.BigInteger() if self.kind is int else kind)

    def takes_as_they_are(self, keys: Sequence[Any]) -> bool:
        """Whether `value` would change none of them. That is the usual case, and saves two calls for each key."""
        if self.kind not in (int, str) or self.is_padded or set(map(type, keys)) != {self.kind}:
            return False
        return self.kind is str or (min(keys) >= LOWEST and max(keys) <= self.highest)

    def value(self, given: Any) -> Any:
        """None if the column cannot have it."""
        if type(given) is not self.kind:
            try:
                given = self.converter.value(given)
            except ValueError:
                return None
        if self.kind is int:
            return given if LOWEST <= given <= self.highest else None
        if self.kind is datetime:
            moment = given.astimezone(UTC) if given.tzinfo else given
            return moment.replace(tzinfo=UTC if self.has_zone else None)
        return given.rstrip(" ") if self.is_padded else given


class KeyReader:
    """It keeps one connection, and no transaction between two calls. Raises UsageError for a wrong URL."""

    def __init__(self, table: SqlTable, url: str) -> None:
        self.table = table
        self.engine = engine_of("SqlTable", url)
        self.resources = ExitStack()
        self.resources.callback(self.engine.dispose)
        self.connection: Any = None
        self.file = self.engine.url.database or "" if self.engine.name == "sqlite" else ""
        self.inode = inode_of(self.file)
        self.has_warned = False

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
            where = self.engine.url.set(query={})
            raise TableUnavailable(f"the table {self.table.name} at {where} cannot be read: {_reason(error)}") from None

    def _connect(self) -> None:
        table, connection = self.table, self.resources.enter_context(self.engine.connect())
        schema, _, name = table.name.rpartition(".")
        kinds = _columns_of(connection, schema or None, name)
        keys, names = _spelled(table.key, kinds), _spelled(table.columns, kinds) or list(kinds)
        if table.of is not None:
            fields = Fields(of=table.of)
            fields.check_columns("it", names)
            names = [names[place] for places in fields.places_in(names) for place in places]
        self.names, selected = names, list(dict.fromkeys([*names, *keys]))
        self.keys = [KeyColumn(key, kinds[key], self.engine.name) for key in keys]
        self.key_in = itemgetter(*map(selected.index, keys))
        stored = sql.table(name, schema=schema or None)
        rows: Any = sql.select(*map(sql.column, selected)).select_from(stored).where(*self._conditions())
        self.dialect = dialect_of(self.engine, sql.select(sql.text("*")).select_from(stored), exact=False)
        self.dialect.begin(connection)
        self.statement = self.dialect.select(connection, rows.subquery("found"))
        self.connection = connection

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
        if len(self.keys) == 1 and self.keys[0].takes_as_they_are(keys):
            wanted = set(keys)
            return [pair for pair in self._all_rows(list(keys)) if pair[0] in wanted]
        asked: dict[Any, list[Any]] = {}  # 17 and "17" are two keys with one row
        for key in keys:
            asked.setdefault(self._value(key), []).append(key)
        self._warn([key for key in asked.pop(None, ()) if not (isinstance(key, tuple) and None in key)])
        return [(key, row) for value, row in self._all_rows(list(asked)) for key in asked.get(self._value(value), ())]

    def _all_rows(self, values: list[Any]) -> Found:
        size = VALUES_MAX // len(self.keys)
        return [pair for start in range(0, len(values), size) for pair in self._rows(values[start : start + size])]

    def _value(self, key: Any) -> Any:
        if len(self.keys) == 1:
            return self.keys[0].value(key)
        if not isinstance(key, tuple) or len(key) != len(self.keys):
            return None
        parts = tuple(map(KeyColumn.value, self.keys, key))
        return None if None in parts else parts

    def _rows(self, values: list[Any]) -> Found:
        """The rows, by the keys that they have. A value for which the database fails is found by halving."""
        rows, names, key_in = self._run(self.statement, values), self.names, self.key_in
        if not isinstance(rows, Exception):
            return [(key_in(row), dict(zip(names, row, strict=False))) for row in rows]
        if len(values) > 1:
            return self._rows(values[: len(values) // 2]) + self._rows(values[len(values) // 2 :])
        if isinstance(self._run(self.statement.limit(0), values), Exception):  # such as an unknown label of an enum
            self._warn(values)
            return []
        return [(values[0], ValueError(f"the row {values[0]!r:.80} of {self.table.name}: {_reason(rows)}"))]

    def _run(self, statement: Any, values: list[Any]) -> list[Any] | Exception:
        """The rows, or the error if a value is at fault. Raises all other errors."""
        columns = [values] if len(self.keys) == 1 else map(list, zip(*values, strict=True))
        parameters: dict[str, Any] = {"keys": values, **{f"keys{at}": column for at, column in enumerate(columns)}}
        if self._has_integer_array:
            parameters["keys0"] = f"{{{str(values)[1:-1]}}}"
        try:
            self.dialect.begin(self.connection)
            return self.dialect.values(self.connection.execute(statement, parameters).fetchall())
        except (sql.exc.StatementError, UnicodeError) as error:
            if isinstance(error, sql.exc.DBAPIError) and not isinstance(error, sql.exc.DataError):
                raise
            return error
        finally:
            self.connection.rollback()

    def _warn(self, keys: list[Any]) -> None:
        if keys and not self.has_warned:
            self.has_warned = True
            where = f"{', '.join(self.table.key)} of {self.table.name}"
            self.table.context.report_notice(f"the key {keys[0]!r:.80} does not fit {where}, so it finds no row")


def _reason(error: Exception) -> str:
    return str(getattr(error, "orig", error)).strip().partition("\n")[0]


def _columns_of(connection: Any, schema: str | None, name: str) -> dict[str, Any]:
    """Their types by name. Raises UsageError."""
    with warnings.catch_warnings(action="ignore", category=sql.exc.SAWarning):  # about types that it does not know
        for spelled in dict.fromkeys([name, name.lower()]):
            with suppress(sql.exc.NoSuchTableError):
                return {one["name"]: one["type"] for one in sql.inspect(connection).get_columns(spelled, schema)}
    raise UsageError("it does not exist", "Correct its name, or create it")


def _spelled(wanted: Sequence[str], names: dict[str, Any]) -> list[str]:
    """The names as the database spells them. Raises UsageError."""
    fields, known = Fields(wanted), list(names)
    for name, places in zip(wanted, fields.places_in(known), strict=True):
        if not places:
            raise UsageError(f"it has no column {name!r}, only {known!r:.300}", "Correct the name")
    return [known[places[0]] for places in fields.places_in(known)]
