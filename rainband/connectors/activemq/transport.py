"""The socket under stomp.py. This module imports the library, so it is itself imported only when it is used.

stomp.py's own transport has no timeouts once it is connected, and does not notice when a TLS connection ends. Its
heartbeats are sent only after the promised interval has passed, for which ActiveMQ Classic disconnects a client.
"""

from __future__ import annotations

import select
import socket
import ssl
import threading
from contextlib import suppress

from stomp.transport import BaseTransport
from stomp.utils import parse_frame

from rainband.connectors.activemq.frames import FrameSplitter
from rainband.connectors.addresses import TIMEOUT_S, Server
from rainband.core.clock import SystemClock

CLOCK = SystemClock()
HEARTBEAT_S = 10
SILENCE_MAX_S = 30
WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class SocketTransport(BaseTransport):  # type: ignore[misc]
    """Collects the frames that it is given until `flush`. `problem` says why the connection has ended.

    OpenSSL does not allow a read and a write at the same time, so the socket never blocks, and `lock` guards it.
    """

    vhost = None

    def __init__(self, server: Server, host: tuple[str, int]) -> None:
        super().__init__(auto_decode=False)
        self.server = server
        self.current_host_and_port = self.host = host
        self.lock = threading.Lock()
        self.writing = threading.Lock()
        self.frames: list[bytes] = []
        self.problem = ""
        self.expects_heartbeats = False

    def attempt_connection(self) -> None:
        tls = self.server.tls_context() if self.server.has_tls else None
        plain = socket.create_connection(self.host, TIMEOUT_S)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = tls.wrap_socket(plain, server_hostname=self.host[0]) if tls else plain
        self.socket.setblocking(False)
        self.sent_at = self.received_at = CLOCK.now()

    def send(self, encoded_frame: bytes) -> None:
        self.frames.append(encoded_frame)

    def flush(self) -> None:
        """Write the collected frames. A failure ends the connection, which the reading thread then reports."""
        frames, self.frames = self.frames, []
        with self.writing:
            self._write(b"".join(frames))

    def receive(self) -> bytes:
        """Pass on frames until the connection ends. stomp.py gets no bytes, because it would split them wrongly."""
        splitter = FrameSplitter()
        while data := self._read():
            splitter.add(data)
            try:
                while (frame := splitter.take()) is not None:
                    self.process_frame(parse_frame(frame), frame)
            except ValueError as error:
                if self.connected:
                    self.problem = f"{error}. A text message with NUL and a newline may have been cut short there"
                break
        return b""

    def _read(self) -> bytes:
        """Return the next bytes, or none at the end of the connection. It also sends the heartbeats."""
        while True:
            if CLOCK.now() >= self.sent_at + HEARTBEAT_S and self.writing.acquire(blocking=False):
                self._write(b"\n")
                self.writing.release()
            try:
                with self.lock:
                    data = self.socket.recv(1 << 14)
            except WOULD_BLOCK:
                if self.expects_heartbeats and CLOCK.now() >= self.received_at + SILENCE_MAX_S:
                    self.problem = f"no heartbeat for {SILENCE_MAX_S} s"
                    return b""
                self._wait_for(select.POLLIN, 1)
            else:
                self.received_at = CLOCK.now()
                return data

    def disconnect_socket(self) -> None:
        with self.lock, suppress(OSError):
            socket.socket.shutdown(self.socket, socket.SHUT_RDWR)  # SSLSocket's own would go on without encryption

    def cleanup(self) -> None:
        with self.lock:
            self.socket.close()

    def _write(self, data: bytes) -> None:
        unsent = memoryview(data)
        self.sent_at = CLOCK.now()
        while unsent:
            try:
                with self.lock:
                    unsent = unsent[self.socket.send(unsent[: 1 << 16]) :]
            except WOULD_BLOCK:
                if not self._wait_for(select.POLLOUT, SILENCE_MAX_S):
                    self.problem = f"it has accepted no data for {SILENCE_MAX_S} s"
                    self.disconnect_socket()
            except OSError:
                return

    def _wait_for(self, event: int, timeout_s: float) -> bool:
        if (descriptor := self.socket.fileno()) < 0:
            return True
        poll = select.poll()
        poll.register(descriptor, event)
        return bool(poll.poll(1000 * timeout_s))
