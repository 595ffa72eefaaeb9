"""Writes values as JSON and as text. Rows are converted by column, so that most need no Python code."""

from __future__ import annotations

import math
from base64 import b64encode
from collections.abc import Callable, Iterator
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Any
from uuid import UUID

import msgspec
from msgspec import UNSET

from rainband.formats.json.embedded import dump_json, embed_json, parse_json
from rainband.formats.plain import EPOCH, Columns, NanoTime, have_usual_offsets, plain
from rainband.messaging.codec.columns import is_document, types_of
from rainband.messaging.json_text import JsonText

AS_THEY_ARE = frozenset((type(None), bool, int, str))
WRITTEN_BY_MSGSPEC = AS_THEY_ARE | {bytes, Decimal, UUID, date}  # just as `json_value` would
MILLISECOND = timedelta(milliseconds=1)

_encoder = msgspec.json.Encoder()


def json_value(value: Any, times: str | None = None) -> Any:
    """Convert `value` to JSON types, treating `times` as `Json` does.

    Raises ValueError or TypeError if the conversion would be lossy.
    """
    return _convert(value, times, _parse_document)


def embedding_value(value: Any, times: str | None = None) -> Any:
    """Like `json_value`, but a `JsonText` is not parsed. So only msgspec and `dump_json` can write the result."""
    return _convert(value, times, embed_json)


def _parse_document(text: str) -> Any:
    def refuse(number: Decimal) -> None:
        raise ValueError(f"the number {number!s:.80} in its JSON would be rounded")

    return parse_json(text, refuse)


def _convert(value: Any, times: str | None, convert_document: Callable[[str], Any]) -> Any:
    if type(value) is JsonText:
        return convert_document(value)
    if type(value) is msgspec.Raw:  # a document that was embedded before
        return value
    value = plain(value)
    kind = type(value)
    if kind in AS_THEY_ARE:
        return value
    if kind is float:
        return value if math.isfinite(value) else repr(value)
    if kind is list:
        if _are_numbers(value, types_of(value)):
            return value
        return [_convert(item, times, convert_document) for item in value]
    if kind is dict:
        pairs = [
            (_name(key, times), _convert(item, times, convert_document))
            for key, item in value.items()
            if item is not UNSET
        ]
        if len(named := dict(pairs)) < len(pairs):
            raise ValueError("two keys of a dict are the same text in JSON")
        return named
    if kind is bytes:
        return b64encode(value).decode()
    if kind is timedelta:  # never a number, which readers take for seconds
        return msgspec.to_builtins(value) if times else str(value)
    if kind in (datetime, NanoTime):
        return _milliseconds(value) if times == "ms" else _time_text(value, times == "iso")
    return value.isoformat() if kind in (date, time) else str(value)  # Decimal and UUID


def text_of(value: object) -> str:
    """Return `value` as JSON text, without surrounding quotes. Raises the same errors as `json_value`."""
    if type(value) is JsonText:
        return str(value)
    converted = _convert(value, None, embed_json)
    return converted if type(converted) is str else dump_json(converted)


def _name(key: object, times: str | None) -> str:
    if type(key) is str:
        return key
    if type(key) is tuple and types_of(key) <= {bool, int, float, str}:
        return repr(key)  # the form in files that exist
    return str(key) if type(key) is JsonText else text_of(json_value(key, times))


def _time_text(value: Any, is_iso: bool) -> str:
    if type(value) is datetime and (offset := value.utcoffset()) and offset % timedelta(minutes=1):
        value = value.astimezone(UTC)  # RFC 3339 has no offsets with seconds
    text: str = value.isoformat("T" if is_iso else " ")
    return text.replace("+00:00", "Z") if is_iso else text


def _milliseconds(value: Any) -> float:
    if type(value) is NanoTime:
        raise ValueError('nanoseconds would be lost in milliseconds: write Json(times="iso")')
    if value.utcoffset() is None:
        raise ValueError(f"{value} has no time zone, so its milliseconds since 1970 are unknown")
    span: timedelta = value - EPOCH
    number = span / MILLISECOND if span % MILLISECOND else span // MILLISECOND
    if number * MILLISECOND != span:
        raise ValueError(f'{value} would be rounded in milliseconds: write Json(times="iso")')
    return number


def _are_numbers(values: list[Any], kinds: set[type]) -> bool:
    """Whether all are finite numbers or None. msgspec would write NaN as null."""
    try:
        return kinds <= {int, float} and math.isfinite(sum(filter(None, values)))
    except OverflowError:
        return False


def _come_back_equal(values: list[Any]) -> bool:
    """Several times faster than to look at each part of nested values."""
    try:
        return bool(msgspec.json.decode(_encoder.encode(values)) == values)
    except (TypeError, ValueError, msgspec.MsgspecError):
        return False


def json_column(name: str, values: list[Any], times: str | None) -> list[Any]:
    """Values that msgspec writes as `json_value` would."""
    kinds = types_of(values)
    if kinds <= WRITTEN_BY_MSGSPEC or _are_numbers(values, kinds) or is_document(values, WRITTEN_BY_MSGSPEC):
        return values
    if kinds <= {list, dict} and _come_back_equal(values):
        return values
    if kinds == {datetime} and times != "ms" and have_usual_offsets(values):
        if times == "iso":
            return values
        return msgspec.json.decode(_encoder.encode(values).replace(b"T", b" ").replace(b"Z", b"+00:00"), type=list)
    try:
        return [value if value is UNSET else _convert(value, times, embed_json) for value in values]
    except (TypeError, ValueError) as error:
        raise ValueError(f"field '{name}': {error}") from None


@lru_cache(maxsize=256)
def object_maker(names: tuple[str, ...]) -> Any:
    """Makes an object from the values of a row. A struct is made and encoded much faster than a dict."""
    renamed = {f"field{at}": name for at, name in enumerate(names)}
    try:
        return msgspec.defstruct("Row", list(renamed), rename=renamed, gc=False)
    except ValueError:  # a name with a quote or a backslash
        return lambda *values: {name: value for name, value in zip(names, values, strict=True) if value is not UNSET}


def json_objects(columns: Columns, times: str | None = None) -> Iterator[Any]:
    """One object for each row, for msgspec to encode."""
    if not columns:
        raise ValueError("a row without fields cannot be written")
    return map(object_maker(tuple(columns)), *[json_column(name, columns[name], times) for name in columns])


def json_lines(columns: Columns, times: str | None) -> bytes:
    """One line for each row."""
    return encode_objects(list(json_objects(columns, times)), times)


def encode_objects(objects: list[Any], times: str | None) -> bytes:
    """One line for each object, whose values need no further conversion."""
    try:
        lines = _encoder.encode_lines(objects)
    except UnicodeEncodeError:  # half a surrogate pair, which only an escape can say
        return "".join([dump_json(embedding_value(each, times)) + "\n" for each in objects]).encode()
    if not lines.isascii():
        for separator in "\x85\u2028\u2029":  # str.splitlines would end a line there
            lines = lines.replace(separator.encode(), b"\\u%04x" % ord(separator))
    return lines
