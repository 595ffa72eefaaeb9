"""`PulsarSink` sends tuples to a topic of Apache Pulsar, and waits until the broker has stored them."""

from __future__ import annotations

import json
import threading
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any
from uuid import uuid4

from rainband import TopologyContext
from rainband.connectors.addresses import TIMEOUT_S, Address, checked_count
from rainband.connectors.pulsar.connection import PULSAR, PulsarConnection, checked_topic
from rainband.connectors.pulsar.schemas import avro_definition, check_format
from rainband.formats import Format
from rainband.sinks.keyed_messages import KeyedMessageSink
from rainband.sinks.messages import Message, Outcome

UNCONFIRMED_MAX = 5000
BATCH_BYTES = 128 << 10
BATCH_DELAY_MS = 5
HEADER_BYTES = 200  # Pulsar counts them towards the size of a message
UNCONFIRMED = "it does not respond to messages for {}. If that topic has a maxMessageSize of its own, set max_bytes"


class PulsarSink(KeyedMessageSink):
    """Sends each tuple at least once to a Pulsar `topic`, as a JSON object or in `format`.

    `url`, `secret` and `tls` work as in `PulsarSpout`. The values of the `key` fields become the key of the message,
    which chooses its partition. Rows with the same key are sent in order. A message beyond the broker's size limit is
    dead-lettered. If the topic has a lower limit of its own, pass that as `max_bytes`, which also turns off batching.
    """

    def __init__(
        self,
        topic: str,
        *,
        url: str = "",
        secret: str = "",
        key: Sequence[str] = (),
        format: Format | None = None,
        max_bytes: int | None = None,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        self.topic = checked_topic("PulsarSink", topic)
        self.address = Address("PulsarSink", PULSAR, url, secret, tls)
        self.max_bytes = None if max_bytes is None else checked_count("PulsarSink", "max_bytes", max_bytes)
        self._pulsar: PulsarConnection | None = None
        self._producer: Any = None
        super().__init__(self.topic.rpartition("/")[2], key, format)

    def writes_to(self) -> Sequence[str]:
        return self.topic, "Pulsar", self.address.url, self.address.secret

    def prepare(self, context: TopologyContext) -> None:
        self.address.check(context)
        self.context = context
        # The broker admits a name only once, so what an abandoned connection has sent cannot follow newer messages.
        self._producer_name = f"rainband-{uuid4().hex}"
        self._uses_batches = self.max_bytes is None
        super().prepare(context)

    def cleanup(self) -> None:
        connection, self._pulsar = self._pulsar, None
        if connection is not None:
            connection.abandon()

    def _accepts_key(self, key: str) -> bool:
        return bool(key) and key.encode(errors="ignore").decode() == key

    def _check_body(self, body: bytes) -> None:
        """The size is checked later, together with the key."""

    def _send(self, messages: list[Message], outcome: Outcome) -> None:
        if self.max_bytes is not None:
            for message in messages:
                if _size_of(message) + len(message.route.encode()) + HEADER_BYTES > self.max_bytes:
                    _refuse(message, outcome)
            messages = outcome.open(messages)
        try:
            while messages:
                settled = self._settle(messages[:UNCONFIRMED_MAX], outcome)
                messages = messages[settled:]
        except Exception:
            self.cleanup()
            raise

    def _settle(self, messages: list[Message], outcome: Outcome) -> int:
        """Return how many of the first messages are settled. All after a failure are sent again, to keep the order."""
        import pulsar

        if self._pulsar is None or not self._producer.is_connected():
            self.cleanup()
            self._pulsar = PulsarConnection(self.address.server(self.context))
            self._producer = self._create_producer(self._pulsar)
        with self._pulsar.calling(self.topic):
            results = self._publish(messages)
        success = pulsar.Result.Ok
        for index, message in enumerate(messages):
            if (result := results.get(index)) is None:
                raise self._pulsar.server.failure(UNCONFIRMED.format(self.topic))
            if result == success:
                outcome.taken.add(message)
            elif result != pulsar.Result.MessageTooBig:
                raise self._pulsar.failure(result.name, self.topic)
            elif self._uses_batches and _size_of(message) < BATCH_BYTES:  # only its batch may have been too large
                self._uses_batches = False
                self.cleanup()
                return index
            else:
                _refuse(message, outcome)
        return len(messages)

    def _publish(self, messages: list[Message]) -> dict[int, Any]:
        """Return the results by the index of their message. It gives up once none has come for TIMEOUT_S."""
        results: dict[int, Any] = {}
        finished = threading.Event()

        def record(index: int, result: Any, _: object) -> None:
            results[index] = result
            if len(results) == len(messages):
                finished.set()

        for index, message in enumerate(messages):
            self._producer.send_async(message.body, partial(record, index), partition_key=message.route or None)
        count = len(results)
        while not finished.wait(TIMEOUT_S) and len(results) > count:
            count = len(results)
        return results

    def _create_producer(self, connection: PulsarConnection) -> Any:
        import pulsar

        check_format(self.format, self.topic, connection.fetch_schema(self.topic)[0])
        schema = pulsar.schema.BytesSchema()
        if definition := avro_definition(self.format):
            avro = pulsar.schema.AvroSchema(None, json.loads(definition))
            schema.schema_info = avro.schema_info  # the messages are already encoded
        with connection.calling(self.topic):
            return connection.client.create_producer(
                self.topic,
                producer_name=self._producer_name,
                schema=schema,
                send_timeout_millis=0,  # `_publish` waits for as long as there is progress
                max_pending_messages=2 * UNCONFIRMED_MAX,
                max_pending_messages_across_partitions=2**31 - 1,
                batching_enabled=self._uses_batches,
                batching_max_allowed_size_in_bytes=BATCH_BYTES,
                batching_max_publish_delay_ms=BATCH_DELAY_MS,
                # A Key_Shared subscription routes a whole batch by one key.
                batching_type=pulsar.BatchingType.KeyBased if self.key else pulsar.BatchingType.Default,
            )


def _size_of(message: Message) -> int:
    """`Lines` and `Raw` encode None as a message with a null value."""
    return len(message.body or b"")


def _refuse(message: Message, outcome: Outcome) -> None:
    outcome.refused[message] = f"its message has {_size_of(message):,} bytes, which is too large for Pulsar"
