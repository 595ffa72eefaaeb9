"""What Nimbus may do with the encoded positions of spouts, which it must never decode. Pure."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

JOINED = b"\xc1"  # MessagePack never uses this byte, so no position starts with it
DICT_EXTENSION = 5  # in `values`, a dict whose keys are not all strings
TOO_LARGE_CURE = (
    "Move files that were read out of its folder, or return less from position(). "
    "A topology with a sink or state has no such limit"
)


def with_placement(number: int, position: bytes) -> bytes:
    """Turn the encoded row `(position,)` into `(number, position)`, as a host stores it."""
    count, column = msgspec.msgpack.decode(position, type=tuple[int, msgspec.Raw])
    return msgspec.msgpack.encode((count, [number], column))


def without_placement(stored: bytes) -> tuple[int, bytes]:
    """The reverse of `with_placement`."""
    count, (number,), column = msgspec.msgpack.decode(stored, type=tuple[int, tuple[int], msgspec.Raw])
    return number, msgspec.msgpack.encode((count, column))


def is_by_partition(position: bytes) -> bool:
    """Whether it is a dict, which another number of tasks can share."""
    value = outline_position(position)
    return isinstance(value, dict) or (isinstance(value, msgspec.msgpack.Ext) and value.code == DICT_EXTENSION)


def outline_position(position: bytes) -> object:
    """Return its plain values, with all others still encoded. Returns None if it is unreadable."""
    try:
        _, (value,) = msgspec.msgpack.decode(parts_of(position)[0], type=tuple[int, tuple[object]])
    except msgspec.DecodeError:
        return None
    return value


def joined(positions: Iterable[bytes]) -> bytes:
    """The positions of several tasks as one, for a worker to merge."""
    return JOINED + msgspec.msgpack.encode(list({part: None for each in positions for part in parts_of(each)}))


def parts_of(position: bytes) -> list[bytes]:
    return msgspec.msgpack.decode(position[1:], type=list[bytes]) if position.startswith(JOINED) else [position]
