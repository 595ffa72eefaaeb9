"""The channel between a supervisor and the workers on its host: typed messages over loopback, a token per slot.

The supervisor gives each worker a token when it starts it, and accepts messages for that slot only with this token; all
others are dropped and counted. Either side may die and return: the worker then connects again and says Hello again.

Any user can listen on the port of a dead supervisor, to which its workers keep connecting. So a token also names the
port and the public key of its supervisor, and a worker talks only to the process that has the secret half.
"""

from __future__ import annotations

import hmac
import re
import struct
from collections.abc import Sequence

import msgspec
import zmq

from rainband.errors import UsageError
from rainband.messaging.rpc.decoding import decode_message
from rainband.messaging.zeromq.sockets import (
    ENCRYPTION_BYTES,
    Socket,
    WakeUp,
    bind,
    endpoint,
    make_socket,
    new_context,
    poll_and_receive,
    receive_all,
    split_address,
)
from rainband.runtime.host.messages import FromWorker, Hello, ToWorker

MESSAGE_BYTES_MAX = 16 * 1024 * 1024
ENCRYPTED_BYTES_MAX = MESSAGE_BYTES_MAX + ENCRYPTION_BYTES
MESSAGES_QUEUED_MAX = 1000
TOKEN_BYTES_MIN = 16
_TOKEN_WITH_KEY = re.compile(r".+@(?P<port>\d+)@(?P<key>[0-9a-f]{80})")
_PORT = struct.Struct("<H")
_encode = msgspec.msgpack.Encoder().encode
_from_worker = msgspec.msgpack.Decoder(FromWorker)
_to_worker = msgspec.msgpack.Decoder(ToWorker)


class ControlServer:
    """The supervisor's side. `dropped` counts messages with a wrong token, or that cannot be decoded."""

    def __init__(self) -> None:
        """Raises Refused if it gets no port. `address` is what workers connect to."""
        self.dropped = 0
        self._tokens: dict[int, bytes] = {}
        self._peers: dict[int, bytes] = {}
        self._context = new_context()
        self._router = make_socket(
            self._context, zmq.ROUTER, server=True, high_water=MESSAGES_QUEUED_MAX, bytes_max=ENCRYPTED_BYTES_MAX
        )
        self._router.setsockopt(zmq.ROUTER_MANDATORY, 1)
        self._router.curve_server = True
        self._public_key, self._router.curve_secretkey = zmq.curve_keypair()
        try:
            self.port = bind(self._router, "127.0.0.1", 0)
        except Exception:
            self._context.term()
            raise
        self.address = f"127.0.0.1:{self.port}"
        self._bell = WakeUp()

    def make_token(self, secret: str) -> str:
        """Return a token with which workers reach this server alone, and encrypt what they send."""
        return f"{secret}@{self.port}@{self._public_key.hex()}"

    def admit(self, port: int, token: str) -> None:
        """Accept the worker at slot `port` by `token`. An earlier token of the slot is no longer valid."""
        if len(token) < TOKEN_BYTES_MIN:
            raise UsageError(f"a control token of {len(token)} characters is too short", f"Use {TOKEN_BYTES_MIN}")
        if self._tokens.get(port) != token.encode():
            self._peers.pop(port, None)
        self._tokens[port] = token.encode()

    def poll(self, timeout_s: float, also: Sequence[Socket | int] = ()) -> list[tuple[int, str, FromWorker]]:
        """Messages as (slot port, token, message). Waits up to `timeout_s` for one, for `also`, or for `wake`."""
        found: list[tuple[int, str, FromWorker]] = []
        for parts in poll_and_receive(self._router, self._bell, timeout_s, also):
            message = self._read(parts)
            if message is None:
                self.dropped += 1
            else:
                found.append(message)
        return found

    def _read(self, parts: list[bytes]) -> tuple[int, str, FromWorker] | None:
        if len(parts) != 3 or len(parts[1]) <= _PORT.size:
            return None
        peer, head, payload = parts
        port: int = _PORT.unpack_from(head)[0]
        expected = self._tokens.get(port)
        if expected is None or not hmac.compare_digest(expected, head[_PORT.size :]):
            return None
        message = decode_message(_from_worker, payload)
        if message is None or (isinstance(message, Hello) and message.port != port):
            return None
        self._peers[port] = peer
        return port, expected.decode(), message

    def send(self, port: int, message: ToWorker) -> bool:
        """Send a message to slot `port`. Returns False if its worker is not connected or does not read.

        The caller must then send it again after the worker's next Hello.
        """
        peer = self._peers.get(port)
        if peer is None:
            return False
        try:
            self._router.send_multipart([peer, _encode(message)], zmq.NOBLOCK)
        except zmq.ZMQError:
            return False
        return True

    def wake(self) -> None:
        """End the current poll, or the next one. May be called from any thread."""
        self._bell.ring()

    def close(self) -> None:
        if not self._context.closed:
            self._router.close()
            self._bell.close()
            self._context.term()


class ControlLink:
    """A worker's side. `socket` can be polled together with its network (`ZmqNetwork.watch`)."""

    def __init__(self, address: str, token: str, port: int) -> None:
        """Connect to the ControlServer at `address`, with the `token` and `port` of our slot. Does not wait for it.

        Raises UsageError for a bad address or token.
        """
        host, _ = split_address(address)
        server = _TOKEN_WITH_KEY.fullmatch(token)
        if server is None:
            raise UsageError(f"the token for {address} names no key", "Upgrade the supervisor, and restart it")
        self._head = _PORT.pack(port) + token.encode()
        self._context = new_context()
        self.socket = make_socket(
            self._context, zmq.DEALER, server=False, high_water=MESSAGES_QUEUED_MAX, bytes_max=ENCRYPTED_BYTES_MAX
        )
        try:
            self.socket.curve_publickey, self.socket.curve_secretkey = zmq.curve_keypair()
            self.socket.curve_serverkey = bytes.fromhex(server["key"])
            self.socket.connect(endpoint(host, int(server["port"])))
        except zmq.ZMQError as error:
            self.close()
            raise UsageError(f"cannot connect to {address}: {error.strerror}") from None

    @property
    def is_connected(self) -> bool:
        return bool(self.socket.poll(0, zmq.POLLOUT))

    def wait_connected(self, timeout_s: float) -> None:
        self.socket.poll(round(1000 * timeout_s), zmq.POLLOUT)

    def send(self, message: FromWorker) -> bool:
        """Send a message. False if there is no connection: then the message is dropped."""
        try:
            self.socket.send_multipart([self._head, _encode(message)], zmq.NOBLOCK)
        except zmq.Again:
            return False
        return True

    def receive(self) -> list[ToWorker]:
        """The messages that have arrived. Never waits."""
        found: list[ToWorker] = []
        if not zmq.zmq_poll([(self.socket, zmq.POLLIN)], 0):  # each idle pass asks, and raising Again costs more
            return found
        for parts in receive_all(self.socket):
            message = decode_message(_to_worker, parts[0]) if len(parts) == 1 else None
            if message is not None:
                found.append(message)
        return found

    def close(self) -> None:
        """Close the socket. It must be unwatched before."""
        if not self._context.closed:
            self.socket.close()
            self._context.term()
