"""`MqttSink` publishes tuples to an MQTT broker."""

from __future__ import annotations

import re
import threading
from collections import deque
from collections.abc import Mapping, Sequence
from secrets import token_hex
from typing import Any

from rainband import UsageError
from rainband.connectors.addresses import MQTT, Address, Server
from rainband.connectors.freshness import Freshness
from rainband.connectors.mqtt.connection import TOO_LARGE, MqttConnection, protocol_of
from rainband.formats import Format
from rainband.sinks.messages import PLACE, Message, MessageSink, Outcome, Sender

# A broker ends the connection for a wildcard, a control character or a non-character in a topic.
NON_CHARACTERS = "".join([chr(plane << 16 | last) for plane in range(17) for last in (0xFFFE, 0xFFFF)])
FORBIDDEN = re.compile(f"[+#\0-\x1f\x7f-\x9f\ufdd0-\ufdef{NON_CHARACTERS}]")
TOPIC_BYTES_MAX = 65_535
PACKET_BYTES_MAX = 2**28 - 1
HEADER_BYTES_MAX = 10
IN_FLIGHT = 100  # if the broker names no limit
ABOUT_MESSAGE = {TOO_LARGE, 0x90, 0x99}  # with the reason codes for an invalid topic name and payload format
NOT_AUTHORIZED = 0x87
UNEXPLAINED = {None, 0x80, 0x81, 0x82, 0x83}  # no code, or: unspecified, malformed packet, protocol error, broker's own
HANG_UPS_MAX = 3  # for one message, which is then a dead letter
REFUSED_IN_A_ROW_MAX = 30  # in that way. Then the sink pauses, because each costs several connections
RIVAL_S = 0.5


class MqttSink(MessageSink):
    """Publishes each tuple to an MQTT `topic` at least once, with QoS 1. "{name}" is replaced by that field's value.

    `url` has the form `mqtt://user:password@host`. Alternatively, `secret` names a secret that contains the URL.
    `mqtts://` connects over TLS, using the certificate files in `tls`. Messages are JSON objects unless you set
    `format`. With `retain`, the broker keeps the last message on each topic. `client_id` is random by default; with
    several tasks, each appends its index. `version` is "5" or "3.1.1".
    """

    delivery_guarantee = "each row is published at least once"

    def __init__(
        self,
        topic: str,
        *,
        url: str = "",
        secret: str = "",
        format: Format | None = None,
        retain: bool = False,
        client_id: str = "",
        version: str = "5",
        tls: Mapping[str, str] | None = None,
    ) -> None:
        if type(topic) is not str or not topic or FORBIDDEN.search(topic):
            raise UsageError(f"MqttSink: topic is {topic!r:.80}", 'Use a topic without wildcards, like "alarms/{room}"')
        super().__init__(Address("MqttSink", MQTT, url, secret, tls), format, topic)
        self.retain = retain
        self.client_id = client_id
        self.protocol = protocol_of("MqttSink", version)
        if retain:
            self.key = self.required_input_fields

    def connect(self, server: Server) -> Sender:
        name = self.client_id or f"rainband{token_hex(5)}"
        name += str(self.context.task_index) if len(self.context.tasks()) > 1 else ""
        return Publisher(self, server, name)

    def check_route(self, route: str) -> None:
        is_reserved = route.startswith("$") and not self.route.startswith("$")
        if FORBIDDEN.search(route) or is_reserved or not 0 < len(route.encode()) <= TOPIC_BYTES_MAX:
            raise ValueError(f"nothing can be published to the topic {route!r:.80}")
        if route.count("/") != self.route.count("/") and not PLACE.fullmatch(self.route):
            raise ValueError(f"its topic {route!r:.80} has more levels than {self.route!r}")


class Publisher:
    """A broker may refuse a message by hanging up. Then the messages that were under way are published one by one."""

    def __init__(self, sink: MqttSink, server: Server, client_id: str) -> None:
        self.sink = sink
        self.server = server
        self.client_id = client_id
        self._connect()

    def is_alive(self) -> bool:
        """The broker ends a connection that was silent for long."""
        try:
            self.mqtt.poll()
        except ConnectionError:
            return False
        return True

    def send(self, messages: Sequence[Message], outcome: Outcome) -> None:
        self.outcome, self.refused_in_a_row = outcome, 0
        unsent = deque(outcome.open(messages))
        if self.freshness.is_stale and any(map(self._is_too_large, unsent)):
            self.close()  # a broker tells its limit only to a new connection
            self._connect()
        while suspects := self._publish(unsent):
            for message in suspects:
                self._publish_alone(message)

    def close(self) -> None:
        self.mqtt.close()

    def _connect(self) -> None:
        self.mqtt = mqtt = MqttConnection(self.server, self.sink.protocol, self.client_id, keeps_session=False)
        self.unacknowledged: dict[int, Message] = {}
        self.freshness = Freshness()
        mqtt.client.on_publish = self._acknowledged
        try:
            mqtt.connect()
        except Exception:
            mqtt.close()
            raise
        self.bytes_max: int = getattr(mqtt.limits, "MaximumPacketSize", PACKET_BYTES_MAX)

    def _is_too_large(self, message: Message) -> bool:
        return HEADER_BYTES_MAX + len(message.route.encode()) + len(message.body) > self.bytes_max

    def _publish(self, unsent: deque[Message]) -> list[Message]:
        """If the broker hangs up, and one of the messages may be why, it connects again and returns those."""
        mqtt, waiting = self.mqtt, self.unacknowledged
        in_flight = min(IN_FLIGHT, getattr(mqtt.limits, "ReceiveMaximum", IN_FLIGHT))
        try:
            while unsent:
                mqtt.wait(lambda: len(waiting) < in_flight)
                message = unsent.popleft()
                if self._is_too_large(message):
                    self.outcome.refused[message] = f"the broker does not accept packets over {self.bytes_max} bytes"
                else:
                    waiting[mqtt.client.publish(message.route, message.body, 1, self.sink.retain).mid] = message
            mqtt.wait(lambda: not waiting)
        except ConnectionError:
            is_suspicious = mqtt.farewell in UNEXPLAINED or self._is_about_message(mqtt.farewell)
            if not (waiting and mqtt.has_ended and is_suspicious):
                raise
            self.close()
            self._connect()
        return list(waiting.values())

    def _publish_alone(self, message: Message) -> None:
        for _ in range(HANG_UPS_MAX):
            if not self._publish(deque([message])):
                return
            if self.sink.client_id:  # another client with this id would also end a connection that sends nothing
                threading.Event().wait(RIVAL_S)
                self.mqtt.poll()
        self.outcome.refused[message] = f"the broker disconnects whenever it gets this message on {message.route!r:.80}"
        self.refused_in_a_row += 1
        if self.refused_in_a_row >= REFUSED_IN_A_ROW_MAX:
            raise self.server.failure("it disconnects on every message. Its log may say why")

    def _is_about_message(self, code: int | None) -> bool:
        return code in ABOUT_MESSAGE or (code == NOT_AUTHORIZED and bool(self.sink.required_input_fields))

    def _acknowledged(self, _: Any, __: Any, number: int, reason: Any, properties: Any) -> None:
        message = self.unacknowledged.pop(number)
        if not reason.is_failure:
            self.outcome.taken.add(message)
            self.refused_in_a_row = 0
        elif self._is_about_message(reason.value):
            self.outcome.refused[message] = f"the broker rejected it on {message.route}: {reason}"
        else:
            self.mqtt.problem = f"it is rejecting messages on {message.route}: {reason}"
