"""A connection to an MQTT broker, by Eclipse Paho. It has no thread, and never connects again by itself."""

from __future__ import annotations

import selectors
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

from rainband import UsageError
from rainband.connectors.addresses import TIMEOUT_S, Server

VERSIONS = {"5": 5, "3.1.1": 4}
IN_FLIGHT_MAX = 65_535
TOO_LARGE = 0x95
KEEP_ALIVE_S = 15  # low, because Paho ignores the limit that a broker answers with


def protocol_of(who: str, version: str | int) -> int:
    if str(version) not in VERSIONS:
        raise UsageError(f"{who}: version is {version!r:.80}", 'Write "5" or "3.1.1"')
    return VERSIONS[str(version)]


class TlsSocket(ssl.SSLSocket):
    """Closes itself when its handshake fails. Paho would leave it open."""

    def do_handshake(self, block: bool = False) -> None:
        try:
            super().do_handshake(block)
        except OSError:
            self.close()
            raise


class MqttConnection:
    """Callbacks of `client` run, and pings are sent, only inside `poll`. Everything raises ConnectionError."""

    def __init__(self, server: Server, protocol: int, client_id: str, *, keeps_session: bool) -> None:
        from paho.mqtt import client as paho

        from rainband.connectors.mqtt.paho_client import TolerantClient

        self.paho = paho
        self.server = server
        self.is_version_5 = protocol == VERSIONS["5"]
        self.keeps_session = keeps_session
        self.client = client = TolerantClient(
            paho.CallbackAPIVersion.VERSION2, client_id, None if self.is_version_5 else not keeps_session,
            protocol=protocol, reconnect_on_failure=False, manual_ack=True,
        )  # fmt: skip
        client.max_inflight_messages = 0  # the sink counts them, by the limit of the broker
        client.on_connect, client.on_disconnect = self._connected, self._disconnected
        if server.parts.username:
            client.username_pw_set(unquote(server.parts.username), unquote(server.parts.password or "") or None)
        if server.has_tls:
            context = server.tls_context()
            context.sslsocket_class = TlsSocket
            client.tls_set_context(context)
        self.selector = selectors.PollSelector()
        self.problem = ""
        self.farewell: int | None = None  # the reason code, if the broker has said why it ends the connection
        self.had_session: bool | None = None  # until the broker has answered
        self.limits: Any = None

    def connect(self, **wishes: int) -> None:
        """`wishes` are properties of MQTT 5. Those that the broker answers with become `limits`."""
        server, properties = self.server, self.paho.Properties(self.paho.PacketTypes.CONNECT)
        for name, value in wishes.items():
            setattr(properties, name, value)
        options = {"clean_start": not self.keeps_session, "properties": properties} if self.is_version_5 else {}
        port = server.port or (8883 if server.has_tls else 1883)
        try:
            self.client.connect(server.parts.hostname, port, KEEP_ALIVE_S, **options)
        except OSError as error:
            raise server.failure(error) from None
        self._check()
        self.socket = self.client.socket()
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.selector.register(self.socket, selectors.EVENT_READ)
        self.wait(self.client.is_connected)

    @property
    def has_ended(self) -> bool:
        return self.client.socket() is None

    def poll(self) -> None:
        """Send what can be sent, and receive a packet if there is one."""
        self.client.loop_read()
        self.keep_alive()

    def keep_alive(self) -> None:
        self.client.loop_write()
        self.client.loop_misc()
        self._check()

    def wait(self, is_done: Callable[[], object]) -> None:
        while not is_done():
            self._check()
            self.selector.modify(self.socket, selectors.EVENT_READ | selectors.EVENT_WRITE * self.client.want_write())
            is_decrypted = self.server.has_tls and self.socket.pending()
            if not is_decrypted and not self.selector.select(TIMEOUT_S):
                raise self.server.failure(f"no response for {TIMEOUT_S} s")
            self.poll()

    def close(self) -> None:
        if self.keeps_session and self.client.is_connected():
            self.client.on_socket_close = _await_end
        self.client.disconnect()
        if (unclosed := self.client.socket()) is not None:
            unclosed.close()

    def _check(self) -> None:
        if self.problem or self.has_ended:
            raise self.server.failure(self.problem or self._explain_end())

    def _explain_end(self) -> str:
        if self.had_session is not None:
            return "the connection was lost. If that repeats, another client may have the same client_id"
        # A broker without MQTT 5, such as ActiveMQ Classic, may hang up without a word.
        fix = '. If it lacks MQTT 5, pass version="3.1.1"' if self.is_version_5 else ""
        return self.server.other_protocol() + fix

    def _connected(self, _: Any, __: Any, flags: Any, reason: Any, properties: Any) -> None:
        self.had_session, self.limits = flags.session_present, properties
        if reason.is_failure:
            fix = '. Try version="3.1.1"' if "version" in str(reason) else ""
            self.problem = f"it refused the connection: {reason}{fix}"

    def _disconnected(self, _: Any, __: Any, flags: Any, reason: Any, properties: Any) -> None:
        if flags.is_disconnect_packet_from_server:
            self.farewell = reason.value
            self.problem = self.problem or f"it closed the connection: {reason}"


def _await_end(_: Any, __: Any, connection: socket.socket) -> None:
    """The broker hangs up when it has read all acknowledgements. To leave earlier would make it drop the rest."""
    with suppress(OSError):
        connection.settimeout(TIMEOUT_S)
        while connection.recv(1 << 16):
            pass
