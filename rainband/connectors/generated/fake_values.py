"""Plausible values for a field, by its name and its type. Pure: a value follows from the number of its row."""

from __future__ import annotations

import re
import typing
from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from hashlib import blake2b
from math import sin
from typing import Any
from uuid import UUID

from rainband import EventTime, UsageError
from rainband.formats.fields import Field, without_none

PEOPLE = ("ada", "bo", "cyn", "dev", "eli", "fay", "gus", "hui", "ida", "jo", "kai", "lea")
# Each key has the words of names that get these values. The last word of a name that is known decides.
TEXTS = {
    "user name customer author buyer seller owner person player": PEOPLE,
    "email": tuple([f"{name}@example.com" for name in PEOPLE]),
    "item product sku": ("tea", "coffee", "jam", "mug", "kettle", "grinder"),
    "region zone area": ("north", "east", "south", "west"),
    "country": ("US", "IN", "DE", "BR", "JP", "NG"),
    "city": ("Tokyo", "Lagos", "Berlin", "Lima", "Pune", "Oslo"),
    "room location": ("office", "kitchen", "server room", "hall"),
    "page url path": ("/", "/search", "/product", "/cart", "/checkout", "/help"),
    "status state": ("new", "paid", "shipped", "returned"),
    "level severity": ("info", "debug", "warning", "error"),
    "event action": ("view", "click", "add", "buy"),
    "currency": ("USD", "EUR", "JPY", "INR"),
    "language lang": ("en", "es", "de", "ja"),
    "tag topic word category": ("rain", "python", "coffee", "cycling", "jazz"),
}
RANGES = {
    "id": (1, 100),
    "quantity qty count": (1, 5),
    "cents": (100, 5000),
    "price amount total cost fare": (1, 99),
    "celsius temperature": (15, 30),
    "humidity percent": (30, 70),
    "ms latency duration": (5, 500),
    "age": (18, 80),
    "rating stars": (1, 5),
    "lat latitude": (-90, 90),
    "lon lng longitude": (-99, 99),
}
TIMES = {"time", "timestamp", "ts", "at", "millis", "created", "updated", "placed", "posted", "measured"}
MASK = (1 << 64) - 1
ODD, OTHER_ODD = 0x9E3779B97F4A7C15, 0xBF58476D1CE4E5B9
WAVE_ROWS = 400  # numbers drift, so that the averages of windows differ

_moment = partial(datetime.fromtimestamp, tz=UTC)


class PlausibleField:
    """`choices` replace the values that it would have. Raises UsageError."""

    def __init__(self, field: Field, seed: int, choices: Any, event_time: EventTime | None) -> None:
        self.name = field.name
        self.words = re.findall(r"[a-z]+", re.sub(r"(?<=[a-z])(?=[A-Z])", "_", field.name).lower())
        self.salt = int.from_bytes(blake2b(f"{seed} {field.name}".encode(), digest_size=8).digest())
        self.unit = event_time.unit if event_time is not None and event_time.field == field.name else ""
        self.is_time = bool(TIMES.intersection(self.words[-1:])) or field.name == getattr(event_time, "field", None)
        self.kind = self._kind_of(field.type)
        self.choices = self._listed() if choices is None else _given(field.name, choices)
        self.is_moment = self.kind is datetime and not self.choices
        self.is_list = (typing.get_origin(self.kind) or self.kind) is list and choices is None
        if not (self.choices or self.kind in (int, float, Decimal, str, bytes, UUID, datetime, date, time, timedelta)):
            fix = f"List them: choices = {{'{field.name}': [...]}}"
            raise UsageError(f"GeneratedSpout cannot generate values for the type of {field.name}", fix)

    def _kind_of(self, annotation: Any) -> Any:
        kind, _ = without_none(annotation)
        kind = typing.get_args(kind)[0] if typing.get_origin(kind) is typing.Annotated else kind
        if kind is not Any:
            return kind
        if self.is_time:
            return int if self.unit else datetime
        return int if self._known(RANGES) else str

    def _known(self, table: dict[str, Any]) -> Any:
        """What the table has for the name. In user_id and item_count, the last word says what it is."""
        for word in reversed(self.words):
            for own in (TEXTS, RANGES):
                for words, found in own.items():
                    if {word, word.removesuffix("s")}.intersection(words.split()):
                        return found if own is table else None
        return None

    def _listed(self) -> Sequence[Any]:
        kind = self.kind
        if typing.get_origin(kind) is typing.Literal:
            return typing.get_args(kind)
        if isinstance(kind, type) and issubclass(kind, Enum):
            return list(kind)
        if kind is bool:
            return (True, False)
        is_text = kind in (str, list, list[str]) and not self.is_time
        return (self._known(TEXTS) or ()) if is_text else ()

    def values(self, numbers: range, times: Sequence[float]) -> list[Any]:
        """Those of the rows with these numbers and times."""
        kind, choices = self.kind, self.choices
        if self.is_list:
            return [list(dict.fromkeys(self._picked(range(3 * number, 3 * number + 3)))) for number in numbers]
        if isinstance(choices, range):
            return [choices[int(draw * len(choices))] for draw in self._draws(numbers)]
        if choices:
            return self._picked(numbers)
        if of_time := self._of_time():
            return list(map(of_time, times))
        if kind is UUID:
            digests = [blake2b(f"{self.salt} {number}".encode(), digest_size=16).digest() for number in numbers]
            return [UUID(bytes=digest, version=4) for digest in digests]
        if self.words == ["id"]:
            whole: Sequence[int] = range(numbers.start + 1, numbers.stop + 1)
            return [kind(number) if kind is not bytes else b"%d" % number for number in whole]
        if kind in (str, bytes) and not self._known(RANGES):
            texts = [f"{self.name}-{1 + int(draw * 10)}" for draw in self._draws(numbers)]
            return texts if kind is str else list(map(str.encode, texts))
        return self._numbers(numbers)

    def _draws(self, numbers: range) -> list[float]:
        """One from 0 up to 1 for each row, as if at random."""
        mixed = [(number + self.salt) * ODD & MASK for number in numbers]
        mixed = [(bits ^ bits >> 30) * OTHER_ODD & MASK for bits in mixed]
        return [((bits ^ bits >> 27) * ODD & MASK) // 2048 / 2**53 for bits in mixed]

    def _picked(self, numbers: range) -> list[Any]:
        """Earlier choices are more frequent, as some values are in real data."""
        choices, count = self.choices, len(self.choices)
        return [choices[int(draw**1.5 * count)] for draw in self._draws(numbers)]

    def _of_time(self) -> Callable[[float], Any] | None:
        if self.kind in (datetime, date, time):
            return {date: lambda s: _moment(s).date(), time: lambda s: _moment(s).time()}.get(self.kind, _moment)
        if self.is_time and self.kind is str:
            return lambda seconds: _moment(seconds).isoformat()
        if self.is_time and self.kind in (int, float):
            unit = self.unit or ("ms" if "millis" in self.words else "s")
            per_second = round(1 / EventTime(self.name, unit=unit).seconds(1))
            return lambda seconds: self.kind(round(seconds * per_second, 3))
        return None

    def _numbers(self, numbers: range) -> list[Any]:
        (low, high), kind, shares = self._known(RANGES) or (0, 99), self.kind, self._draws(numbers)
        if "id" not in self.words:
            waves = [sin(number / WAVE_ROWS + self.salt % 7) for number in numbers]
            shares = [0.7 * share + 0.15 * (1 + wave) for share, wave in zip(shares, waves, strict=True)]
        if kind is float:
            return [round(low + share * (high - low), 2) for share in shares]
        if kind is Decimal:
            return [Decimal(round(100 * (low + share * (high - low)))).scaleb(-2) for share in shares]
        whole = [low + int(share * (high - low + 1)) for share in shares]
        others: dict[type, Callable[[int], Any]] = {str: str, bytes: b"%d".__mod__, timedelta: partial(timedelta, 0)}
        return list(map(others[kind], whole)) if kind in others else whole


def _given(name: str, choices: Any) -> Sequence[Any]:
    if isinstance(choices, str) and (ends := re.fullmatch(r"\s*(-?\d{1,18})\s*\.\.\s*(-?\d{1,18})\s*", choices)):
        choices = range(int(ends[1]), int(ends[2]) + 1)
    elif isinstance(choices, str):
        choices = [part.strip() for part in choices.split(",") if part.strip()]
    elif isinstance(choices, int | float):
        choices = [choices]
    if not (isinstance(choices, Sequence) and choices):  # a set has another order in each process
        fix = "Use a list such as ['tea', 'jam'], or a range such as '1..100'"
        raise UsageError(f"GeneratedSpout: the choices for {name} are {choices!r:.80}", fix)
    return choices
