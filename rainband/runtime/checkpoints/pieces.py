"""The frames of state files: pieces, and the records in them. Nothing is unpickled here, so the daemons may use it.

A large file is stored in pieces, each under its own name. So no process ever holds more than a piece, and savepoints
have no size limit. The last piece ends with LAST, the others with NEXT. Only a record that is larger than a piece spans
several, which end with MORE. In format 2 any record may do so, and the pieces end with MORE and END.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator
from struct import Struct
from typing import Final, NamedTuple

from rainband.errors import StoreError
from rainband.messaging.checksums import crc32

HEAD: Final = Struct("<II")  # length, CRC-32
END: Final = HEAD.pack(0, 0x656E64)  # without it, a file that was truncated between two records would look complete
MORE: Final = HEAD.pack(0, 0x6D6F7265)
LAST: Final = HEAD.pack(0, 0x6C617374)
NEXT: Final = HEAD.pack(0, 0x6E657874)
TABLE_HEAD: Final = Struct("<cIIIH")  # the kind, the task, the first and last key group, and the length of the name
COLUMNS, BLOCK = b"C", b"B"  # a record without a head begins as every pickle does


class Head(NamedTuple):
    """Whose rows a record has. Those of a block are in the key groups from `first` to `last`. They begin at `size`."""

    is_block: bool
    task: int
    table: str
    first: int
    last: int
    size: int


class DamagedFile(StoreError):
    """A state file is gone, or its content is not what was written."""


def headed(kind: bytes, task: int, table: str, first: int, last: int) -> bytes:
    name = table.encode()
    return TABLE_HEAD.pack(kind, task, first, last, len(name)) + name


def head_of(body: bytes | memoryview) -> Head | None:
    """None for a record that is not rows of a table, or is of format 2."""
    if body[:1] not in (COLUMNS, BLOCK):
        return None
    kind, task, first, last, length = TABLE_HEAD.unpack_from(body)
    size = TABLE_HEAD.size + length
    return Head(kind == BLOCK, task, str(body[TABLE_HEAD.size : size], "utf-8"), first, last, size)


def framed(data: bytes, head: bytes = b"") -> bytes:
    """A record whose body is `head` and `data`. They come apart so that large data is copied only once."""
    return HEAD.pack(len(head) + len(data), crc32(data, crc32(head))) + head + data


def bodies_in(names: Iterable[str], read: Callable[[str], bytes], skipped: Container[str] = ()) -> Iterator[bytes]:
    """The encoded records of files, and b"" at the end of each file. Raises StoreError.

    The pieces in `skipped` are not read, unless they continue a record. Only format 3 allows that.
    """
    unread = bytearray()
    for name in names:
        if unread or name not in skipped:
            piece = read(name)
            yield from records_in(name, piece, unread)
            if piece.endswith((LAST, END)):
                yield b""


def is_self_contained(name: str, piece: bytes) -> bool:
    """Whether the piece begins and ends between two records. Raises DamagedFile."""
    if not piece.endswith((LAST, NEXT, END, MORE)):
        raise DamagedFile(f"the state file {name} is truncated")
    return piece.endswith((LAST, NEXT))


def only_records(piece: bytes, is_wanted: Callable[[memoryview], bool]) -> bytes:
    """The piece without the other records. If it is damaged or not self-contained, it is returned as it is."""
    if not piece.endswith((LAST, NEXT)):
        return piece
    view, start, kept = memoryview(piece), 0, []
    while start < len(piece) - HEAD.size:
        length, check = HEAD.unpack_from(piece, start)
        end = start + HEAD.size + length
        body = view[start + HEAD.size : end]
        if not body or end > len(piece) - HEAD.size or crc32(body) != check:
            return piece
        if is_wanted(body):
            kept.append(view[start:end])
        start = end
    return b"".join([*kept, view[start:]])


def records_in(name: str, piece: bytes, unread: bytearray) -> Iterator[bytes]:
    """The records that end in this piece. `unread` carries the rest to the next. Raises DamagedFile."""
    must_end = is_self_contained(name, piece) or piece.endswith(END)
    unread += memoryview(piece)[: -len(END)]
    while (body := take_record(name, unread)) is not None:
        yield body
    if unread and must_end:
        raise DamagedFile(f"the state file {name} is damaged")


def take_record(name: str, unread: bytearray) -> bytes | None:
    """Remove the first record from `unread`. None if it continues in the next piece. Raises DamagedFile."""
    if len(unread) < HEAD.size:
        return None
    length, check = HEAD.unpack_from(unread)
    end = HEAD.size + length
    if len(unread) < end:
        return None
    body = bytes(memoryview(unread)[HEAD.size : end])
    if not body or crc32(body) != check:
        raise DamagedFile(f"the state file {name} is damaged")
    del unread[:end]
    return body
