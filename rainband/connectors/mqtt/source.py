"""`MqttSpout` subscribes to topics of an MQTT broker."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from operator import attrgetter
from typing import Any, ClassVar, override

from rainband import EventTime, UsageError, Wakeup
from rainband.connectors.addresses import MQTT, Address, checked_count, checked_names
from rainband.connectors.mqtt.connection import IN_FLIGHT_MAX, MqttConnection, protocol_of
from rainband.connectors.mqtt.filters import Filters, identifier_of, is_shared
from rainband.connectors.mqtt.window import Window
from rainband.core.durations import in_seconds
from rainband.formats import Format, Json, Lines, Protobuf, Raw
from rainband.formats.fields import Decoded
from rainband.sources.contract import Reader, SourceContext
from rainband.sources.messages import MessageSource, MessageSpout, Metadata, QueueReader, when_readable
from rainband.sources.spout import Model
from rainband.topology.traits.divisions import ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits

FILTER = re.compile(r"((\+|[^/+#]*)/)*(\+|#|[^/+#]*)")
IN_FLIGHT = {"5": 10_000, "3.1.1": 20}  # with 3.1.1 it is a guess: the default of Mosquitto
ARRIVED_MAX = 100_000  # messages of QoS 0 come without any limit
WEEK_S = 7 * 24 * 3600


class MqttSpout(MessageSpout[Model]):
    """Subscribes with QoS 1 to one or more MQTT `topic` filters, and acknowledges each message once its row is safe.

    `url` has the form `mqtt://user:password@host`. Alternatively, `secret` names a secret that contains the URL.
    `mqtts://` connects over TLS, using the certificate files in `tls`. `outputs`, `of` and `event_time` work as in
    `SourceSpout`. Messages are JSON objects unless you set `format`. `metadata` can add the fields "topic", "qos" or
    "retain". While the spout is disconnected, the broker keeps the session for `client_id` for `session_s`. It sends up
    to `in_flight` unacknowledged messages. With `version="3.1.1"`, the broker's own settings determine both limits.
    """

    def __init__(
        self,
        topic: str | Sequence[str],
        *,
        url: str = "",
        secret: str = "",
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        client_id: str = "",
        session_s: int | timedelta = WEEK_S,
        in_flight: int | None = None,
        version: str = "5",
        tls: Mapping[str, str] | None = None,
    ) -> None:
        who = "MqttSpout"
        filters = checked_names(who, "topic", topic)
        if not all(map(FILTER.fullmatch, filters)):
            raise UsageError(f"{who}: topic is {topic!r:.80}", "Use + for a whole level, and # only as the last one")
        protocol = protocol_of(who, version)
        in_flight = IN_FLIGHT[str(version)] if in_flight is None else in_flight
        source = MqttSource(
            Address(who, MQTT, url, secret, tls), filters, client_id, protocol,
            checked_count(who, "session_s", in_seconds(session_s)),
            checked_count(who, "in_flight", in_flight, IN_FLIGHT_MAX),
        )  # fmt: skip
        super().__init__(source, outputs, of, format or Json(), metadata, event_time)


@dataclass
class MqttSource(MessageSource):
    """One task has the session."""

    address: Address
    filters: list[str]
    client_id: str
    protocol: int
    session_s: int
    in_flight: int

    METADATA: ClassVar[Metadata] = {name: attrgetter(name) for name in ("topic", "qos", "retain")}
    blocking = True
    replays = False
    delivery_guarantee = "each message of QoS 1 or 2 counts at least once, as long as the broker keeps the session"
    _division = ONE_PARTITION

    @override
    def _describe_source(self) -> SourceTraits:
        # Brokers drop messages of QoS 0, and others beyond a short queue.
        return replace(super()._describe_source(), keeps_backlog=False, needs_prompt_acks=True, has_broker=True)

    def reads_from(self) -> dict[str, str | list[str]]:
        return {**self.address.place(), "topic": self.filters}

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.address.check(context.task)

    def open(self, partition: str, position: Any) -> Reader:
        return MqttReader(self, position)

    def decode(self, records: Sequence[Any]) -> list[Decoded]:
        """A record is None for a message that is only acknowledged."""
        rows = iter(super().decode([record for record in records if record is not None]))
        return [None if record is None else next(rows) for record in records]


class MqttReader(QueueReader):
    def __init__(self, source: MqttSource, position: int | None) -> None:
        super().__init__(source, position, source.in_flight)
        task = source.context.task
        client_id = source.client_id or f"rainband-{task.topology}-{task.component}"
        self.mqtt = mqtt = MqttConnection(source.address.server(task), source.protocol, client_id, keeps_session=True)
        self.takes_empty = isinstance(source.context.decoder.format, Lines | Raw | Protobuf)
        mqtt.client.on_message = self._received
        try:
            mqtt.connect(SessionExpiryInterval=source.session_s, ReceiveMaximum=source.in_flight)
            self.window = Window(getattr(mqtt.limits, "ReceiveMaximum", None))
            self.filters = Filters(source.filters, is_new=not mqtt.had_session)
            for topic in sorted(source.filters, key=is_shared):
                self._subscribe(topic)
        except Exception:
            mqtt.close()
            raise
        self._check_session(client_id, is_reconnect=position is not None)

    def _check_session(self, client_id: str, is_reconnect: bool) -> None:
        """Report a lost session. The topology does not hold for it, because the broker would drop further messages."""
        context = self.source.context
        task = context.task if context.feed is None else context.feed.context
        server = self.mqtt.server.name
        session = f"{client_id} at {server}"
        if (is_reconnect or task._session == session) and not self.mqtt.had_session:
            context.report_gap(f"{server} has lost the session {client_id}, with its messages", holds=False)
        task._session = session

    def is_pressed(self) -> bool:
        return self.window.is_full or super().is_pressed()

    def receive(self, limit: int) -> None:
        before = -1
        while before < len(self.arrived) < limit:
            before = len(self.arrived)
            self.mqtt.client.loop_read()
        self.mqtt.keep_alive()

    def wakeup(self) -> Wakeup | None:
        self.trickle.sleeps, client = True, self.mqtt.client
        return None if client.want_write() else when_readable(client.socket())

    def acknowledge(self, receipts: list[Any]) -> None:
        for number, qos in receipts:
            self.mqtt.client.ack(number, qos)
        self.window.note_acks(sum([qos > 0 for _, qos in receipts]), self.source.context.now())

    def origin(self, message: Any) -> str:
        return f"topic {message.topic}"

    def lag(self) -> int:
        self.receive(ARRIVED_MAX)  # the answer to a ping comes behind the messages
        return len(self.arrived)

    def close(self) -> None:
        self.mqtt.close()

    def _subscribe(self, topic: str) -> None:
        mqtt, options = self.mqtt, self.mqtt.paho.SubscribeOptions
        how = options(qos=1, retainHandling=options.RETAIN_SEND_IF_NEW_SUB) if mqtt.is_version_5 else 1
        answers: list[Any] = []
        mqtt.client.on_subscribe = lambda _, __, number, reasons, properties: answers.extend(reasons)
        properties = mqtt.paho.Properties(mqtt.paho.PacketTypes.SUBSCRIBE)
        if getattr(mqtt.limits, "SubscriptionIdentifierAvailable", True):
            properties.SubscriptionIdentifier = identifier_of(topic)
        mqtt.client.subscribe([(topic, how)], properties=properties if mqtt.is_version_5 else None)
        mqtt.wait(lambda: answers)
        if answers[0].value != 1:
            raise mqtt.server.failure(f"it rejected a subscription to {topic} with QoS 1: {answers[0]}")

    def _received(self, _: Any, __: Any, message: Any) -> None:
        record, counter = None, self.source.context.task.counter
        if not self.filters.wants(message):
            counter("unwanted_messages").inc()
        elif message.payload or self.takes_empty:
            record = bytes(message.payload)
        else:  # it only clears a retained one
            counter("tombstones").inc()
        if message.qos:
            self.window.note_message(self.source.context.now())
        self.arrived.append((record, (message.mid, message.qos), message))
