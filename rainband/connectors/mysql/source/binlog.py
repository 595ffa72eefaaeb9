"""Parses the binlog of MySQL and MariaDB into changes, statements and commits. Pure.

Anything that it does not understand stops it, because skipping an event could lose rows.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from io import BytesIO
from typing import NamedTuple
from uuid import UUID

from rainband.connectors.mysql.source.statements import Effect, Kind, TableName, effects_of
from rainband.connectors.mysql.source.table_maps import Cursor, Layout, read_layout, read_table_name
from rainband.connectors.mysql.source.values import text_loader
from rainband.sources.capture.changes import DELETE, INSERT, UPDATE, Change, Relation, Transaction

HEADER = struct.Struct("<IBIIIH")  # time, type, server id, size, end in the file, flags
QUERY, ROTATE, FORMAT, XID, TABLE_MAP, GTID, XA_PREPARE, PAYLOAD, TAGGED_GTID = 2, 4, 15, 16, 19, 33, 38, 40, 42
PARTIAL_JSON, MARIADB_GTID, COMPRESSED_QUERY = 39, 162, 165
ROW_OPS = {23: INSERT, 24: UPDATE, 25: DELETE, 30: INSERT, 31: UPDATE, 32: DELETE}
ROW_OPS |= {166: INSERT, 167: UPDATE, 168: DELETE}  # compressed by MariaDB
# A shutdown, the variables of statements, heartbeats, comments, lists of GTIDs, and notes for the server itself.
HARMLESS = {3, 5, 13, 14, 27, 28, 29, 35, 36, 37, 41, 160, 161, 163, 164}
REFUSED = {
    17: "a LOAD DATA was logged as a statement, although binlog_format must be ROW",
    26: "the server has noted that it could not log some changes",
    34: "a transaction has no GTID, because gtid_mode was not ON",
}
IGNORABLE_FLAG = 0x80
STRICT_MODES = 3 << 21
EVENTS_PER_CALL = 10_000
CACHED_LAYOUTS_MAX = 10_000
HELD_BYTES_MAX = 1 << 20  # of a transaction's rows, which wait for its commit
ITEM_BYTES_MAX = 16 << 20
UNPACKED_BYTES_PER_READ = 1 << 20
DAMAGE = (ValueError, LookupError, struct.error, zlib.error, EOFError)

Place = tuple[int, int]
"""The number of a binlog file and an offset in it. It means nothing on another server, so it is never stored."""


class UnreadableLog(Exception):
    """The binlog has something that cannot be turned into the right rows."""


class Commit(NamedTuple):
    """For a phase of an XA transaction, `xa` has "PREPARE", "COMMIT" or "ROLLBACK", and the transaction's id."""

    transaction: Transaction
    end: Place
    xa: tuple[str, str] | None = None


class Statement(NamedTuple):
    """An effect on the wanted table `name`, or a write to another table if that is ""."""

    transaction: Transaction
    name: str
    effect: Effect
    is_strict: bool = False
    """Whether its sql_mode makes the server reject a value that does not fit, instead of replacing it."""


class WantedTables:
    """Tells the parser which tables to read. This base class wants none."""

    def names_of(self, table: TableName) -> list[str]:
        """The spout's name for a table, if it is wanted, or for all wanted tables of `(database, "")`."""
        return []

    def layout(self, name: str, parse: Callable[[Mapping[str, str]], Layout]) -> Layout | None:
        """Called when the log describes a table in a new way. `parse` takes the types of its columns in the catalog.

        Returning None skips the table's rows.
        """
        return parse({})


class Parser:
    """Collects the contents of events in `items`. `charsets` has the character set of each collation id.

    Rows that were rolled back stay in the log if their transaction has also used MyISAM or a temporary table. So the
    changes of a transaction are held until it commits, unless they exceed HELD_BYTES_MAX.
    """

    def __init__(self, wanted: WantedTables, charsets: Mapping[int, str]) -> None:
        self.wanted = wanted
        self.charsets = charsets
        self.items: list[Change | Statement | Commit] = []
        self.transaction: Transaction | None = None
        self.file = 0
        self.offset = 0
        self._is_mariadb = False
        self._has_checksums = False
        self._transactions = 0
        self._awaits_commit = False  # otherwise the transaction is a single statement
        self._is_xa = False
        self._xa: tuple[str, str] | None = None
        self._held: list[Change] = []
        self._savepoints: dict[str, int] = {}  # the number of held changes at each
        self._transaction_bytes = 0
        self._item_bytes = 0  # that were parsed since `items` was last empty
        self._released_tables: set[str] = set()  # whose changes have become items before their commit
        self._layouts: dict[bytes, Layout | None] = {}  # by table id, in this transaction
        self._cached_layouts: dict[bytes, Layout | None] = {}  # by the event, which each transaction repeats
        self._unpacked: Iterator[bytes] | None = None

    def parse(self, receive: Callable[[], bytes | None], items_max: int) -> bool:
        """Parse events until there are more than `items_max` items, or they exceed ITEM_BYTES_MAX.

        Returns whether it has stopped because `receive` had no more. Raises UnreadableLog.
        """
        if not self.items:
            self._item_bytes = self._transaction_bytes if self._held else 0  # held rows become items too
        try:
            for _ in range(EVENTS_PER_CALL):
                if len(self.items) > items_max or self._item_bytes > ITEM_BYTES_MAX:
                    break
                if self._unpacked is None:
                    if (event := receive()) is None:
                        return True
                    self._parse_outer(event)
                elif event := next(self._unpacked, None):
                    time, kind, server_id, _, _, flags = HEADER.unpack_from(event)
                    self._parse_body(kind, event[HEADER.size :], time, server_id, flags)
                else:
                    self._unpacked = None
        except DAMAGE as error:
            where = f"the transaction {self.transaction.gtid_text}" if self.transaction else f"its file {self.file}"
            problem = error if type(error) is ValueError else f"an event is malformed ({error!r:.80})"
            raise UnreadableLog(f"the binlog cannot be read in {where}: {problem}") from None
        return False

    def _parse_outer(self, event: bytes) -> None:
        time, kind, server_id, _, end, flags = HEADER.unpack_from(event)
        has_checksum = zlib.crc32(event) == 0x2144DF1C  # which holds for any data that is followed by its CRC-32
        if kind == ROTATE:  # it comes before the FORMAT event of its file
            self.file = int(event[27 : -4 if has_checksum else None].rpartition(b".")[2])
            self.offset = int.from_bytes(event[19:27], "little")
            return
        if kind == FORMAT:
            self._is_mariadb = b"MariaDB" in event[21:71]
            self._has_checksums = event[-5] == 1
        elif self._has_checksums and not has_checksum:
            raise ValueError("an event has a wrong checksum")
        if end > self.offset:
            self.offset = end
        if kind != FORMAT:
            self._parse_body(kind, event[HEADER.size : -4 if self._has_checksums else None], time, server_id, flags)

    def _parse_body(self, kind: int, body: bytes, time: int, server_id: int, flags: int) -> None:
        if kind in ROW_OPS:
            if (layout := self._layouts[body[:6]]) is not None:
                self._parse_rows(kind, layout, body)
        elif kind == TABLE_MAP:
            self._note_start(time)
            self._layouts[body[:6]] = self._layout(body[8:])
        elif kind in (XID, XA_PREPARE):
            if kind == XID or body[0]:  # it is committed in one phase
                self._xa = None
            self._commit()
        elif kind == GTID:
            self._begin(_server_prefix(body[1:17]), int.from_bytes(body[17:25], "little"), time)
        elif kind == MARIADB_GTID:
            number, domain, gtid_flags = struct.unpack_from("<QIB", body)
            self._begin(f"{domain}-{server_id}-", number, time)
            self._awaits_commit = not gtid_flags & 1
            self._is_xa = bool(gtid_flags & 64)
        elif kind in (QUERY, COMPRESSED_QUERY):
            self._parse_query(body, time, is_compressed=kind == COMPRESSED_QUERY)
        elif kind == TAGGED_GTID:
            self._begin(*_tagged_gtid(Cursor(body)), time)
        elif kind == PAYLOAD and self._unpacked is None:
            self._unpacked = _unpack(Cursor(body))
        elif kind == PARTIAL_JSON:
            if self._layouts[body[:6]] is not None:
                raise ValueError("it has only part of a JSON value, although binlog_row_value_options must be empty")
        elif kind not in HARMLESS and not flags & IGNORABLE_FLAG:
            raise ValueError(REFUSED.get(kind, f"it has an event of the unknown type {kind}"))

    def _begin(self, prefix: str, number: int, time: int) -> None:
        if self.transaction is not None:
            raise ValueError("it has no end")
        self._transactions += 1
        self.transaction = Transaction(self._transactions, float(time))
        self.transaction.gtid = (prefix, number)

    def _current(self) -> Transaction:
        if self.transaction is None:
            raise ValueError("an event is outside any transaction")
        return self.transaction

    def _note_start(self, time: int) -> None:
        transaction = self._current()
        transaction.start_time = transaction.start_time or time

    def _commit(self) -> None:
        self.items += self._held
        self.items.append(Commit(self._current(), (self.file, self.offset), self._xa))
        self.transaction = self._xa = None
        self._awaits_commit = self._is_xa = False
        self._layouts.clear()
        self._held.clear()
        self._savepoints.clear()
        self._transaction_bytes = 0
        self._released_tables.clear()

    def _release_held(self) -> None:
        self._released_tables.update([change.relation.name for change in self._held])
        self.items += self._held
        self._held.clear()
        self._savepoints.clear()

    def _roll_back(self, savepoint: str | None) -> None:
        """Discard the held changes. A table that has released some needs a new snapshot."""
        if savepoint is None:
            self._held.clear()
        elif savepoint in self._savepoints:
            del self._held[self._savepoints[savepoint] :]
        else:
            self._release_held()
        undone = Effect(("", ""), Kind.REWRITTEN)
        self.items += [Statement(self._current(), name, undone) for name in sorted(self._released_tables)]

    def _parse_query(self, body: bytes, time: int, *, is_compressed: bool) -> None:
        database_at = 13 + int.from_bytes(body[11:13], "little")
        text = body[database_at + body[8] + 1 :]
        if is_compressed:
            text = _inflate(text)
        if text == b"BEGIN" or text.startswith(b"XA START"):
            self._awaits_commit = True
            self._is_xa = text != b"BEGIN"
            return
        transaction = self._current()
        if text.startswith(b"XA "):
            _, verb, xid = text.decode().split(maxsplit=2)
            self._xa = ("PREPARE" if verb == "END" else verb, xid)
        elif text.startswith(b"SAVEPOINT "):
            self._note_start(time)
            self._savepoints[_savepoint_name(text.removeprefix(b"SAVEPOINT "))] = len(self._held)
        elif text.startswith(b"ROLLBACK"):
            self._roll_back(None if text == b"ROLLBACK" else _savepoint_name(text.removeprefix(b"ROLLBACK TO ")))
        elif text != b"COMMIT":
            self._note_start(time)
            database = body[database_at : database_at + body[8]].decode()
            is_strict = bool(int.from_bytes(body[19:27], "little") & STRICT_MODES)  # its second variable is sql_mode
            for effect in dict.fromkeys(effects_of(self._decode(text, Cursor(body[13:database_at])), database)):
                names = self.wanted.names_of(effect.table)
                if not names and effect.kind is Kind.WRITTEN and effect.table[0] != "mysql":
                    names = [""]
                self.items += [Statement(transaction, name, effect, is_strict) for name in names]
        if text.startswith(b"CREATE TABLE") and text.endswith(b" START TRANSACTION"):  # the rows of its SELECT follow
            self._awaits_commit = True
        if text in (b"COMMIT", b"ROLLBACK") or not self._awaits_commit:
            self._commit()

    def _decode(self, text: bytes, variables: Cursor) -> str:
        """A statement is in the character set of its session. Its literals may be any bytes."""
        sizes = {0: 4, 1: 8, 3: 4}  # of the variables that precede the character set, as does the catalog's name
        while variables.has_more and not text.isascii():
            code = variables.integer(1)
            if code == 4:
                try:
                    charset = self.charsets[variables.integer(2)]
                    return str(text_loader("utf8" if charset == "binary" else charset)(text))
                except UnicodeError, LookupError:
                    break
            variables.take(sizes.get(code) or variables.integer(1))
        return text.decode(errors="replace")

    def _layout(self, description: bytes) -> Layout | None:
        if description not in self._cached_layouts:
            if len(self._cached_layouts) >= CACHED_LAYOUTS_MAX:
                self._cached_layouts.clear()
            event = Cursor(description)
            layout = None
            if names := self.wanted.names_of(read_table_name(event)):
                layout = self.wanted.layout(
                    names[0],
                    lambda kinds: read_layout(event, names[0], kinds, self.charsets, is_mariadb=self._is_mariadb),
                )
            self._cached_layouts[description] = layout
        return self._cached_layouts[description]

    def _parse_rows(self, kind: int, layout: Layout, body: bytes) -> None:
        relation, sizes = layout
        if self._is_xa:
            raise ValueError(f"it changes {relation.name} with XA, and so may still be rolled back")
        op = ROW_OPS[kind]
        event = Cursor(body, 8 + (int.from_bytes(body[8:10], "little") if 30 <= kind <= 32 else 0))
        if event.packed() != len(sizes):
            raise ValueError(f"its rows do not match the columns of {relation.name}")
        null_bytes = (len(sizes) + 7) // 8
        all_columns = (1 << len(sizes)) - 1
        for _ in range(2 if op == UPDATE else 1):
            if event.integer(null_bytes) & all_columns != all_columns:
                raise ValueError(f"it has partial rows of {relation.name}, although binlog_row_image must be FULL")
        data = _inflate(body[event.at :]) if kind > COMPRESSED_QUERY else body[event.at :]
        rows = _split_rows(data, sizes, null_bytes)
        if len(relation.columns) < len(sizes):
            rows = [cells[: len(relation.columns)] for cells in rows]
        self._held += _make_changes(op, relation, rows, self._current())
        self._transaction_bytes += len(data)
        self._item_bytes += len(data)
        if self._transaction_bytes > HELD_BYTES_MAX:
            self._release_held()


def _make_changes(
    op: str, relation: Relation, rows: list[list[bytes | None]], transaction: Transaction
) -> list[Change]:
    if op != UPDATE:
        return [Change(op, relation, cells, transaction) for cells in rows]
    changes = []
    for old, new in zip(rows[::2], rows[1::2], strict=True):
        if all(old[place] == new[place] for place in relation.identity):
            change = Change(UPDATE, relation, new, transaction)
            change.before = old
            changes.append(change)
        else:  # the two keys may belong to different tasks
            changes += [Change(DELETE, relation, old, transaction), Change(INSERT, relation, new, transaction)]
    return changes


def _savepoint_name(text: bytes) -> str:
    """Return a name without its quotes, which depend on the session. Names are case-insensitive."""
    return text.decode(errors="replace").strip('`"').lower()


def _split_rows(data: bytes, sizes: list[int], null_bytes: int) -> list[list[bytes | None]]:
    rows = []
    at = 0
    while at < len(data):
        nulls = int.from_bytes(data[at : at + null_bytes], "little")
        at += null_bytes
        cells: list[bytes | None] = []
        for size in sizes:
            if nulls & 1:
                cells.append(None)
            else:
                start = at
                if size < 0:
                    start -= size
                    size = data[at] if size == -1 else int.from_bytes(data[at:start], "little")
                at = start + size
                cells.append(data[start:at])
            nulls >>= 1
        rows.append(cells)
    if at > len(data):
        raise ValueError("an event ends within a row")
    return rows


@lru_cache(maxsize=64)
def _server_prefix(uuid: bytes) -> str:
    return f"{UUID(bytes=uuid)}:"


def _tagged_gtid(event: Cursor) -> tuple[str, int]:
    """Behind a version, a size and a count, it has numbered fields: flags, the server's UUID, a number and the tag."""
    numbers = [event.varint() for _ in range(25)]
    if (numbers[3], numbers[5], numbers[22], numbers[24]) != (0, 1, 2, 3):
        raise ValueError("a tagged GTID has an unknown format")
    tag = event.take(event.varint()).decode()
    return _server_prefix(bytes(numbers[6:22])) + (f"{tag}:" if tag else ""), numbers[23] >> 1


def _inflate(data: bytes) -> bytes:
    return zlib.decompress(data[1 + (data[0] & 7) :])


def _unpack(payload: Cursor) -> Iterator[bytes]:
    """The events of a transaction that MySQL has compressed, one at a time, because it may be huge."""
    fields = {}
    while field := payload.packed():
        fields[field] = Cursor(payload.string()).packed()
    if fields[2] != 0:
        raise ValueError(f"it is compressed with the unknown method {fields[2]}")
    from compression import zstd  # here, because Python can be built without it

    try:
        with zstd.ZstdFile(BytesIO(payload.data[payload.at :])) as events:
            while header := events.read(HEADER.size):
                size = HEADER.unpack(header)[3]
                if size > fields[3]:
                    raise ValueError("an event is larger than its compressed transaction")
                event = bytearray(header)  # it grows with the data, because both sizes may be damaged
                while len(event) < size and (piece := events.read(min(size - len(event), UNPACKED_BYTES_PER_READ))):
                    event += piece
                yield Cursor(bytes(event)).take(size)
    except zstd.ZstdError as error:
        raise ValueError(f"it cannot be decompressed: {error}") from None
