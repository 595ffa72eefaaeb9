"""Runs the checks that `dead_hosts` asks for. Each has a thread, because resolving a name or connecting may block."""

from __future__ import annotations

import queue
import socket
import threading
from collections.abc import Callable

from rainband.nimbus.hosts.dead_hosts import PortCheck

CONNECT_S = 1.0


class PortChecker:
    """`wake` is called from another thread when a check has finished."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._finished: queue.SimpleQueue[tuple[PortCheck, bool]] = queue.SimpleQueue()

    def begin(self, check: PortCheck) -> None:
        threading.Thread(target=self._run, args=(check,), name="port check", daemon=True).start()

    def take_finished(self) -> list[tuple[PortCheck, bool]]:
        """Each check that has finished since the last call, and whether all its ports have refused."""
        return [self._finished.get() for _ in range(self._finished.qsize())]

    def close(self) -> None:
        """Checks that are still in flight wake nobody."""
        self._wake = lambda: None

    def _run(self, check: PortCheck) -> None:
        self._finished.put((check, all(refuses(check.host, port) for port in check.ports)))
        self._wake()


def refuses(host: str, port: int) -> bool:
    """Whether the host answers that nothing listens on this port."""
    try:
        socket.create_connection((host.strip("[]"), port), CONNECT_S).close()
    except (OSError, UnicodeError) as error:
        return isinstance(error, ConnectionRefusedError)
    return False
