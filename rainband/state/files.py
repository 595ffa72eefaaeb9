"""The format of state files: records with rows, which are read back in the order in which they were written.

Only workers write and read these files. They contain pickles, because state can be any object that pickles.

A large file is stored in pieces, each under its own name. So no process ever holds more than a piece, and savepoints
have no size limit. The last piece ends with END, the others with MORE.
"""

from __future__ import annotations

import contextlib
import pickle
import secrets
from collections.abc import Callable, Iterable, Iterator
from struct import Struct
from typing import Any, Final, Protocol

import msgspec

from rainband.errors import StoreError
from rainband.messaging.checksums import crc32
from rainband.messaging.columns import has_only_types
from rainband.state.disk.stored import decode_rows
from rainband.state.inputs import unpacked_inputs
from rainband.state.pickles import dumps
from rainband.state.rows import rows_of
from rainband.state.salvage import Salvage

HEAD: Final = Struct("<II")  # length, CRC-32
END: Final = HEAD.pack(0, 0x656E64)  # without it, a file that was truncated between two records would look complete
MORE: Final = HEAD.pack(0, 0x6D6F7265)
BASIC_TYPES: Final = frozenset((str, int, float))

SavedRows = tuple[int, str, list[Any]]
"""Task, table (or another part of the task), and its rows."""

SavedColumns = tuple[int, str, list[object], list[object], list[object]]
"""The same for a table with many rows: see `Columns`."""

INPUTS, ORDERED, TIMERS, CLOCK, SPOUT, SINK = "<inputs>", "<ordered>", "<timers>", "<clock>", "<spout>", "<sink>"
TIMER_PARTS = "<timers"  # how the names of all parts begin whose rows are ((key, name), time): see waits.py
CAUGHT_UP = "<caught up>"  # the side inputs that have caught up, which all tasks of a bolt share
LETTERS = "<letters>"
UNREAD = "<unread>"  # the letters of tuples that were in flight, but could not be read
WHOLE: Final = frozenset((INPUTS, UNREAD, ORDERED, CLOCK, SPOUT, SINK))
"""Parts that are complete in each file. Of other parts, a file has only what changed since the previous file."""


class SalvagedRows(list[Any]):
    """Rows of which some could not be loaded. `error_in(part)` returns why, or None for a part that is whole."""

    def __init__(self, rows: list[Any], error_in: Callable[[object], Exception | None]) -> None:
        super().__init__(rows)
        self.error_in = error_in


class DamagedFile(StoreError):
    """A state file exists, but its content is not what was written."""


class StateFiles(Protocol):
    """Stores state files. All names begin with `root`.

    `mark` distinguishes clusters whose topologies have the same ids. With virtual clocks, which all start in 1970, they
    often do.
    """

    root: str
    mark: str

    def write(self, name: str, data: bytes) -> None:
        """Store a file permanently. May return before that is done; see `written`."""

    def written(self, name: str) -> bool:
        """Whether the file is stored safely. Raises StoreError if writing it has failed."""

    def read(self, name: str) -> bytes:
        """The contents of a file. Raises StoreError if it does not exist."""

    def keep_only(self, prefix: str, names: frozenset[str]) -> None:
        """Delete all files whose names begin with `prefix`, except `names`."""


def packed(record: SavedColumns) -> SavedColumns | tuple[int, str, bytes]:
    """The record with its columns in MessagePack, if they contain only text and numbers: pickle takes twice as long."""
    task, name, keys, contents, times = record
    if has_only_types(BASIC_TYPES, keys) and has_only_types(BASIC_TYPES, contents):
        # Integers may be too large for it, and text may be half of a surrogate pair.
        with contextlib.suppress(OverflowError, UnicodeError):
            return task, name, msgspec.msgpack.encode((keys, contents, times))
    return record


def encode_record(record: SavedRows | SavedColumns) -> bytes:
    """The bytes of a record. Raises whatever pickle raises for a value that cannot be pickled."""
    return framed(dumps(packed(record) if len(record) == 5 else record))


def encode_stored(task: int, table: str, rows: list[bytes]) -> bytes:
    """The bytes of a record whose rows are already encoded one by one, as in a database."""
    return framed(dumps((task, table, None, msgspec.msgpack.encode(rows))))


def framed(data: bytes) -> bytes:
    return HEAD.pack(len(data), crc32(data)) + data


def read_chain(names: Iterable[str], read: Callable[[str], bytes]) -> Iterator[SavedRows]:
    """The records of a worker's files, oldest first. Those of the WHOLE parts come last. Raises StoreError."""
    wholes: list[SavedRows] = []
    newest: list[SavedRows] = []
    unread = bytearray()
    for name in names:
        piece = read(name)
        for record in map(decode_record, records_in(name, piece, unread)):
            if record[1] in WHOLE:
                wholes.append(record)
            else:
                yield record
        if piece.endswith(END):
            newest, wholes = wholes, []
    yield from newest


def check_chain(names: Iterable[str], read: Callable[[str], bytes]) -> Iterator[None]:
    """Read the files, one piece per step, without loading their rows. Raises StoreError."""
    unread = bytearray()
    for name in names:
        for _ in records_in(name, read(name), unread):
            pass
        yield None


def records_in(name: str, piece: bytes, unread: bytearray) -> Iterator[bytes]:
    """The records that end in this piece. `unread` carries the rest to the next. Raises DamagedFile."""
    if not piece.endswith((END, MORE)):
        raise DamagedFile(f"the state file {name} is truncated")
    unread += memoryview(piece)[: -len(END)]
    while (body := take_record(name, unread)) is not None:
        yield body
    if unread and piece.endswith(END):
        raise DamagedFile(f"the state file {name} is damaged")


def decode_records(name: str, data: bytes) -> Iterator[SavedRows]:
    """The records of a file that has one piece. Raises DamagedFile."""
    return read_chain([name], lambda _: data)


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


def decode_record(body: bytes) -> SavedRows:
    """The rows are SalvagedRows if one of their values cannot be loaded."""
    try:
        return unpacked(pickle.loads(body), pickle.loads)
    except Exception:
        salvage = Salvage()
    task, table, rows = unpacked(salvage.loads(body), salvage.loads)
    return task, table, SalvagedRows(rows, salvage.error_in)


def unpacked(record: Any, loads: Callable[[bytes], Any]) -> SavedRows:
    if record[1] in (INPUTS, ORDERED):
        return record[0], record[1], unpacked_inputs(record[2])
    if record[1] == SINK:
        return record[0], SINK, [(number, name, unpacked_inputs(items)) for number, name, items in record[2]]
    if record[2] is None:
        return record[0], record[1], decode_rows(msgspec.msgpack.decode(record[3]), loads)
    if isinstance(record[2], bytes):
        record = (record[0], record[1], *msgspec.msgpack.decode(record[2]))
    return record[0], record[1], record[2] if len(record) == 3 else rows_of(record[2:])


class MemoryStateFiles:
    """State files in memory, for a cluster that lives in this process."""

    root = ""

    def __init__(self) -> None:
        self.mark = f"-{secrets.token_hex(4)}"
        self.files: dict[str, bytes] = {}

    def write(self, name: str, data: bytes) -> None:
        self.files[name] = data

    def written(self, name: str) -> bool:
        return name in self.files

    def read(self, name: str) -> bytes:
        if name not in self.files:
            raise StoreError(f"there is no state file {name}")
        return self.files[name]

    def keep_only(self, prefix: str, names: frozenset[str]) -> None:
        for name in [name for name in self.files if name.startswith(prefix) and name not in names]:
            del self.files[name]
