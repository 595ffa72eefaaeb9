"""`WebSocketSpout` reads the messages of a WebSocket server."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from threading import Event
from typing import Any

from rainband import EventTime, UsageError
from rainband.connections.addresses import TIMEOUT_S, WEBSOCKET
from rainband.formats import Format
from rainband.sources.contract import Reader
from rainband.sources.feeds.reader import (
    CANNOT_READ_AGAIN,
    MESSAGE_BYTES,
    STALL_S,
    WAIT_S,
    FeedReader,
    FeedSpout,
    Stalled,
)
from rainband.sources.feeds.web import WebSource

Message = str | bytes | Mapping[str, Any]
FRAMES_AHEAD = 8
TAKEN_MAX, TAKEN_BYTES_MAX = 1024, 1 << 20
TOO_BIG = 1009


class WebSocketSpout(FeedSpout):
    """Emits each message from the WebSocket server at `url`. It reconnects, but cannot read again.

    `send` is sent after each connect, as to subscribe: a text, bytes, a dict for JSON, or a list of these. Without
    `outputs` and `of`, a message is the field "line". With them, it is a JSON object, unless `format` says otherwise. A
    message with more than `max_bytes` ends the connection. With `timeout_s`, a silence of that length is a failure.

    `secret` names a secret with a bearer token, or with the value of `token_header`. Without `url`, it has the URL.
    `headers` go with each handshake. `tls` has files for `wss://`.
    """

    def __init__(
        self,
        url: str = "",
        send: Message | Sequence[Message] | None = None,
        *,
        secret: str = "",
        token_header: str = "",
        headers: Mapping[str, str] | None = None,
        outputs: Sequence[str] = (),
        of: type[Any] | None = None,
        format: Format | None = None,
        event_time: str | EventTime | None = None,
        timeout_s: float | None = None,
        max_bytes: int = MESSAGE_BYTES,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        source = WebSocketSource("WebSocketSpout", timeout_s, max_bytes)
        source.locate("WebSocketSpout", WEBSOCKET, url, secret, token_header, headers, tls)
        source.greetings = list(map(_encoded, send if isinstance(send, list | tuple) else [send] * (send is not None)))
        super().__init__(source, outputs, of, format, (), event_time)


def _encoded(message: object) -> str | bytes:
    try:
        return message if isinstance(message, str | bytes) else json.dumps(message)
    except (TypeError, ValueError) as error:
        raise UsageError(f"WebSocketSpout: send is not JSON: {error}", "Pass a text, bytes or a plain dict") from None


class WebSocketSource(WebSource):
    greetings: list[str | bytes]
    replays = False
    delivery_guarantee = CANNOT_READ_AGAIN

    def open(self, partition: str, position: Any) -> Reader:
        return WebSocketReader(self)


class WebSocketReader(FeedReader):
    """It pings only while it waits for messages. The library's own pings would end the connection of a topology that is
    slow, because their answers are behind the messages that it has not read."""

    source: WebSocketSource
    connection: Any = None
    pong: Event | None = None
    ping_at_s = STALL_S / 2

    def receive(self) -> bool:
        from websockets.exceptions import ConnectionClosed

        size = 0
        try:
            self.connection = self.connection or self._connect()
            while len(self.arrived) < TAKEN_MAX and size < TAKEN_BYTES_MAX:
                # Text is not decoded here, so that a message that is not UTF-8 is a dead letter, and ends nothing.
                data = self.connection.recv(0 if self.arrived else WAIT_S, decode=False)
                self.arrived.append((bytes(data), None))
                size += len(data)
        except TimeoutError:
            pass
        except ConnectionClosed as error:
            if error.sent is not None and error.sent.code == TOO_BIG and not error.rcvd_then_sent:
                problem = f"a message has more than {self.source.max_bytes:,} bytes, and is lost. Raise max_bytes"
                raise ConnectionError(problem) from None
            raise ConnectionError(f"the connection has ended: {error}") from None
        if self.arrived:
            self.pong, self.ping_at_s = None, STALL_S / 2
        return bool(self.arrived)

    def check_silence(self) -> None:
        if self.silent_s >= self.ping_at_s:
            if self.pong is not None and not self.pong.is_set():
                raise Stalled(f"it has sent nothing for {self.silent_s:.0f} s, and does not answer a ping")
            if self.pong is not None and self.source.timeout_s is None:
                self.source.failure = None
            self.pong, self.ping_at_s = self.connection.ping(), self.silent_s + STALL_S / 2

    def _connect(self) -> Any:
        from websockets.exceptions import InvalidMessage
        from websockets.sync.client import connect

        server, headers = self.source.request()
        how: dict[str, Any] = {"ssl": server.tls_context()} if server.has_tls else {}
        how |= {"origin": headers.pop("origin", None), "max_size": self.source.max_bytes, "max_queue": FRAMES_AHEAD}
        how |= {"open_timeout": TIMEOUT_S, "close_timeout": 1, "ping_interval": None}
        if "user-agent" in headers:
            how["user_agent_header"] = headers.pop("user-agent")
        try:
            connection = self.resources.enter_context(connect(server.url, additional_headers=headers, **how))
        except TimeoutError:
            raise ConnectionError(f"it has not answered for {TIMEOUT_S} s") from None
        except InvalidMessage:
            raise ConnectionError(server.other_protocol()) from None
        for message in self.source.greetings:
            connection.send(message)
        return connection
