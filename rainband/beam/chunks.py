"""How elements travel and are stored. A *chunk* is a list of groups, whose contents are in Beam's coders.

A row is a value or a whole element. So a chunk can be cut and merged by key without calling a coder.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

import msgspec
from apache_beam.utils.windowed_value import create

from rainband.groupings.bucket_keys import BUCKETS

Group = tuple[bytes, bytes, list[Any]]
"""The key, the window and the rows. The key and the window are empty where the receiver does not need them."""

FIELDS = ("lane", "window", "count", "chunk")
CHUNK_BYTES = 1 << 20
LANES = BUCKETS  # each lane has the key of a bucket

pack: Callable[[object], bytes] = msgspec.msgpack.encode
unpack: Callable[[bytes], Any] = msgspec.msgpack.decode


def row_of(coder: Any, element: Any, origin: bytes = b"") -> Any:
    """An element as a row. Beam's coder keeps only milliseconds, so a finer timestamp travels beside it."""
    data = coder.encode(element)
    if origin:
        return data, element.timestamp_micros, origin
    return (data, element.timestamp_micros) if element.timestamp_micros % 1000 else data


def elements_of(coder: Any, rows: Iterable[Any]) -> Iterator[Any]:
    decode = coder.decode
    for row in rows:
        if type(row) is bytes:
            yield decode(row)
        else:
            element = decode(row[0])
            yield create(element.value, row[1], element.windows, element.pane_info)


def in_each_window(element: Any) -> list[Any]:
    """A copy of the element for each of its windows."""
    if len(element.windows) == 1:
        return [element]
    return [create(element.value, element.timestamp_micros, (one,), element.pane_info) for one in element.windows]
