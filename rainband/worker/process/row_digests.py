"""Hashes the full content of a value, with the same result in every process.

`repr` would abbreviate arrays and tables, and may show addresses. A pickle depends on which objects are shared.
"""

from __future__ import annotations

import io
import pickle
from hashlib import blake2b
from typing import Any

from rainband.messaging.codec.columns import DEPTH_MAX, is_native
from rainband.messaging.codec.library_values import ADAPTERS, adapter_name
from rainband.messaging.codec.value_types import KnownClass, is_numpy, known_class

DIGEST_BYTES = 8


def digest_of(value: Any) -> bytes:
    """Also of a value that cannot be sent, which a row within one worker may hold."""
    try:
        return _digest(value)
    except Exception:
        return blake2b(_pickled(value), digest_size=DIGEST_BYTES).digest()


def _digest(value: Any) -> bytes:
    return blake2b(type(value).__name__.encode() + _content(value), digest_size=DIGEST_BYTES).digest()


def _content(value: Any) -> bytes:
    kind = type(value)
    if kind in (bytes, memoryview):
        return bytes(value)
    if is_native(value, DEPTH_MAX):
        return ascii(value).encode()
    if kind in (set, frozenset):  # their order differs between processes
        return b"".join(sorted(map(_digest, value)))
    if kind in (list, tuple, dict):
        return b"".join(map(_digest, value.items() if kind is dict else value))
    if is_numpy(value):
        return b"".join([f"{value.dtype}{value.shape}".encode(), value.tobytes()])
    if isinstance(known := known_class(kind), KnownClass):
        return _content(known.parts(value))
    if name := adapter_name(value):
        return _content(ADAPTERS[name].parts(value))
    return _pickled(value)


def _pickled(value: Any) -> bytes:
    file = io.BytesIO()
    pickler = pickle.Pickler(file)
    pickler.fast = True  # no memo, so shared objects look like equal ones
    try:
        pickler.dump(value)
    except Exception:
        return ascii(value).encode()
    return file.getvalue()
