"""The sockets with which a process connects to others, over IPv4 or IPv6.

libzmq resolves a name at every reconnect, but tries only one address: with the option IPV6, the IPv6 address if there
is one. So while a name is not reached, a *rival* socket tries the other family, and the first to connect is kept.
One socket with both connections would alternate between them, and reorder messages.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache

import zmq

from rainband.messaging.sockets import Socket, endpoint, split_address


@lru_cache(maxsize=1024)
def has_host_name(address: str) -> bool:
    host, _ = split_address(address)
    with suppress(ValueError):
        ipaddress.ip_address(host)
        return False
    return True


class OutgoingSockets:
    """One socket for each `host:port`, and the rivals of those that are not connected."""

    def __init__(self, make_socket: Callable[[], Socket]) -> None:
        self._make_socket = make_socket
        self.sockets: dict[str, Socket] = {}
        self.rivals: dict[str, Socket] = {}

    def connect(self, address: str) -> Socket:
        """Connect in the background. Raises UsageError or ZMQError."""
        self.sockets[address] = self._open(address, ipv6=True)
        return self.sockets[address]

    def start_race(self, address: str) -> None:
        """Try the other family too, if the address has a host name."""
        if address not in self.rivals and has_host_name(address):
            with suppress(zmq.ZMQError):  # no file descriptor is free, and the caller will ask again
                self.rivals[address] = self._open(address, ipv6=not self.sockets[address].getsockopt(zmq.IPV6))

    def settle_race(self, address: str) -> bool:
        """Keep the socket that has connected, if either has. Returns whether that has ended a race."""
        if address not in self.rivals:
            return False
        if not self.sockets[address].poll(0, zmq.POLLOUT):
            if not self.rivals[address].poll(0, zmq.POLLOUT):
                return False
            self.sockets[address], self.rivals[address] = self.rivals[address], self.sockets[address]
        self.end_race(address)
        return True

    def end_race(self, address: str) -> None:
        if address in self.rivals:
            self.rivals.pop(address).close()

    def disconnect(self, address: str) -> None:
        self.end_race(address)
        self.sockets.pop(address).close()

    def close(self) -> None:
        for address in list(self.sockets):
            self.disconnect(address)

    def _open(self, address: str, *, ipv6: bool) -> Socket:
        target = endpoint(*split_address(address))
        socket = self._make_socket()
        try:
            socket.setsockopt(zmq.IPV6, ipv6)
            socket.connect(target)
        except zmq.ZMQError:
            socket.close()
            raise
        return socket
