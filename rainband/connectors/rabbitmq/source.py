"""`RabbitSpout` reads a queue of RabbitMQ."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from importlib import import_module
from typing import Any, ClassVar, NamedTuple, override

from rainband import EventTime, UsageError, Wakeup
from rainband.connectors.addresses import RABBITMQ, Address, checked_count
from rainband.connectors.rabbitmq.connection import RabbitConnection
from rainband.formats import Format, Json
from rainband.sources.contract import Reader, SourceContext
from rainband.sources.messages import MessageSource, MessageSpout, Metadata, QueueReader, when_readable
from rainband.sources.spout import Model
from rainband.topology.traits.divisions import QUEUE
from rainband.topology.traits.source_traits import SourceTraits

PREFETCH_MAX = 65_535


class RabbitSpout(MessageSpout[Model]):
    """Reads an existing RabbitMQ `queue` at least once. Each message is acknowledged once its row is safe.

    `url` has the form `amqp://user:password@host/vhost`. Alternatively, `secret` names a secret that contains the URL.
    `amqps://` connects over TLS, using the certificate files in `tls`. `outputs`, `of` and `event_time` work as in
    `SourceSpout`. Messages are JSON objects unless you set `format`. `metadata` can add the fields "routing_key",
    "exchange", "redelivered", "headers", "message_id" or "timestamp". Each task is a consumer with up to `prefetch`
    unacknowledged messages.
    """

    def __init__(
        self,
        queue: str,
        *,
        url: str = "",
        secret: str = "",
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        prefetch: int = 10_000,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        if type(queue) is not str or not queue:
            raise UsageError(f"RabbitSpout: queue is {queue!r:.80}", "Use the name of one queue")
        address = Address("RabbitSpout", RABBITMQ, url, secret, tls)
        source = RabbitSource(address, queue, checked_count("RabbitSpout", "prefetch", prefetch, PREFETCH_MAX))
        super().__init__(source, outputs, of, format or Json(), metadata, event_time)


class Delivery(NamedTuple):
    method: Any
    properties: Any


class UnreadProperties:
    """Stands for the properties of a message that pika cannot decode. Asking for one raises its error."""

    def __init__(self, error: Exception) -> None:
        self.error = error

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(str(self.error))


class RabbitSource(MessageSource):
    """Each task has a partition of its own, and the broker deals the messages."""

    METADATA: ClassVar[Metadata] = {
        "routing_key": lambda delivery: delivery.method.routing_key,
        "exchange": lambda delivery: delivery.method.exchange,
        "redelivered": lambda delivery: delivery.method.redelivered,
        "headers": lambda delivery: _plain(delivery.properties.headers or {}),
        "message_id": lambda delivery: delivery.properties.message_id,
        "timestamp": lambda delivery: delivery.properties.timestamp,
    }
    blocking = True
    replays = False
    allows_get = True  # a stream does not, nor does a quorum queue with a single active consumer
    delivery_guarantee = "each message counts at least once: it is acknowledged when its row is safe"
    _division = QUEUE

    def __init__(self, address: Address, queue: str, prefetch: int) -> None:
        self.address = address
        self.queue = queue
        self.prefetch = prefetch

    @override
    def _describe_source(self) -> SourceTraits:
        return replace(super()._describe_source(), has_broker=True, redelivers=True)

    def reads_from(self) -> dict[str, str | list[str]]:
        return {**self.address.place(), "queue": self.queue}

    def stop_at_end(self) -> None:
        problem = "a queue cannot be read without acknowledging its messages"
        raise UsageError(problem, "Write its rows to files first, and read those")

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.address.check(context.task)

    def partitions(self) -> list[str]:
        return [str(self.context.task.task_index)]

    def task_of(self, partition: str, tasks: int) -> int:
        return int(partition)

    def open(self, partition: str, position: Any) -> Reader:
        return RabbitReader(self, position)


class RabbitReader(QueueReader):
    source: RabbitSource

    def __init__(self, source: RabbitSource, position: int | None) -> None:
        super().__init__(source, position, source.prefetch)
        self.queue = source.queue
        self.rabbit = rabbit = RabbitConnection(source.address.server(source.context.task))
        self.channel = channel = rabbit.channel
        self.ready: int | None = None
        self.is_counting = False
        self.has_got: bool | None = None  # the answer to the last `basic_get`
        try:
            get_empty = import_module("pika.spec").Basic.GetEmpty
            channel.add_callback(lambda _: setattr(self, "has_got", False), [get_empty], one_shot=False)
            channel._on_deliver = partial(_deliver_all, channel._on_deliver)
            channel._on_getok = partial(_deliver_all, channel._on_getok)
            channel.add_on_cancel_callback(self._cancelled)
            rabbit.ask(channel.basic_qos, prefetch_count=source.prefetch)
            rabbit.ask(channel.basic_consume, source.queue, self._delivered)
        except Exception:
            rabbit.close()
            raise

    def receive(self, limit: int) -> None:
        if len(self.arrived) < limit:
            self.rabbit.poll()

    def look_ahead(self, limit: int) -> None:
        """The broker pushes no more than `prefetch` unacknowledged messages, but hands out more on request."""
        if not self.source.allows_get or len(self.receipts) < self.in_flight:
            return
        self.has_got = True
        try:
            while self.has_got and len(self.arrived) < min(limit, self.in_flight):
                self.has_got = None
                self.channel.basic_get(self.queue, self._got)
                self.rabbit.wait(lambda: self.has_got is not None)
        except ConnectionError as error:
            # Each refusal returns the held messages to the queue, which drops them after its delivery limit.
            self.source.allows_get = "basic.get" not in str(error)
            raise

    def wakeup(self) -> Wakeup | None:
        self.trickle.sleeps = True
        return when_readable(self.rabbit.socket)

    def acknowledge(self, receipts: list[Any]) -> None:
        self.channel.basic_ack(receipts[-1], multiple=True)
        self.rabbit.poll()

    def origin(self, message: Delivery) -> str:
        name = getattr(message.properties, "message_id", None) or message.method.delivery_tag
        return f"queue {self.queue}, message {name}"

    def lag(self) -> int | None:
        if not self.is_counting:  # the answer comes behind all messages that are under way
            self.is_counting = True
            self.channel.queue_declare(self.queue, passive=True, callback=self._counted)
        self.rabbit.poll()
        return None if self.ready is None else self.ready + len(self.arrived)

    def close(self) -> None:
        self.rabbit.close()

    def _delivered(self, _: Any, method: Any, properties: Any, body: bytes) -> None:
        # Nothing else shows the type of the queue.
        if method.delivery_tag == 1 and "x-stream-offset" in (getattr(properties, "headers", None) or ()):
            self.source.allows_get = False  # the refusal would end the connection, and so skip messages
            problem = f"{self.queue} seems to be a stream, so what came before this connection is skipped"
            self.source.context.report_gap(f"{problem}. Use a classic or quorum queue")
        self.arrived.append((body, method.delivery_tag, Delivery(method, properties)))

    def _got(self, *delivery: Any) -> None:
        self.has_got = True
        self._delivered(*delivery)

    def _counted(self, frame: Any) -> None:
        is_first = self.source.context.task.task_index == 0  # the lags of all tasks are added
        self.ready, self.is_counting = frame.method.message_count if is_first else 0, False

    def _cancelled(self, _: Any) -> None:
        self.rabbit.problem = f"the queue {self.queue} was deleted, or its node is down"


def _deliver_all(deliver: Callable[..., None], method: Any, header: Any, body: bytes) -> None:
    """pika would have the broker drop a message whose headers are nested too deeply, and only log that."""
    if (error := getattr(header, "decode_error", None)) is not None:
        header.decode_error, header.properties = None, UnreadProperties(error)
    deliver(method, header, body)


def _plain(value: Any) -> Any:
    """pika has its own class for large numbers, which does not travel."""
    if isinstance(value, dict):
        return {name: _plain(item) for name, item in value.items()}
    if isinstance(value, list):
        return list(map(_plain, value))
    return int(value) if isinstance(value, int) and not isinstance(value, bool) else value
