"""Parses the messages of PostgreSQL's output plugin pgoutput, version 1 of its protocol. Pure.

Transactions come whole, in the order of their commits. So the place of a change is the LSN of its commit and its number
in the transaction, whenever it is read.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from typing import Any, Final

from msgspec import UNSET

from rainband.sources.capture.changes import DELETE, INSERT, TRUNCATE, UPDATE, Cells, Change, Relation, Transaction

EPOCH_S: Final = 946_684_800  # PostgreSQL counts from the year 2000
DATA_HEADER_BYTES: Final = 25
BEGIN: Final = Struct("!xQqI").unpack_from
INT64: Final = Struct("!Q").unpack_from


class Parser:
    """`changes` collects those behind `start`, and `place` is how far they were taken. `begun` has transactions.

    `describe` takes the oid of a table and the types of its columns by name, and returns None if it is not wanted.
    """

    def __init__(self, start: tuple[int, int], describe: Callable[[int, dict[str, int]], Relation | None]) -> None:
        self.start = start
        self.describe = describe
        self.lsn, self.number = start
        self.transaction: Transaction | None = None
        self.relations: dict[int, Relation | None] = {}
        self.changes: list[Change] = []
        self.begun: list[Transaction] = []
        self.sent_to = 0

    @property
    def place(self) -> tuple[int, int]:
        if self.changes:
            return self.changes[0].transaction.lsn, self.changes[0].number - 1
        return max(self.start, (self.lsn, self.number))

    def take(self, limit: int, end: int | None) -> list[Change]:
        """The next changes, of transactions before the LSN `end`. They end with a commit, if one is among them."""
        taken = [change for change in self.changes[:limit] if end is None or change.transaction.lsn < end]
        unfinished = self.changes[len(taken)].transaction if len(taken) < len(self.changes) else self.transaction
        if taken and taken[0].transaction is not unfinished:
            while taken[-1].transaction is unfinished:
                taken.pop()
        self.changes = self.changes[len(taken) :]
        return taken

    def feed(self, packet: bytes) -> None:
        """A packet of the replication protocol has a message, or is a keepalive."""
        if packet[0] == ord("w"):
            self._message(packet[DATA_HEADER_BYTES:])
        else:
            self._reach(INT64(packet, 1)[0])

    def _reach(self, lsn: int) -> None:
        """The server has read its log so far."""
        self.sent_to = max(self.sent_to, lsn)
        if self.transaction is None and lsn > self.lsn:
            self.lsn, self.number = lsn, 0

    def _message(self, message: bytes) -> None:
        kind = message[0]
        if kind in (ord("I"), ord("U"), ord("D")):
            self.number += 2  # an update may become two changes
            if (relation := self.relations[_int32(message, 1)]) is not None:
                self._row(kind, relation, message)
        elif kind == ord("B"):
            self.lsn, microseconds, xid = BEGIN(message)
            self.number, self.transaction = 0, Transaction(self.lsn, EPOCH_S + microseconds / 1e6, xid)
            self.begun.append(self.transaction)
            self.sent_to = max(self.sent_to, self.lsn)
        elif kind == ord("C"):
            self.transaction = None
            self._reach(INT64(message, 10)[0])
        elif kind == ord("R"):
            oid, (types, identity) = _int32(message, 1), _columns(message)
            self.relations[oid] = relation = self.describe(oid, types)
            if relation is not None and identity:
                relation.identity = identity
        elif kind == ord("T"):
            for at in range(6, len(message), 4):
                self.number += 1
                if (relation := self.relations[_int32(message, at)]) is not None:
                    self._add(TRUNCATE, relation, [None] * len(relation.columns), self.number, False)

    def _row(self, kind: int, relation: Relation, message: bytes) -> None:
        cells, end = _cells(message, 6)
        if message[5] == ord("N"):
            # An insert lacks large values if it is an update that has moved its row into the publication's filter.
            self._add(INSERT if kind == ord("I") else UPDATE, relation, cells, self.number, UNSET not in cells)
            return
        old, is_whole = cells, message[5] == ord("O")
        if kind == ord("D"):
            self._add(DELETE, relation, old, self.number, is_whole)
            return
        pairs = zip(_cells(message, end + 1)[0], old, strict=True)
        cells = [former if cell is UNSET and former is not None else cell for cell, former in pairs]
        if all(old[place] == cells[place] for place in relation.identity):
            self._add(UPDATE, relation, cells, self.number, UNSET not in cells, old if is_whole else None)
        else:  # the two keys may belong to different tasks
            self._add(DELETE, relation, old, self.number - 1, is_whole)
            self._add(INSERT, relation, cells, self.number, UNSET not in cells)

    def _add(
        self, op: str, relation: Relation, cells: Cells, number: int, is_whole: bool, before: Cells | None = None
    ) -> None:
        assert self.transaction is not None
        if self.lsn > self.start[0] or (self.lsn == self.start[0] and number > self.start[1]):
            change = Change(op, relation, cells, self.transaction)
            change.number, change.is_whole, change.before = number, is_whole, before
            self.changes.append(change)


def _int32(data: bytes, at: int) -> int:
    return data[at] << 24 | data[at + 1] << 16 | data[at + 2] << 8 | data[at + 3]


def _cells(message: bytes, at: int) -> tuple[Cells, int]:
    """The TupleData at `at`, and where it ends."""
    cells: list[Any] = []
    count, at = message[at] << 8 | message[at + 1], at + 2
    for _ in range(count):
        if message[at] == ord("t"):
            start = at + 5
            at = start + _int32(message, at + 1)
            cells.append(message[start:at])
        else:
            cells.append(None if message[at] == ord("n") else UNSET)
            at += 1
    return tuple(cells), at


def _columns(message: bytes) -> tuple[dict[str, int], list[int]]:
    """The types by name, and the places of the key that the table had then. REPLICA IDENTITY FULL does not name one.

    Behind schema, name, replica identity and count, each column has flags, name, type and modifier.
    """
    rest = message[5:].split(b"\0", 2)[2]
    is_full, rest = rest[0] == ord("f"), rest[3:]
    types: dict[str, int] = {}
    identity: list[int] = []
    while rest:
        if rest[0] & 1 and not is_full:
            identity.append(len(types))
        name, _, rest = rest[1:].partition(b"\0")
        types[name.decode()], rest = _int32(rest, 0), rest[8:]
    return types, identity


def lsn_number(text: str) -> int:
    high, low = text.split("/")
    return int(high, 16) << 32 | int(low, 16)


def lsn_text(lsn: int) -> str:
    return f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"
