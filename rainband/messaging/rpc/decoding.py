"""Decodes messages from peers, which are not trusted."""

from __future__ import annotations

from typing import TypeVar

import msgspec

T = TypeVar("T")


def decode_message(decoder: msgspec.msgpack.Decoder[T], data: bytes) -> T | None:
    """The message in `data`, or None if it is invalid. No input can raise an exception here."""
    try:
        return decoder.decode(data)
    except (msgspec.MsgspecError, ValueError, OverflowError, RecursionError, MemoryError):
        return None
