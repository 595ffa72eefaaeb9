"""Unpacks the records into which the Kinesis Producer Library packs several: a mark, a protobuf message, its MD5."""

from __future__ import annotations

from collections import defaultdict
from hashlib import md5
from typing import Any, NamedTuple

MARK = b"\xf3\x89\x9a\xc2"
DIGEST_BYTES = 16
KEYS, HASH_KEYS, RECORDS = 1, 2, 3  # fields of the message
KEY_INDEX, HASH_KEY_INDEX, DATA = 1, 2, 3  # fields of each of its records
NUMBER, BYTES = 0, 2  # wire types


class Packed(NamedTuple):
    """A record of an aggregate. Its shard is the one whose range has `hash_key`."""

    data: bytes
    key: str
    hash_key: int


def unpacked(data: bytes) -> list[Packed] | None:
    """The records in `data`, or None if it is not a valid aggregate."""
    message, digest = data[len(MARK) : -DIGEST_BYTES], data[-DIGEST_BYTES:]
    if not data.startswith(MARK) or md5(message, usedforsecurity=False).digest() != digest:
        return None
    try:
        fields = _fields(message)
        return [_record(_fields(record), fields) for record in fields[RECORDS]] or None
    except ValueError, IndexError, TypeError, AttributeError:
        return None


def _record(record: dict[int, list[Any]], tables: dict[int, list[Any]]) -> Packed:
    key = tables[KEYS][record[KEY_INDEX][-1]]
    if record[HASH_KEY_INDEX]:
        hash_key = int(tables[HASH_KEYS][record[HASH_KEY_INDEX][-1]].decode())
    else:
        hash_key = int.from_bytes(md5(key, usedforsecurity=False).digest())
    return Packed(b"" + record[DATA][-1], key.decode(), hash_key)


def _fields(message: bytes) -> dict[int, list[Any]]:
    fields, at = defaultdict[int, list[Any]](list), 0
    while at < len(message):
        tag, at = _number(message, at)
        value, at = _number(message, at)
        if tag & 7 == NUMBER:
            fields[tag >> 3].append(value)
        elif tag & 7 == BYTES and at + value <= len(message):
            fields[tag >> 3].append(message[at : at + value])
            at += value
        else:
            raise ValueError("no field of an aggregate")
    return fields


def _number(message: bytes, at: int) -> tuple[int, int]:
    """The number that begins there, and the place behind it."""
    number = 0
    for shift, byte in enumerate(message[at : at + 10]):
        number |= (byte & 127) << (7 * shift)
        if byte < 128:
            return number, at + shift + 1
    raise ValueError("an unterminated number")
