"""Paho's client, made to accept what brokers really send. The user's own Paho clients keep all their checks.

Paho hangs up for a packet that breaks a rule of MQTT. But brokers pass on what a device has put into a message, and
send that message again after each connect, so it would block its session for ever.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from paho.mqtt.client import Client, MQTTv5
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties, VariableByteIntegers
from paho.mqtt.reasoncodes import ReasonCode

from rainband.connectors.mqtt.connection import TOO_LARGE

QOS_BITS = 0b110
SUBSCRIPTION_IDENTIFIER = 11
# The other properties that a message can have: numbers with their sizes, and the rest with how many strings they hold.
NUMBER_BYTES = {1: 1, 2: 4, 35: 2}
STRINGS = {3: 1, 8: 1, 9: 1, 38: 2}


class TolerantClient(Client):  # type: ignore[misc]
    """Tidies the packets that quote other clients, before Paho reads them."""

    def _handle_publish(self) -> Any:
        packet = self._in_packet["packet"]
        end = _behind_string(packet, 0)
        packet[2:end] = packet[2:end].decode(errors="surrogateescape").encode(errors="replace")  # "?" for a bad byte
        if self.protocol == MQTTv5:
            start = end + (2 if self._in_packet["command"] & QOS_BITS else 0)  # behind the number of the message
            length, size = _integer_at(packet, start)
            kept = _subscription_identifiers(packet[start + size : start + size + length])
            packet[start : start + size + length] = VariableByteIntegers.encode(len(kept)) + kept
        return super()._handle_publish()

    def _handle_pubackcomp(self, cmd: Any) -> Any:
        packet = self._in_packet["packet"]
        del packet[3:]  # the properties, whose text may quote a topic
        if packet[2:] != bytes([TOO_LARGE]):
            return super()._handle_pubackcomp(cmd)
        # Mosquitto answers so for its message_size_limit, although the standard has this code only for other packets.
        reason = ReasonCode(PacketTypes.DISCONNECT, identifier=TOO_LARGE)
        return self._do_on_publish(int.from_bytes(packet[:2]), reason, Properties(PacketTypes.PUBACK))


def _subscription_identifiers(properties: bytearray) -> bytes:
    """The only properties that the spout uses. The broker writes them, and the publisher all others."""
    kept, at = b"", 0
    with suppress(KeyError, IndexError, ValueError):  # nothing can be found behind one that is unknown or broken
        while at < len(properties):
            kind, at = properties[at], at + 1
            if kind == SUBSCRIPTION_IDENTIFIER:
                identifier, size = _integer_at(properties, at)
                kept += bytes([kind]) + VariableByteIntegers.encode(identifier) if identifier else b""
                at += size
            elif kind in NUMBER_BYTES:
                at += NUMBER_BYTES[kind]
            else:
                for _ in range(STRINGS[kind]):
                    at = _behind_string(properties, at)
    return kept


def _behind_string(data: bytearray, at: int) -> int:
    return at + 2 + int.from_bytes(data[at : at + 2])


def _integer_at(data: bytearray, at: int) -> tuple[int, int]:
    """The value and the size of a number that has one to four bytes."""
    value, size = VariableByteIntegers.decode(data[at : at + 4])
    return value, size
