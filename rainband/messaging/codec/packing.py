"""Writes plain rows and numbers into buffers, and reads them back. These are the innermost steps between two workers.

A *plain* row has only None, bool, int of 64 bits, float, str, bytes, and lists and dicts of plain values with str keys.
Dates, datetimes that are naive or in UTC, UUIDs and decimals are plain too, as extensions. Such a row is written as one
MessagePack array, at the moment of its emit. All other rows take the codec in `values.py`.

Five functions here have a twin in `packing.h`, which `setup.py` puts in their place wherever compiled code calls them
with positional arguments. Both write the same bytes. A buffer is defined only up to the last returned position.
"""

from __future__ import annotations

from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

import msgspec
from msgspec.msgpack import Ext
from mypy_extensions import i64

ROW_BYTES_MAX: Final = 16 * 1024  # lengths have 16 bits. Larger rows gain nothing, since their time goes into copying
CHECKED_MAX: Final = 1 << 20  # roughly the parts of a row, which may hold the same list many times
DEPTH_MAX: Final = 8  # of lists and dicts in a row
RECENT_TEXTS: Final = 2048  # a power of two
NUMBER_MAX: Final = (1 << 63) - 1
SCALARS: Final = frozenset((type(None), bool, float, str, bytes))
ARRAY_32: Final = b"\xdd"

# Extension codes. They are part of the wire format, so never change them.
DATE, NAIVE_DATETIME, UTC_DATETIME, UUID_BYTES, DECIMAL = range(1, 6)
CODES: Final[dict[type, int]] = {date: DATE, UUID: UUID_BYTES, Decimal: DECIMAL}


def code_of(value: object) -> int:
    """The extension that stands for a value, or 0."""
    if type(value) is not datetime or value.fold:
        return CODES.get(type(value), 0)
    return NAIVE_DATETIME if value.tzinfo is None else UTC_DATETIME if value.tzinfo is UTC else 0


def with_extensions(value: Any) -> object:
    """A plain row or value in the types that MessagePack has."""
    if type(value) is list or type(value) is tuple:
        return [with_extensions(part) for part in value]
    if type(value) is dict:
        return {key: with_extensions(part) for key, part in value.items()}
    code = code_of(value)
    if code == UUID_BYTES:
        return Ext(code, value.bytes)
    if code == DECIMAL:
        return Ext(code, str(value).encode())
    return Ext(code, value.__reduce__()[1][0]) if code else value


def read_extension(code: int, data: memoryview) -> object:
    """Raises ValueError or ArithmeticError for bytes that `with_extensions` has not made."""
    if code == DATE and len(data) == 4:
        return date(data[0] << 8 | data[1], data[2], data[3])
    if code in (NAIVE_DATETIME, UTC_DATETIME) and len(data) == 10:
        zone = UTC if code == UTC_DATETIME else None
        microsecond = int.from_bytes(data[7:], "big")
        return datetime(data[0] << 8 | data[1], data[2], data[3], data[4], data[5], data[6], microsecond, zone)
    if code == UUID_BYTES:
        return UUID(bytes=bytes(data))
    if code == DECIMAL:
        return Decimal(str(data, "ascii"))
    raise ValueError(f"unknown extension {code}")


encode: Final = msgspec.msgpack.Encoder().encode
decode: Final = msgspec.msgpack.Decoder(list[tuple], ext_hook=read_extension).decode  # type: ignore[type-arg]


def has_plain_types(row: tuple[object, ...]) -> bool:
    """A fast check that all parts of a row can be sent. It writes nothing, so any thread may call it.

    False says nothing about the row. The twin also accepts ints and texts of any size.
    """
    return room_after(row, CHECKED_MAX, DEPTH_MAX, True) >= 0


def pack_row(buffer: bytearray, at: i64, row: tuple[object, ...], bytes_max: i64) -> i64:
    """Write `row` at the position `at`, and return its end. Returns -1 if it is not plain, or over `bytes_max`.

    `bytes_max` is at most ROW_BYTES_MAX.
    """
    try:
        if room_after(row, bytes_max, DEPTH_MAX, False) >= 0:
            data = encode(row)
        elif room_after(row, bytes_max, DEPTH_MAX, True) >= 0:
            data = encode(with_extensions(row))
        else:
            return -1
    except UnicodeEncodeError:  # half a surrogate pair
        return -1
    if len(data) > bytes_max:
        return -1
    buffer[at:] = data
    return at + len(data)


def room_after(values: tuple[object, ...] | list[object], room: i64, depth: i64, extends: bool) -> i64:
    """`room` less a lower bound of the bytes of `values`. Negative if they do not fit, or one is not plain."""
    for value in values:
        room -= 1
        if type(value) is str or type(value) is bytes:
            room -= len(value)
        elif type(value) is int:
            if not -NUMBER_MAX - 1 <= value <= NUMBER_MAX:
                return -1
        elif type(value) is list and depth > 0:
            room = room_after(value, room, depth - 1, extends)
        elif type(value) is dict and depth > 0 and all(type(key) is str for key in value):
            room = room_after([*value, *value.values()], room, depth - 1, extends)
        elif type(value) not in SCALARS and not (extends and code_of(value)):
            return -1
        if room < 0:
            return -1
    return room


def unpack_rows(data: bytes, count: i64, width: i64, recent: list[object]) -> list[tuple[object, ...]] | None:
    """The `count` rows of `width` values that `pack_row` has written, or None if `data` is something else.

    `recent` has RECENT_TEXTS places. The twin keeps short texts there and uses them again, with their hashes.
    """
    if not 0 <= count <= len(data):
        return None
    try:
        rows: list[tuple[object, ...]] = decode(ARRAY_32 + int(count).to_bytes(4, "big") + data)
    except msgspec.DecodeError, ValueError, ArithmeticError, TypeError, RecursionError:
        return None
    return rows if set(map(len, rows)) <= {width} else None


def put_number(buffer: bytearray, at: i64, number: i64, size: i64) -> i64:
    """Write a number that is not negative and fits into `size` bytes, at most 8. Returns its end."""
    buffer[at:] = int(number).to_bytes(size, "little")
    return at + size


def number_at(data: bytes, at: i64, size: i64) -> i64:
    """The lower 63 bits of the number of `size` bytes at the position `at`, or -1 if `data` ends before."""
    if at + size > len(data):
        return -1
    return int.from_bytes(data[at : at + size], "little") & NUMBER_MAX
