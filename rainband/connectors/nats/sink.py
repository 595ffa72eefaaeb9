"""`NatsSink` publishes tuples to NATS JetStream."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from rainband import UsageError
from rainband.connectors.addresses import TIMEOUT_S, Address, Server
from rainband.connectors.freshness import Freshness
from rainband.connectors.nats.connection import NATS, NatsConnection, is_valid_subject
from rainband.formats import Format
from rainband.sinks.messages import PLACE, Message, MessageSink, Outcome, Sender

IN_FLIGHT = 1000
IN_FLIGHT_BYTES = 4 << 20
HEADER_BYTES = len(b"NATS/1.0\r\nNats-Msg-Id: \r\n\r\n") + 32  # which count toward the server's limit
TOO_LARGE = 10054
RESERVED = ("$", "_INBOX")
NO_STREAM = "no stream stores this subject. Create one, or add the subject to one"


class NatsSink(MessageSink):
    """Publishes each tuple to the NATS JetStream stream that stores `subject`.

    In `subject`, "{name}" is replaced by the value of that field. Each message has a `Nats-Msg-Id`, so the stream
    discards a repeat within its duplicate window. Messages are JSON objects unless you set `format`.

    `url` has the form `nats://user:password@host:4222` or `nats://token@host`. Alternatively, `secret` names a secret
    that contains the URL. `tls://` connects over TLS, using the certificate files in `tls`. `credentials` is the path
    of a `.creds` file on the worker hosts.
    """

    delivery_guarantee = "each row is stored once, unless a write is repeated after the stream's duplicate window"

    def __init__(
        self,
        subject: str,
        *,
        url: str = "",
        secret: str = "",
        tls: Mapping[str, str] | None = None,
        credentials: str = "",
        format: Format | None = None,
    ) -> None:
        if type(subject) is not str or not is_valid_subject(PLACE.sub("x", subject)):
            fix = 'Use a subject without wildcards or spaces, like "orders.{region}"'
            raise UsageError(f"NatsSink: subject is {subject!r:.80}", fix)
        super().__init__(Address("NatsSink", NATS, url, secret, tls), format, subject)
        self.credentials = str(credentials)

    def connect(self, server: Server) -> Sender:
        return Publisher(server, self.credentials)

    def check_route(self, route: str) -> None:
        is_reserved = route.startswith(RESERVED) and not self.route.startswith(RESERVED)
        if is_reserved or not is_valid_subject(route):
            raise ValueError(f"nothing can be published to the subject {route!r:.80}")
        if route.count(".") != PLACE.sub("", self.route).count(".") and not PLACE.fullmatch(self.route):
            raise ValueError(f"its subject {route!r:.80} has more tokens than {self.route!r}")


class Publisher:
    """Publishes many messages at once, and then waits for the stream to acknowledge each."""

    def __init__(self, server: Server, credentials: str) -> None:
        self.server = server
        self.credentials = credentials
        self._connect()

    def is_alive(self) -> bool:
        return bool(self.nats.client.is_connected)

    def send(self, messages: Sequence[Message], outcome: Outcome) -> None:
        unsent = outcome.open(messages)
        if self.freshness.is_stale and any(map(self._is_too_large, unsent)):  # the limit may have been raised
            self.close()
            self._connect()
        for message in filter(self._is_too_large, unsent):  # the server would hang up
            outcome.refused[message] = f"it is larger than the server's max_payload, {self.nats.client.max_payload:,}"
        window: list[Message] = []
        size = 0
        for message in outcome.open(unsent):
            window.append(message)
            size += len(message.body)
            if len(window) == IN_FLIGHT or size >= IN_FLIGHT_BYTES:
                self._settle(window, outcome)
                window = []
                size = 0
        if window:
            self._settle(window, outcome)

    def close(self) -> None:
        self.nats.close()

    def _connect(self) -> None:
        self.nats = NatsConnection(self.server, self.credentials)
        self.freshness = Freshness()

    def _is_too_large(self, message: Message) -> bool:
        return bool(HEADER_BYTES + len(message.body) > self.nats.client.max_payload)

    def _settle(self, messages: Sequence[Message], outcome: Outcome) -> None:
        replies = self.nats.run(self._publish(messages, outcome), 3 * TIMEOUT_S)
        problems = []
        for at, message in enumerate(messages):
            ack = _parse_ack(replies.get(at))
            error = ack.get("error", {})
            if ack.get("seq") and not error:
                outcome.taken.add(message)
            elif error.get("err_code") == TOO_LARGE:
                outcome.refused[message] = f"the stream rejected it: {error['description']}"
            else:
                reason = error.get("description") or self.nats.last_error or "no stream has acknowledged it"
                problems.append(f"cannot publish to {message.route}: {reason}")
        if problems:
            raise self.nats.failure(problems[0])

    async def _publish(self, messages: Sequence[Message], outcome: Outcome) -> dict[int, bytes]:
        """Return the replies by position, once all have come or they have stopped coming."""
        client = self.nats.client
        inbox = client.new_inbox()
        replies: dict[int, bytes] = {}
        is_complete = asyncio.Event()

        async def receive(reply: Any) -> None:
            replies.setdefault(int(reply.subject.rpartition(".")[2]), reply.data)
            if len(replies) == len(messages):
                is_complete.set()

        subscription = await client.subscribe(f"{inbox}.*", cb=receive)
        for at, message in enumerate(messages):
            await client.publish(message.route, message.body, f"{inbox}.{at}", {"Nats-Msg-Id": outcome.id_of(message)})
        for _ in range(10 * TIMEOUT_S):
            with suppress(TimeoutError):
                await asyncio.wait_for(is_complete.wait(), 0.1)
            if is_complete.is_set() or self.nats.last_error or not client.is_connected:
                break
        if client.is_connected:
            await subscription.unsubscribe()
        return replies


def _parse_ack(reply: bytes | None) -> dict[str, Any]:
    """An empty reply means that nothing listens. A plain subscriber may reply with anything."""
    if reply == b"":
        return {"error": {"description": NO_STREAM}}
    with suppress(ValueError):
        if isinstance(ack := json.loads(reply or b"{}"), dict) and "stream" in ack:
            return ack
    return {}
