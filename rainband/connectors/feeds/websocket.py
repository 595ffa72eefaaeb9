"""`WebSocketSpout` reads the messages of a WebSocket server."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from threading import Event, Thread
from typing import Any
from urllib.parse import urljoin

import msgspec

from rainband import EventTime, UsageError, Wakeup
from rainband.connectors.addresses import TIMEOUT_S, WEBSOCKET, Server, checked_names
from rainband.connectors.feeds.reader import (
    CANNOT_READ_AGAIN,
    MESSAGE_BYTES,
    PROVEN_S,
    STALL_S,
    FeedReader,
    FeedSpout,
    Stalled,
    checked_seconds,
)
from rainband.connectors.feeds.web import PUBLIC_HEADERS, WAIT_MAX_S, WebSource, keeps_credentials
from rainband.core.durations import Seconds, in_seconds
from rainband.formats import Format, Json
from rainband.sources.contract import Reader
from rainband.sources.spout import Model

Payload = str | bytes | Mapping[str, Any]
FRAMES_AHEAD = 8
TAKEN_MAX, TAKEN_BYTES_MAX = 1024, 1 << 20
TOO_BIG = 1009
REDIRECTS, REDIRECTS_MAX = (300, 301, 302, 303, 307, 308), 10


class WebSocketSpout(FeedSpout[Model]):
    """Emits each message from the WebSocket server at `url`. It reconnects, but cannot replay.

    `send` is sent on every new connection, for example to subscribe: a string, bytes, a dict for JSON, or a list of
    these. Without `outputs` and `of`, each message is emitted in the field "line". With either of them, it is parsed as
    a JSON object, unless you set `format`. A message larger than `max_bytes` closes the connection. With `timeout_s`,
    receiving nothing for that long counts as a failure. `event_time` works as in `SourceSpout`.

    `heartbeat` is a message that is sent every `heartbeat_s` seconds. `skip` describes messages to ignore, such as
    heartbeat replies: an exact string, a dict of values that a JSON object must contain, or a list of these.
    `subprotocols` names one or more subprotocols to offer.

    `secret` names a secret that contains a bearer token, or the value for `token_header`. If you omit `url`, the secret
    contains the URL instead. `headers` are sent with each handshake; neither they nor the token are forwarded to
    another origin. `tls` specifies the certificate files for `wss://`.
    """

    def __init__(
        self,
        url: str = "",
        send: Payload | Sequence[Payload] | None = None,
        *,
        secret: str = "",
        token_header: str = "",
        headers: Mapping[str, str] | None = None,
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        event_time: str | EventTime | Callable[..., object] | None = None,
        timeout_s: Seconds | None = None,
        max_bytes: int = MESSAGE_BYTES,
        tls: Mapping[str, str] | None = None,
        subprotocols: str | Sequence[str] = (),
        heartbeat: Payload | None = None,
        heartbeat_s: Seconds = 15.0,
        skip: Payload | Sequence[Payload] | None = None,
    ) -> None:
        source = WebSocketSource("WebSocketSpout", in_seconds(timeout_s), max_bytes)
        source.locate("WebSocketSpout", WEBSOCKET, url, secret, token_header, headers, tls)
        source.greetings = [_encoded("send", message) for message in _listed(send)]
        source.subprotocols = checked_names("WebSocketSpout", "subprotocols", subprotocols) if subprotocols else []
        source.heartbeat = None if heartbeat is None else _encoded("heartbeat", heartbeat)
        source.heartbeat_s = checked_seconds("WebSocketSpout", "heartbeat_s", in_seconds(heartbeat_s))
        for message in _listed(skip):
            if isinstance(message, str | bytes):
                source.skipped = (*source.skipped, (message.encode() if isinstance(message, str) else message).strip())
            elif isinstance(message, Mapping) and message:
                source.skipped_values = (*source.skipped_values, json.loads(_encoded("skip", message)))
            else:
                raise UsageError(f"WebSocketSpout: skip has {message!r:.80}", 'Write "pong", or {"type": "subscribed"}')
        super().__init__(source, outputs, of, format, (), event_time)


def _listed(messages: Any) -> Sequence[Any]:
    return messages if isinstance(messages, list | tuple) else [messages] * (messages is not None)


def _encoded(argument: str, message: object) -> str | bytes:
    try:
        return message if isinstance(message, str | bytes) else json.dumps(message)
    except (TypeError, ValueError) as error:
        fix = "Pass a string, bytes or a plain dict"
        raise UsageError(f"WebSocketSpout: {argument} is not JSON: {error}", fix) from None


class WebSocketSource(WebSource):
    greetings: list[str | bytes]
    subprotocols: Sequence[str] = ()
    heartbeat: str | bytes | None = None
    heartbeat_s: float
    skipped: tuple[bytes, ...] = ()
    skipped_values: tuple[dict[str, Any], ...] = ()
    replays = False
    delivery_guarantee = CANNOT_READ_AGAIN

    def open(self, partition: str, position: Any) -> Reader:
        return WebSocketReader(self)

    def records_in(self, message: bytes) -> list[bytes]:
        """The message, or each object of a JSON array, without those to skip."""
        if self._is_skipped(message):
            return []
        if message[:64].lstrip().startswith(b"[") and isinstance(self.context.decoder.format, Json):
            with suppress(msgspec.DecodeError, RecursionError):
                items = list(map(bytes, msgspec.json.decode(message, type=list[msgspec.Raw])))
                if all(item.startswith(b"{") for item in items):
                    return [item for item in items if not self._is_skipped(item)]
        return [message]

    def _is_skipped(self, record: bytes) -> bool:
        if self.skipped_values:
            with suppress(msgspec.DecodeError, UnicodeError, RecursionError):
                found = msgspec.json.decode(record, type=dict).items()
                if any(values.items() <= found for values in self.skipped_values):
                    return True
        return bool(self.skipped) and record.strip() in self.skipped


class Rejected(Exception):
    """The server has answered the handshake with another status than 101. The argument is that answer."""


class WebSocketReader(FeedReader):
    """It pings only while it waits for messages. The library's own pings would end the connection of a topology that is
    slow, because their answers are behind the messages that it has not read."""

    source: WebSocketSource
    connection: Any = None
    pong: Event | None = None
    ping_at_s = STALL_S / 2
    frames = 0  # that have arrived since the last `receive`

    def receive(self) -> bool:
        from websockets.exceptions import ConnectionClosed

        count = size = self.frames = 0
        try:
            self.connection = self.connection or self._connect()
            while count < TAKEN_MAX and size < TAKEN_BYTES_MAX:
                # Text is not decoded here, so that a message that is not UTF-8 is a dead letter, and ends nothing.
                data = self.connection.recv(0 if count else self.wait_s, decode=False)
                self.arrived.extend([(record, None) for record in self.source.records_in(bytes(data))])
                count, size = count + 1, size + len(data)
        except TimeoutError:
            pass
        except ConnectionClosed as error:
            if error.sent is not None and error.sent.code == TOO_BIG and not error.rcvd_then_sent:
                problem = f"a message exceeds {self.source.max_bytes:,} bytes, and is lost. Raise max_bytes"
                raise ConnectionError(problem) from None
            raise ConnectionError(f"the connection closed: {error}") from None
        if count:
            self.pong, self.ping_at_s = None, STALL_S / 2
            if self.source.context.now() - self.connected_at >= PROVEN_S:  # also if all its messages are skipped
                self.source.failure = None
        return count > 0

    def when_sent(self) -> Wakeup | None:
        return None if self.connection is None else Wakeup()

    def _hear_frame(self) -> None:
        """On the library's thread, which stops reading while FRAMES_AHEAD frames wait."""
        self.frames += 1
        self.source.context.wake(at_once=self.frames >= FRAMES_AHEAD)

    def check_silence(self) -> None:
        if self.silent_s >= self.ping_at_s:
            if self.pong is not None and not self.pong.is_set():
                raise Stalled(f"it has sent nothing for {self.silent_s:.0f} s, and is not responding to pings")
            if self.pong is not None and self.source.timeout_s is None:
                self.source.failure = None
            self.pong, self.ping_at_s = self.connection.ping(), self.silent_s + STALL_S / 2

    def _connect(self) -> Any:
        source = self.source
        server, headers = source.request()
        offered = [name.strip() for name in headers.pop("sec-websocket-protocol", "").split(",") if name.strip()]
        connection = self._follow(server, headers, [*source.subprotocols, *offered])
        self.note_connection()
        for message in source.greetings:
            connection.send(message)
        if source.heartbeat is not None:
            self.resources.callback((closed := Event()).set)
            Thread(target=self._beat, args=[connection, closed], name="rainband-heartbeat", daemon=True).start()
        return connection

    def _follow(self, server: Server, headers: dict[str, str], subprotocols: list[str]) -> Any:
        """Follow redirects here, because the library would take the token along."""
        url, elsewhere = server.url, ""
        for _ in range(REDIRECTS_MAX):
            try:
                return self._open(server, url, dict(headers), subprotocols)
            except Rejected as error:
                (answer,) = error.args
            said = {name.lower(): value for name, value in answer.headers.raw_items()}
            if answer.status_code not in REDIRECTS or "location" not in said:
                status = f"HTTP {answer.status_code} {answer.reason_phrase}"
                raise self.source.refusal(status, said.get("retry-after", ""), elsewhere)
            had_tls, url = url.startswith("wss:"), re.sub("(?i)^http", "ws", urljoin(url, said["location"]))
            if had_tls and not url.startswith("wss:"):
                raise ConnectionError("it redirects to a URL without TLS")
            if not keeps_credentials(server.url, url):
                elsewhere, headers = url, {name: value for name, value in headers.items() if name in PUBLIC_HEADERS}
        raise ConnectionError(f"it redirected {REDIRECTS_MAX} times in a row")

    def _open(self, server: Server, url: str, headers: dict[str, str], subprotocols: list[str]) -> Any:
        from websockets.exceptions import InvalidMessage, InvalidStatus, InvalidURI
        from websockets.sync.client import ClientConnection, connect

        hear_frame = self._hear_frame

        class Connection(ClientConnection):  # type: ignore[misc]
            def handshake(self, *arguments: Any, **named: Any) -> None:
                try:
                    super().handshake(*arguments, **named)
                except InvalidStatus as error:
                    raise Rejected(error.response) from None

            def process_event(self, event: Any) -> None:
                super().process_event(event)
                hear_frame()

            def close_socket(self) -> None:
                super().close_socket()
                hear_frame()

        how: dict[str, Any] = {"ssl": server.tls_context()} if url.startswith("wss:") else {}
        how |= {"origin": headers.pop("origin", None), "max_size": self.source.max_bytes, "max_queue": FRAMES_AHEAD}
        how |= {"open_timeout": TIMEOUT_S, "close_timeout": 1, "ping_interval": None}
        how |= {"subprotocols": subprotocols or None, "create_connection": Connection}
        if "user-agent" in headers:
            how["user_agent_header"] = headers.pop("user-agent")
        try:
            return self.resources.enter_context(connect(url, additional_headers=headers, **how))
        except TimeoutError:
            raise ConnectionError(f"it has not responded for {TIMEOUT_S} s") from None
        except InvalidMessage:
            raise ConnectionError(server.other_protocol()) from None
        except InvalidURI as error:  # its text quotes the URL, which may be a secret
            raise ConnectionError(f"its URL or redirect target is not valid: {error.msg}") from None

    def _beat(self, connection: Any, closed: Event) -> None:
        """On a thread, because the server also wants it while the topology is paused or busy."""
        with suppress(Exception):  # `receive` reports that the connection has ended
            while not closed.wait(min(self.source.heartbeat_s, WAIT_MAX_S)):
                connection.send(self.source.heartbeat)
