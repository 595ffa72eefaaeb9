"""The format of a frame, which is one ZeroMQ message between two workers.

A frame is a header of HEADER_BYTES and a body, all numbers little-endian:

    magic 2s | version u8 | kind u8 | crc u32 | topology u64 | sender u64 | receiver u64 | seq u64 | receipt u64

`crc` covers everything else, so a damaged frame counts as lost and is sent again. `sender` and `receiver` are the
random incarnations of two worker processes (receiver 0: not known yet). `receipt` is the last frame up to which the
sender has received everything from the receiver. Only BATCH frames are numbered. `seq` is the last number sent in a
PROBE, the first missing number in a RESEND, and otherwise 0.

A BATCH body is a sequence of records `kind u8 | flags u8 | length u32 | payload`. A message that is too large for one
frame is split into several records, and all but the last have the flag MORE. Within one kind, records are in order.
`hello_body` and `peer_died` describe the bodies of HELLO and PEER_DIED. The other frames have none. Every function here
that reads a frame raises WireError if the frame violates these rules.
"""

from __future__ import annotations

import re
import struct
from io import BytesIO
from typing import Final

from rainband.errors import WireError
from rainband.messaging.checksums import crc32

VERSION: Final = 2
MAGIC: Final = b"rb"
HEADER_BYTES: Final = 48
RECORD_BYTES: Final = 6
FRAME_BYTES_MAX: Final = 256 * 1024
ID_MAX: Final = (1 << 63) - 1
HOST = re.compile(r"[A-Za-z0-9._%-]+|\[[0-9A-Fa-f:.%]+\]")

# Kinds of frames.
HELLO: Final = 1
BATCH: Final = 2
RECEIPT: Final = 3
RESEND: Final = 4
PROBE: Final = 5
PEER_DIED: Final = 6

# Kinds of messages, in the order in which they are sent.
ACKS: Final = 1
CREDIT: Final = 2
CONTROL: Final = 3
DATA: Final = 4
BACKLOG: Final = 5
LOAD: Final = 6
MESSAGE_KINDS: Final = 6

MORE: Final = 1

Buffer = bytes | memoryview  # large frames and arrays are views, which spares a copy

_HEAD: Final = struct.Struct("<2sBBI")
_TAIL: Final = struct.Struct("<QQQQQ")
_HEADER: Final = struct.Struct("<2sBBIQQQQQ")
_RECORD: Final = struct.Struct("<BBI")
_NUMBER: Final = struct.Struct("<Q")


class Header:
    """The fixed part of one frame. Ids are 63-bit non-negative integers."""

    def __init__(self, kind: int, topology: int, sender: int, receiver: int, seq: int, receipt: int) -> None:
        self.kind = kind
        self.topology = topology
        self.sender = sender
        self.receiver = receiver
        self.seq = seq
        self.receipt = receipt


def build(kind: int, topology: int, sender: int, receiver: int, seq: int, receipt: int, body: list[object]) -> bytes:
    """Build a frame. `body` is a list of bytes-like pieces, which are copied once."""
    tail = _TAIL.pack(topology, sender, receiver, seq, receipt)
    file = BytesIO(b"".join([_HEAD.pack(MAGIC, VERSION, kind, 0), tail, *body]))  # type: ignore[list-item]
    # The checksum is of the copy. If another thread wrote to an array in between, no peer would accept the frame.
    with file.getbuffer() as frame:
        _HEAD.pack_into(frame, 0, MAGIC, VERSION, kind, crc32(frame[8:], crc32(bytes((VERSION, kind)))))
    return file.getvalue()


def parse(frame: Buffer) -> Header:
    """Check a frame and return its header. Raises WireError if the frame is damaged or not from rainband."""
    size = len(frame)
    if size < HEADER_BYTES:
        raise WireError(f"a frame of {size} bytes is shorter than its header")
    if size > FRAME_BYTES_MAX:
        raise WireError(f"a frame of {size} bytes is larger than {FRAME_BYTES_MAX}")
    magic, version, kind, check, topology, sender, receiver, seq, receipt = _HEADER.unpack_from(frame)
    if magic != MAGIC:
        raise WireError("not a rainband frame")
    if version != VERSION:
        raise WireError(f"frame version {version} is not {VERSION}", "Use the same version of rainband on both sides")
    if not HELLO <= kind <= PEER_DIED:
        raise WireError(f"unknown frame kind {kind}")
    if crc32(memoryview(frame)[8:], crc32(bytes((version, kind)))) != check:
        raise WireError("a frame was damaged in transit")
    if max(topology, sender, receiver, seq, receipt) > ID_MAX:
        raise WireError("a number in a frame's header is out of range")
    if sender == 0:
        raise WireError("a frame without a sender")
    return Header(kind, topology, sender, receiver, seq, receipt)


def record(kind: int, size: int, more: bool) -> bytes:
    """The head of one record of a BATCH. The caller appends `size` bytes of payload."""
    return _RECORD.pack(kind, MORE if more else 0, size)


def records(frame: Buffer) -> list[tuple[int, bool, memoryview]]:
    """The (kind, more follows, payload) of each record in a BATCH. Raises WireError if they do not fill it exactly."""
    found: list[tuple[int, bool, memoryview]] = []
    view = memoryview(frame)
    at = HEADER_BYTES
    end = len(frame)
    while at < end:
        if end - at < RECORD_BYTES:
            raise WireError("a record is truncated")
        kind, flags, size = _RECORD.unpack_from(frame, at)
        at += RECORD_BYTES
        if not ACKS <= kind <= MESSAGE_KINDS:
            raise WireError(f"unknown message kind {kind}")
        if flags > MORE or size > end - at or (flags == MORE and size == 0):
            raise WireError("a record does not fit into its frame")
        found.append((kind, flags == MORE, view[at : at + size]))
        at += size
    return found


def hello_body(address: str, answer: bool) -> bytes:
    """The body of a HELLO: one byte, 1 if an answer is wanted, then the sender's slot address `host:port` in UTF-8."""
    return (b"\x01" if answer else b"\x00") + address.encode()


def read_hello(frame: Buffer) -> tuple[str, bool]:
    """The sender's address, and whether it wants an answer. Raises WireError."""
    body = bytes(frame[HEADER_BYTES:])
    if len(body) < 2 or body[0] > 1:
        raise WireError("a hello without an address")
    return _address(body[1:]), body[0] == 1


def peer_died(
    topology: int, sender: int, address: str, incarnation: int, receiver: int = 0, age_s: float = 0.0
) -> bytes:
    """The frame that reports that the process `incarnation` at `address` died at least `age_s` seconds ago.

    The supervisor that saw the process exit sends it. The age is in milliseconds in the header's `seq`, which this kind
    does not need. With `receiver` = `incarnation` it is sent to that process itself, and means that we have fenced it.
    """
    age_ms = max(0, int(age_s * 1000))
    return build(PEER_DIED, topology, sender, receiver, age_ms, 0, [_NUMBER.pack(incarnation), address.encode()])


def read_peer_died(frame: Buffer) -> tuple[str, int]:
    """The address and incarnation of the dead process. Raises WireError."""
    body = bytes(frame[HEADER_BYTES:])
    if len(body) <= _NUMBER.size:
        raise WireError("a death notice without an address")
    (incarnation,) = _NUMBER.unpack_from(body)
    return _address(body[_NUMBER.size :]), incarnation


def _address(data: bytes) -> str:
    try:
        address = data.decode()
    except UnicodeDecodeError:
        raise WireError("an address is not valid UTF-8") from None
    host, _, port = address.rpartition(":")
    digits = len(port) <= 5 and port.isascii() and port.isdigit()
    if len(address) > 300 or not HOST.fullmatch(host) or not digits or not 0 < int(port) < 65536:
        raise WireError(f"not an address: {address[:80]!r}")
    return address
