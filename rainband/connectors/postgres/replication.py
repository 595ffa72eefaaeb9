"""PostgreSQL's streaming replication protocol, on psycopg's binding of libpq.

psycopg2 has a class for this, but it advances the slot by itself while the tables are quiet: beyond the checkpoint.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from secrets import token_hex
from select import POLLIN, poll
from struct import Struct
from typing import Any

import psycopg

from rainband.connectors.postgres.catalog import listed
from rainband.connectors.postgres.history import Log, Timeline
from rainband.connectors.postgres.pgoutput import DATA_HEADER_BYTES, EPOCH_S, Parser, lsn_number, lsn_text

STATUS = Struct("!cQQQq?")
BYTES_AT_ONCE = 4 << 20
WAIT_MS = 200
LOG_DATA = ord("w")
RELATION = ord("R")
FORK = re.compile(rb"^(\d+)\t(\w+/\w+)", re.MULTILINE)  # a line of a history: a timeline, and where it ended


class PublicationMissing(psycopg.OperationalError):  # type: ignore[misc]
    """The log has a change from a time when the publication did not exist. Version 18 skips it with a warning."""


class Replication:
    """`safe` is the LSN to which the slot may advance."""

    def __init__(self, connection: Any) -> None:
        self.connection = connection
        self.libpq = connection.pgconn
        self.safe = 0
        self.is_emptied = False  # the last `receive` has left no message in the buffers of libpq
        self.held = b""  # the description of a table, which the last `receive` was not allowed to parse

    def log(self) -> Log:
        system, number, end, _ = self.connection.execute("IDENTIFY_SYSTEM").fetchone()
        timelines, start = [], 0
        if int(number) > 1:
            with suppress(psycopg.errors.UndefinedFile):  # pg_resetwal, and some backups, leave no history
                history = self.connection.execute(f"TIMELINE_HISTORY {number}").pgresult.get_value(0, 1)
                for earlier, fork in FORK.findall(history):
                    timelines.append(Timeline(system, int(earlier), start))
                    start = lsn_number(fork.decode())
        return Log([*timelines, Timeline(system, int(number), start)], lsn_number(end))

    def create_slot(self, name: str) -> int:
        """Returns where it begins. Like `snapshot`, it waits until all transactions that have written have ended."""
        command = f'CREATE_REPLICATION_SLOT "{name}" LOGICAL pgoutput NOEXPORT_SNAPSHOT'
        return lsn_number(self.connection.execute(command).fetchone()[1])

    def enable_failover(self, slot: str) -> None:
        """Let standbys synchronize the slot."""
        self.connection.execute(f'ALTER_REPLICATION_SLOT "{slot}" (FAILOVER true)')

    @contextmanager
    def snapshot(self) -> Iterator[tuple[int, str]]:
        """An LSN, and the name of a snapshot that has just the transactions before it. Only a new slot gives one."""
        slot = f"rainband_snapshot_{token_hex(8)}"
        command = f"CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT"
        _, lsn, name, _ = self.connection.execute(command).fetchone()
        yield lsn_number(lsn), name
        self.connection.execute(f"DROP_REPLICATION_SLOT {slot}")

    def start(self, slot: str, publication: str, lsn: int) -> None:
        names = listed([publication]).replace("'", "''")
        options = f"proto_version '1', publication_names '{names}'"
        result = self.libpq.exec_(f'START_REPLICATION SLOT "{slot}" LOGICAL {lsn_text(lsn)} ({options})'.encode())
        if result.status != psycopg.pq.ExecStatus.COPY_BOTH:
            raise _error_of(result)

    def receive(self, parser: Parser, limit: int, *, may_query: bool = True) -> None:
        """Parse what has arrived, until there are `limit` changes.

        The parser looks up each table that the log describes. Without `may_query`, this stops before such a message.
        """
        take, feed, changes, total = self.libpq.get_copy_data, parser.feed, parser.changes, 0
        self.is_emptied = False
        if self.held:
            if not may_query:
                return
            feed(self.held)
            self.held = b""
        while len(changes) < limit and total < BYTES_AT_ONCE:
            size, data = take(1)
            if size == 0:
                self.libpq.consume_input()
                if self.libpq.ssl_in_use:  # one call may leave a part of a TLS record, which the socket does not show
                    self.libpq.consume_input()
                size, data = take(1)
                if size == 0:
                    self.is_emptied = True
                    return
            if size < 0:
                raise _error_of(self.libpq.get_result())
            total += size
            packet = data.tobytes()
            if not may_query and packet[0] == LOG_DATA and packet[DATA_HEADER_BYTES] == RELATION:
                self.held = packet
                return
            feed(packet)

    def wait(self) -> None:
        """Wait for data. After a silent moment, ask the server how far it has read."""
        waiting = poll()
        waiting.register(self.libpq.socket, POLLIN)
        self.report(0, wants_answer=not waiting.poll(WAIT_MS))

    def report(self, safe: int, *, wants_answer: bool = False) -> None:
        """Tell the server what is safe. It ends a connection that is silent for `wal_sender_timeout`."""
        self.safe = max(self.safe, safe)
        now = round((datetime.now(UTC).timestamp() - EPOCH_S) * 1e6)
        self.libpq.put_copy_data(STATUS.pack(b"r", self.safe, self.safe, self.safe, now, wants_answer))
        self.libpq.flush()


def _error_of(result: Any) -> Exception:
    why = result.error_message.decode(errors="replace") or "it is shutting down"
    if 'publication "' in why and "in the change callback" in why:  # it is looked up as of the time of each change
        why += ". A slot cannot be read with a publication that was made after it: drop the slot, and start over"
        return PublicationMissing(why)
    error: Exception = psycopg.OperationalError(why)
    return error
