"""`SseSpout` reads server-sent events."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from operator import attrgetter
from typing import Any, ClassVar

from rainband import EventTime, Wakeup
from rainband.connectors.addresses import HTTP, TIMEOUT_S, checked_names
from rainband.connectors.feeds.download import Download
from rainband.connectors.feeds.event_stream import Event, EventParser
from rainband.connectors.feeds.reader import MESSAGE_BYTES, STALL_S, FeedReader, FeedSpout, Stalled
from rainband.connectors.feeds.web import WebSource
from rainband.core.durations import Seconds, in_seconds
from rainband.formats import Format
from rainband.sources.contract import Reader
from rainband.sources.messages import Metadata
from rainband.sources.spout import Model

MEDIA_TYPE = "text/event-stream"
NO_CONTENT = 204
RETRY_S = 0.5
QUIET_MAX_S = 45.0  # then it may connect anew, because a proxy may have lost the connection behind it
STRAYS_MAX = 10
WITHOUT_IDS = "the spout reconnects, but the events have no ids, so some may be lost or duplicated"
UNFINISHED = "its response ends inside its first event. Each event must end with an empty line"


class SseSpout(FeedSpout[Model]):
    """Emits the data of each server-sent event from `url`. After a failure, it resumes using `Last-Event-ID`.

    `event` selects the event types to emit (default: all). Without `outputs` and `of`, the data is emitted in the field
    "line". With either of them, it is parsed as a JSON object, unless you set `format`. `metadata` can add the fields
    "event" or "event_id". An event larger than `max_bytes` is dead-lettered. With `timeout_s`, receiving nothing for
    that long counts as a failure. `event_time` works as in `SourceSpout`.

    `secret` names a secret that contains a bearer token, or the value for `token_header`. If you omit `url`, the secret
    contains the URL instead. `headers` are sent with each request; neither they nor the token are forwarded to another
    origin. `tls` specifies the certificate files for `https://`.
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
        of: type[Model] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        timeout_s: Seconds | None = None,
        max_bytes: int = MESSAGE_BYTES,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        source = SseSource("SseSpout", in_seconds(timeout_s), max_bytes)
        source.locate("SseSpout", HTTP, url, secret, token_header, headers, tls)
        source.types = checked_names("SseSpout", "event", event) if event else []
        super().__init__(source, outputs, of, format, metadata, event_time)


class SseSource(WebSource):
    """Its position is the id of the last event. `retry_s` is the server's wish for reconnecting."""

    METADATA: ClassVar[Metadata] = {"event": attrgetter("type"), "event_id": attrgetter("id")}
    delivery_guarantee = "each event counts exactly once, if it has an id and the server resumes after Last-Event-ID"
    types: list[str]
    retry_s = RETRY_S
    lacks_id = False  # the last event
    has_told_of_ids = has_told_of_silence = False

    def open(self, partition: str, position: Any) -> Reader:
        return SseReader(self, position)


class SseReader(FeedReader):
    """The end of an answer is no failure in this protocol. So one reader may have several connections in turn."""

    source: SseSource

    def __init__(self, source: SseSource, position: str | None) -> None:
        super().__init__(source)
        self.position = position
        self.parser = EventParser("", source.max_bytes)
        self.body: Download | None = None
        self.comments = 0  # the pieces of this answer that began with one

    def receive(self) -> bool:
        source = self.source
        if self.body is None:
            self.silent_s = 0.0 if source.failure is not None or source.timeout_s is None else self.silent_s
            if source.context.now() >= source.not_before:
                self._connect()
            return False
        data = self.body.take(self.wait_s)
        if self.ended:
            return False
        if data == b"":
            if not self.body.has_data:
                raise ConnectionError("it ended its response without sending anything")
            if not self.parser.has_events and (self.parser.strays or self.parser.is_in_event):
                raise ConnectionError(self._garbage() if self.parser.strays else UNFINISHED)
            self.back_off(has_worked=self.parser.has_events and self.parser.retry_s is not None)
            self.close()
        elif data is not None:
            if data.startswith(b":") and not self.parser.is_in_event:  # a comment, by which a quiet feed shows life
                source.failure = None
                self.comments += 1
            for event in self.parser.feed(data):
                if self.arrived and self.arrived[-1][0] is None:  # it only had a position, which this one replaces
                    self.arrived.pop()
                self.arrived.append((event.data if not source.types or event.type in source.types else None, event))
                source.lacks_id = not event.id
            source.retry_s = source.retry_s if self.parser.retry_s is None else self.parser.retry_s
        return bool(data)

    def when_sent(self) -> Wakeup | None:
        return None if self.body is None else Wakeup()

    def check_silence(self) -> None:
        if self.is_in_message() and self.silent_s >= STALL_S:
            raise Stalled(f"it sent part of an event, and then nothing for {STALL_S:g} s")
        source = self.source
        if self.body is None:
            return
        if not self.body.has_asked:
            self.silent_s = 0.0  # connecting has a timeout of its own, and proves nothing
        elif not self.body.has_answer and self.silent_s >= TIMEOUT_S and not source.has_told_of_silence:
            source.has_told_of_silence = True
            notice = (
                f"{source.name} has not responded for {TIMEOUT_S} s. Some servers respond only with their first event"
            )
            source.context.task.report_notice(f"{notice}, so the spout waits. To set a limit, pass timeout_s")
        # Without an id, a new connection may lose or repeat events. That is worth it only if heartbeats have stopped.
        if source.timeout_s is None and self.silent_s >= QUIET_MAX_S and (self.position or self.comments > 1):
            self.close()

    def is_skipping(self) -> bool:
        return self.parser.is_skipping

    def is_in_message(self) -> bool:
        return self.body is not None and self.parser.is_in_event

    def fault(self) -> str:
        return self._garbage() if self.parser.strays >= STRAYS_MAX else super().fault()

    def _garbage(self) -> str:
        return f"it sends lines that are not server-sent events, such as {self.parser.stray!r}. Check the URL"

    def position_after(self, message: Event) -> str | None:
        return message.id if message.id or self.position is not None else None

    def close(self) -> None:
        if self.body is not None:
            self.body = None
            self.source.wait(self.source.retry_s)
        super().close()

    def _connect(self) -> None:
        last_id = self.position or ""
        server, own = self.source.request()
        if self.source.lacks_id and not self.source.has_told_of_ids:
            self.source.has_told_of_ids = True
            self.source.context.task.report_notice(f"{self.source.name}: {WITHOUT_IDS}")
        wanted = {"accept": MEDIA_TYPE, "accept-encoding": "identity", "cache-control": "no-cache"}
        wanted |= {"last-event-id": last_id.strip()} if last_id.strip() else {}
        self.parser, self.comments = EventParser(last_id, self.source.max_bytes), 0
        self.body = Download(server, wanted, own, self._check, self.source.context.wake)
        self.resources.callback(self.body.close)
        self.note_connection()

    def _check(self, answer: Any, elsewhere: str) -> None:
        source = self.source
        if answer.status_code == NO_CONTENT:
            source.context.task.report_notice(f"{source.name} returned 204, which means that the feed is over")
            source.failure, source.ends, self.ended = None, True, True
            return
        if answer.status_code != 200:
            status = f"{answer.status_code} {answer.reason_phrase}"
            raise source.refusal(status, answer.headers.get("retry-after", ""), elsewhere)
        if (kind := answer.headers.get("content-type", "").partition(";")[0].strip().lower()) != MEDIA_TYPE:
            raise ConnectionError(f"its response has the content-type {kind!r:.80}, not {MEDIA_TYPE}. Check the URL")
        if (encoding := answer.headers.get("content-encoding", "identity").lower()) != "identity":
            raise ConnectionError(f"its response is compressed with {encoding!r:.80}, which was not requested")
