"""How a key is converted for its column, and how each database is asked which rows equal it."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, ClassVar
from uuid import UUID

import sqlalchemy as sql

from rainband.connectors.database.source.dialects import MICROSECOND, SHIFT_MAX_S
from rainband.formats import Fields
from rainband.formats.converting import Converter
from rainband.formats.fields import Field
from rainband.formats.plain import EPOCH
from rainband.tables.contract import is_whole, plain

CONVERTED = (int, float, Decimal, str, bool, UUID, date, datetime, time, timedelta)
LOWEST, HIGHEST = -(2**63), 2**63 - 1
JULIAN_DAYS = (2_378_496, 2_524_594)  # the years 1800 to 2200


class KeyColumn:
    """Gives a key the type of its column, so that "17" from a CSV file finds the id 17.

    If it `is_plain`, Python's `==` says which key a row answers. Otherwise the database does: it gets the `forms` of
    each key, and compares them by `condition`. This class is for the databases that have no subclass.
    """

    highest = HIGHEST

    def __init__(self, name: str, declared: Any, kind: Any = None) -> None:
        self.name = name
        if kind is None:
            with suppress(NotImplementedError):
                kind = declared.python_type
        self.kind: Any = kind if kind in CONVERTED else Any
        self.converter = Converter(Field(name, name, self.kind), Fields(), None)
        self.is_plain = True
        self.is_padded = isinstance(declared, sql.CHAR | sql.NCHAR)
        self.has_zone = getattr(declared, "timezone", False)
        self.column = sql.column(name, sql.BigInteger() if self.kind is int else declared)

    def takes_as_they_are(self, keys: Sequence[Any]) -> bool:
        """Whether `value` would change none of them. That is the usual case, and saves two calls for each key."""
        if self.kind not in (int, str) or self.is_padded or set(map(type, keys)) != {self.kind}:
            return False
        return self.kind is str or (min(keys) >= LOWEST and max(keys) <= self.highest)

    def value(self, given: Any) -> Any:
        """None if the column cannot have it."""
        if type(given) is not self.kind:
            given = plain(given)
            if type(given) is bool and self.kind in (int, float, Decimal):
                given = int(given)
            elif self.kind is str and type(given) in (float, Decimal) and is_whole(given):
                given = int(given)  # it is the same key as that
            elif self.kind is str and isinstance(given, date) and not isinstance(given, datetime):
                given = given.isoformat()
            try:
                given = self.converter.value(given)
            except ValueError:
                return None
        if self.kind is int:
            return given if LOWEST <= given <= self.highest else None
        if self.kind is datetime:
            with suppress(OverflowError):
                moment = given.astimezone(UTC) if given.tzinfo else given
                return moment.replace(tzinfo=UTC if self.has_zone else None)
            return None
        return given.rstrip(" ") if self.is_padded else given

    def forms(self, value: Any) -> list[Any]:
        """The parameters that stand for a `value`."""
        return [value]

    def condition(self, column: str, forms: Sequence[str]) -> str:
        """The SQL that compares the column with the forms of a key."""
        return f"{column} IN ({', '.join(forms)})"


class SqliteColumn(KeyColumn):
    """A column's type only says how SQLite converts numbers and text. Times and UUIDs have many spellings."""

    KINDS: ClassVar[dict[str, Any]] = {
        "INT": int, "CHAR|CLOB|TEXT": str, "DATETIME|TIMESTAMP": datetime, "DATE": date, "TIME": time, "BOOL": bool,
        "REAL|FLOA|DOUB": float,
    }  # fmt: skip

    def __init__(self, name: str, declared: str) -> None:
        kind = next((kind for words, kind in self.KINDS.items() if re.search(words, declared.upper())), Any)
        super().__init__(name, sql.Text(), kind)
        self.is_plain = kind in (int, str)

    def value(self, given: Any) -> Any:
        """Keys that have several forms stay as they are, because one form is the text as it was given."""
        given = plain(given)
        if self.is_plain and not isinstance(given, date | time | UUID):
            return super().value(given)
        return given if self.forms(given) else None

    def forms(self, value: Any) -> list[Any]:
        if self.is_plain and type(value) is self.kind:
            return [value]
        meant = None if self.is_plain else super().value(value)
        return list(dict.fromkeys([*_spellings(value), *_spellings(meant)]))


def unusual_time(stored: object) -> str:
    """Describe a time in SQLite that is stored in none of the `_spellings` of an equal key. Otherwise return ""."""
    if isinstance(stored, int | float) and JULIAN_DAYS[0] < stored < JULIAN_DAYS[1]:
        return "as Julian days"
    if isinstance(stored, str):
        with suppress(ValueError):
            if datetime.fromisoformat(stored).utcoffset():
                return "with an offset other than UTC's"
    return ""


def _spellings(value: Any) -> list[Any]:
    if isinstance(value, datetime):
        moment = value.astimezone(UTC).replace(tzinfo=None) if value.tzinfo else value
        clocks = [f"{clock}{zone}" for clock in _spellings(moment.time()) for zone in ("", "Z", "+00:00")]
        texts = [f"{moment.date()}{between}{clock}" for clock in clocks for between in " T"]
        texts += [value.isoformat(" "), value.isoformat(), *[str(moment.date())] * (moment.time() == time())]
        return [*texts, moment.replace(tzinfo=UTC).timestamp()]
    if isinstance(value, date):
        return [str(value), f"{value} 00:00:00", f"{value}T00:00:00"]
    if isinstance(value, time):
        texts = [value.isoformat(unit) for unit in ("minutes", "seconds", "milliseconds", "microseconds")]
        return [text for text in texts if time.fromisoformat(text) == value]
    if isinstance(value, UUID):
        return [str(value), str(value).upper(), value.hex, value.hex.upper(), value.bytes]
    if isinstance(value, str):
        if re.fullmatch(r"0|-?[1-9][0-9]{0,17}", value):
            return [value, int(value)]
        return [value, *_spellings(found)] if (found := _uuid_in(value)) else [value]
    if isinstance(value, int | float | Decimal):
        if is_whole(value):
            return [int(value), str(int(value))] if LOWEST <= value <= HIGHEST else [str(int(value))]
        return [float(value), str(value)]
    return [value] if isinstance(value, bytes) else []


class PostgresColumn(KeyColumn):
    """Keys are sent as text, and cast to `base`: the column's type without a domain, and without a length or a scale,
    to which a cast would cut or round them."""

    KINDS: ClassVar[dict[str, Any]] = {
        "smallint": int, "integer": int, "bigint": int, "text": str, "character varying": str, "bpchar": str,
        "name": str, "real": float, "double precision": float, "numeric": Decimal, "boolean": bool, "uuid": UUID,
        "date": date, "timestamp without time zone": datetime, "timestamp with time zone": datetime,
    }  # fmt: skip

    def __init__(self, name: str, base: str) -> None:
        super().__init__(name, sql.Text(), self.KINDS.get(base, Any))
        self.base = base
        self.is_padded = base == "bpchar"
        self.is_plain = self.kind in (int, str) and not self.is_padded
        self.has_zone = base == "timestamp with time zone"
        self.sent_as = "bigint" if self.kind is int else base

    def forms(self, value: Any) -> list[Any]:
        if self.base == "jsonb" and not isinstance(value, str):
            return [json.dumps(value, default=str)]
        if self.base == "bytea" and isinstance(value, UUID):
            value = value.bytes
        return [_postgres_text(value)]

    def condition(self, column: str, forms: Sequence[str]) -> str:
        return f"{column} = CAST({forms[0]} AS {self.sent_as})"


def _postgres_text(value: Any) -> str:
    if isinstance(value, bytes):
        return f"\\x{value.hex()}"
    if isinstance(value, timedelta):
        return f"{value.days} days +{value.seconds}.{value.microseconds:06} seconds"
    if isinstance(value, tuple):
        return f"{{{','.join(map(_array_item, value))}}}"
    return str(int(value) if isinstance(value, float) and is_whole(value) else value)


def _array_item(value: Any) -> str:
    if value is None or isinstance(value, tuple):
        return "NULL" if value is None else _postgres_text(value)
    return '"' + re.sub(r'["\\]', r"\\\g<0>", _postgres_text(value)) + '"'


class MariaDbColumn(KeyColumn):
    """`declared` is the type as SHOW COLUMNS has it. Only text has a `collation`."""

    KINDS: ClassVar[dict[str, Any]] = {
        "[a-z]*int|integer|year|bit": int, "(var)?char|[a-z]*text|enum": str, "float|double": float, "decimal": Decimal,
        "date": date, "datetime|timestamp": datetime, "time": timedelta, "uuid": UUID,
    }  # fmt: skip
    CASTS: ClassVar[dict[str, str]] = {"float": "FLOAT", "date": "DATE", "datetime": "DATETIME(6)", "time": "TIME(6)"}
    highest = 2 * HIGHEST + 1

    def __init__(self, name: str, declared: str, collation: str | None) -> None:
        self.base = re.split(r"\W", declared.lower())[0]
        kind = next((kind for words, kind in self.KINDS.items() if re.fullmatch(words, self.base)), Any)
        super().__init__(name, sql.Text(), kind)
        self.collation = collation if collation and "_" in collation else ""
        self.is_padded = self.base == "char"
        self.has_zone = self.base == "timestamp"
        self.is_truth = declared.lower() == "tinyint(1)"
        # With another character set, one key that it cannot hold would make the whole statement fail.
        self.is_plain = "int" in self.base if kind is int else kind is str and self.collation.startswith("utf8mb4_")

    def value(self, given: Any) -> Any:
        given = plain(given)
        if self.base == "bit" and isinstance(given, bytes):
            given = int.from_bytes(given)
        elif self.base == "time" and isinstance(given, time):
            given = given.replace(tzinfo=None).isoformat()
        elif self.is_truth and isinstance(given, str):
            given = {"true": 1, "false": 0}.get(given.lower(), given)
        value = super().value(given)
        return None if isinstance(value, float | Decimal) and not Decimal(value).is_finite() else value

    def forms(self, value: Any) -> list[Any]:
        if self.base == "timestamp":
            return [Decimal((value - EPOCH) // MICROSECOND).scaleb(-6)]
        if "binary" in self.base or "blob" in self.base:
            found = _uuid_in(str(value))
            return [value if isinstance(value, bytes) else str(value).encode(), *([found.bytes] if found else ())]
        if isinstance(value, timedelta):
            seconds, rest = divmod(abs(value) // MICROSECOND, 1_000_000)
            return [f"{'-' * (value < timedelta())}{seconds // 3600}:{seconds // 60 % 60}:{seconds % 60}.{rest:06}"]
        return [value if self.kind in (int, float, Decimal) else str(value)]

    def condition(self, column: str, forms: Sequence[str]) -> str:
        form = forms[0]
        if self.base == "timestamp":
            # An index needs a local time, which happens twice when summer time ends. Then it gets the hours around.
            early, exact, late = [
                f"FROM_UNIXTIME(GREATEST(0, {form} + {shift}))" for shift in (-SHIFT_MAX_S, 0, SHIFT_MAX_S)
            ]
            shifts = f"TIMESTAMPDIFF(SECOND, {early}, {late}) <> {2 * SHIFT_MAX_S}"
            around = f"IF({shifts}, {early}, {exact}) AND IF({shifts}, {late}, {exact})"
            return f"{column} BETWEEN {around} AND UNIX_TIMESTAMP({column}) = {form}"
        if self.collation:
            return f"{column} = CONVERT({form} USING {self.collation.partition('_')[0]}) COLLATE {self.collation}"
        if self.base in self.CASTS:
            return f"{column} = CAST({form} AS {self.CASTS[self.base]})"
        return super().condition(column, forms)


def key_columns(connection: Any, stored: Any, declared: dict[str, Any]) -> list[KeyColumn]:
    """For the columns of the table `stored` that are in `declared`, which has the types that SQLAlchemy sees."""
    dialect, run = connection.dialect, connection.exec_driver_sql
    preparer = dialect.identifier_preparer
    if dialect.name == "sqlite":
        schema = f"{preparer.quote_schema(stored.schema)}." if stored.schema else ""
        types = {row[1]: row[2] for row in run(f"PRAGMA {schema}table_xinfo({preparer.quote(stored.name)})")}
        return [SqliteColumn(name, types.get(name, "")) for name in declared]
    if dialect.name == "postgresql":
        with connection.execute(sql.select(*map(sql.column, declared)).select_from(stored).limit(0)) as result:
            numbers = [column[1] for column in result.cursor.description]  # for a domain, that of its base type
        bases = [run(f"SELECT format_type({int(number)}, -1)").scalar() for number in numbers]
        return list(map(PostgresColumn, declared, bases))
    if dialect.name in ("mysql", "mariadb"):
        rows = {row[0]: row for row in run(f"SHOW FULL COLUMNS FROM {preparer.format_table(stored)}")}
        return [MariaDbColumn(name, *rows[name][1:3]) for name in declared]
    return [KeyColumn(name, kind) for name, kind in declared.items()]


def _uuid_in(text: str) -> UUID | None:
    return UUID(text) if re.fullmatch(r"(?i)[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}", text) else None
