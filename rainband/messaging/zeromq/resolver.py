"""Resolves host names on background threads, so that no caller and no connection waits for a name server.

A process has a fixed number of these threads at most, and none while there is nothing to look up. Names whose last
lookup was slow have threads of their own, so the names of dead hosts do not delay those of the others.
"""

from __future__ import annotations

import os
import socket
import threading
from collections import deque
from collections.abc import Callable
from functools import cache
from math import inf
from weakref import WeakValueDictionary

from rainband.core.clock import Clock, SystemClock

THREADS_MAX = 8
SLOW_THREADS_MAX = 4
SLOW_S = 0.5
NO_SUCH_NAME = (socket.EAI_NONAME, socket.EAI_NODATA)


def look_up(name: str) -> tuple[str, ...] | None:
    """Return the IP addresses of `name`, which are none if it does not exist, or None if no name server knows."""
    try:
        entries = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except UnicodeError:  # an empty or overlong label
        return ()
    except OSError as error:
        return () if error.errno in NO_SUCH_NAME else None
    addresses = []
    for *_, (ip, _port, *ipv6_fields) in entries:
        scope = ipv6_fields[-1] if ipv6_fields else 0
        addresses.append(f"{ip}%{scope}" if scope else str(ip))
    return tuple(dict.fromkeys(addresses))


class LookupThreads:
    """Runs lookups on up to `limit` threads. Unlike those of a ThreadPoolExecutor, they never delay the exit."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._running = 0
        self._queue: deque[Callable[[], None]] = deque()
        self._lock = threading.Lock()

    def submit(self, lookup: Callable[[], None]) -> None:
        with self._lock:
            self._queue.append(lookup)
            if self._running == self._limit:
                return
            self._running += 1
        try:
            threading.Thread(target=self._work, name="rainband-resolver", daemon=True).start()
        except RuntimeError:  # Python 3.12 starts no thread for an `atexit` handler
            self._work()

    def _work(self) -> None:
        while True:
            with self._lock:
                if not self._queue:
                    self._running -= 1
                    return
                lookup = self._queue.popleft()
            lookup()


class HostName:
    """A name and the last answer for it. The `addresses` are kept while the name servers are down."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.addresses: tuple[str, ...] = ()
        self.looked_up_at = -inf
        self.is_slow = False
        self.is_pending = False

    @property
    def is_new(self) -> bool:
        """Whether its first lookup has not ended yet."""
        return self.looked_up_at == -inf


class Resolver:
    """The names that this process uses. Thread-safe, and no method waits for a lookup."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._names: WeakValueDictionary[str, HostName] = WeakValueDictionary()
        self._threads = LookupThreads(THREADS_MAX)
        self._slow_threads = LookupThreads(SLOW_THREADS_MAX)
        self._lock = threading.Lock()

    def find(self, name: str) -> HostName:
        """Return the entry that all users of `name` share. It is forgotten when the last one drops it."""
        with self._lock:
            return self._names.setdefault(name, HostName(name))

    def refresh(self, host: HostName, age_s_max: float) -> None:
        """Start a lookup, unless one is pending, or the last one ended less than `age_s_max` ago."""
        with self._lock:
            if host.is_pending or self._clock.now() - host.looked_up_at < age_s_max:
                return
            host.is_pending = True
        threads = self._slow_threads if host.is_slow else self._threads
        threads.submit(lambda: self._update(host))

    def _update(self, host: HostName) -> None:
        started_at = self._clock.now()
        addresses = look_up(host.name)
        with self._lock:
            if addresses is not None:
                host.addresses = addresses
            host.looked_up_at = self._clock.now()
            host.is_slow = host.looked_up_at - started_at > SLOW_S
            host.is_pending = False


def get_resolver() -> Resolver:
    """Return the resolver of this process. A forked child has its own, because it lacks its parent's threads."""
    return _make_resolver(os.getpid())


@cache
def _make_resolver(pid: int) -> Resolver:
    return Resolver(SystemClock())
