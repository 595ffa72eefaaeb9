"""A channel to RabbitMQ, by pika. Its blocking connection would wait for the confirm of each single message."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from rainband.connectors.addresses import TIMEOUT_S, Server

ANSWER_S = 30
HEARTBEAT_S = 60  # RabbitMQ's default
OTHER_PROTOCOL = {"IncompatibleProtocolError", "FrameTooLargeError"}


class RabbitConnection:
    """Callbacks run, and heartbeats are sent, only inside `poll`. Everything raises ConnectionError."""

    def __init__(self, server: Server) -> None:
        import pika

        logging.getLogger("pika").propagate = False  # it logs several tracebacks for each error that is raised here
        parameters = pika.URLParameters(server.url)
        parameters.virtual_host = parameters.virtual_host or "/"  # for amqp://host//, as Celery's users write it
        parameters.stack_timeout = TIMEOUT_S
        if parameters.heartbeat is None:  # without heartbeats, a spout would not notice a vanished host
            parameters.heartbeat = lambda _, proposed_s: proposed_s or HEARTBEAT_S
        if most := getattr(parameters, "MAX_INBOUND_MESSAGE_BODY_SIZE_LIMIT", 0):
            parameters.max_inbound_message_body_size = most  # or a large message would end each new connection
        if server.has_tls:
            parameters.ssl_options = pika.SSLOptions(server.tls_context(), parameters.host)
        self.server = server
        self.problem = ""
        self.is_blocked = False
        self.connection = connection = pika.SelectConnection(parameters, None, self._ended, self._ended)
        connection.add_on_connection_blocked_callback(lambda *_: setattr(self, "is_blocked", True))
        connection.add_on_connection_unblocked_callback(lambda *_: setattr(self, "is_blocked", False))
        self.loop = connection.ioloop
        self.loop.activate_poller()
        try:
            self.wait(lambda: connection.is_open)
            self.channel = connection.channel()
            self.channel.add_on_close_callback(self._ended)
            self.wait(lambda: self.channel.is_open)
        except ConnectionError:
            self.close()
            raise

    @property
    def socket(self) -> Any:
        """Its socket, or None if this version of pika keeps that elsewhere."""
        return getattr(getattr(self.connection, "_transport", None), "_sock", None)

    def poll(self, timeout_s: float = 0.0) -> None:
        """Send and receive what can be, or wait so long for it."""
        timer = self.loop.call_later(timeout_s, lambda: None)
        self.loop.poll()
        self.loop.remove_timeout(timer)
        self.loop.process_timeouts()
        if self.problem:
            raise self.server.failure(self.problem)

    def wait(self, is_done: Callable[[], object], timeout_s: float = ANSWER_S) -> None:
        """A broker that is short of memory or disk gets all the time it needs: to send again would make it worse.

        If it vanishes meanwhile, its missing heartbeats end the connection.
        """
        late: list[bool] = []
        timer = self.loop.call_later(timeout_s, lambda: late.append(True))
        while not is_done():
            if self.is_blocked:
                late.clear()
                self.loop.remove_timeout(timer)
                timer = self.loop.call_later(timeout_s, lambda: late.append(True))
            elif late:
                raise self.server.failure(f"no response for {timeout_s} s")
            self.poll(timeout_s)
        self.loop.remove_timeout(timer)

    def ask(self, method: Callable[..., object], *arguments: object, **options: object) -> Any:
        """Call a method of the channel, and return the broker's answer."""
        frames: list[Any] = []
        method(*arguments, callback=frames.append, **options)
        self.wait(lambda: frames)
        return frames[0].method

    def close(self) -> None:
        if self.connection.is_open:
            self.is_blocked, self.problem = False, ""
            self.connection.close()
            with suppress(ConnectionError):
                self.wait(lambda: self.connection.is_closed, TIMEOUT_S)
        self.loop.deactivate_poller()
        self.loop.close()

    def _ended(self, _: object, error: Any) -> None:
        if self.problem or type(error).__name__.endswith("ByClient"):
            return
        cause = _cause(error)
        if type(cause).__name__ in OTHER_PROTOCOL:
            self.problem = self.server.other_protocol()
        else:
            self.problem = getattr(cause, "reply_text", "") or str(cause) or repr(cause)


def _cause(error: Any) -> Any:
    """pika wraps the cause in several errors of its own."""
    for inner in [*getattr(error, "exceptions", ()), getattr(error, "exception", None), *error.args]:
        if isinstance(inner, Exception):
            return _cause(inner)
    return error
