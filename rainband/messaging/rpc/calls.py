"""Typed requests to Nimbus and their answers. Requests and responses are the tagged records of
rainband.records.requests.

Each Nimbus has a ROUTER socket, and each client has a DEALER socket per Nimbus. A message has two parts: a number of 8
bytes (chosen by the client and repeated in the answer, or 0 for pushed messages) and a msgpack record. A request is
sent once, to one connected Nimbus. It is never repeated automatically, because executing it twice may not be safe.
"""

from __future__ import annotations

import errno
import getpass
import os
import socket as posix
import struct
import threading
import weakref
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from contextvars import ContextVar
from functools import cache, partial
from typing import Any

import msgspec
import zmq

from rainband.build import VERSION
from rainband.core.clock import SystemClock
from rainband.core.durations import double_delay
from rainband.errors import ClusterUnavailable, NotAllowed, NotLeader, RainbandError, UsageError, WireError
from rainband.messaging.keys import Keys
from rainband.messaging.rpc.decoding import decode_message
from rainband.messaging.rpc.handshake import key_problem
from rainband.messaging.zeromq.authenticator import KeyAuthenticator
from rainband.messaging.zeromq.outgoing import OutgoingSockets
from rainband.messaging.zeromq.sockets import (
    POLL_LIMIT,
    Context,
    Socket,
    WakeUp,
    bind,
    check_exposure,
    endpoint,
    make_keyed_socket,
    new_context,
    poll_and_receive,
    poll_ms,
    split_address,
)
from rainband.records.copies import CopyRequest
from rainband.records.heartbeats import HeartbeatWanted
from rainband.records.record import Sender
from rainband.records.requests import Failure, Order, Request, Response

MESSAGE_BYTES_MAX = 16 * 1024 * 1024
MESSAGES_QUEUED_MAX = 1000
PUSHES_KEPT_MAX = 1000
TIMEOUT_S = 4.0
FOLLOW_S = 0.5
REST_S = 0.2
LOST_CHECK_S = 0.1
REFUSED_S = 3.0  # how long to wait if nothing listens, because a Nimbus that died may be restarting
FIRST_LOOKUP_S = 12.0  # the system waits 5 s for each name server that is down
FOLLOW_NAMES_S = 0.001  # the first wait between two looks at names that are not reached. It doubles up to LOST_CHECK_S
_NUMBER = struct.Struct("<Q")

_encode = msgspec.msgpack.Encoder().encode
_requests = msgspec.msgpack.Decoder(Request)
_responses = msgspec.msgpack.Decoder(Response)
_pushes = msgspec.msgpack.Decoder(HeartbeatWanted)

acting_for: ContextVar[str] = ContextVar("acting_for", default="")
"""For whom this process gives its orders, as the web page does for its callers."""


class RpcServer:
    """The server side, in Nimbus and on the copy port of a supervisor.

    It belongs to one thread, and others may only call `wake`.

    `dropped` counts messages without a valid number, which cannot be answered. `refused` counts requests that could not
    be decoded and got a Failure.
    """

    def __init__(self, host: str, port: int, keys: Keys, requests: Any = _requests) -> None:
        """Listen on `host:port` (0: any free port). Raises Refused if the port is in use, and NotAllowed if other
        machines can reach the address and the key is local.
        """
        check_exposure(host, keys)
        self._requests = requests
        self.dropped = 0
        self.refused = 0
        self.has_more = False  # the last poll may have left requests unread
        self._context = new_context()
        self._gate = KeyAuthenticator(self._context, keys)
        self._router = make_keyed_socket(
            self._context, zmq.ROUTER, keys, server=True, high_water=MESSAGES_QUEUED_MAX, bytes_max=MESSAGE_BYTES_MAX
        )
        self._router.setsockopt(zmq.ROUTER_MANDATORY, 1)
        try:
            self.port = bind(self._router, host, port)
        except Exception:
            self._end_context()
            raise
        self.address = f"{host}:{self.port}"
        self._bell = WakeUp()

    @property
    def ip(self) -> str:
        """The address that it listens on."""
        bound = self._router.getsockopt(zmq.LAST_ENDPOINT)
        assert isinstance(bound, bytes)
        return bound.decode().removeprefix("tcp://").rpartition(":")[0].strip("[]")

    def listen_on_loopback(self) -> None:
        """Accept connections to 127.0.0.1 too, unless that port is taken, or this server has it already."""
        with suppress(zmq.ZMQError):
            self._router.bind(endpoint("127.0.0.1", self.port))

    def poll(self, timeout_s: float) -> list[tuple[bytes, int, Request]]:
        """Requests as (peer, request id, request). Waits up to `timeout_s` for one, or for `wake`."""
        found: list[tuple[bytes, int, Request]] = []
        messages = 0
        for parts in poll_and_receive(self._router, self._bell, timeout_s, ()):
            self._read(parts, found)
            messages += 1
        self.has_more = messages >= POLL_LIMIT
        return found

    def _read(self, parts: list[bytes], found: list[tuple[bytes, int, Request]]) -> None:
        if len(parts) != 3 or len(parts[1]) != _NUMBER.size or parts[1] == bytes(_NUMBER.size):
            self.dropped += 1
            return
        peer, number, payload = parts
        request_id: int = _NUMBER.unpack(number)[0]
        request = decode_message(self._requests, payload)
        if request is None:
            self.refused += 1
            fix = "Use the same version of rainband on both sides"
            message = f"Nimbus runs rainband {VERSION}, which does not support this request"
            self.reply(peer, request_id, Failure("wire", message, fix))
        else:
            found.append((peer, request_id, request))

    def reply(self, peer: bytes, request_id: int, response: Response) -> bool:
        """Answer one request. Returns False if its client has left."""
        return self._send(peer, request_id, _encode(response))

    def push(self, peer: bytes, progress: HeartbeatWanted) -> bool:
        """Send a message that the client did not request. Returns False if it has left or does not read."""
        return self._send(peer, 0, _encode(progress))

    def _send(self, peer: bytes, request_id: int, payload: bytes) -> bool:
        try:
            self._router.send_multipart([peer, _NUMBER.pack(request_id), payload], zmq.NOBLOCK)
        except zmq.ZMQError:
            return False
        return True

    def wake(self) -> None:
        """End the current poll, or the next one. Thread-safe."""
        self._bell.ring()

    def close(self) -> None:
        if not self._context.closed:
            # Linger, so that the last answers still leave.
            self._router.close(linger=200)
            self._bell.close()
            self._end_context()

    def _end_context(self) -> None:
        self._gate.close()
        self._context.term()


class RpcClient:
    """The client side, for clients and supervisors, which connects to all Nimbuses. Thread-safe. It makes one call at a
    time. A forked child opens connections of its own.
    """

    def __init__(self, seeds: str | Iterable[str], timeout_s: float = TIMEOUT_S, *, keys: Keys) -> None:
        """`seeds` are addresses `host:port` of Nimbuses. Connects in the background. Raises UsageError without one."""
        self.seeds = (seeds,) if isinstance(seeds, str) else tuple(dict.fromkeys(seeds))
        if not self.seeds:
            raise UsageError("no Nimbus address is configured", "Set one with --nimbus HOST:PORT")
        for seed in self.seeds:
            split_address(seed)
        self.timeout_s = timeout_s
        self.keys = keys
        self.leader = self.seeds[0]
        self._clock = SystemClock()
        self._locks: dict[int, threading.RLock] = {}  # by process, because a fork may copy a lock while it is held
        self._open()

    def _open(self) -> None:
        self._context = new_context()
        self._pid = os.getpid()
        limits = {"high_water": MESSAGES_QUEUED_MAX, "bytes_max": MESSAGE_BYTES_MAX}
        make_dealer = partial(make_keyed_socket, self._context, zmq.DEALER, self.keys, server=False, **limits)
        self._outgoing = OutgoingSockets(make_dealer)
        self._out = self._outgoing.sockets
        # In a cycle of garbage, pyzmq would end the context before its sockets, and wait for them for ever.
        weakref.finalize(self, _close_all, self._context, self._outgoing).atexit = False
        self._pushes: deque[HeartbeatWanted] = deque(maxlen=PUSHES_KEPT_MAX)
        self._number = 0
        for seed in self.seeds:
            self._connect(seed)

    @property
    def _lock(self) -> threading.RLock:
        return self._locks.setdefault(os.getpid(), threading.RLock())

    def _reopen_after_fork(self) -> None:
        """In a child, libzmq fails each call on an inherited socket with EINTR, which pyzmq retries for ever."""
        if self._pid != os.getpid() and not self._context.closed:
            _close_all(self._context, self._outgoing)  # pyzmq leaves the parent's connections alone
            self._open()

    @property
    def sockets(self) -> list[Socket]:
        """The sockets to poll together with others, by the thread that calls. Read them again before each poll."""
        return list(self._out.values())

    def call_until(self, request: Request, until: float) -> Response:
        """As `call`, but raise ClusterUnavailable at the monotonic time `until`, even behind other threads' calls."""
        lock = self._lock
        if not lock.acquire(timeout=min(max(0.0, until - self._clock.now()), threading.TIMEOUT_MAX)):
            raise ClusterUnavailable("another thread's request to Nimbus has not ended in time")
        try:
            self._reopen_after_fork()
            if until < self._clock.now() + self.timeout_s and self._stays_unconnected(until):
                raise ClusterUnavailable(f"no Nimbus is responding at {', '.join(self.seeds)}")
            return self.call(request, min(self.timeout_s, max(0.0, until - self._clock.now())))
        finally:
            lock.release()

    def call(self, request: Request | CopyRequest, timeout_s: float | None = None) -> Response:
        """Send a request to the leader, and return its answer. Raises ClusterUnavailable if no answer arrives in time,
        NotAllowed if our keys are wrong, the error in a Failure, and WireError if the answer cannot be decoded.

        `timeout_s` (default: that of this client) limits the wait for the answer, and also the time to connect.
        """
        wait_s = self.timeout_s if timeout_s is None else timeout_s
        if isinstance(request, Order):
            request = msgspec.structs.replace(request, by=Sender(*_user_and_host(), acting_for.get()))
        payload = _encode(request)
        if len(payload) > MESSAGE_BYTES_MAX:
            raise UsageError(f"a request of {len(payload)} bytes is larger than {MESSAGE_BYTES_MAX}")
        with self._lock:
            self._reopen_after_fork()
            until = self._clock.now() + min(self.timeout_s, wait_s)
            for seed in self.seeds:
                if seed not in self._out:
                    self._connect(seed)
            address = self._reach(until)[0]
            asked: set[str] = set()
            while True:
                response = self._ask(address, payload, self._clock.now() + wait_s)
                refusal = error_of(response) if isinstance(response, Failure) else None
                if not isinstance(refusal, NotLeader):
                    self.leader = address
                    if refusal is not None:
                        raise refusal
                    return response
                assert isinstance(response, Failure)
                asked.add(address)
                following = self._next(address, response.leader, asked, until)
                if following is None:
                    fix = refusal.fix or "Wait until a leader is elected"
                    raise ClusterUnavailable(f"no Nimbus is the leader: {refusal.message}", fix)
                address = following

    def _next(self, address: str, leader: str, asked: set[str], until: float) -> str | None:
        """The address to try after `address` refused the request because it does not lead, or None after `until`.

        Its information about the leader may be outdated. So that leader gets only a little time to connect. Then the
        other Nimbuses are tried, and after a pause all of them again.
        """
        if leader not in ("", address) and leader not in asked:
            self._follow(leader)
            if self._poll([leader], min(FOLLOW_S, until - self._clock.now())):
                return leader
        others = self._poll([known for known in self._out if known not in asked], 0.0)
        if others:
            return others[0]
        asked.clear()
        if until - self._clock.now() < REST_S:
            return None
        threading.Event().wait(REST_S)
        return self._reach(until)[0]

    def tell(self, request: Request) -> None:
        """Send a request to the last known leader, and ignore its answer. Without a connection, the request is lost."""
        with self._lock, suppress(zmq.ZMQError):
            self._reopen_after_fork()
            self._number += 1
            if self.leader in self._out:
                self._out[self.leader].send_multipart([_NUMBER.pack(self._number), _encode(request)], zmq.NOBLOCK)

    def events(self, timeout_s: float = 0.0, bell: WakeUp | None = None) -> list[HeartbeatWanted]:
        """The messages pushed since the last call. Waits up to `timeout_s` for the first one, or until `bell` rings.

        Long-lived clients should call this regularly, because libzmq keeps 14 KiB for each broken connection to a
        Nimbus until the socket is used again.
        """
        with self._lock:
            self._reopen_after_fork()
            self._drain()
            if not self._pushes and timeout_s > 0:
                watched: list[Any] = [*self._out.values(), *([bell.descriptor] if bell is not None else [])]
                zmq.zmq_poll([(item, zmq.POLLIN) for item in watched], poll_ms(timeout_s))
                if bell is not None:
                    bell.clear()
                self._drain()
            found = list(self._pushes)
            self._pushes.clear()
            return found

    def close(self) -> None:
        with self._lock:
            _close_all(self._context, self._outgoing)

    # -- inside ---------------------------------------------------------------------------------------------

    def _connect(self, address: str) -> None:
        """Raises UsageError for an invalid address, and ClusterUnavailable if the system has no socket left."""
        try:
            self._outgoing.connect(address)
        except zmq.ZMQError as error:
            kind = UsageError if error.errno == errno.EINVAL else ClusterUnavailable
            raise kind(f"cannot connect to {address}: {error.strerror}") from None

    def _follow(self, leader: str) -> None:
        """Use `leader` from now on. If it is not one of the seeds, it replaces the previous leader that was not."""
        for address in [a for a in self._out if a not in self.seeds and a != leader]:
            self._outgoing.disconnect(address)
        if leader not in self._out:
            try:
                self._connect(leader)
            except UsageError as error:
                raise WireError(f"a Nimbus named a leader with an invalid address: {leader[:80]!r}") from error
        self.leader = leader

    def _poll(self, addresses: list[str], timeout_s: float) -> list[str]:
        """Those of `addresses` that are connected, the leader first. Waits until at least one is."""
        until = self._clock.now() + timeout_s
        step_s = FOLLOW_NAMES_S if self._outgoing.named else timeout_s
        while not (connected := self._list_connected(addresses)) and (left := until - self._clock.now()) > 0:
            sockets = [socket for address in addresses for socket in self._outgoing.list_sockets(address)]
            zmq.zmq_poll([(socket, zmq.POLLOUT) for socket in sockets], poll_ms(min(step_s, left)))
            if self._outgoing.named:
                # The poll ends at once if a connection awaits a lookup, and under gevent it never yields to one.
                threading.Event().wait(FOLLOW_NAMES_S)
            step_s = double_delay(step_s, LOST_CHECK_S)
        return connected

    def _list_connected(self, addresses: list[str]) -> list[str]:
        order = sorted(addresses, key=lambda address: address != self.leader)
        return [address for address in order if self._outgoing.follow(address)]

    def _ask(self, address: str, payload: bytes, until: float) -> Response:
        self._drain()
        self._number += 1
        socket = self._out[address]
        try:
            socket.send_multipart([_NUMBER.pack(self._number), payload], zmq.NOBLOCK)
        except zmq.Again:
            raise self._lost(address, "could not be sent the request") from None
        while True:
            left = until - self._clock.now()
            events = socket.poll(poll_ms(min(left, LOST_CHECK_S)), zmq.POLLIN) if left > 0 else 0
            for response in self._answers(socket):
                return response
            if left <= 0:
                raise self._lost(address, "did not respond in time")
            if not events and not socket.poll(0, zmq.POLLOUT):
                raise self._lost(address, "disconnected without responding")

    def _answers(self, socket: Socket) -> Iterator[Response]:
        """The answer to the current request, if it has arrived. Stores pushes, and drops answers to older requests."""
        for number, payload in self._received(socket):
            if number == self._number:
                response = decode_message(_responses, payload)
                if response is None:
                    fix = "Use the same version of rainband on both sides"
                    raise WireError(f"rainband {VERSION} here does not understand the response from Nimbus", fix)
                yield response
            elif number == 0:
                push = decode_message(_pushes, payload)
                if push is not None:
                    self._pushes.append(push)

    def _received(self, socket: Socket) -> Iterator[tuple[int, bytes]]:
        try:
            while True:
                parts = socket.recv_multipart(zmq.NOBLOCK)
                if len(parts) == 2 and len(parts[0]) == _NUMBER.size:
                    yield _NUMBER.unpack(parts[0])[0], parts[1]
        except zmq.Again:
            return

    def _drain(self) -> None:
        """Store pushed messages, and drop late answers."""
        self._number += 1
        for socket in self._out.values():
            for _ in self._answers(socket):
                pass

    def _reach(self, until: float) -> list[str]:
        """The connected Nimbuses. If there are none at `until`, or earlier if none listens, raises `_unreachable`."""
        began_at = self._clock.now()
        left = until - began_at
        patience_s = min(left, REFUSED_S)
        ready = self._poll(list(self._out), patience_s)
        if not ready and patience_s < left:
            ready = self._await_lookups(began_at, until)
            if not ready and self._find_listeners():
                ready = self._poll(list(self._out), max(FOLLOW_S, until - self._clock.now()))
        if not ready:
            raise self._unreachable()
        return ready

    def _stays_unconnected(self, until: float) -> bool:
        """Whether `until` passes without a connection. Then no time is left to find out why, as `_reach` would.

        If nothing listens, this does not wait that long.
        """
        if self._poll(list(self._out), min(until - self._clock.now(), REFUSED_S)):
            return False
        if self._clock.now() < until and not self._find_listeners():
            return False
        return not self._poll(list(self._out), until - self._clock.now())

    def _await_lookups(self, began_at: float, until: float) -> list[str]:
        """Wait until a Nimbus is connected or each name has had an answer since `began_at`. Returns the connected ones.

        Only the first lookup of a name may take longer than `until`.
        """
        hosts = [peer.host for peer in self._outgoing.named.values()]
        if any(host.is_new for host in hosts):
            until = max(until, began_at + FIRST_LOOKUP_S)
        while self._clock.now() < until and any(host.looked_up_at < began_at for host in hosts):
            if ready := self._poll(list(self._out), LOST_CHECK_S):
                return ready
        return []

    def _find_listeners(self) -> dict[str, tuple[str, int]]:
        """The seeds at which some process listens, each with its IP address and port."""
        listeners = {}
        for seed in self.seeds:
            if target := next(filter(_listens, self._outgoing.list_targets(seed)), None):
                listeners[seed] = target
        return listeners

    def _lost(self, address: str, what: str) -> ClusterUnavailable:
        """Give up this request and reconnect to `address`, so that a late answer is not taken for that to another
        request.

        The next request goes to the next seed. Otherwise a Nimbus that accepts connections but never answers would
        block this client forever.
        """
        if address in self.seeds:
            with suppress(zmq.ZMQError):
                self._outgoing.reconnect(address)
            at = self.seeds.index(address)
        else:
            self._outgoing.disconnect(address)
            at = len(self.seeds) - 1
        if self.leader == address:
            self.leader = self.seeds[(at + 1) % len(self.seeds)]
        return ClusterUnavailable(
            f"Nimbus at {address} {what}", "The request may have been executed: check with `rainband list`"
        )

    def _unreachable(self) -> ClusterUnavailable | NotAllowed:
        where = ", ".join(self.seeds)
        listening = self._find_listeners()
        for seed, target in listening.items():
            with suppress(zmq.ZMQError):
                shut_out = key_problem(self._context, seed, target, self.keys)
                if shut_out is not None:
                    return shut_out
        if listening:
            fix = "Check that the address points to Nimbus"
            return ClusterUnavailable(f"the process listening at {where} does not appear to be Nimbus", fix)
        message = f"no Nimbus is responding at {where}"
        if unresolved := [peer.host.name for peer in self._outgoing.named.values() if not peer.host.addresses]:
            message += f": no IP address was found for {', '.join(dict.fromkeys(unresolved))}"
            return ClusterUnavailable(message, "Check the name, the name server, and that Nimbus is running")
        return ClusterUnavailable(message, "Start one with `rainband nimbus` or `rainband up`")


@cache
def _user_and_host() -> tuple[str, str]:
    try:
        user = getpass.getuser()
    except (KeyError, OSError):  # users in containers often have no name
        user = f"uid {os.getuid()}"
    return user.encode(errors="replace").decode(), posix.gethostname()


def _close_all(context: Context, sockets: OutgoingSockets) -> None:
    if not context.closed:
        sockets.close()
        context.term()


def error_of(record: Failure) -> RainbandError:
    """The error in a Failure. If this version does not know its code, it is a RainbandError."""
    kind = _errors().get(record.code, RainbandError)
    here = f"; here it is {VERSION}" if kind is WireError else ""
    error = kind(record.message, f"{record.fix}{here}")
    if isinstance(error, NotLeader):
        error.leader = record.leader
    error.subcode = record.reason
    return error


def failure_of(error: RainbandError) -> Failure:
    """The Failure that reports `error` to the client."""
    leader = error.leader if isinstance(error, NotLeader) else ""
    return Failure(error.code, error.message, error.fix, leader, error.subcode)


def _errors() -> dict[str, type[RainbandError]]:
    found: dict[str, type[RainbandError]] = {}
    todo: list[type[RainbandError]] = [RainbandError]
    while todo:
        kind = todo.pop()
        found.setdefault(kind.code, kind)
        todo.extend(kind.__subclasses__())
    return found


def _listens(target: tuple[str, int]) -> bool:
    try:
        with posix.create_connection(target, timeout=0.2):
            return True
    except OSError:
        return False
