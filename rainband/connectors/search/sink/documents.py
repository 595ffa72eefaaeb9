"""Turns tuples into documents: the name of the index, the id, and the JSON body."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any, NamedTuple

from msgspec import UNSET

from rainband import Tuple, UsageError
from rainband.connectors.search.sink.stamps import BATCHES
from rainband.formats import Json, MessageEncoder, text_of
from rainband.formats.plain import plain
from rainband.sinks.table_sink import Deletions

PLACEHOLDER = re.compile(r"\{([^{}:]+)(?::([^{}]+))?\}")
# The server would read some of these as patterns, lists or date math.
FORBIDDEN_IN_NAME = re.compile(r'[\\/*?"<>|\s,#:{}]|^[-_+]|^\.{0,2}$')
NAME_BYTES_MAX = 255
NAME_RULE = 'lowercase, without spaces or any of \\/*?"<>|,#:'
ID_BYTES_MAX = 512
VECTOR_LENGTH_MIN = 32


class Document(NamedTuple):
    """What a tuple writes. An empty `body` deletes the document. Without a key, `id` is empty."""

    tup: Tuple
    index_name: str
    id: str
    body: bytes


def fields_in_name(index: str) -> tuple[str, ...]:
    """Return the fields that the name of an index refers to. Raises UsageError if the name is not valid."""
    if type(index) is not str or not _is_valid_name(PLACEHOLDER.sub("x", index)):
        raise UsageError(f"SearchSink: index is {index!r:.80}", f"Use a name that is {NAME_RULE}")
    return tuple([name for name, _ in PLACEHOLDER.findall(index)])


class DocumentEncoder:
    """Encodes tuples for the index `index`. Raises ValueError or TypeError for a tuple that cannot be written."""

    def __init__(self, index: str, key: Sequence[str], deletions: Deletions) -> None:
        self.index = index
        self.key = key
        self.deletions = deletions
        self.has_placeholders = bool(fields_in_name(index))
        self.encoder = MessageEncoder(Json(times="iso"))  # date fields reject a space between the day and the time
        self.omitted = [*deletions.delete_if]
        if "_id" in key:  # the server does not allow that name in a body
            self.omitted.append("_id")

    def encode(self, tups: Sequence[Tuple]) -> list[Document]:
        pairs = list(zip(tups, self.deletions.deleted(tups), strict=True))
        kept = [tup for tup, is_deleted in pairs if not is_deleted]
        if self.key and any(value is UNSET for tup in kept for value in tup.values):
            raise ValueError("it lacks an unchanged value, but documents are replaced whole: set fetch_unchanged=True")
        bodies = iter(self.encoder.encode(kept, self.omitted))
        return [
            Document(tup, self._index_of(tup), self._id_of(tup), b"" if is_deleted else next(bodies))
            for tup, is_deleted in pairs
        ]

    def _index_of(self, tup: Tuple) -> str:
        if not self.has_placeholders:
            return self.index
        name = PLACEHOLDER.sub(lambda match: _fill(match[1], tup[match[1]], match[2]), self.index)
        is_hidden = name.startswith(".") and not self.index.startswith(".")
        if is_hidden or not _is_valid_name(name):
            raise ValueError(f"it cannot go to the index {name!r:.80}: a name must be {NAME_RULE}")
        return name

    def _id_of(self, tup: Tuple) -> str:
        if not self.key:
            return ""
        values = [_normalize(name, tup[name]) for name in self.key]
        text = text_of(values[0] if len(values) == 1 else values)
        if not 0 < len(text.encode()) <= ID_BYTES_MAX:  # the server would reject the whole request
            raise ValueError(f"its key must have 1 to {ID_BYTES_MAX} bytes")
        return text


def is_vector(value: Any) -> bool:
    """Whether a value looks like an embedding: a NumPy array of floats, or a long list of them."""
    if isinstance(value, list | tuple):
        return len(value) >= VECTOR_LENGTH_MIN and type(value[0]) is float
    return getattr(value, "ndim", 0) == 1 and getattr(getattr(value, "dtype", None), "kind", "") == "f"


def _is_valid_name(name: str) -> bool:
    is_reserved = name == BATCHES or FORBIDDEN_IN_NAME.search(name)
    return not is_reserved and name == name.lower() and len(name.encode()) <= NAME_BYTES_MAX


def _fill(field: str, value: object, spec: str | None) -> str:
    value = _normalize(field, value)
    if spec is None:
        return text_of(value)
    if spec.startswith("%") and not isinstance(value, date):
        raise ValueError(f"field '{field}' is {value!r:.80}, but the name of the index needs a date or a datetime")
    return format(value, spec)


def _normalize(field: str, value: Any) -> Any:
    """Give equal values one spelling, so that they name the same document."""
    if type(value) in (int, str):
        return value
    if value is None or value is UNSET:
        raise ValueError(f"field '{field}' has no value, but it names the document or its index")
    value = plain(value)
    if type(value) is datetime and value.utcoffset():
        return value.astimezone(UTC)
    if type(value) is float and value.is_integer():
        return int(value)
    if type(value) is Decimal and value.is_finite():
        return int(value) if value == value.to_integral_value() else f"{value:f}".rstrip("0")
    return value
