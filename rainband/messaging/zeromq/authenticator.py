"""Decides who may connect to a socket with keys, by answering ZeroMQ's authentication requests (ZAP)."""

from __future__ import annotations

import logging
import threading
from contextlib import suppress
from hmac import compare_digest

import zmq.utils.z85

from rainband.core.clock import SystemClock
from rainband.messaging.keys import Keys

ZAP_ADDRESS = "inproc://zeromq.zap.01"
LOCAL_DOMAIN = b"rainband-local"  # of a Unix socket, which its private folder protects
REFUSALS_TOLD_S = 60.0
logger = logging.getLogger("rainband.messaging")


class KeyAuthenticator:
    """Answers libzmq's authentication requests (ZAP) for one context, on its own thread.

    Create it before the first socket with keys binds, and close it after the last one. `refused` counts the connections
    that it has refused.
    """

    def __init__(self, context: zmq.Context[zmq.Socket[bytes]], keys: Keys) -> None:
        self._accepted = zmq.utils.z85.decode(keys.public)
        self.refused = 0
        self._clock = SystemClock()
        self._tell_at = self._clock.now()
        self._socket = context.socket(zmq.REP)
        self._socket.linger = 0
        self._socket.bind(ZAP_ADDRESS)
        self._thread = threading.Thread(target=self._serve, name="rainband-gate", daemon=True)
        self._thread.start()

    def _serve(self) -> None:
        with suppress(zmq.ContextTerminated), self._socket:
            while True:
                parts = self._socket.recv_multipart()
                if parts == [b"stop"]:
                    return
                self._socket.send_multipart(self._verdict(parts))

    def _verdict(self, parts: list[bytes]) -> list[bytes]:
        version, request = (parts + [b"1.0", b""])[:2] if len(parts) < 2 else parts[:2]
        if parts[2:3] == [LOCAL_DOMAIN]:
            return [version, request, b"200", b"OK", b"", b""]
        if len(parts) >= 7 and (version, parts[5]) == (b"1.0", b"CURVE") and compare_digest(parts[6], self._accepted):
            return [version, request, b"200", b"OK", b"", b""]
        self._refuse(parts[3].decode(errors="replace")[:80] if len(parts) > 3 else "an unknown address")
        return [version, request, b"400", b"unknown key", b"", b""]

    def _refuse(self, address: str) -> None:
        """Count the refusal, and log at most one line per REFUSALS_TOLD_S, so that scanners cannot fill the log."""
        self.refused += 1
        now = self._clock.now()
        if now >= self._tell_at:
            self._tell_at = now + REFUSALS_TOLD_S
            logger.warning("refused %d connections with a wrong key, most recently from %s", self.refused, address)

    def close(self) -> None:
        """Stop the thread."""
        if self._thread.is_alive():
            stop = self._socket.context.socket(zmq.REQ)
            stop.linger = 0
            stop.connect(ZAP_ADDRESS)
            stop.send(b"stop")
            self._thread.join(2.0)
            stop.close()
