"""Writes MessagePack in pieces, so that long bytes are pieces themselves and need no copy."""

from __future__ import annotations

import struct

from msgspec.msgpack import Encoder, Ext

from rainband.messaging.links.frames import Buffer

LONG_BYTES = 1 << 16
ITEMS_MAX = 15  # of an array or a map whose header is one byte. Longer ones are not searched
MAP, ARRAY, BIN_32, EXT_32 = 0x80, 0x90, 0xC6, 0xC9


class SplitExt:
    """An extension whose data is `head` followed by the long `view`."""

    def __init__(self, code: int, head: bytes, view: memoryview) -> None:
        self.code = code
        self.head = head
        self.view = view

    def joined(self) -> Ext:
        return Ext(self.code, b"".join((self.head, self.view)))


encode = Encoder(enc_hook=SplitExt.joined).encode


def bytes_header(size: int) -> bytes:
    return struct.pack(">BI", BIN_32, size)


def pieces_of(value: object, depth: int = 3) -> list[Buffer]:
    """Joined, they equal `encode(value)`. The view of a SplitExt is a piece too."""
    if type(value) is list and depth > 0 and len(value) <= ITEMS_MAX:
        return [bytes([ARRAY | len(value)]), *_pieces_of_each(value, depth)]
    if type(value) is dict and depth > 0 and len(value) <= ITEMS_MAX:
        return [bytes([MAP | len(value)]), *_pieces_of_each([part for pair in value.items() for part in pair], depth)]
    if type(value) is bytes and len(value) >= LONG_BYTES:
        return [bytes_header(len(value)), value]
    if type(value) is Ext and type(value.data) is bytes and len(value.data) >= LONG_BYTES:
        return [struct.pack(">BIb", EXT_32, len(value.data), value.code), value.data]
    if type(value) is SplitExt:
        return [struct.pack(">BIb", EXT_32, len(value.head) + len(value.view), value.code) + value.head, value.view]
    return [encode(value)]


def _pieces_of_each(items: list[object], depth: int) -> list[Buffer]:
    return [piece for item in items for piece in pieces_of(item, depth - 1)]


def end_of_longest(pieces: list[Buffer]) -> int:
    """Where the longest piece ends, once they are joined."""
    sizes = list(map(len, pieces))
    return sum(sizes[: sizes.index(max(sizes)) + 1])
