"""`WebhookSpout` emits the rows that are posted to it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from ipaddress import ip_address
from operator import attrgetter
from typing import Any, ClassVar, cast, override

from rainband import EventTime, UsageError, Wakeup
from rainband.connectors.addresses import checked_count, tls_files
from rainband.connectors.http.source.bodies import decode_csv, records_of
from rainband.connectors.http.source.refusals import RefusalReports
from rainband.errors.kinds import with_reason
from rainband.formats import Csv, Format, Json
from rainband.formats.fields import Decoded
from rainband.formats.kinds import uses_registry
from rainband.sources.abilities import SentAbility
from rainband.sources.contract import Block, Reader, SourceContext
from rainband.sources.messages import MessageSource, MessageSpout, Metadata, QueueReader
from rainband.sources.spout import Model
from rainband.topology.traits.divisions import ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits

PATIENCE_S = 1.0  # many senders give up after a few seconds, and send the same rows again


class WebhookSpout(MessageSpout[Model], SentAbility):
    """Listens on `host` and `port` for HTTP POSTs to `path`, and responds with 200 once their rows are safe.

    A body is a JSON object, a JSON array or JSON lines, unless you set `format`, and is limited to `max_bytes`. While
    `in_flight` requests are pending, their bodies fill 256 MiB, or the topology is not accepting rows, it responds with
    429. `secret` names a secret that contains the token that senders must present, and is optional only on loopback.
    `tls` specifies the certificate files for HTTPS. `metadata` can add the fields "headers", "query" or "timestamp".
    `outputs`, `of` and `event_time` work as in `SourceSpout`.
    """

    _splits_sent = True

    def __init__(
        self,
        port: int,
        *,
        host: str = "127.0.0.1",
        path: str = "/",
        secret: str = "",
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        max_bytes: int = 16 << 20,
        in_flight: int = 500,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        who = "WebhookSpout"
        if not secret and not _is_loopback(host):
            error = UsageError(f"{who}: other machines can reach {host!r}, so it needs a token", 'Write secret="NAME"')
            raise with_reason(error, "no_token")
        if (files := tls_files(who, tls)) and "cert" not in files:
            raise UsageError(f"{who}: tls has no certificate", 'Write tls={"cert": PATH, "key": PATH}')
        source = WebhookSource(
            host, checked_count(who, "port", port, 65_535), path.strip("/"), secret, files,
            checked_count(who, "max_bytes", max_bytes), checked_count(who, "in_flight", in_flight),
        )  # fmt: skip
        source.blocking = uses_registry(format)
        super().__init__(source, outputs, of, format or Json(), metadata, event_time)

    @override
    def _split_sent(self, context: SourceContext, data: bytes) -> list[Block]:
        """Read the bytes that a test sends as the body of a request."""
        records = records_of(data, context.decoder.format, context.decoder.fields)
        return [self._bare_source(context).block(records, records, str)]

    @override
    def _split_sent_letter(self, context: SourceContext, raw: Any) -> list[Any]:
        return self._bare_source(context)._split_letter(raw)

    @override
    def _decode_sent(self, context: SourceContext, raw: Any, state: Any) -> Decoded:
        return self._bare_source(context).decode([raw])[0]

    def _bare_source(self, context: SourceContext) -> WebhookSource:
        source = replace(cast(WebhookSource, self.make_source()))  # without metadata
        source.context = context
        return source


@dataclass
class WebhookSource(MessageSource):
    """One task listens."""

    host: str
    port: int
    path: str
    secret: str
    tls: dict[str, str]
    max_bytes: int
    in_flight: int

    METADATA: ClassVar[Metadata] = {name: attrgetter(name) for name in ("headers", "query", "timestamp")}
    replays = False
    delivery_guarantee = "each row counts at least once, if its sender repeats a request until the response is 2xx"
    _division = ONE_PARTITION

    @override
    def _describe_source(self) -> SourceTraits:
        # A sender either gives up, or repeats its bad request instead of sending a good one.
        return replace(super()._describe_source(), keeps_backlog=False, needs_prompt_acks=True)

    def reads_from(self) -> dict[str, str]:
        return {"system": "webhook", "port": str(self.port), "route": f"/{self.path}"}

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.refusals = RefusalReports(context.task, context.now)
        self.tokens()

    def open(self, partition: str, position: Any) -> Reader:
        return WebhookReader(self, position)

    def decode(self, records: Sequence[Any]) -> list[Decoded]:
        decoder = self.context.decoder
        return decode_csv(records, decoder.format, decoder) if type(decoder.format) is Csv else decoder.decode(records)

    @override
    def _split_letter(self, raw: Any) -> list[Any]:
        decoder = self.context.decoder
        records = records_of(raw, decoder.format, decoder.fields) if isinstance(raw, bytes) else []
        return records or [raw]

    def tokens(self) -> list[bytes]:
        """One on each line of the secret, so that an old and a new one can both be valid."""
        lines = self.context.task.secret(self.secret).splitlines() if self.secret else []
        tokens = [line.strip().encode() for line in lines if line.strip()]
        if self.secret and not tokens:
            raise UsageError(f"WebhookSpout: the secret {self.secret} is empty", "Put a long random token into it")
        return tokens


class WebhookReader(QueueReader):
    """The receipt of a request's last record is that request. The others have none."""

    def __init__(self, source: WebhookSource, position: int | None) -> None:
        from rainband.connectors.http.source.server import WebhookServer  # slow to import

        super().__init__(source, position, source.in_flight)
        self.server = WebhookServer(source, source.refusals)

    def receive(self, limit: int) -> None:
        while len(self.arrived) < limit and (post := self.server.take()):
            self.arrived += [(record, None, post) for record in post.records[:-1]]
            self.arrived.append((post.records[-1], post, post))

    def wakeup(self) -> Wakeup:
        return Wakeup()

    def is_pressed(self) -> bool:
        oldest = next(filter(None, self.receipts), None)
        return 2 * self.server.in_flight >= self.in_flight or (oldest is not None and oldest.age_s >= PATIENCE_S)

    def acknowledge(self, receipts: list[Any]) -> None:
        self.server.confirm(list(filter(None, receipts)))

    def origin(self, message: Any) -> str:
        return f"a request from {message.sender}"

    def lag(self) -> int:
        self.server.read_tokens()
        self.server.renew_certificates()
        self.server.refusals.report()
        return len(self.arrived) + sum([len(post.records) for post in self.server.untaken.copy()])

    def close(self) -> None:
        self.server.close()
        self.server.refusals.report()


def _is_loopback(host: str) -> bool:
    with suppress(ValueError):
        return ip_address(host).is_loopback
    return host == "localhost"
