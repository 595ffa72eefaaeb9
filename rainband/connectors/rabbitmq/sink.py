"""`RabbitSink` publishes tuples to RabbitMQ, and waits for its confirms."""

from __future__ import annotations

import re
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import islice, takewhile
from typing import Any

from rainband import UsageError
from rainband.connectors.addresses import RABBITMQ, Address, Server
from rainband.connectors.rabbitmq.connection import RabbitConnection
from rainband.formats import Format
from rainband.sinks.messages import Message, MessageSink, Outcome, Sender, media_type

UNCONFIRMED_MAX = 2000
IDLE_POLL_S = 0.5
ROUTING_KEY_BYTES_MAX = 255
PERSISTENT = 2
STRIKES = 3  # a queue may have been full at the moment of a rejection, and be empty right after it
TOO_LARGE = re.compile(r"is larger than (?:configured )?max size (\d+)")


class RabbitSink(MessageSink):
    """Publishes each tuple to RabbitMQ at least once, as a persistent message.

    It goes to `queue`, or to `exchange` with `routing_key`. In a queue or routing key, "{name}" is replaced by the
    value of that field. `url` has the form `amqp://user:password@host/vhost`. Alternatively, `secret` names a secret
    that contains the URL. `amqps://` connects over TLS, using the certificate files in `tls`. Messages are JSON objects
    unless you set `format`. A republished message keeps the same `message_id`.
    """

    delivery_guarantee = "each row is published at least once, and a repeat has the same message_id"
    # Other queues take a message that a full one rejects, again at each try. So a rejection lowers this to 1.
    unconfirmed_max = UNCONFIRMED_MAX

    def __init__(
        self,
        queue: str = "",
        *,
        url: str = "",
        secret: str = "",
        exchange: str = "",
        routing_key: str = "",
        format: Format | None = None,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        if not (queue or exchange or routing_key):
            raise UsageError("RabbitSink has no destination", "Specify a queue, or pass exchange= and routing_key=")
        super().__init__(Address("RabbitSink", RABBITMQ, url, secret, tls), format, routing_key or queue)
        self.exchange = exchange

    def writes_to(self) -> Sequence[str]:
        return *super().writes_to(), self.exchange

    def connect(self, server: Server) -> Sender:
        return Publisher(self, server)

    def check_route(self, route: str) -> None:
        if len(route.encode()) > ROUTING_KEY_BYTES_MAX:
            raise ValueError(f"its routing key {route!r:.80} exceeds {ROUTING_KEY_BYTES_MAX} bytes")


class Publisher:
    """`unconfirmed` has the messages by their delivery tags, which count from 1.

    Between batches, a thread answers the broker's heartbeats. Only the holder of `lock` uses the connection.
    """

    def __init__(self, sink: RabbitSink, server: Server) -> None:
        self.sink = sink
        self.server = server
        self.lock = threading.Lock()
        self.closed = threading.Event()
        self._connect()
        threading.Thread(target=self._keep_alive, name="rainband-rabbit", daemon=True).start()

    def is_alive(self) -> bool:
        with self.lock, suppress(ConnectionError):
            if not self.closed.is_set():
                self.rabbit.poll()
                return True
        return False

    def send(self, messages: Sequence[Message], outcome: Outcome) -> None:
        with self.lock:
            try:
                self._send(messages, outcome)
            except BaseException:
                self.closed.set()  # or the thread could take confirms for a batch that has failed
                raise

    def close(self) -> None:
        self.sink.context.report_outage(None)
        with self.lock:
            self.closed.set()
            self.rabbit.close()

    def _keep_alive(self) -> None:
        while self.is_alive():
            self.closed.wait(IDLE_POLL_S)

    def _send(self, messages: Sequence[Message], outcome: Outcome) -> None:
        self.outcome = outcome
        try:
            self._publish(outcome.open(messages))
        except ConnectionError:
            if not (limit := TOO_LARGE.search(self.rabbit.problem)):  # it tells its limit only by closing the channel
                raise
            why = f"RabbitMQ does not accept messages over {limit[1]} bytes"
            outcome.refused |= {message: why for message in messages if len(message.body) > int(limit[1])}
            self.rabbit.close()
            self._connect()
            self._publish(outcome.open(messages))

    def _connect(self) -> None:
        self.rabbit = rabbit = RabbitConnection(self.server)
        self.published = 0
        self.unconfirmed: dict[int, Message] = {}
        self.returned: set[str] = set()
        self.problem = ""
        self.was_nacked = False  # whether that is the problem
        rabbit.channel.add_on_return_callback(lambda _, __, properties, body: self.returned.add(properties.message_id))
        rabbit.ask(rabbit.channel.confirm_delivery, self._confirmed)

    def _publish(self, messages: Sequence[Message]) -> None:
        from pika import BasicProperties

        rabbit, kind, unsent = self.rabbit, media_type(self.sink.format), iter(messages)
        while some := list(islice(unsent, self.sink.unconfirmed_max)):
            for message in some:
                properties = BasicProperties(kind, delivery_mode=PERSISTENT, message_id=self.outcome.id_of(message))
                rabbit.channel.basic_publish(self.sink.exchange, message.route, message.body, properties, True)
                self.published += 1
                self.unconfirmed[self.published] = message
            rabbit.wait(self._is_confirmed)
            self.returned.clear()
            if self.problem and len(some) == 1 and self._never_fits(some[0]):
                self.outcome.refused[some[0]] = f"the queue {some[0].route!r} rejects it even when it is empty"
                self.problem = ""
            if self.problem:
                raise self.server.failure(self.problem)
            self.sink.unconfirmed_max = min(UNCONFIRMED_MAX, self.sink.unconfirmed_max + len(some))

    def _never_fits(self, message: Message) -> bool:
        """Whether an empty queue keeps rejecting it, as for its x-max-length-bytes. Only a named queue can be asked."""
        if self.sink.exchange or not self.was_nacked:
            return False
        strikes, name = self.outcome.strikes, self.outcome.id_of(message)
        queue = self.rabbit.ask(self.rabbit.channel.queue_declare, message.route, passive=True)
        strikes[name] = 0 if queue.message_count else strikes[name] + 1
        return strikes[name] >= STRIKES

    def _is_confirmed(self) -> bool:
        is_held = self.rabbit.is_blocked and self.unconfirmed
        self.sink.context.report_outage(f"{self.server.name} is short of memory or disk space" if is_held else None)
        return not self.unconfirmed

    def _confirmed(self, frame: Any) -> None:
        """A message that no queue takes is returned, and then confirmed like any other."""
        last = frame.method.delivery_tag
        tags = list(takewhile(lambda tag: tag <= last, self.unconfirmed)) if frame.method.multiple else [last]
        for message in map(self.unconfirmed.pop, tags):
            if frame.method.NAME != "Basic.Ack":
                self.problem = f"it is rejecting messages for {message.route!r}, as it does when a queue is full"
                self.was_nacked = True
                self.sink.unconfirmed_max = 1
            elif not self.returned or self.outcome.id_of(message) not in self.returned:
                self.outcome.taken.add(message)
            elif self.sink.required_input_fields:
                self.outcome.refused[message] = f"no queue is bound to its routing key {message.route!r}"
            else:
                self.problem = f"no queue receives messages for {message.route!r}. Declare or bind one"
                self.was_nacked = False
