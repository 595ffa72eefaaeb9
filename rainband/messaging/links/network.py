"""Sends frames over ZeroMQ between processes, or in memory within one. Frames may be lost, but not forged.

A process binds one PULL socket to its slot's port, and connects one PUSH socket to each peer. While a connection is
down, its socket accepts nothing, so `send` returns False instead of queueing frames that may never arrive. When a
connection breaks, the links send the lost frames again. Networks do not read the content of frames.

With a local key, frames go through Unix sockets instead: see `messaging/zeromq/local_sockets.py`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence, Set
from functools import cache, partial
from typing import Any, Protocol

import zmq

from rainband.errors import NotAllowed, Refused, UsageError
from rainband.messaging.keys import Keys
from rainband.messaging.links.frames import FRAME_BYTES_MAX, Buffer
from rainband.messaging.zeromq.authenticator import LOCAL_DOMAIN, KeyAuthenticator
from rainband.messaging.zeromq.local_sockets import LocalSockets
from rainband.messaging.zeromq.outgoing import OutgoingSockets
from rainband.messaging.zeromq.sockets import (
    Socket,
    WakeUp,
    bind,
    check_exposure,
    make_keyed_socket,
    make_socket,
    new_context,
    poll_ms,
    split_address,
    split_endpoint,
)

FRAMES_QUEUED_MAX = 1024
RECEIVE_LIMIT = 256
UNWANTED_LOOKS = 10
RACE_AFTER_S = 5.0  # until then, a socket that accepts no frames may only be full, and a new one would lose its queue
LARGE_FRAME_BYTES = 128 << 10
REUSED_BYTES = 31 << 20  # glibc adapts to blocks of up to 32 MiB


@cache
def reuse_large_blocks() -> None:
    """Make malloc keep freed memory for the next large value, because fresh pages cost more than all its copies.

    Freeing one large block raises glibc's dynamic mmap and trim thresholds: see mallopt(3). No page of it is touched.
    """
    bytes(REUSED_BYTES)


class Network(Protocol):
    """The network as a worker sees it. Only `wake` may be called from other threads."""

    def send(self, address: str, frame: bytes) -> bool:
        """Send a frame to `host:port`. Returns False if it cannot be taken now. Then offer it again later."""

    def receive(self, limit: int = RECEIVE_LIMIT) -> Sequence[Buffer]:
        """Up to `limit` frames that have arrived. Never waits."""

    def wait(self, timeout_s: float) -> None:
        """Return when a frame may have arrived, a watched descriptor is ready, `wake` is called or the time is over."""

    def wake(self) -> None:
        """End the current `wait`, or the next one. Thread-safe."""

    def close(self) -> None:
        """Close all sockets. Frames in transit may be lost."""


class ZmqNetwork:
    """Frames over ZeroMQ. `wait` also ends when a socket or file descriptor given to `watch` becomes readable."""

    def __init__(self, host: str, port: int, keys: Keys) -> None:
        """Listen on `host:port` (0: any free port). Raises NotAllowed if other machines can reach the address and the
        key is local, and Refused if the port is in use or no file descriptor is free.
        """
        check_exposure(host, keys)
        self.keys = keys
        self._local = LocalSockets(keys) if keys.is_local else None
        self._prepare(host, port)
        try:
            self.port = bind(self._pull, host, port)
            self.address = f"{host}:{self.port}"
            self.ip = split_endpoint(self._pull.getsockopt_string(zmq.LAST_ENDPOINT))[0].partition("%")[0]
            if self._local is not None:
                # libzmq gives each listener a copy of the options, so the port keeps asking for the key.
                self._pull.curve_server = False
                self._pull.zap_domain = LOCAL_DOMAIN
                self._local.listen(self._pull, self.address)
        except Exception:
            self._pull.close()
            self._bell.close()
            self._end_context()
            raise
        self._outgoing = OutgoingSockets(partial(self._make, zmq.PUSH, server=False), RACE_AFTER_S)
        self._out = self._outgoing.sockets
        self._blocked_since = self._outgoing.blocked_since
        self._was_large = False  # the last frame that arrived
        self._unwanted: dict[str, int] = {}
        self.watched_is_ready = True  # at the end of the last `wait`
        self._poller = zmq.Poller()
        self._poller.register(self._pull, zmq.POLLIN)
        self._poller.register(self._bell.descriptor, zmq.POLLIN)

    def _prepare(self, host: str, port: int) -> None:
        """Open everything that needs a file descriptor, or nothing. The authenticator comes last, because its thread
        holds a socket.
        """
        try:
            with contextlib.ExitStack() as undo:
                self._context = new_context()
                undo.callback(self._context.term)
                self._bell = WakeUp()
                undo.callback(self._bell.close)
                self._pull = undo.enter_context(self._make(zmq.PULL, server=True))
                self._gate = KeyAuthenticator(self._context, self.keys)
                undo.pop_all()
        except (zmq.ZMQError, OSError) as error:
            fix = "Raise this user's open file limit: ulimit -n"
            raise Refused(f"cannot listen on {host}:{port}: {error.strerror}", fix) from None

    def _make(self, kind: int, *, server: bool) -> Socket:
        return make_keyed_socket(
            self._context, kind, self.keys, server=server, high_water=FRAMES_QUEUED_MAX, bytes_max=FRAME_BYTES_MAX
        )

    def watch(self, item: Socket | int) -> None:
        """Let `wait` end when `item` becomes readable. Call `unwatch` before closing it."""
        self._poller.register(item, zmq.POLLIN)

    def unwatch(self, item: Socket | int) -> None:
        if item in self._poller:
            self._poller.unregister(item)

    def send(self, address: str, frame: bytes) -> bool:
        socket = self._out.get(address)
        if socket is None:
            socket = self._connect(address)
            if socket is None:
                return False
        if len(frame) > LARGE_FRAME_BYTES:
            reuse_large_blocks()
        try:
            socket.send(frame, zmq.NOBLOCK)
        except zmq.Again:
            return address in self._outgoing.named and self._outgoing.follow(address) and self.send(address, frame)
        if address in self._blocked_since:
            del self._blocked_since[address]
        return True

    def _connect(self, address: str) -> Socket | None:
        """A new socket to `address`. Returns None if the address is invalid, because peers choose their own address and
        must not be able to stop this process. Also returns None if no file descriptor is free.
        """
        try:
            if self._local is None:
                return self._outgoing.connect(address)
            split_address(address)
            socket = make_socket(
                self._context, zmq.PUSH, server=False, high_water=FRAMES_QUEUED_MAX, bytes_max=FRAME_BYTES_MAX
            )
            self._out[address] = socket
            socket.connect(self._local.find_endpoint(address))
            return socket
        except (zmq.ZMQError, UsageError):
            return None

    def receive(self, limit: int = RECEIVE_LIMIT) -> list[Buffer]:
        found: list[Buffer] = []
        receive: Any = self._pull.recv
        asked = [(self._pull, zmq.POLLIN)]
        try:
            # Most passes find nothing, and raising Again takes three times as long as asking.
            while len(found) < limit and zmq.zmq_poll(asked, 0):
                # Only for a large frame is a view cheaper than a copy, and such frames come in runs.
                frame = memoryview(receive(zmq.NOBLOCK, copy=False)) if self._was_large else receive(zmq.NOBLOCK)
                self._was_large = len(frame) > LARGE_FRAME_BYTES
                if self._was_large:
                    reuse_large_blocks()
                found.append(frame)
        except zmq.Again:
            pass
        return found

    def wait(self, timeout_s: float, descriptors: Sequence[int] = ()) -> None:
        """This one wait also ends when one of `descriptors` becomes readable."""
        self.watched_is_ready = False
        awaited = self._poller.sockets + [(descriptor, zmq.POLLIN) for descriptor in descriptors]
        for item, _ in zmq.zmq_poll(awaited, poll_ms(timeout_s)):
            if item == self._bell.descriptor:
                self._bell.clear()
            elif item is not self._pull and item not in descriptors:
                self.watched_is_ready = True

    def wake(self) -> None:
        self._bell.ring()

    def close_unused(self, wanted: Set[str]) -> None:
        """Close connections that were not in `wanted` in the last UNWANTED_LOOKS calls. Call this every second.

        libzmq frees the pipes of broken connections only when their socket is used again. Without that, each process
        that was ever at an unused address would cost 14 KiB. So this also touches every remaining socket.
        """
        self._unwanted = {address: self._unwanted.get(address, 0) + 1 for address in self._out.keys() - wanted}
        for address, looks in self._unwanted.items():
            if looks >= UNWANTED_LOOKS:
                self._outgoing.disconnect(address)
        for address in self._outgoing.named:
            self._outgoing.follow(address)
        for socket in self._out.values():
            socket.getsockopt(zmq.EVENTS)
        if self._local is not None:
            self._restore_socket(self._local)

    def _restore_socket(self, local: LocalSockets) -> None:
        """Listen again if a cleanup of temporary files has deleted the Unix socket."""
        if not local.has_socket(self.address):
            with contextlib.suppress(NotAllowed, Refused):  # then peers report that this process does not answer
                local.listen(self._pull, self.address)

    @property
    def refused(self) -> int:
        """How many connections were refused because they lacked the right key."""
        return self._gate.refused

    def close(self) -> None:
        if self._context.closed:
            return
        self._outgoing.close()
        if self._local is not None:
            self._local.remove(self.address)
        self._pull.close()
        self._bell.close()
        self._end_context()

    def _end_context(self) -> None:
        self._gate.close()
        self._context.term()
