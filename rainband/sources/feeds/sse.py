"""`SseSpout` reads server-sent events."""

from __future__ import annotations

import logging
import queue
import socket
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from math import inf
from operator import attrgetter
from typing import Any, ClassVar

from rainband import EventTime
from rainband.connections.addresses import HTTP, TIMEOUT_S, checked_names
from rainband.formats import Format
from rainband.sources.contract import Reader
from rainband.sources.feeds.event_stream import RETRY_MAX_S, Event, EventParser
from rainband.sources.feeds.reader import MESSAGE_BYTES, STALL_S, WAIT_S, FeedReader, FeedSpout, Stalled, keep_alive
from rainband.sources.feeds.web import WebSource
from rainband.sources.messages import Metadata

MEDIA_TYPE = "text/event-stream"
RETRY_S = 0.5
QUIET_MAX_S = 45.0  # then it connects anew, because a proxy may have lost the connection behind it
PIECES_AHEAD = 4
STRAYS_MAX = 10
UNFINISHED = "its answer ends inside its first event. Each event must end with an empty line"


class SseSpout(FeedSpout):
    """Emits the data of each server-sent event from `url`. After a failure, it continues by `Last-Event-ID`.

    `event` names the types to emit; by default these are all. Without `outputs` and `of`, the data is the field "line".
    With them, it is a JSON object, unless `format` says otherwise. `metadata` adds the fields "event" or "event_id". An
    event with more than `max_bytes` is a dead letter. With `timeout_s`, a silence of that length is a failure.

    `secret` names a secret with a bearer token, or with the value of `token_header`. Without `url`, it has the URL.
    `headers` go with each request. `tls` has files for `https://`.
    """

    def __init__(
        self,
        url: str = "",
        *,
        event: str | Sequence[str] = (),
        secret: str = "",
        token_header: str = "",
        headers: Mapping[str, str] | None = None,
        outputs: Sequence[str] = (),
        of: type[Any] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | None = None,
        timeout_s: float | None = None,
        max_bytes: int = MESSAGE_BYTES,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        source = SseSource("SseSpout", timeout_s, max_bytes)
        source.locate("SseSpout", HTTP, url, secret, token_header, headers, tls)
        source.types = checked_names("SseSpout", "event", event) if event else []
        super().__init__(source, outputs, of, format, metadata, event_time)


class SseSource(WebSource):
    """Its position is the id of the last event. `retry_s` and `not_before` are the server's wishes for reconnecting."""

    METADATA: ClassVar[Metadata] = {"event": attrgetter("type"), "event_id": attrgetter("id")}
    delivery_guarantee = "each event counts exactly once, if it has an id and the server resumes after Last-Event-ID"
    types: list[str]
    retry_s = RETRY_S
    not_before = -inf

    def open(self, partition: str, position: Any) -> Reader:
        return SseReader(self, position)


class SseReader(FeedReader):
    """The end of an answer is no failure in this protocol. So one reader may have several connections in turn."""

    source: SseSource

    def __init__(self, source: SseSource, position: str | None) -> None:
        super().__init__(source)
        self.position = position
        self.parser = EventParser("", source.max_bytes)
        self.body: Body | None = None

    def receive(self) -> bool:
        source = self.source
        if self.body is None:
            self.silent_s = 0.0 if source.failure is not None or source.timeout_s is None else self.silent_s
            if source.context.now() >= source.not_before:
                self._connect()
            return False
        data = self.body.take()
        if data == b"":
            if not self.body.has_data:
                raise ConnectionError("it has ended its answer without sending anything")
            if not self.parser.has_events and (self.parser.strays or self.parser.is_in_event):
                raise ConnectionError(self._garbage() if self.parser.strays else UNFINISHED)
            self.close()
        elif data is not None:
            if data.startswith(b":") and not self.parser.is_in_event:  # a comment, by which a quiet feed shows life
                source.failure = None
            for event in self.parser.feed(data):
                if self.arrived and self.arrived[-1][0] is None:  # it only had a position, which this one replaces
                    self.arrived.pop()
                self.arrived.append((event.data if not source.types or event.type in source.types else None, event))
            source.retry_s = source.retry_s if self.parser.retry_s is None else self.parser.retry_s
        return bool(data)

    def check_silence(self) -> None:
        if self.is_in_message() and self.silent_s >= STALL_S:
            raise Stalled(f"it has sent a part of an event, and then nothing for {STALL_S:g} s")
        if self.body is not None and self.source.timeout_s is None and self.silent_s >= QUIET_MAX_S:
            self.close()

    def is_skipping(self) -> bool:
        return self.parser.is_skipping

    def is_in_message(self) -> bool:
        return self.body is not None and self.parser.is_in_event

    def fault(self) -> str:
        return self._garbage() if self.parser.strays >= STRAYS_MAX else super().fault()

    def _garbage(self) -> str:
        return f"it sends lines that are not server-sent events, such as {self.parser.stray!r}. Check the URL"

    def took(self, message: Event) -> None:
        if message.id or self.position is not None:
            self.position = message.id

    def close(self) -> None:
        if self.body is not None:
            self.body, self.source.not_before = None, self.source.context.now() + self.source.retry_s
        super().close()

    def _connect(self) -> None:
        import httpx

        logging.getLogger("httpx").setLevel(logging.WARNING)  # it would log each URL, which may be a secret
        source, last_id = self.source, self.position or ""
        server, own = source.request()
        wanted = {"accept": MEDIA_TYPE, "accept-encoding": "identity", "cache-control": "no-cache", **own}
        wanted |= {"last-event-id": last_id.strip()} if last_id.strip() else {}
        verify = server.tls_context() if server.has_tls else True
        client = self.resources.enter_context(httpx.Client(verify=verify, timeout=TIMEOUT_S, follow_redirects=True))
        request = client.build_request("GET", server.url, headers={name: one.encode() for name, one in wanted.items()})
        try:
            answer = client.send(request, stream=True)
        except httpx.TimeoutException:
            raise ConnectionError(f"it has not answered for {TIMEOUT_S} s") from None
        except httpx.RemoteProtocolError:
            raise ConnectionError(server.other_protocol()) from None
        if answer.status_code == httpx.codes.NO_CONTENT:
            source.context.task.report_notice(f"{source.name} has answered 204, which says that the feed is over")
            source.failure, source.ends, self.ended = None, True, True
            return
        self._check(answer)
        answer.request.extensions["timeout"]["read"] = None  # `check_silence` decides how long to wait for the body
        self.parser = EventParser(last_id, source.max_bytes)
        self.body = Body(answer.iter_raw(), answer.extensions["network_stream"].get_extra_info("socket"))
        self.resources.callback(self.body.close)

    def _check(self, answer: Any) -> None:
        if answer.status_code != 200:
            if (wait := answer.headers.get("retry-after", "")).isdecimal():
                self.source.not_before = self.source.context.now() + min(float(wait), RETRY_MAX_S)
            raise ConnectionError(f"it has answered {answer.status_code} {answer.reason_phrase}")
        if (kind := answer.headers.get("content-type", "").partition(";")[0].strip().lower()) != MEDIA_TYPE:
            raise ConnectionError(f"its answer has the content-type {kind!r:.80}, not {MEDIA_TYPE}. Check the URL")
        if (encoding := answer.headers.get("content-encoding", "identity").lower()) != "identity":
            raise ConnectionError(f"its answer is compressed with {encoding!r:.80}, which was not asked for")


class Body:
    """Reads an answer on a thread, because the client cannot go on after a read has timed out."""

    def __init__(self, pieces: Iterator[bytes], connection: socket.socket) -> None:
        keep_alive(connection)
        self.connection = connection
        self.pieces: queue.Queue[bytes | Exception] = queue.Queue(PIECES_AHEAD)
        self.has_data = self.is_closed = False
        self.thread = threading.Thread(target=self._run, args=[pieces], name="rainband-sse", daemon=True)
        self.thread.start()

    def take(self) -> bytes | None:
        """The next piece, b"" at the end, or None if there is none yet."""
        try:
            piece = self.pieces.get(timeout=WAIT_S)
        except queue.Empty:
            return None
        if isinstance(piece, Exception):
            raise ConnectionError(f"the connection has broken off: {piece}")
        self.has_data |= bool(piece)
        return piece

    def close(self) -> None:
        self.is_closed = True
        with suppress(OSError):
            socket.socket.shutdown(self.connection, socket.SHUT_RDWR)  # which ends a read that waits, also under TLS
        self.thread.join(TIMEOUT_S)

    def _run(self, pieces: Iterator[bytes]) -> None:
        try:
            if all(map(self._put, filter(None, pieces))):
                self._put(b"")
        except Exception as error:
            self._put(error)

    def _put(self, piece: bytes | Exception) -> bool:
        """Returns whether to go on."""
        while not self.is_closed:
            with suppress(queue.Full):
                self.pieces.put(piece, timeout=WAIT_S)
                return True
        return False
