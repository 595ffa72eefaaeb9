"""Greets a Pulsar broker, to learn why a connection fails.

pulsar-client retries a refused connection, a wrong certificate and a wrong token alike, and then reports a timeout.
This sends only the protocol's first command, CONNECT, which is a Protobuf message behind two lengths.
"""

from __future__ import annotations

import socket
import struct
from contextlib import ExitStack

from rainband.connectors.addresses import TIMEOUT_S, Server

CONNECT = b"\x08\x02"  # the field `type` of BaseCommand
ERROR = b"\x08\x0e"
PROTOCOL_VERSION = b"\x20\x0f"  # the field `protocol_version` of CommandConnect
RESPONSE_BYTES_MAX = 1 << 16
NO_RESPONSE = "it does not respond"
REJECTED = "the token is missing, invalid or expired. Write it as pulsar://token:TOKEN@HOST"


def greet(server: Server, host: tuple[str, int], token: str) -> None:
    """Raise ConnectionError unless a broker responds at `host`, and accepts the login."""
    try:
        with ExitStack() as stack:
            connection = stack.enter_context(socket.create_connection(host, TIMEOUT_S))
            if server.has_tls:
                connection = stack.enter_context(server.tls_context().wrap_socket(connection, server_hostname=host[0]))
            connection.sendall(_encode_connect(token, has_certificate="cert" in server.tls))
            response = _read_command(connection)
    except TimeoutError:
        raise server.failure(NO_RESPONSE) from None
    except OSError as error:
        raise server.failure(error) from None
    if not response:
        raise server.failure(server.other_protocol())
    if response.startswith(ERROR) and b"authenticat" in response.lower():
        raise server.failure(REJECTED)


def _encode_connect(token: str, has_certificate: bool) -> bytes:
    fields = _encode_field(1, b"rainband") + PROTOCOL_VERSION
    if token:
        fields += _encode_field(3, token.encode()) + _encode_field(5, b"token")
    elif has_certificate:
        fields += _encode_field(5, b"tls")
    command = CONNECT + _encode_field(2, fields)
    return struct.pack(">II", 4 + len(command), len(command)) + command


def _encode_field(number: int, value: bytes) -> bytes:
    """A field of bytes has its number, its length in groups of seven bits, and its value."""
    header = bytearray([number << 3 | 2])
    length = len(value)
    while length >= 0x80:
        header.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*header, length]) + value


def _read_command(connection: socket.socket) -> bytes:
    """Return b"" if the server hangs up, or speaks another protocol."""
    with connection.makefile("rb") as stream:
        try:
            size = int.from_bytes(stream.read(4))
        except ConnectionResetError:
            return b""
        return stream.read(size)[4:] if size <= RESPONSE_BYTES_MAX else b""
