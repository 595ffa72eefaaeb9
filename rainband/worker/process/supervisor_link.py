"""A worker's connection to its supervisor. It reads the address from the control file, and follows a new supervisor."""

from __future__ import annotations

from pathlib import Path

from rainband.errors import UsageError
from rainband.messaging.links.network import ZmqNetwork
from rainband.runtime.host.control import ControlLink
from rainband.runtime.host.directories import CONTROL, read_control
from rainband.runtime.host.messages import FromWorker, Hello, ToWorker

LINGER_MS = 500


class SupervisorLink:
    """Never blocks and never raises: without a supervisor, `send` returns False and `receive` an empty list.

    Each new connection begins with `hello`.
    """

    def __init__(self, topologies: Path, hello: Hello) -> None:
        self._topologies = topologies
        self._hello = hello
        self._greeted = False
        self._link: ControlLink | None = None
        self._network: ZmqNetwork | None = None
        self._seen = 0
        self.renew()

    def watched_by(self, network: ZmqNetwork) -> None:
        """Let `network.wait` return when a message from the supervisor arrives."""
        self._network = network
        if self._link is not None:
            network.watch(self._link.socket)

    def renew(self) -> None:
        """Connect to another supervisor if it has written its address."""
        try:
            written = (self._topologies / CONTROL).stat().st_mtime_ns
        except OSError:
            return
        found = read_control(self._topologies) if written != self._seen else None
        if found is None:
            return
        self._seen = written
        self._drop(0)
        address, token = found
        try:
            self._link = ControlLink(address, token, self._hello.port)
        except UsageError:
            return
        if self._network is not None:
            self._network.watch(self._link.socket)

    @property
    def found(self) -> bool:
        """Whether the address of a supervisor is known."""
        return self._link is not None

    @property
    def is_connected(self) -> bool:
        """Whether `send` would reach a supervisor now."""
        return self._link is not None and self._link.is_connected

    def wait_connected(self, timeout_s: float) -> None:
        """The only call that blocks."""
        if self._link is not None:
            self._link.wait_connected(timeout_s)

    def greet(self) -> None:
        """Say hello again. The supervisor answers with everything that the worker needs to know."""
        self._greeted = False
        self._say_hello()

    def send(self, message: FromWorker) -> bool:
        """Send a message. Returns False if there is no supervisor to receive it."""
        return self._say_hello() and self._link is not None and self._link.send(message)

    def receive(self) -> list[ToWorker]:
        self._say_hello()
        return [] if self._link is None else self._link.receive()

    def close(self) -> None:
        """Wait briefly until all messages have been sent, then close the connection."""
        self._drop(LINGER_MS)

    def _say_hello(self) -> bool:
        if not self._greeted and self._link is not None:
            self._greeted = self._link.send(self._hello)
        return self._greeted

    def _drop(self, linger_ms: int) -> None:
        self._greeted = False
        if self._link is not None:
            if self._network is not None:
                self._network.unwatch(self._link.socket)
            self._link.socket.close(linger_ms)
            self._link.close()
            self._link = None
