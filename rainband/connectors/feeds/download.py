"""An HTTP request whose answer may begin late and never end."""

from __future__ import annotations

import logging
import queue
import socket
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from rainband.connectors.addresses import TIMEOUT_S, Server
from rainband.connectors.feeds.reader import WAIT_S, keep_alive
from rainband.connectors.feeds.web import PUBLIC_HEADERS, keeps_credentials

PIECES_AHEAD = 4


class Download:
    """Asks and reads on a thread, because the client cannot go on after a read has timed out.

    It follows redirects. Of the headers, the user's `own` stay at the origin, and `public` go everywhere. `check` gets
    the answer before its content, and its URL if that is of another origin. `wake` is called after each piece.
    """

    def __init__(
        self,
        server: Server,
        public: Mapping[str, str],
        own: Mapping[str, str],
        check: Callable[[Any, str], None],
        wake: Callable[[bool], None],
    ) -> None:
        import httpx

        logging.getLogger("httpx").setLevel(logging.WARNING)  # it would log each URL, which may be a secret
        self.server = server
        self.check = check
        self.wake = wake
        self.headers = {name: value.encode() for name, value in {**public, **own}.items()}
        self.private = {"authorization", *own} - PUBLIC_HEADERS
        self.client = httpx.Client(
            verify=server.tls_context() if server.has_tls else True,
            timeout=httpx.Timeout(TIMEOUT_S, read=None),
            follow_redirects=True,
            event_hooks={"request": [self._guard]},
        )
        self.origin = self.elsewhere = ""
        self.sockets: list[socket.socket] = []
        self.lock = threading.Lock()
        self.pieces: queue.Queue[Any] = queue.Queue(PIECES_AHEAD)
        self.has_asked = self.has_answer = self.has_data = self.is_closed = False
        self.thread = threading.Thread(target=self._run, name="rainband-sse", daemon=True)
        self.thread.start()

    def take(self, wait_s: float) -> bytes | None:
        """The next piece of the content, b"" at the end, or None if there is none yet."""
        try:
            piece = self.pieces.get(timeout=wait_s)
        except queue.Empty:
            return None
        if isinstance(piece, Exception):
            raise self._failure(piece)
        if isinstance(piece, bytes):
            self.has_data |= bool(piece)
            return piece
        self.has_answer = True
        self.check(piece, self.elsewhere)
        return self.take(wait_s)

    def close(self) -> None:
        self.is_closed = True
        self._hang_up()
        self.thread.join(1)  # if it is still connecting, it ends by itself

    def _hang_up(self) -> None:
        with self.lock:
            while self.sockets:
                with self.sockets.pop() as each, suppress(OSError):
                    each.shutdown(socket.SHUT_RDWR)  # which ends a read that waits, also under TLS

    def _failure(self, error: Exception) -> Exception:
        import httpx

        if self.has_answer:
            return ConnectionError(f"the connection was interrupted: {error}")
        if isinstance(error, httpx.TimeoutException):
            return ConnectionError(f"it has not responded for {TIMEOUT_S} s")
        return ConnectionError(self.server.other_protocol()) if isinstance(error, httpx.RemoteProtocolError) else error

    def _guard(self, request: Any) -> None:
        """Called before the first request, and before each that follows a redirect."""
        self.origin = self.origin or str(request.url)
        if self.server.has_tls and request.url.scheme != "https":
            raise ConnectionError("it redirects to a URL without TLS")
        if not keeps_credentials(self.origin, str(request.url)):
            self.elsewhere = str(request.url)
            for name in self.private:
                request.headers.pop(name, None)

    def _trace(self, step: str, details: Mapping[str, Any]) -> None:
        """Only so does the client show its socket before the answer has begun. TLS replaces it, hence the copy."""
        if step.endswith("connect_tcp.complete"):
            connection = details["return_value"].get_extra_info("socket")
            with self.lock:
                if self.is_closed:
                    connection.close()
                    raise ConnectionAbortedError
                keep_alive(connection)
                self.sockets.append(connection.dup())
        self.has_asked |= step.endswith("receive_response_headers.started")

    def _run(self) -> None:
        how: dict[str, Any] = {"headers": self.headers, "extensions": {"trace": self._trace}}
        try:
            with self.client, self.client.stream("GET", self.server.url, **how) as answer:
                if self._put(answer) and all(map(self._put, filter(None, answer.iter_raw()))):
                    self._put(b"")
        except Exception as error:
            self._put(error)
        finally:
            self._hang_up()

    def _put(self, piece: object) -> bool:
        """Returns whether to go on."""
        while not self.is_closed:
            with suppress(queue.Full):
                self.pieces.put(piece, timeout=WAIT_S)
                self.wake(self.pieces.full())
                return True
        return False
