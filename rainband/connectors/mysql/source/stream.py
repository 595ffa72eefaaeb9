"""Receives the binlog as a replica would. PyMySQL logs in, and from then on only its socket is used."""

from __future__ import annotations

import random
import selectors
import ssl
from datetime import UTC, datetime

from rainband.connectors.database.mysql_connection import Connection
from rainband.connectors.mysql.source.binlog import UnreadableLog
from rainband.connectors.mysql.source.servers import LogServer

HEARTBEAT_NS = 1_000_000_000
SILENCE_S = 30
RECEIVE_BYTES = 1 << 17
PACKET_BYTES_MAX = 0xFFFFFF  # a longer event continues in the next packet
STOP_AT_END_FLAG = 1
CANNOT_SEND_LOG = (1236).to_bytes(2, "little")
SESSION = f"""SET net_write_timeout = 3600,
    @master_binlog_checksum = @@global.binlog_checksum, @source_binlog_checksum = @@global.binlog_checksum,
    @master_heartbeat_period = {HEARTBEAT_NS}, @source_heartbeat_period = {HEARTBEAT_NS}"""


class EventStream:
    """Uses up `session` to receive all transactions other than `gtids`. Unless it `follows`, it ends with the log."""

    def __init__(self, session: Connection, server: LogServer, gtids: str, *, follows: bool = True) -> None:
        self.session = session
        self.follows = follows
        self.has_ended = False
        session.run(SESSION)
        server_id = random.SystemRandom().randrange(1 << 24, 1 << 31)  # readers with one id disconnect each other
        command = server.dump_command(session, gtids, server_id, 0 if follows else STOP_AT_END_FLAG)
        with session.failing():
            session.client._execute_command(*command)
        self.socket = session.client._sock
        self.socket.setblocking(False)
        self._buffer = bytearray()
        self._at = 0
        self._pieces: list[bytearray] = []
        self._heard_at = _real_time()

    def receive(self) -> bytes | None:
        """The next event, or None if it has not arrived yet. Raises ConnectionError or UnreadableLog."""
        buffer = self._buffer
        while not self.has_ended:
            start = self._at + 4
            size = int.from_bytes(buffer[self._at : start - 1], "little")
            if len(buffer) < start + size:
                if not self._fill():
                    break
                continue
            self._at = start + size
            self._pieces.append(buffer[start : self._at])
            if size < PACKET_BYTES_MAX:
                packet = b"".join(self._pieces)
                self._pieces.clear()
                if packet[:1] == b"\0":
                    return packet[1:]
                self._end(packet)
        return None

    def wait(self) -> None:
        """Wait a moment for more to arrive."""
        with selectors.DefaultSelector() as selector:
            selector.register(self.socket, selectors.EVENT_READ)
            selector.select(1.0)

    def _fill(self) -> bool:
        try:
            data = self.socket.recv(RECEIVE_BYTES)
        except BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError:
            # Heartbeats pile up while nobody reads, so a pause of the spout never looks like silence.
            if _real_time() > self._heard_at + SILENCE_S:
                raise self.session.server.failure(f"it has sent no heartbeat for {SILENCE_S} seconds") from None
            return False
        except OSError as error:
            raise self.session.server.failure(error) from None
        if not data:
            raise self.session.server.failure("it has closed the connection")
        self._heard_at = _real_time()
        del self._buffer[: self._at]
        self._at = 0
        self._buffer += data
        return True

    def _end(self, packet: bytes) -> None:
        """Handle an error, or the end of the log."""
        message = " ".join(packet[9:].decode(errors="replace").split())
        if packet[1:3] == CANNOT_SEND_LOG:
            problem = "cannot send its binlog from the position, which was probably purged"
            raise UnreadableLog(f"{self.session.server.name} {problem} ({message:.300})")
        if message or self.follows:
            raise self.session.server.failure(message or "it is shutting down")
        self.has_ended = True


def _real_time() -> float:
    """The server's heartbeats do not follow the virtual clock of a test."""
    return datetime.now(UTC).timestamp()
