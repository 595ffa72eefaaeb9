"""Converts values for the columns of Cassandra and ClickHouse. Their clients round, cut and wrap values in silence, and
the servers store the bytes that they get. So whatever a column would change is refused here.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, time, timedelta
from types import NoneType
from typing import Any
from uuid import UUID

from rainband.connectors.database.sink.columns import ROUNDED, check_places, decimal_of
from rainband.formats import text_of
from rainband.formats.plain import EPOCH, NanoTime, moment_of, plain
from rainband.formats.schema.exactness import WRITTEN_AS_TEXT, single_of
from rainband.sinks.refused_rows import VALUE_ERRORS

EPOCH_DAY = EPOCH.date().toordinal()


@dataclass(frozen=True)
class Fit:
    """A type of column. `convert` turns a plain value into what the client takes, of which `zero` is an example.

    Values of the type `native` need no conversion if `takes` says so of the whole list, which is much faster.
    """

    convert: Callable[[Any], Any]
    zero: Any = 0
    native: type | None = None
    takes: Callable[[list[Any]], bool] = bool
    is_nullable: bool = False

    def __call__(self, value: object) -> Any:
        if (simple := plain(value)) is not None:
            return self.convert(simple)
        if not self.is_nullable:
            raise ValueError("it needs a value")
        return None

    def or_none(self) -> Fit:
        return replace(self, is_nullable=True, zero=None)


@dataclass(frozen=True)
class Column:
    """A column of a table. `type_name` is the server's."""

    name: str
    type_name: str
    fit: Fit

    def stored(self, value: object) -> Any:
        """Raises ValueError if the value does not fit."""
        try:
            return self.fit(value)
        except VALUE_ERRORS as error:
            where = f"the {self.type_name:.80} column '{self.name}'"
            raise ValueError(f"{value!r:.80} does not fit {where}: {error}") from None

    def all_stored(self, values: list[Any]) -> list[Any]:
        fit, types = self.fit, set(map(type, values))
        if types == {fit.native} and fit.takes(values):
            return values
        if fit.is_nullable and types == {fit.native, NoneType} and fit.takes([v for v in values if v is not None]):
            return values
        return list(map(self.stored, values))


def _of_type(value: Any, types: tuple[type, ...], what: str) -> Any:
    if type(value) not in types:
        raise TypeError(f"it is not {what}")
    return value


def _number(value: Any) -> Any:
    if type(value) is str:
        raise TypeError("it is text")
    return decimal_of(value)


def _within(number: Any, low: Any, high: Any) -> Any:
    if not low <= number <= high:
        raise ValueError("it is out of range")
    return number


def whole(bits: int, signed: bool = True) -> Fit:
    low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if signed else (0, 2**bits - 1)

    def convert(value: Any) -> int:
        if type(value) is not int:
            if not (number := _number(value)).is_finite():
                raise ValueError("it is not a whole number")
            check_places(number, 0)
        return int(_within(value, low, high))

    return Fit(convert, 0, int, lambda values: low <= min(values) and max(values) <= high)


def _double(value: Any) -> float:
    if type(value) is float:
        return value
    number = float(exact := _number(value))
    if number != value and (type(value) is int or decimal_of(number) != exact):
        raise ValueError(ROUNDED)
    return number


def _single(value: Any) -> float:
    number = _double(value)
    if (short := single_of(number)) != number and type(value) is int:
        raise ValueError(ROUNDED)
    return short


def decimal(digits: int | None = None, places: int = 0) -> Fit:
    def convert(value: Any) -> Any:
        if not (number := _number(value)).is_finite():
            raise ValueError("it is not finite")
        if digits is not None:
            check_places(number, places)
            if number and number.adjusted() >= digits - places:
                raise ValueError("it is out of range")
        return number

    return Fit(convert)


def _text(value: Any) -> str:
    text: str = text_of(value) if type(value) in WRITTEN_AS_TEXT else _of_type(value, (str,), "text")
    text.encode()  # which refuses half of a surrogate pair
    return text


def is_text(values: list[str]) -> bool:
    try:
        "".join(values).encode()
    except UnicodeError:
        return False
    return True


def _truth(value: Any) -> bool:
    if value not in (0, 1):
        raise TypeError("it is neither true nor false")
    return bool(value)


def ticks(places: int, first: datetime = datetime.min, last: datetime = datetime.max) -> Fit:
    """A time as its seconds since 1970, times 10 ** `places`. A time without a zone is in UTC."""
    first, last, step = first.replace(tzinfo=UTC), last.replace(tzinfo=UTC), 10 ** (9 - places)

    def convert(value: Any) -> int:
        moment, nanoseconds = (value.moment, value.nanoseconds) if type(value) is NanoTime else (moment_of(value), 0)
        moment = _within(moment if moment.tzinfo else moment.replace(tzinfo=UTC), first, last)
        count, rest = divmod((moment - EPOCH) // timedelta.resolution * 1000 + nanoseconds, step)
        if rest:
            raise ValueError(f"its seconds would be rounded to {places} decimal places")
        return int(count)

    def takes(values: list[datetime]) -> bool:  # clients take a time without a zone as local, and err before 1970
        offsets = {value.utcoffset() for value in values if value.tzinfo is not UTC}
        if offsets - {timedelta(0)} or any(value.microsecond * 1000 % step for value in values):
            return False
        return min(values) >= EPOCH and max(values) <= last

    return Fit(convert, 0, datetime, takes)


def days(first: date = date.min, last: date = date.max, at_1970: int = 0) -> Fit:
    """A date as a number of days."""

    def convert(value: Any) -> int:
        if (moment := moment_of(_of_type(value, (date, datetime, str), "a date"))).time() != time():
            raise ValueError("its time of day would be lost")
        return int(_within(moment.toordinal(), first.toordinal(), last.toordinal())) - EPOCH_DAY + at_1970

    return Fit(convert, at_1970, date, lambda values: first <= min(values) and max(values) <= last)


def address(parse: Callable[[Any], Any] = ipaddress.ip_address) -> Fit:
    def convert(value: Any) -> Any:
        if "%" in _of_type(value, (str,), "an IP address"):
            raise ValueError("its scope would be lost")
        return parse(value)

    return Fit(convert, parse(0))


def items(item: Fit, *, size: int | None = None, are_unique: bool = False) -> Fit:
    def convert(value: Any) -> tuple[Any, ...]:
        found = tuple(map(item, _of_type(value, (list,), "a list")))
        if size not in (None, len(found)):
            raise ValueError(f"it does not have {size} items")
        if are_unique and len(set(map(repr, found))) < len(found):
            raise ValueError("it has a duplicate item")
        return found

    return Fit(convert, ())


def pairs(key: Fit, item: Fit) -> Fit:
    def convert(value: Any) -> dict[Any, Any]:
        found = {key(name): item(each) for name, each in _of_type(value, (dict,), "a dict").items()}
        if len(found) < len(value):
            raise ValueError("two of its keys would collide")
        return found

    return Fit(convert, {})


def record(names: Sequence[str], parts: Sequence[Fit]) -> Fit:
    """A tuple. If its parts have `names`, it may be given as a dict."""

    def convert(value: Any) -> tuple[Any, ...]:
        if type(value) is dict and names:
            if unknown := value.keys() - names:
                raise ValueError(f"its key {unknown.pop()!r:.80} would be lost")
            value = list(map(value.get, names))
        if type(value) is not list or len(value) != len(parts):
            raise ValueError(f"it does not have {len(parts)} parts")
        return tuple([part(each) for part, each in zip(parts, value, strict=True)])

    return Fit(convert, tuple([part.zero for part in parts]))


BYTES = Fit(lambda value: _of_type(value, (bytes,), "bytes"), b"", bytes)
DOUBLE = Fit(_double, 0.0, float)
SINGLE = Fit(_single, 0.0)
TEXT = Fit(_text, "", str, is_text)
TRUTH = Fit(_truth, False, bool)
UUIDS = Fit(lambda value: UUID(value) if type(value) is str else _of_type(value, (UUID,), "a UUID"), UUID(int=0), UUID)
