"""`StompSpout` reads a queue of ActiveMQ Classic or Artemis."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from rainband import EventTime, UsageError
from rainband.connections.addresses import STOMP, TIMEOUT_S, Address, Server, checked_count
from rainband.connections.stomp import StompConnection
from rainband.durations import Seconds, in_seconds
from rainband.formats import Format
from rainband.sources.contract import SourceContext
from rainband.sources.leased.consumer import serializes_groups
from rainband.sources.leased.queue import NO_METADATA, LeasedQueue, Message
from rainband.sources.leased.spout import LeasedSpout
from rainband.sources.spout import Model

GROUP = "_AMQ_GROUP_ID"  # how Artemis passes on JMSXGroupID. Classic omits it
# Classic still tells whether a message has a group, by the subscription that gets it. All of those form one group.
HAS_GROUP, HAS_NO_GROUP = "JMSXGroupID IS NOT NULL", "JMSXGroupID IS NULL"
ANY_GROUP = "*"
PREFETCH_MAX = 32_766  # Classic's limit
MESSAGE_BYTES = 1024  # assumed for the first window on Artemis
HEADER_BYTES = 20  # for the name and framing of a header. It is generous, so that a full window is not overlooked


class StompSpout(LeasedSpout[Model]):
    """Reads a `queue` of ActiveMQ Classic or Artemis at least once. Messages are acked after they have been processed.

    `url` has the form `stomp://user:password@host:port`. Alternatively, `secret` names a secret that contains the URL.
    `stomps://` connects over TLS, using the certificate files in `tls`. Messages with the same `JMSXGroupID` are
    processed in order, unless `ordered` is False. `metadata` can add the fields "message_id", "headers" or "timestamp".
    `outputs`, `of`, `format`, `event_time` and `in_flight` work as in `LeasedSpout`. `lease_s` only limits the pauses
    between retries, because the broker holds a message for as long as its connection.
    """

    def __init__(
        self,
        queue: str,
        *,
        url: str = "",
        secret: str = "",
        ordered: bool = True,
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        lease_s: Seconds = 60,
        in_flight: int = 1000,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        if type(queue) is not str or not queue:
            raise UsageError(f"StompSpout: queue is {queue!r:.80}", "Use the name of one queue")
        if queue.startswith(("/topic/", "/temp-")):
            problem = f"StompSpout: {queue!r:.80} keeps no messages while the spout is disconnected"
            raise UsageError(problem, "Read a queue that the broker fills from it")
        checked_count("StompSpout", "in_flight", in_flight, PREFETCH_MAX)
        super().__init__(
            StompQueue(Address("StompSpout", STOMP, url, secret, tls), queue, in_flight, ordered),
            outputs=outputs,
            of=of,
            format=format,
            metadata=metadata,
            event_time=event_time,
            lease_s=in_seconds(lease_s),
            in_flight=in_flight,
        )


class StompQueue(LeasedQueue):
    """A receipt is a session, an ack ID and the message's share of the window. It is stale once that session ends."""

    batch_max = 1000
    expires = False  # and a NACK is no release: it drops the message, or dead-letters it
    metadata = ("headers", "timestamp")
    session: Session | None = None

    def __init__(self, address: Address, name: str, in_flight: int, keeps_order: bool) -> None:
        self.address = address
        self.name = name
        self.in_flight = in_flight
        self.keeps_order = keeps_order

    def reads_from(self) -> dict[str, str | list[str]]:
        return {**self.address.place(), "queue": self.name}

    def start(self, context: SourceContext) -> None:
        self.address.check(context.task)

    def receive(self, limit: int, lease_s: int, wait_s: int) -> list[Message]:
        try:
            if (session := self.session) is None:
                session = self.session = self._connect()
            return session.receive(limit, wait_s, self.needs_metadata)
        except ConnectionError:
            self.close()
            raise

    def delete(self, receipts: list[tuple[Session, str, int]]) -> None:
        if (session := self.session) is not None:
            session.acknowledge([receipt for receipt in receipts if receipt[0] is session])

    def close(self) -> None:
        session, self.session = self.session, None
        if session is not None:
            session.close()

    def _connect(self) -> Session:
        task = self.context.task
        needs_groups = self.keeps_order and serializes_groups(task)
        return Session(self.address.server(task), self.name, self.in_flight, needs_groups)


class Session:
    """A connection with its subscriptions. The broker sends messages until a `window` of them is unacknowledged.

    Classic counts messages, and Artemis bytes. The spout may need more than the window: if messages are large, or if it
    looks for a good record after bad ones. A window cannot be changed, so another subscription then doubles it.
    """

    def __init__(self, server: Server, name: str, in_flight: int, needs_groups: bool) -> None:
        self.stomp = StompConnection(server)
        self.destination = self.stomp.destination_of(name)
        self.counts_bytes = self.stomp.is_artemis
        self.needs_groups = needs_groups
        self.selectors: dict[str, str] = {}  # by subscription
        self.first_window = in_flight * (MESSAGE_BYTES if self.counts_bytes else 1)
        self.window = 0
        self.received = 0
        self.acknowledged = 0
        self.lock = threading.Lock()  # for writing frames

    def receive(self, limit: int, wait_s: int, needs_metadata: bool) -> list[Message]:
        frames = self.stomp.messages
        if not frames and self.received - self.acknowledged >= self.window:
            self._widen_window(self.window or self.first_window)
        self.stomp.poll(lambda: frames, wait_s)
        return [self._make_message(frames.popleft(), needs_metadata) for _ in range(min(limit, len(frames)))]

    def acknowledge(self, receipts: list[tuple[Session, str, int]]) -> None:
        with self.lock:
            for _, ack_id, share in receipts:
                self.stomp.protocol.ack(ack_id)
                self.acknowledged += share
            self.stomp.flush()

    def close(self) -> None:
        with self.lock:
            self.stomp.close()

    def _widen_window(self, window: int) -> None:
        if self.needs_groups and not self.stomp.is_artemis:
            self._subscribe(window, HAS_GROUP)
            self._subscribe(window, HAS_NO_GROUP)
        else:
            self._subscribe(window)
        self.window += window

    def _subscribe(self, window: int, selector: str = "") -> None:
        receipt = self.stomp.make_receipt()
        if self.counts_bytes:
            headers = {"subscription-type": "ANYCAST", "consumer-window-size": window}
        else:
            headers = {"activemq.prefetchSize": min(window, PREFETCH_MAX)}
        if selector:
            headers["selector"] = self.selectors[receipt] = selector
        with self.lock:
            self.stomp.protocol.subscribe(self.destination, receipt, "client-individual", headers, receipt=receipt)
            self.stomp.flush()
        self.stomp.wait(lambda: receipt in self.stomp.receipts, TIMEOUT_S)

    def _make_message(self, frame: Any, needs_metadata: bool) -> Message:
        headers = frame.headers
        message_id = headers["message-id"]
        share = 1
        if self.counts_bytes:
            message_id = message_id.rpartition(",")[2]  # Artemis puts the number of the consumer first
            share = len(frame.body) + sum(map(len, headers.values())) + HEADER_BYTES * len(headers)
        self.received += share
        metadata = NO_METADATA
        if needs_metadata:
            sent_ms = headers.get("timestamp", "")
            metadata = {"headers": headers, "timestamp": int(sent_ms) / 1000 if sent_ms.isdecimal() else None}
        group = self._find_group(headers) if self.needs_groups else ""
        return Message(message_id, frame.body, (self, headers["ack"], share), metadata, group)

    def _find_group(self, headers: Mapping[str, str]) -> str:
        if self.selectors.get(headers["subscription"]) == HAS_GROUP:
            return ANY_GROUP
        return headers.get(GROUP, "")
