"""Rows as a database stores them, and what the caches ask of that database."""

from __future__ import annotations

import dataclasses
import pickle
from collections.abc import Callable
from decimal import Decimal
from enum import Enum
from numbers import Number
from typing import Any, Final, Protocol

import msgspec

from rainband.errors import ValueRefused
from rainband.groupings.hashing import canonical
from rainband.state.pickles import dumps, dumps_each
from rainband.state.rows import Saved

FLAT_TYPES: Final[frozenset[type]] = frozenset((str, int, float, bytes, bool, type(None)))
INT_LIMIT: Final = 1 << 62
PICKLE_START: Final = 0x80
encode_flat: Final = msgspec.msgpack.Encoder().encode
decode_flat: Final = msgspec.msgpack.Decoder(tuple).decode

StoredRow = tuple[Any, ...]
"""The `stored_key`, and the encoded row or None if it is deleted. A row that can be due also has that time, and its
rank among rows of the same time. Timers are due when they fire, and rows that expire by their last change."""

Position = tuple[float, float, int]
"""A place in the order of due rows: time, rank, and the database's number of the row."""

BEFORE_ALL: Final[Position] = (float("-inf"), -1.0, 0)


class StoredTable(Protocol):
    """Reads one table of the database."""

    def get(self, key: object) -> bytes | None:
        """The encoded row with this `stored_key`."""

    def get_many(self, keys: list[object]) -> list[bytes | None]:
        """`get` for each key."""

    def damaged(self, error: Exception) -> Exception:
        """Have the database built again, because a row is of no use. Returns the error to raise."""

    def with_prefix(self, prefix: str) -> Any:
        """Iterate over the encoded rows whose keys are text that begins like this."""

    def keys_after(self, key: object, limit: int) -> list[Any]:
        """The next rows in the order of their `stored_key`, integers first, each as that key and the encoded row."""

    def due_after(self, position: Position, until: float, limit: int) -> list[Any]:
        """The next rows that are due up to `until`, each as its Position followed by the encoded row."""

    def first_due(self, after: float) -> float:
        """The first later time at which a row is due, or infinity."""

    def due_before(self, time: float) -> Any:
        """Iterate over the encoded rows that are due before `time`, latest first."""


def encode_rows(rows: list[Saved]) -> list[bytes]:
    """Each row by itself. Raises whatever pickle raises."""
    if all(type(row[0]) in FLAT_TYPES and (len(row) == 1 or type(row[1]) in FLAT_TYPES) for row in rows):
        try:
            return [encode_flat(row) for row in rows]
        except (OverflowError, UnicodeError):  # a very large integer, or half of a surrogate pair
            pass
    return dumps_each(rows)


def decode_row(data: bytes, loads: Callable[[bytes], Any] = pickle.loads) -> Saved:
    """Raises whatever pickle raises."""
    row: Saved = loads(data) if data[0] == PICKLE_START else decode_flat(data)
    return row


def decode_rows(rows: list[bytes], loads: Callable[[bytes], Any]) -> list[Saved]:
    return [decode_row(row, loads) for row in rows]


def stored_key(key: object) -> object:
    """An integer or a text. Those of two keys are equal exactly if the keys are: 1, 1.0 and True are one key."""
    if type(key) is int and -INT_LIMIT < key < INT_LIMIT:
        return key
    if type(key) is str:
        return ascii(key)
    text = text_of(key)
    if text[0] == "#" and -INT_LIMIT < int(text[1:], 16) < INT_LIMIT:
        return int(text[1:], 16)
    return text


def text_of(key: Any) -> str:
    """The text of a tuple begins with those of its items, so the records of a key are neighbours."""
    if isinstance(key, str):
        return ascii(key if type(key) is str else str.__str__(key))
    if isinstance(key, tuple):
        return "(" + ",".join([text_of(item) for item in key]) + ")"
    if isinstance(key, int):
        return "#" + hex(key)
    if isinstance(key, float):
        return text_of_real(key)
    return text_of_other(key)


def text_of_real(number: Any) -> str:
    try:
        above, below = number.as_integer_ratio()
    except OverflowError:
        return "inf" if number > 0 else "-inf"
    return "#" + hex(above) if below == 1 else hex(above) + "/" + hex(below)


def text_of_other(key: Any) -> str:
    """The canonical bytes of groupings are exact, except for numbers, of which they have only a hash."""
    if type(key).__module__ == "numpy" and key.dtype.kind in "biuf":
        return text_of(key.item())
    if isinstance(key, complex):
        return text_of(key.real) if key.imag == 0 else "j" + text_of((key.real, key.imag))
    if isinstance(key, (Number, Decimal)):
        return text_of_real(key)
    if isinstance(key, frozenset):
        return "{" + ",".join(sorted([text_of(item) for item in key])) + "}"
    if isinstance(key, msgspec.Struct):
        return type(key).__qualname__ + text_of(msgspec.structs.astuple(key))
    if dataclasses.is_dataclass(key) and not isinstance(key, Enum):
        compared = [getattr(key, field.name) for field in dataclasses.fields(key) if field.compare]
        return type(key).__qualname__ + text_of(tuple(compared))
    try:
        return "=" + canonical(key).hex()
    except ValueRefused:  # the name of a timer can be anything
        return "?" + dumps(key).hex()
