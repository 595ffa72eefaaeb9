"""The HTTP connections of our servers: uvicorn's protocol, with deadlines, and with tunnels for workers."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Iterable
from typing import Any

from uvicorn.protocols.http.h11_impl import H11Protocol

from rainband.messaging.tunnels import ANSWER, REQUEST, name_key

KEEP_ALIVE_S = 620  # longer than pools and load balancers keep a connection, so that they close it first
HEAD_S = 10.0  # for the headers of a request from their first byte, and for a handshake
IS_WHOLE = "rainband.is_whole"  # in the scope of a request: its body has arrived, and so needs no deadline
TLS_CLOSE_S = 0.5  # a frozen worker must not hold up a server that stops


class TimedConnection(H11Protocol):
    """A connection that is closed unless it brings whole requests.

    uvicorn only times the pause after a response, and any byte stops that timer.
    """

    closing: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._cancel_closing()
        self._close_within(KEEP_ALIVE_S)

    def connection_lost(self, exc: Exception | None) -> None:
        self._cancel_closing()
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        cycle: Any = self.cycle  # of the last request, or None
        if cycle is not None and not cycle.response_complete:
            self._cancel_closing()
            cycle.scope[IS_WHOLE] = not cycle.more_body
        else:  # it was a part of the next head, or of a body that has been refused
            self._close_within(HEAD_S if self.conn.trailing_data[0] else KEEP_ALIVE_S)

    def _close_within(self, seconds: float) -> None:
        at = self.loop.time() + seconds
        if self.closing is None or at < self.closing.when():
            self._cancel_closing()
            self.closing = self.loop.call_at(at, self.transport.close)

    def _cancel_closing(self) -> None:
        if self.closing is not None:
            self.closing.cancel()
            self.closing = None


class TunnelConnection(TimedConnection):
    """A connection whose first request may be for a tunnel: see messaging/tunnels.py."""

    tls: ssl.SSLContext
    first_bytes: bytes | None = b""  # as long as they may be that request
    early: list[bytes] | None = None  # TLS may deliver data before `start_tls` has returned its transport

    def data_received(self, data: bytes) -> None:
        if self.first_bytes is not None:
            self._begin(self.first_bytes + data)
        elif self.early is not None:
            self.early.append(data)
        else:
            super().data_received(data)

    def _begin(self, data: bytes) -> None:
        self.first_bytes = None
        if data == REQUEST:
            self.early = []
            self.transport.pause_reading()
            self.transport.write(ANSWER)
            self.handshake = self.loop.create_task(self._shake_hands(self.early))
        elif REQUEST.startswith(data):
            self.first_bytes = data
            self._close_within(HEAD_S)
        else:
            super().data_received(data)

    async def _shake_hands(self, early: list[bytes]) -> None:
        timeouts: dict[str, Any] = {"ssl_handshake_timeout": HEAD_S, "ssl_shutdown_timeout": TLS_CLOSE_S}
        try:
            tunnel = await self.loop.start_tls(self.transport, self, self.tls, server_side=True, **timeouts)
        except OSError as error:
            return self.connection_lost(error)
        self.early = None
        if tunnel is not None and self in self.connections:  # or else it has been closed already
            self.connection_made(tunnel)
            for data in early:
                self.data_received(data)


def accept_tunnels(list_keys: Callable[[], Iterable[bytes]]) -> type[TunnelConnection]:
    """Return the protocol of a server that knows these pre-shared keys, and has no certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version, context.num_tickets = ssl.TLSVersion.TLSv1_3, 0
    context.set_psk_server_callback(lambda name: next((key for key in list_keys() if name_key(key) == name), b""))

    class KeyedConnection(TunnelConnection):
        tls = context

    return KeyedConnection
