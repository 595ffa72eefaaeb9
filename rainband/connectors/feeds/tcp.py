"""`SocketSpout` reads lines from a TCP server."""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from itertools import repeat
from typing import Any

from rainband import EventTime, UsageError, Wakeup
from rainband.connectors.addresses import TIMEOUT_S, checked_count
from rainband.connectors.feeds.lines import LineCutter
from rainband.connectors.feeds.reader import (
    CANNOT_READ_AGAIN,
    MESSAGE_BYTES,
    PIECE_BYTES,
    STALL_S,
    CutOff,
    FeedReader,
    FeedSource,
    FeedSpout,
    Stalled,
    keep_alive,
)
from rainband.core.durations import Seconds, in_seconds
from rainband.formats import Format
from rainband.sources.contract import Reader
from rainband.sources.messages import when_readable
from rainband.sources.spout import Model


class SocketSpout(FeedSpout[Model]):
    """Connects to `host` and `port`, and emits each line that the server sends. It reconnects, but cannot replay.

    Without `outputs` and `of`, each line is emitted in the field "line". With either of them, it is parsed as a JSON
    object, unless you set `format`. A line longer than `max_bytes` is dead-lettered. With `timeout_s`, receiving
    nothing for that long counts as a failure. `event_time` works as in `SourceSpout`.
    """

    def __init__(
        self,
        host: str,
        port: int,
        *,
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        event_time: str | EventTime | Callable[..., object] | None = None,
        timeout_s: Seconds | None = None,
        max_bytes: int = MESSAGE_BYTES,
    ) -> None:
        if type(host) is not str or not host or "/" in host or host.count(":") == 1:
            raise UsageError(f"SocketSpout: host is {host!r:.80}", 'Write SocketSpout("localhost", 9999)')
        source = SocketSource("SocketSpout", in_seconds(timeout_s), max_bytes)
        source.address = host.strip("[]"), checked_count("SocketSpout", "port", port, 65_535)
        source.name = f"the socket at {host}:{port}"
        super().__init__(source, outputs, of, format, (), event_time)


class SocketSource(FeedSource):
    address: tuple[str, int]
    replays = False
    delivery_guarantee = CANNOT_READ_AGAIN

    def reads_from(self) -> dict[str, str]:
        return {"system": "socket", "host": self.address[0].lower(), "port": str(self.address[1])}

    def open(self, partition: str, position: Any) -> Reader:
        return SocketReader(self)


class SocketReader(FeedReader):
    source: SocketSource
    connection: socket.socket | None = None

    def __init__(self, source: SocketSource) -> None:
        super().__init__(source)
        self.lines = LineCutter(source.max_bytes)

    def receive(self) -> bool:
        if self.connection is None:
            self.connection = self.resources.enter_context(socket.create_connection(self.source.address, TIMEOUT_S))
            keep_alive(self.connection)
            self.note_connection()
        self.connection.settimeout(self.wait_s)
        try:
            data = self.connection.recv(PIECE_BYTES)
        except BlockingIOError:
            return False
        except TimeoutError as error:
            if error.errno:  # the system has given up on the other host
                raise
            return False
        if not data:
            raise ConnectionError("it closed the connection")
        self.arrived.extend(zip(self.lines.feed(data), repeat(None)))
        return True

    def when_sent(self) -> Wakeup | None:
        return when_readable(self.connection)

    def check_silence(self) -> None:
        if self.is_in_message() and self.silent_s >= STALL_S:
            raise Stalled(f"it sent part of a line, and then nothing for {STALL_S:g} s")

    def is_skipping(self) -> bool:
        return self.lines.is_skipping

    def is_in_message(self) -> bool:
        return bool(self.lines.rest) and not self.lines.rest.isspace()

    def take_rest(self) -> None:
        if self.is_in_message():
            self.arrived.append((CutOff(self.lines.rest), None))
