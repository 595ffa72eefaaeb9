"""Finds out why a Nimbus that listens does not accept our connection. Used only after connecting has failed.

ZeroMQ retries without end and reports nothing. But each side of a connection first sends the name of its security
mechanism in clear text, and a server with keys drops every client with a different key before the handshake completes.
"""

from __future__ import annotations

import socket as posix

import zmq

from rainband.errors import NotAllowed
from rainband.messaging.keys import OWN_KEYS, Keys
from rainband.messaging.zeromq.sockets import Context, endpoint, make_keyed_socket, poll_ms

LOOK_S = 0.5
GREETING = b"\xff" + bytes(8) + b"\x7f\x03"  # signature and major version of ZMTP 3. The other side answers with more
MECHANISM = slice(12, 32)
FAILED = zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL | zmq.EVENT_HANDSHAKE_FAILED_AUTH


def key_problem(context: Context, address: str, target: tuple[str, int], keys: Keys) -> NotAllowed | None:
    """The problem of `keys` for the Nimbus at `address`, or None if the keys are not the problem.

    `target` is the IP address and port at which it listens.
    """
    try:
        with posix.create_connection(target, timeout=LOOK_S) as connection:
            mechanism = read_mechanism(connection)
    except OSError:
        return None
    if mechanism == "NULL":
        return NotAllowed(f"the Nimbus at {address} has no key", "Upgrade and restart its daemons")
    if mechanism == "CURVE" and handshake_fails(context, *target, keys):
        fix = "Set keys.dir to a directory with its key: RAINBAND_KEYS_DIR, or -c keys.dir=DIRECTORY"
        if keys.is_local:
            fix += f". By default, that is {OWN_KEYS} of the user who has started it"
        return NotAllowed(f"the Nimbus at {address} uses a different key", fix)
    return None


def read_mechanism(connection: posix.socket) -> str:
    """The mechanism that the ZeroMQ peer announces, "NULL" or "CURVE", or '' if there is none."""
    greeting = b""
    connection.sendall(GREETING)
    while len(greeting) < MECHANISM.stop and (more := connection.recv(64)):
        greeting += more
    if greeting[:1] != GREETING[:1] or greeting[9:11] != GREETING[9:11]:
        return ""
    return greeting[MECHANISM].rstrip(b"\0").decode("ascii", "replace")


def handshake_fails(context: Context, host: str, port: int, keys: Keys) -> bool:
    """Whether the server aborts the handshake."""
    from zmq.utils.monitor import recv_monitor_message  # it imports asyncio, which would slow every command's start

    socket = make_keyed_socket(context, zmq.DEALER, keys, server=False, high_water=1, bytes_max=1)
    with socket, socket.get_monitor_socket(FAILED | zmq.EVENT_HANDSHAKE_SUCCEEDED) as monitor:
        socket.connect(endpoint(host, port))
        failed = bool(monitor.poll(poll_ms(LOOK_S)) and recv_monitor_message(monitor)["event"] & FAILED)
        socket.disable_monitor()
    return failed
