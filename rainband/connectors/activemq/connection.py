"""A connection to ActiveMQ Classic or Artemis, by stomp.py."""

from __future__ import annotations

import re
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from typing import Any
from urllib.parse import unquote

from rainband.connectors.addresses import TIMEOUT_S, Server

PORT, TLS_PORT = 61613, 61614
CLOSE_S = 2
BROWSER = "browser-"  # how the ID of a subscription begins whose frames are no deliveries
PREFIX = re.compile("^/(?:queue|topic)/")


class StompConnection:
    """Logs in to the first host that accepts, and then collects `messages` on stomp.py's thread.

    The frames of `protocol` are written at the next `flush`. Any ERROR frame makes the connection useless.
    Everything raises ConnectionError.
    """

    def __init__(self, server: Server) -> None:
        self.server = server
        self.changed = threading.Condition()
        self.messages: deque[Any] = deque()
        self.browsed: dict[str, dict[str, str]] = {}  # the headers of each browser's first frame
        self.receipts: set[str] = set()  # those that the broker has sent
        self.receipt_numbers = count()
        self.greeting: dict[str, str] | None = None
        failures: list[ConnectionError] = []
        for host in server.list_hosts(TLS_PORT if server.has_tls else PORT):
            try:
                self._log_in(host)
                return
            except ConnectionError as error:  # a rejected login says more than a standby that does not listen
                failures.insert(0 if self.problem else len(failures), error)
        raise failures[0]

    def _log_in(self, host: tuple[str, int]) -> None:
        from stomp.protocol import Protocol12

        from rainband.connectors.activemq.transport import HEARTBEAT_S, SILENCE_MAX_S, SocketTransport

        server = self.server
        self.problem = ""
        self.transport = SocketTransport(server, host)
        self.protocol = Protocol12(self.transport, auto_content_length=False)
        self.transport.set_listener("rainband", self)
        try:
            self.transport.start()
        except OSError as error:
            raise server.failure(error) from None
        self.protocol.connect(
            unquote(server.parts.username or "") or None,
            unquote(server.parts.password or "") or None,
            headers={"heart-beat": f"{1000 * SILENCE_MAX_S},{1000 * HEARTBEAT_S}"},
        )
        try:
            self.flush()
            self.wait(lambda: self.greeting is not None, TIMEOUT_S)
        except ConnectionError:
            self.close()
            raise

    @property
    def is_artemis(self) -> bool:
        return "Artemis" in (self.greeting or {}).get("server", "")

    def destination_of(self, name: str) -> str:
        """Classic needs a prefix. Artemis would keep it as a part of the name, and gets a header instead."""
        if self.is_artemis:
            return PREFIX.sub("", name)
        return name if PREFIX.match(name) else f"/queue/{name}"

    def make_receipt(self) -> str:
        return str(next(self.receipt_numbers))

    def flush(self) -> None:
        self.transport.flush()

    def poll(self, is_done: Callable[[], object], timeout_s: float) -> bool:
        """Wait until `is_done`, and return whether it is."""
        with self.changed:
            self.changed.wait_for(lambda: self.problem or is_done(), timeout_s)
            if self.problem:
                raise self.server.failure(self.problem)
            return bool(is_done())

    def wait(self, is_done: Callable[[], object], timeout_s: float) -> None:
        if not self.poll(is_done, timeout_s):
            self.problem = f"no response for {timeout_s} s"
            raise self.server.failure(self.problem)

    def close(self) -> None:
        if not self.problem:
            receipt = self.make_receipt()  # which proves that the broker has read all acks
            self.protocol.send_frame("DISCONNECT", {"receipt": receipt})
            self.flush()
            with suppress(ConnectionError):
                self.wait(lambda: receipt in self.receipts, CLOSE_S)
        self.transport.disconnect_socket()
        self.transport.io_thread.join(CLOSE_S)

    # Called by stomp.py

    def on_connected(self, frame: Any) -> None:
        self.transport.expects_heartbeats = not frame.headers.get("heart-beat", "0,0").startswith("0,")
        with self.changed:
            self.greeting = frame.headers
            self.changed.notify_all()

    def on_message(self, frame: Any) -> None:
        if (subscription := frame.headers.get("subscription", "")).startswith(BROWSER):
            with self.changed:
                self.browsed.setdefault(subscription, frame.headers)
                self.changed.notify_all()
            return
        self.messages.append(frame)
        if len(self.messages) == 1:
            with self.changed:
                self.changed.notify_all()

    def on_receipt(self, frame: Any) -> None:
        with self.changed:
            self.receipts.add(frame.headers["receipt-id"])
            self.changed.notify_all()

    def on_error(self, frame: Any) -> None:
        self._end(frame.headers.get("message") or frame.body.decode(errors="replace")[:200] or "it sent an error")

    def on_disconnected(self) -> None:
        why = self.server.other_protocol() if self.greeting is None else "the connection was lost"
        self._end(self.transport.problem or why)

    def _end(self, problem: str) -> None:
        with self.changed:
            self.problem = self.problem or problem
            self.changed.notify_all()
