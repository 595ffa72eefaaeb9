"""Converts values for the columns of a table. Databases round and cut in silence, so what they would change is refused.

There is one class for each kind of column. The modules of the databases derive from them where theirs differ.
"""

from __future__ import annotations

import contextlib
import json
import math
import re
from datetime import UTC, date, datetime, time
from decimal import Decimal, InvalidOperation
from enum import Enum, auto
from typing import Any
from uuid import UUID

import msgspec

from rainband.formats import text_of
from rainband.formats.json.embedded import dump_json, has_json_text
from rainband.formats.json.writing import WRITTEN_BY_MSGSPEC, embedding_value
from rainband.formats.plain import are_naive_or_utc, moment_of, plain
from rainband.formats.schema.exactness import have_digits, single_of
from rainband.formats.script_types import parse_iso_time
from rainband.messaging.codec.columns import is_document
from rainband.sinks.keys import CONTAINERS, key_json, key_text, normalize_key
from rainband.sinks.refused_rows import VALUE_ERRORS

ROUNDED = "it would be rounded"
TRUTH = {False: False, True: True, "false": False, "true": True, "0": False, "1": True}


class Kind(Enum):
    """The kinds of columns that the sink creates."""

    BOOLEAN = auto()
    INTEGER = auto()
    FLOAT = auto()
    DECIMAL = auto()
    TEXT = auto()
    BYTES = auto()
    DATE = auto()
    TIMESTAMP = auto()
    JSON = auto()


class Column:
    """A column of a type that only the database knows. It gets text to parse. `sql_type` is SQLAlchemy's."""

    kind: Kind | None = None
    native: type | None = str

    def __init__(self, name: str, sql_type: Any, is_key: bool) -> None:
        self.name = name
        self.sql_type = sql_type
        self.is_key = is_key

    def stored(self, values: list[Any], types: set[type]) -> list[Any]:
        """The values for the driver. `types` are those of the values. Raises ValueError if one does not fit."""
        if not types or (types == {self.native} and self.takes(values)):
            return values
        with contextlib.suppress(*VALUE_ERRORS):  # `stored_value` names the value
            if (converted := self.convert_all(values, types)) is not None:
                return converted
        return list(map(self.stored_value, values))

    def convert_all(self, values: list[Any], types: set[type]) -> list[Any] | None:
        """What `stored_value` gives for each value, or None unless the whole column can be converted at once."""
        if types == {UUID} and (type(self) is Column or isinstance(self, TextColumn)):
            texts: list[Any] = msgspec.to_builtins(values)
            return texts if self.takes(texts) else None
        return None

    def stored_value(self, value: object) -> object:
        try:
            simple = self.simplified(value)
            return None if simple is None else self.convert(simple)
        except VALUE_ERRORS as error:
            kind = type(self.sql_type).__name__.lower()
            raise ValueError(f"{value!r:.80} does not fit the {kind} column '{self.name}': {error}") from None

    def takes(self, values: list[Any]) -> bool:
        """A fast check whether values of the type `native` need no conversion."""
        return True

    def simplified(self, value: object) -> object:
        return plain(value)

    def convert(self, value: Any) -> object:
        return text_of(value)


class TextColumn(Column):
    kind: Kind | None = Kind.TEXT

    @property
    def length(self) -> float:
        return self.sql_type.length or math.inf

    def takes(self, values: list[Any]) -> bool:
        return self.length == math.inf or max(map(len, filter(None, values)), default=0) <= self.length

    def simplified(self, value: object) -> object:
        if not self.is_key or value is None or isinstance(value, str):
            return plain(value)
        return key_json(normalize_key(value)) if isinstance(value, CONTAINERS) else key_text(value)

    def convert(self, value: Any) -> object:
        text = repr(value) if type(value) is bool else text_of(value)
        if len(text) > self.length:
            raise ValueError(f"it is too long, with more than {self.length} characters")
        return text


class BooleanColumn(Column):
    kind, native = Kind.BOOLEAN, bool

    def convert(self, value: Any) -> object:
        truth = TRUTH.get(value.lower() if type(value) is str else value)
        if truth is None:
            raise ValueError("it is neither true nor false")
        return truth


def decimal_of(value: Any) -> Decimal:
    """A float counts as the digits that it prints, so 19.99 has two decimal places."""
    if type(value) in (bool, int, float, Decimal, str):
        with contextlib.suppress(InvalidOperation):
            return Decimal(repr(value) if type(value) is float else value)
    raise ValueError("it is not a number")


def check_finite(number: Decimal) -> None:
    if not number.is_finite():
        raise ValueError("this database cannot store this number, so emit None instead")


def check_places(number: Decimal, places: int | None) -> None:
    _, digits, exponent = number.as_tuple()
    if places is not None and isinstance(exponent, int) and exponent < -places and any(digits[exponent + places :]):
        raise ValueError(f"{ROUNDED} to {places} decimal places")


class IntegerColumn(Column):
    kind, native = Kind.INTEGER, int

    def takes(self, values: list[Any]) -> bool:
        return max(map(abs, filter(None, values)), default=0) < 2**63

    def convert(self, value: Any) -> object:
        number = decimal_of(value)
        check_finite(number)
        check_places(number, 0)
        if not -(2**63) <= number < 2 ** (64 if getattr(self.sql_type, "unsigned", False) else 63):
            raise ValueError("it is too large")
        return int(value if type(value) is float else number)


class FloatColumn(Column):
    kind, native = Kind.FLOAT, float
    single = ""  # the name of the type with 32 bits

    def takes(self, values: list[Any]) -> bool:
        is_double = type(self.sql_type).__name__ != self.single and self.sql_type.scale is None
        return is_double and math.isfinite(sum(filter(None, values)))

    def convert(self, value: Any) -> object:
        exact = decimal_of(value)
        check_finite(exact)
        check_places(exact, self.sql_type.scale)
        number = float(exact)
        if number != value and (type(value) is int or decimal_of(number) != exact):
            raise ValueError(ROUNDED)
        if type(self.sql_type).__name__ == self.single:
            single_of(number)  # which raises if it would be rounded
        return number


class DecimalColumn(Column):
    kind = Kind.DECIMAL
    native: type | None = Decimal

    def takes(self, values: list[Any]) -> bool:
        places = self.sql_type.scale or 0
        return have_digits(msgspec.json.encode(values), (self.sql_type.precision or 0) - places, places)

    def convert_all(self, values: list[Any], types: set[type]) -> list[Any] | None:
        if not types <= {int, float, str}:
            return None
        numbers = [None if value is None else Decimal(str(value)) for value in values]
        return numbers if self.takes(numbers) else None

    def convert(self, value: Any) -> object:
        number, digits, places = decimal_of(value), self.sql_type.precision, self.sql_type.scale or 0
        check_finite(number)
        if digits is not None:
            check_places(number, places)
            if number and number.adjusted() >= digits - places:
                raise ValueError("it is too large")
        return number


class BytesColumn(Column):
    kind = Kind.BYTES
    native: type | None = bytes

    def convert(self, value: Any) -> Any:
        if type(value) is not bytes:
            raise TypeError("it is not bytes")
        return value


def places_of(sql_type: Any) -> int:
    """The decimal places of seconds in a column. MariaDB's name for them is fsp, and there the default is none."""
    places = (sql_type.fsp or 0) if hasattr(sql_type, "fsp") else getattr(sql_type, "precision", None)
    return 6 if places is None else min(int(places), 6)


def check_seconds(moment: datetime | time, sql_type: Any) -> None:
    if moment.microsecond % 10 ** (6 - places_of(sql_type)):
        raise ValueError(f"its seconds would be rounded to {places_of(sql_type)} decimal places")


class TimestampColumn(Column):
    """Times with a zone are stored in UTC, so that equal times are equal values."""

    kind = Kind.TIMESTAMP
    native: type | None = datetime

    def takes(self, values: list[Any]) -> bool:
        return places_of(self.sql_type) == 6 and are_naive_or_utc(values)

    def convert_all(self, values: list[Any], types: set[type]) -> list[Any] | None:
        if types == {str} and not re.search(r"[.,]\d{7}", " ".join(filter(None, values))):
            values = [None if text is None else datetime.fromisoformat(text) for text in values]
        elif types != {datetime}:
            return None
        step = 10 ** (6 - places_of(self.sql_type))
        if step > 1 and any(moment.microsecond % step for moment in filter(None, values)):
            return None
        return [moment.astimezone(UTC) if moment and moment.tzinfo is not None else moment for moment in values]

    def convert(self, value: Any) -> Any:
        moment = moment_of(value)
        check_seconds(moment, self.sql_type)
        return moment if moment.tzinfo is None else moment.astimezone(UTC)


class DateColumn(Column):
    kind = Kind.DATE
    native: type | None = date

    def convert(self, value: Any) -> Any:
        moment = moment_of(value)
        if moment.time() != time():
            raise ValueError("its time of day would be lost")
        return moment.date()


class TimeColumn(Column):
    native = None

    def convert(self, value: Any) -> object:
        moment = parse_iso_time(value) if type(value) is str else value
        if type(moment) is not time:
            raise TypeError("it is not a time of day")
        if moment.tzinfo is not None and not self.sql_type.timezone:
            raise ValueError("its time zone would be lost")
        check_seconds(moment, self.sql_type)
        return moment.isoformat("microseconds")


class JsonColumn(Column):
    kind, native = Kind.JSON, None

    def convert_all(self, values: list[Any], types: set[type]) -> list[Any] | None:
        if self.is_key or not is_document(values, WRITTEN_BY_MSGSPEC):
            return None
        return [None if value is None else self.convert(value) for value in msgspec.to_builtins(values)]

    def simplified(self, value: object) -> object:
        return json.loads(key_json(value)) if self.is_key and not has_json_text(value) else embedding_value(value)

    def convert(self, value: Any) -> Any:
        return dump_json(value)
