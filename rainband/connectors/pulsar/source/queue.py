"""A Pulsar subscription as a `LeasedQueue`."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, override

from rainband import UsageError
from rainband.connectors.addresses import Address
from rainband.connectors.pulsar.schemas import make_converter
from rainband.connectors.pulsar.source.deliveries import Deliveries, Receipt
from rainband.connectors.pulsar.source.session import Session, Subscription
from rainband.formats import Json
from rainband.sources.abilities import QueueAbility
from rainband.sources.contract import SourceContext
from rainband.sources.leased.queue import NO_METADATA, LeasedQueue, Message
from rainband.topology.traits.divisions import DIVIDES, QUEUE

BATCH_MAX = 1000
WAITING_ACKS_MAX = 100_000
WAIT_MAX_S = 1
CHUNKED_BYTES_MIN = 1024  # no producer splits a smaller message, and checking each one would slow small messages down
CORRUPT = b"\0corrupt Pulsar message\0"  # then the reason, a line break and the body, so that no replay misreads it
EMPTY = "the topic {} has no messages yet. If it should, check its name, because Pulsar may create a missing topic"
IDLE = "it has more tasks than partitions, so some are idle. To share a partition, set subscription_type"
CHUNKED = (
    "{} has chunked messages, which Pulsar's client can lose if the topology is paused or held up for a minute. "
    "Set prefetch=2, and send chunked messages to each partition from one producer at a time"
)
SKIPPED = (
    "Pulsar has sent messages again that were already processed, as it does after a restart. They were skipped. "
    "To replay messages on purpose, stop the topology before you reset its cursor"
)


class PulsarQueue(LeasedQueue, QueueAbility):
    """`lock` guards `deliveries`. `connecting` is held while `session` is being replaced."""

    expires = False
    metadata = ("key", "properties", "topic", "timestamp", "event_timestamp")

    def __init__(self, address: Address, subscription: Subscription, in_flight: int, keeps_order: bool) -> None:
        self.address = address
        self.subscription = subscription
        self.keeps_order = keeps_order
        self.batch_max = min(BATCH_MAX, (in_flight + 1) // 2)  # so `receive` is always asked for a whole batch

    @override
    def _choose_division(self) -> str:
        """Only an exclusive subscription always gives a key's messages to one task."""
        return DIVIDES if self.subscription.kind == "exclusive" else QUEUE

    @override
    def _describe_start(self) -> str:
        """Leave out "earliest", or a change of `start` would advise --drop-state, which moves no subscription."""
        return "latest" if self.subscription.start == "latest" else ""

    @override
    def _serves_only_others(self) -> bool:
        session = self.session
        return session is not None and not session.partitions

    def reads_from(self) -> dict[str, str | list[str]]:
        return {**self.address.place(), "topic": list(self.subscription.topics), "subscription": self.subscription.name}

    def start(self, context: SourceContext) -> None:
        self.address.check(context.task)
        self.deliveries = Deliveries(is_sequential=self.subscription.kind in ("exclusive", "failover"))
        self.lock = threading.Lock()
        self.connecting = threading.Lock()
        self.session: Session | None = None
        self.has_connected = False
        self.has_reported_chunks = False
        self.converters: dict[tuple[str, int], Callable[[bytes], bytes]] = {}  # by partition and schema version
        self.notices: deque[str] = deque(maxlen=10)

    def receive(self, limit: int, lease_s: int, wait_s: int) -> list[Message]:
        session = self._connect()
        with self.lock:
            is_held_up = self.deliveries.count_waiting() >= WAITING_ACKS_MAX
        if is_held_up:
            session.closed.wait(WAIT_MAX_S)
            return []
        if not session.arrived:
            session.receive(min(wait_s, WAIT_MAX_S))
        messages: list[Message] = []
        try:
            while session.arrived:
                if message := self._admit(session, session.arrived[0]):
                    messages.append(message)
                session.arrived.popleft()
        except Exception:
            if not messages:  # otherwise, the next call fails at the same message
                raise
        self.delete([])  # the repeats
        return messages

    def delete(self, receipts: list[Receipt]) -> None:
        """Without a connection, acks are dropped. Their messages return, and are acked then."""
        with self.lock:
            self.deliveries.finish(receipts)
            handles = self.deliveries.take_due()
            if (session := self.session) is not None:
                session.acknowledge(handles)

    def check_connection(self) -> None:
        if not self.has_connected:
            return
        session = self._connect()
        try:
            is_current = session.is_current()
        except ConnectionError:
            self._disconnect(is_broken=True)
            raise
        if not is_current:
            self._disconnect(is_broken=False)

    def records(self, body: bytes) -> Sequence[bytes]:
        if body.startswith(CORRUPT):
            raise ValueError(body.removeprefix(CORRUPT).partition(b"\n")[0].decode(errors="replace"))
        return (body,)

    def close(self) -> None:
        self._disconnect(is_broken=False)

    @override
    def _take_notice(self) -> str:
        if self.deliveries.skipped:
            self.deliveries.skipped = 0
            return SKIPPED
        return self.notices.popleft() if self.notices else ""

    def _connect(self) -> Session:
        with self.connecting:
            if (session := self.session) is not None:
                return session
            task = self.context.task
            self.session = session = Session(
                self.address.server(task),
                self.subscription,
                task=task.task_index,
                tasks=len(task.tasks()),
                batch_max=self.batch_max,
            )
        if not self.has_connected:
            self.has_connected = True
            if not session.partitions:
                self.notices.append(IDLE)
            elif task.is_first_start and session.is_topic_empty():
                self.notices.append(EMPTY.format(session.partitions[0]))
        return session

    def _disconnect(self, is_broken: bool) -> None:
        if self.session is None:  # so that a stop does not wait for an attempt to connect
            return
        with self.connecting:
            with self.lock:
                session, self.session = self.session, None
            if session is not None:
                session.close(is_broken)

    def _admit(self, session: Session, received: Any) -> Message | None:
        """Return None for a repeat or a tombstone. Raises an error if the message must stay in the topic."""
        partition = received.topic_name()
        body = self._read_body(session, partition, received)
        handle = received.message_id()
        position = handle.ledger_id(), handle.entry_id(), handle.batch_index()
        receipt = partition, position
        with self.lock:
            if not self.deliveries.admit(receipt, received.publish_timestamp(), handle):
                return None
            if body is None:
                self.deliveries.finish([receipt])
                return None
        if len(body) >= CHUNKED_BYTES_MIN and handle.batch_index() < 0:
            self._report_chunks(session, partition, handle)
        metadata = _read_metadata(received) if self.needs_metadata else NO_METADATA
        group = _read_group(received) if self.keeps_order else ""
        return Message("{}:{}:{}".format(*position), body, receipt, metadata, group)

    def _report_chunks(self, session: Session, partition: str, handle: Any) -> None:
        """The only sign of a chunked message is that its id prints as that of its first chunk and of its last."""
        if session.may_lose_chunks and not self.has_reported_chunks and ";" in str(handle):
            self.has_reported_chunks = True
            self.notices.append(CHUNKED.format(partition))

    def _read_body(self, session: Session, partition: str, received: Any) -> bytes | None:
        if received.encryption_context() is not None:
            raise UsageError(f"{partition} has an encrypted message", "PulsarSpout does not support that")
        body: bytes = received.data()
        if not body and received.has_null_value():
            return None
        # Java clients up to 2.10 send an empty version instead of none, which this client reads as an arbitrary number.
        if (version := received.int_schema_version()) < 0 or not _read_text(received.schema_version):
            return body
        if (partition, version) not in self.converters:
            schema = session.pulsar.fetch_schema(partition, version)
            format = self.context.decoder.format or Json()
            self.converters[partition, version] = make_converter(format, partition, *schema)
        try:
            return self.converters[partition, version](body)
        except UsageError:
            raise
        except ValueError as error:
            return CORRUPT + f"{error}\n".encode() + body


def _read_text(read: Callable[[], str]) -> str | bytes:
    """The client decodes keys as UTF-8, although producers can send any bytes."""
    try:
        return read()
    except UnicodeDecodeError as error:
        return error.object


def _read_group(received: Any) -> str:
    key = _read_text(received.ordering_key) or _read_text(received.partition_key)
    return key if isinstance(key, str) else key.hex()


def _read_metadata(received: Any) -> dict[str, object]:
    try:
        properties = received.properties()
    except UnicodeDecodeError:
        properties = None
    return {
        "key": _read_text(received.partition_key) or None,
        "properties": properties,
        "topic": received.topic_name(),
        "timestamp": received.publish_timestamp() / 1000,
        "event_timestamp": received.event_timestamp() / 1000 or None,
    }
