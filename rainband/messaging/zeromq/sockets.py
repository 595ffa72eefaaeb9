"""Creates all ZeroMQ sockets of rainband. Their queues are bounded, they do not linger, and dead connections are
noticed within seconds.
"""

from __future__ import annotations

import errno
import ipaddress
import math
import os
import socket as posix
from collections.abc import Iterator, Sequence
from contextlib import suppress

import zmq

from rainband.errors import NotAllowed, Refused, UsageError
from rainband.messaging.keys import Keys

Context = zmq.Context[zmq.Socket[bytes]]
Socket = zmq.Socket[bytes]
HEARTBEAT_MS = 1000
HEARTBEAT_TIMEOUT_MS = 5000
HANDSHAKE_MS = 3000
CONNECT_MS = 2000
RECONNECT_MS = 50
RECONNECT_MS_MAX = 500
BACKLOG = 512
POLL_LIMIT = 256
ENCRYPTION_BYTES = 33  # added by CURVE to each part of a message: 16 for its name and nonce, a flag, 16 for the MAC
LIBZMQ_MIN = (4, 3, 5)


def new_context() -> Context:
    """The ZeroMQ context for creating sockets. Raises Refused like `libzmq`."""
    libzmq()
    return zmq.Context(io_threads=1)


def libzmq(version: tuple[int, ...] = zmq.zmq_version_info()) -> str:
    """The version of libzmq as text. Raises Refused below LIBZMQ_MIN: older ones are vulnerable (CVE-2021-20235)."""
    needed, found = (".".join(map(str, numbers)) for numbers in (LIBZMQ_MIN, version))
    if version < LIBZMQ_MIN:
        raise Refused(f"libzmq {found} is too old; rainband needs {needed}", "Run: pip install --upgrade pyzmq")
    return found


def is_loopback(host: str) -> bool:
    """Whether only processes on this machine can reach `host`. The only name that counts as loopback is localhost."""
    try:
        return ipaddress.ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return host == "localhost"


def find_loopback_problem(setting: str, host: str) -> tuple[str, str] | None:
    """Return a warning and its fix if `host` is a name for which `bind` would choose a loopback address.

    Debian and Ubuntu list a machine's own name as 127.0.1.1.
    """
    with suppress(OSError, UnicodeError):
        if not is_loopback(host) and is_loopback(ip := resolve_own_host(host)):
            warning = f"{setting} is {host}, which resolves to {ip} here, so other machines cannot connect"
            return warning, f"Set {setting} to this machine's IP address, or correct /etc/hosts"
    return None


def resolve_own_host(host: str) -> str:
    """Return the IP address on which to listen for `host`. Raises gaierror."""
    return str(posix.getaddrinfo(host.strip("[]"), None, type=posix.SOCK_STREAM)[0][4][0])


def check_exposure(host: str, keys: Keys) -> None:
    """Raises NotAllowed if other machines can reach `host`, and the key is only for this machine."""
    if keys.is_local and not is_loopback(host):
        fix = "Run: rainband keygen DIRECTORY, and start every process with keys.dir set to it"
        raise NotAllowed(f"other machines can reach {host}, but the default key works only on loopback", fix)


def split_address(address: str) -> tuple[str, int]:
    """The host and port of `host:port` or `[ipv6]:port`. Raises UsageError."""
    host, _, port = address.rpartition(":")
    if not host or len(port) > 5 or not (port.isascii() and port.isdigit()) or not 0 < int(port) < 65536:
        raise UsageError(f"{address!r} is not an address", "Use host:port, for example 127.0.0.1:6627")
    return host.strip("[]"), int(port)


def endpoint(host: str, port: int | str) -> str:
    """The ZeroMQ endpoint of a TCP address."""
    return f"tcp://[{host}]:{port}" if ":" in host else f"tcp://{host}:{port}"


def split_endpoint(target: str) -> tuple[str, int]:
    """The host and port of a TCP endpoint."""
    return split_address(target.removeprefix("tcp://"))


def make_socket(context: Context, kind: int, *, server: bool, high_water: int, bytes_max: int) -> Socket:
    """A socket with limits: at most `high_water` messages in each direction, and none above `bytes_max` coming in."""
    socket = context.socket(kind)
    socket.linger = 0
    socket.setsockopt(zmq.SNDHWM, high_water)
    socket.setsockopt(zmq.RCVHWM, high_water)
    socket.setsockopt(zmq.MAXMSGSIZE, bytes_max)
    socket.setsockopt(zmq.IPV6, 1)
    socket.setsockopt(zmq.HEARTBEAT_IVL, HEARTBEAT_MS)
    socket.setsockopt(zmq.HEARTBEAT_TIMEOUT, HEARTBEAT_TIMEOUT_MS)
    socket.setsockopt(zmq.HANDSHAKE_IVL, HANDSHAKE_MS)
    if server:
        socket.setsockopt(zmq.BACKLOG, BACKLOG)
    else:
        # Queue only for open connections. Otherwise frames would pile up for a process that may never return.
        socket.setsockopt(zmq.IMMEDIATE, 1)
        socket.setsockopt(zmq.CONNECT_TIMEOUT, CONNECT_MS)
        socket.setsockopt(zmq.RECONNECT_IVL, RECONNECT_MS)
        socket.setsockopt(zmq.RECONNECT_IVL_MAX, RECONNECT_MS_MAX)
    return socket


def make_keyed_socket(
    context: Context, kind: int, keys: Keys, *, server: bool, high_water: int, bytes_max: int
) -> Socket:
    """A socket as of `make_socket` that connects only with peers that have `keys`."""
    # libzmq measures a message before decrypting it, and closes the connection if it is too large.
    socket = make_socket(context, kind, server=server, high_water=high_water, bytes_max=bytes_max + ENCRYPTION_BYTES)
    if server:
        keys.protect(socket)
    else:
        keys.introduce(socket)
    return socket


def bind(socket: Socket, host: str, port: int) -> int:
    """Bind to `host:port` (0: any free port) and return the port. Closes the socket on Refused or UsageError."""
    try:
        socket.bind(endpoint(resolve_own_host(host), port or "*"))
    except posix.gaierror:
        socket.close()
        raise UsageError(f"{host!r} is not an address of this machine", "Use a local address, e.g. 127.0.0.1") from None
    except zmq.ZMQError as error:
        socket.close()
        raise cannot_listen(host, port, error.errno or 0) from None
    name = socket.getsockopt(zmq.LAST_ENDPOINT)
    assert isinstance(name, bytes)
    return int(name.rstrip(b"\0").rpartition(b":")[2])


def cannot_listen(host: str, port: int, number: int) -> Refused:
    """The error for failing to listen on `host:port`. `number` is the errno of the system or of ZeroMQ."""
    if number == errno.EADDRINUSE:
        fix = "Stop the process listening there, or choose another port"
        return Refused(f"port {port} on {host} is in use", fix)
    if number in (errno.EACCES, errno.EPERM):
        fix = "Choose a port of 1024 or more, or give this user CAP_NET_BIND_SERVICE"
        return Refused(f"no permission to listen on port {port} of {host}", fix)
    if number < 0:  # of getaddrinfo
        return Refused(f"{host!r} is not an address of this machine", "Use a local address, e.g. 127.0.0.1")
    return Refused(f"cannot listen on {host}:{port}: {zmq.strerror(number)}", "Choose another address")


def poll_ms(timeout_s: float) -> int:
    """A timeout for a poller in milliseconds, rounded up. Infinite and very long waits become one minute."""
    return 0 if timeout_s <= 0 else min(60_000, math.ceil(min(timeout_s, 60.0) * 1000))


class WakeUp:
    """Ends a poll from another thread. Any thread may call `ring`. The thread that polls `descriptor` calls `clear`."""

    def __init__(self) -> None:
        self.descriptor, self._write = os.pipe()
        os.set_blocking(self.descriptor, False)
        os.set_blocking(self._write, False)

    def ring(self) -> None:
        # If the pipe is full, it was rung already. If it is closed, no thread polls it any more.
        with suppress(BlockingIOError, OSError):
            os.write(self._write, b"!")

    def clear(self) -> None:
        with suppress(BlockingIOError):
            while len(os.read(self.descriptor, 4096)) == 4096:
                pass

    def close(self) -> None:
        os.close(self.descriptor)
        os.close(self._write)


def receive_all(socket: Socket) -> Iterator[list[bytes]]:
    """The messages that have arrived, at most POLL_LIMIT, without waiting."""
    for _ in range(POLL_LIMIT):
        try:
            parts = socket.recv_multipart(zmq.NOBLOCK)
        except zmq.Again:
            return
        yield parts


def poll_and_receive(
    socket: Socket, bell: WakeUp, timeout_s: float, also: Sequence[Socket | int]
) -> Iterator[list[bytes]]:
    """Wait up to `timeout_s` for a message, for `also`, or for `bell`. Then return the result of `receive_all`."""
    poller = zmq.Poller()
    poller.register(socket, zmq.POLLIN)
    poller.register(bell.descriptor, zmq.POLLIN)
    for item in also:
        poller.register(item, zmq.POLLIN)
    if bell.descriptor in dict(poller.poll(poll_ms(timeout_s))):
        bell.clear()
    return receive_all(socket)
