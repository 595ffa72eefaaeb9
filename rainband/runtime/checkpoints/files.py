"""The format of state files: records with rows, which are read back in the order in which they were written.

Only workers write and read these files. They contain pickles, because state can be any object that pickles.
`pieces.py` has the frames around them.

The rows of a table follow a `Head`, so they can be selected without being loaded. Rows from memory share one pickle.
Rows on disk are in *blocks*, ordered by key group. There each row is encoded by itself, as the database has it, and can
be read from its position in the file.
"""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Callable, Container, Iterable, Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import Any, Final, Protocol

import msgspec

from rainband.core.migrations.pickles import unpickle
from rainband.messaging.codec.columns import has_only_types
from rainband.runtime.checkpoints.pieces import BLOCK, COLUMNS, DamagedFile, Head, bodies_in, framed, head_of, headed
from rainband.runtime.checkpoints.salvage import Salvage
from rainband.runtime.checkpoints.storage import Listing
from rainband.state.disk.stored import GROUP_SHIFT, Block, decode_rows, rows_in
from rainband.state.inputs import unpacked_inputs
from rainband.state.packed_lists import pack_list
from rainband.state.pickles import Reducers, dumps
from rainband.state.rows import rows_of

BASIC_TYPES: Final = frozenset((str, int, float))

Loads = Callable[[bytes], Any]

SavedRows = tuple[int, str, list[Any]]
"""Task, table (or another part of the task), and its rows."""

SavedColumns = tuple[int, str, list[object], list[object], list[object]]
"""The same for a table with many rows: see `Columns`."""

INPUTS, ORDERED, WATERMARK, SPOUT, SINK = "<inputs>", "<ordered>", "<clock>", "<spout>", "<sink>"
CAUGHT_UP = "<caught up>"  # the side inputs that have caught up, which all tasks of a bolt share
FILLED = "<filled>"  # never saved: the fields that a deploy has filled with None in the rows of a sink
BAD_KEYS = "<bad keys>"  # never saved: the waiting rows that a deploy returns to their source as dead letters
LETTERS = "<letters>"
UNREAD = "<unread>"  # the letters of tuples that were in flight, but could not be read
WHOLE: Final = frozenset((INPUTS, UNREAD, ORDERED, WATERMARK, SPOUT, SINK))
"""Parts that are complete in each file. Of other parts, a file has only what changed since the previous file."""


class SalvagedRows(list[Any]):
    """Rows of which some could not be loaded. `error_in(part)` returns why, or None for a part that is whole."""

    def __init__(self, rows: list[Any], salvage: Salvage) -> None:
        super().__init__(rows)
        self.salvage = salvage
        self.error_in = salvage.error_in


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

    def when_written(self, name: str, wake: Callable[[], None]) -> None:
        """Call `wake`, on any thread, once `written` has news about a file for which it has returned False."""

    def read(self, name: str) -> bytes:
        """The contents of a file. Raises DamagedFile if it is gone, and StoreError if it cannot be read now."""

    def adopt(self, name: str, read: Callable[[], bytes], path: Path | None) -> int:
        """Store another worker's file at once, by a link to `path` if possible. Returns its size. Raises StoreError."""

    def keep_only(self, prefix: str, names: frozenset[str]) -> None:
        """Delete all files whose names begin with `prefix`, except `names`. That may happen later."""

    def list_files(self) -> Future[Listing]:
        """Begin to list the folder. The result may be MissingFolder, or any error of the storage."""


def packed(record: SavedColumns) -> SavedColumns | tuple[int, str, bytes]:
    """The record with its columns in MessagePack, if they contain only text and numbers: pickle takes twice as long."""
    task, name, keys, contents, times = record
    if has_only_types(BASIC_TYPES, keys) and has_only_types(BASIC_TYPES, contents):
        # Integers may be too large for it, and text may be half of a surrogate pair.
        with contextlib.suppress(OverflowError, UnicodeError):
            return task, name, msgspec.msgpack.encode((keys, contents, times))
    return record


def encode_record(record: SavedRows | SavedColumns, reducers: Reducers | None = None) -> bytes:
    """The bytes of a record. Raises whatever pickle raises for a value that cannot be pickled."""
    if len(record) == 3:
        return framed(dumps((*record[:2], pack_inputs(record[1], record[2])), reducers))
    return framed(dumps(packed(record), reducers), head=headed(COLUMNS, record[0], record[1], 0, 0))


def pack_inputs(part: str, rows: list[Any]) -> object:
    """The rows of a record, with any saved tuples in the form that is pickled fastest."""
    if part == SINK:
        return [(number, name, pack_list(inputs)) for number, name, inputs in rows]
    return pack_list(rows) if part in (INPUTS, ORDERED) else rows


def encode_block(task: int, table: str, block: Block) -> bytes:
    """The bytes of a record whose rows are already encoded. The block must not be empty."""
    first, last = block.values[0] >> GROUP_SHIFT, block.values[-block.width] >> GROUP_SHIFT
    return framed(msgspec.msgpack.encode(block), head=headed(BLOCK, task, table, first, last))


def decode_block(body: bytes, head: Head) -> Block:
    return Block(*msgspec.msgpack.decode(memoryview(body)[head.size :]))


def read_chain(
    names: Iterable[str], read: Callable[[str], bytes], skipped: Container[str] = (), loads: Loads = unpickle
) -> Iterator[SavedRows]:
    """The records of a worker's files, oldest first. Those of the WHOLE parts come last. Raises StoreError."""
    wholes: list[SavedRows] = []
    newest: list[SavedRows] = []
    for body in bodies_in(names, read, skipped):
        if not body:
            newest, wholes = wholes, []
        elif (record := decode_record(body, loads))[1] in WHOLE:
            wholes.append(record)
        else:
            yield record
    yield from newest


def decode_record(body: bytes, loads: Loads = unpickle) -> SavedRows:
    """The rows are SalvagedRows if one of their values cannot be loaded."""
    head = head_of(body)
    if head is not None and head.is_block:
        return decode_stored(head.task, head.table, rows_in(decode_block(body, head)), loads)
    pickled = body if head is None else body[head.size :]
    return salvaged(lambda loads: unpacked(loads(pickled), loads), loads)


def decode_stored(task: int, table: str, rows: list[bytes], loads: Loads) -> SavedRows:
    """As `decode_record`, for rows that were encoded one by one."""
    return salvaged(lambda loads: (task, table, decode_rows(rows, loads)), loads)


def salvaged(decode: Callable[[Loads], SavedRows], loads: Loads) -> SavedRows:
    try:
        return decode(loads)
    except Exception:
        salvage = Salvage(getattr(loads, "renames", None))
    task, table, rows = decode(salvage.loads)
    return task, table, SalvagedRows(rows, salvage)


def unpacked(record: Any, loads: Loads) -> SavedRows:
    if record[1] in (INPUTS, ORDERED):
        return record[0], record[1], unpacked_inputs(record[2])
    if record[1] == SINK:
        return record[0], SINK, [(number, name, unpacked_inputs(items)) for number, name, items in record[2]]
    if record[2] is None:  # rows on disk in format 2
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

    def when_written(self, name: str, wake: Callable[[], None]) -> None:
        """Nobody has to wait for memory."""

    def read(self, name: str) -> bytes:
        if name not in self.files:
            raise DamagedFile(f"the state file {name} is missing")
        return self.files[name]

    def adopt(self, name: str, read: Callable[[], bytes], path: Path | None) -> int:
        self.files[name] = read()
        return len(self.files[name])

    def keep_only(self, prefix: str, names: frozenset[str]) -> None:
        for name in [name for name in self.files if name.startswith(prefix) and name not in names]:
            del self.files[name]

    def list_files(self) -> Future[Listing]:
        listing: Future[Listing] = Future()
        listing.set_result(Listing(frozenset(self.files)))
        return listing
