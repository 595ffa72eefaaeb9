"""The sockets with which a process connects to others, over IPv4 or IPv6.

libzmq is given only IP addresses, because it would resolve a name on the I/O thread that all sockets share, and try
only one of the results. It reconnects to an IP address by itself. `follow` keeps that address in line with the name.

While a name with several addresses is not reached, *rival* sockets try the other ones, and the first to connect is
kept. One socket with several connections would alternate between them, and reorder messages.
"""

from __future__ import annotations

import errno
import ipaddress
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf

import zmq

from rainband.core.clock import SystemClock
from rainband.messaging.zeromq.resolver import HostName, get_resolver
from rainband.messaging.zeromq.sockets import Socket, endpoint, split_address, split_endpoint

HOST_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")
RETRY_S = 0.5  # between the lookups of a name that is not reached
REFRESH_S = 10.0  # and of one that is, because its old address may now belong to another host
IDLE_S = 10.0  # after so long without `follow`, libzmq may have reconnected to an address that the name has left
CONFIRM_S = 0.25  # how long such a connection then waits for a lookup to confirm it


def is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def is_ready(socket: Socket) -> bool:
    """Whether `socket` is connected, and has room for a message."""
    return bool(socket.poll(0, zmq.POLLOUT))


@dataclass(slots=True)
class NamedPeer:
    """A peer whose address has a host name."""

    host: HostName
    port: int
    ip: str = ""  # to which its socket connects, if any
    rivals: dict[str, Socket] = field(default_factory=dict)  # by IP address
    followed_at: float = inf
    resumed_at: float = -inf  # when it was last followed after being idle

    def awaits_confirmation(self, now: float) -> bool:
        """Whether it was idle until just now, and no lookup has confirmed its address since."""
        return now - self.resumed_at < CONFIRM_S and (self.host.is_pending or self.ip not in self.host.addresses)


class OutgoingSockets:
    """One socket for each `host:port`. No method waits. `follow` may replace a socket, so do not keep one.

    A socket that accepts nothing may only be full. It keeps its queue for `patience_s`, unless its name has moved.
    """

    def __init__(self, make_socket: Callable[[], Socket], patience_s: float = 0.0) -> None:
        self._make_socket = make_socket
        self._patience_s = patience_s
        self._clock = SystemClock()
        self._resolver = get_resolver()
        self.sockets: dict[str, Socket] = {}
        self.named: dict[str, NamedPeer] = {}
        self.blocked_since: dict[str, float] = {}  # of named peers. A sender removes the entry when it gets through

    def connect(self, address: str) -> Socket:
        """Connect in the background. For a host name, that begins with `follow`. Raises UsageError or ZMQError."""
        target = endpoint(*split_address(address))
        host, port = split_endpoint(target)
        if is_ip_address(host):
            self.sockets[address] = self._open(target)
        elif HOST_NAME.fullmatch(host):
            self.sockets[address] = self._make_socket()
            self.named[address] = NamedPeer(self._resolver.find(host), port)
        else:
            raise zmq.ZMQError(errno.EINVAL)
        return self.sockets[address]

    def follow(self, address: str) -> bool:
        """Return whether the socket of `address` is ready, after moving it to where its host name now leads.

        An open connection is given up only for another one, and only if the name no longer has its address.
        """
        peer = self.named.get(address)
        if peer is None:
            return is_ready(self.sockets[address])
        now = self._clock.now()
        if now - peer.followed_at >= IDLE_S:
            peer.resumed_at = now
        peer.followed_at = now
        with suppress(zmq.ZMQError):  # no file descriptor is free, and the caller will ask again
            self._follow(address, peer, now)
        return is_ready(self.sockets[address]) and not peer.awaits_confirmation(now)

    def _follow(self, address: str, peer: NamedPeer, now: float) -> None:
        is_reached = is_ready(self.sockets[address])
        self._resolver.refresh(peer.host, REFRESH_S if is_reached else RETRY_S)
        ips = peer.host.addresses
        is_listed = peer.ip in ips
        if is_reached:
            self.blocked_since.pop(address, None)
            self._race(address, peer, () if is_listed else ips)
        elif ips and not is_listed:
            self._replace(address, peer, ips[0], self._open(endpoint(ips[0], peer.port)))
            self._race(address, peer, ips)
        elif now - self.blocked_since.setdefault(address, now) >= self._patience_s:
            if peer.ip and not ips:  # the name is gone, and its address may be given to another host
                self._replace(address, peer, "", self._make_socket())
            self._race(address, peer, ips)

    def _race(self, address: str, peer: NamedPeer, ips: Sequence[str]) -> None:
        """Keep a rival for each of `ips` that the socket does not try, until one of them has connected."""
        others = [ip for ip in ips if ip != peer.ip]
        for ip in peer.rivals.keys() - others:
            peer.rivals.pop(ip).close()
        for ip in others:
            if ip not in peer.rivals:
                peer.rivals[ip] = self._open(endpoint(ip, peer.port))
            if is_ready(peer.rivals[ip]):
                self._replace(address, peer, ip, peer.rivals.pop(ip))
                del self.blocked_since[address]
                return

    def _replace(self, address: str, peer: NamedPeer, ip: str, socket: Socket) -> None:
        self._close_sockets(address)
        self.sockets[address] = socket
        peer.ip = ip
        self.blocked_since[address] = -inf  # a new socket has no queue to lose

    def list_sockets(self, address: str) -> list[Socket]:
        """Return the socket of `address` and its rivals, any of which may be the first to connect."""
        peer = self.named.get(address)
        return [self.sockets[address], *(peer.rivals.values() if peer else ())]

    def list_targets(self, address: str) -> list[tuple[str, int]]:
        """Return the IP addresses and ports that `address` is known to stand for."""
        if peer := self.named.get(address):
            return [(ip, peer.port) for ip in peer.host.addresses]
        host, port = split_address(address)
        return [(host, port)] if is_ip_address(host) else []

    def reconnect(self, address: str) -> None:
        """Start again with a new socket, and with what is known of the name. Raises ZMQError."""
        if peer := self.named.get(address):
            self._replace(address, peer, "", self._make_socket())
        else:
            self.disconnect(address)
            self.connect(address)

    def disconnect(self, address: str) -> None:
        self._close_sockets(address)
        del self.sockets[address]
        self.named.pop(address, None)
        self.blocked_since.pop(address, None)

    def close(self) -> None:
        for address in list(self.sockets):
            self.disconnect(address)

    def _close_sockets(self, address: str) -> None:
        for socket in self.list_sockets(address):
            socket.close()
        if peer := self.named.get(address):
            peer.rivals.clear()

    def _open(self, target: str) -> Socket:
        socket = self._make_socket()
        try:
            socket.connect(target)
        except zmq.ZMQError:
            socket.close()
            raise
        return socket
