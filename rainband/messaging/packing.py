"""Writes plain rows and numbers into buffers, and reads them back. These are the innermost steps between two workers.

A *plain* row has only None, bool, int of 64 bits, float, str, bytes, and lists and dicts of those with str keys. It is
written as one MessagePack array, at the moment of its emit. All other rows take the codec in `values.py`.

Each function here has a twin in `packing.h`, which `setup.py` puts in its place wherever compiled code calls it with
positional arguments. Both write the same bytes. A buffer is defined only up to the position that was returned last.
"""

from __future__ import annotations

from typing import Final

import msgspec
from mypy_extensions import i64

ROW_BYTES_MAX: Final = 1024  # the lowest value of topology.max.value.bytes, so a packed row is never too large
DEPTH_MAX: Final = 8  # of lists and dicts in a row
RECENT_TEXTS: Final = 2048  # a power of two
NUMBER_MAX: Final = (1 << 63) - 1
SCALARS: Final = frozenset((type(None), bool, float, str, bytes))
ARRAY_32: Final = b"\xdd"

encode: Final = msgspec.msgpack.Encoder().encode
decode: Final = msgspec.msgpack.Decoder(list[tuple]).decode  # type: ignore[type-arg]


def pack_row(buffer: bytearray, at: i64, row: tuple[object, ...]) -> i64:
    """Write `row` at the position `at`, and return its end. Returns -1 if it is not plain, or over ROW_BYTES_MAX."""
    if room_after(row, ROW_BYTES_MAX, DEPTH_MAX) < 0:
        return -1
    try:
        data = encode(row)
    except UnicodeEncodeError:  # half a surrogate pair
        return -1
    if len(data) > ROW_BYTES_MAX:
        return -1
    buffer[at:] = data
    return at + len(data)


def room_after(values: tuple[object, ...] | list[object], room: i64, depth: i64) -> i64:
    """`room` less a lower bound of the bytes of `values`. Negative if they do not fit, or one is not plain."""
    for value in values:
        room -= 1
        if type(value) is str or type(value) is bytes:
            room -= len(value)
        elif type(value) is int:
            if not -NUMBER_MAX - 1 <= value <= NUMBER_MAX:
                return -1
        elif type(value) is list and depth > 0:
            room = room_after(value, room, depth - 1)
        elif type(value) is dict and depth > 0 and all(type(key) is str for key in value):
            room = room_after([*value, *value.values()], room, depth - 1)
        elif type(value) not in SCALARS:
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
    except (msgspec.DecodeError, ValueError, TypeError, RecursionError):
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
