"""The format of a *remainder*: what a model's instance has beyond the values of its row.

It is a `Header` as JSON text. If it has values, it is bytes: that text, a zero byte, and the values as one encoded row.
None means that no instance has made the row. `formats/models/remainders.py` writes them, and `formats/rebuilding/`
reads.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any

import msgspec

from rainband.errors import WireError
from rainband.messaging.codec.values import DICT, FROZENSET, RECORD, RECORD_COLUMN, SET, TUPLE, decode_rows
from rainband.topology.code.job_files import rename_class

CURRENT, DEPLOYED, MODEL_CHANGED = range(3)  # what has happened since the instance was made


class Header(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """Names an instance's parts. The values are those of `attributes`, `fields` and `earlier`, then the extras."""

    model: str
    unset: tuple[str, ...] = ()
    attributes: tuple[str, ...] = ()
    left_behind: tuple[str, ...] = ()  # the mutable attributes that the model's code has set
    at_default: tuple[str, ...] = ()  # pydantic's other mutable private attributes
    fields: tuple[str, ...] = ()  # those that differ from the row
    has_extras: bool = False
    is_input: bool = False  # the row has what the model was given, and not what it has made
    has_lost_input: bool = False  # the model has replaced a value, so a second run may give other attributes
    earlier: tuple[str, ...] = ()  # for a second run: the fields before the hooks, or else attributes to compare
    age: int = CURRENT
    withholds_input: bool = False  # it has the mutable attributes instead of `earlier` fields, which may be secret

    # These take the decoded values of a remainder, or none at all. They run for each row, and `strict=` is slow.

    def pick_attributes(self, values: Sequence[Any]) -> dict[str, Any]:
        return dict(zip(self.attributes, values))  # noqa: B905

    def pick_fields(self, values: Sequence[Any]) -> dict[str, Any]:
        return dict(zip(self.fields, values[len(self.attributes) :]))  # noqa: B905

    def pick_earlier(self, values: Sequence[Any]) -> dict[str, Any]:
        if not self.earlier:
            return {}
        return dict(zip(self.earlier, values[len(self.attributes) + len(self.fields) :]))  # noqa: B905

    def pick_extras(self, values: Sequence[Any]) -> dict[str, Any] | None:
        return values[-1] if self.has_extras else None


def _encode_header(header: Header) -> bytes:
    """The last part is rare, so it is written only if it is set."""
    parts = msgspec.structs.astuple(header)
    return msgspec.json.encode(parts if header.withholds_input else parts[:-1])


read_header = msgspec.json.Decoder(Header).decode
write_header = lru_cache(4096)(lambda *parts: _encode_header(Header(*parts)).decode())


def mark_outdated(remainder: Any, has_model_changed: bool, assigned: Collection[str] = ()) -> Any:
    """Return the remainder of a row that has outlived a deploy, or in which other code has `assigned` fields."""
    if remainder is None:
        return None
    text, _, data = remainder.partition(b"\0") if type(remainder) is bytes else (remainder, b"", b"")
    header = read_header(text)
    age = MODEL_CHANGED if has_model_changed else max(header.age, DEPLOYED)
    unset = tuple([name for name in header.unset if name not in assigned])
    text = _encode_header(msgspec.structs.replace(header, age=age, unset=unset))
    return text + b"\0" + data if data else text.decode()


def rename_modules(remainder: Any, renames: Mapping[str, str]) -> Any:
    """Return the remainder for a job whose modules now have other names."""
    if not renames or type(remainder) is not bytes:
        return remainder

    def rename(code: int, data: memoryview) -> msgspec.msgpack.Ext:
        if code not in (RECORD, RECORD_COLUMN, TUPLE, SET, FROZENSET, DICT):
            return msgspec.msgpack.Ext(code, bytes(data))
        parts = msgspec.msgpack.decode(data, ext_hook=rename)
        if code in (RECORD, RECORD_COLUMN):
            parts[0] = rename_class(parts[0], renames)
        return msgspec.msgpack.Ext(code, msgspec.msgpack.encode(parts))

    text, _, data = remainder.partition(b"\0")
    return text + b"\0" + msgspec.msgpack.encode(msgspec.msgpack.decode(data, ext_hook=rename))


def values_by_name(remainder: Any) -> dict[str, Any]:
    """All values in a remainder, for masks."""
    if type(remainder) is bytes:
        text, _, data = remainder.partition(b"\0")
        header = read_header(text)
        with suppress(WireError):
            (values,) = decode_rows(data)
            extras: dict[str, Any] = values[-1] if header.has_extras else {}
            return extras | dict(zip(header.attributes + header.fields + header.earlier, values, strict=False))
    return {}
