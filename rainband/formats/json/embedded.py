"""Puts the text of a JSON document into other JSON. Its numbers keep all their digits."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

import msgspec

from rainband.messaging.json_text import JsonText

# A string, which is skipped, or what DuckDB accepts beyond the standard: a trailing comma, NaN and infinity.
LENIENT = re.compile(r'("(?:[^"\\]|\\.)*")|,\s*(?=[\]}])|(-?(?:nan|inf(?:inity)?))', re.IGNORECASE)


def has_json_text(value: object) -> bool:
    """Whether the value is a `JsonText`, or has one inside."""
    if isinstance(value, dict | list | tuple):
        return any(map(has_json_text, value.values() if isinstance(value, dict) else value))
    return type(value) is JsonText


def compact_json(text: str) -> bytes:
    """Return the document as standard JSON, without spaces or line breaks. Raises ValueError if it is not JSON."""
    try:
        return msgspec.json.format(text.encode(), indent=-1)
    except msgspec.DecodeError:
        standard = LENIENT.sub(_standardize, text)
    try:
        return msgspec.json.format(standard.encode(), indent=-1)
    except msgspec.DecodeError as error:
        raise ValueError(f"{text!r:.80} is not valid JSON: {error}") from None


def _standardize(match: re.Match[str]) -> str:
    string, number = match.groups()
    if number:
        return f'"{float(number)!r}"'  # as such a float is written
    return string or ""


def embed_json(text: str) -> msgspec.Raw:
    """Return a value that msgspec and `dump_json` write as this document. Raises ValueError."""
    return msgspec.Raw(compact_json(text))


def parse_exact_number(digits: str) -> float | Decimal:
    """Parse a JSON number as a float, or as a Decimal if a float would round it."""
    number = float(digits)
    return number if repr(number) == digits or Decimal(repr(number)) == Decimal(digits) else Decimal(digits)


def parse_json(text: str, convert_long: Callable[[Decimal], object]) -> Any:
    """Parse a document for a library that takes only values. `convert_long` gets each number that no float holds."""

    def parse_number(digits: str) -> object:
        number = parse_exact_number(digits)
        return convert_long(number) if isinstance(number, Decimal) else number

    return json.loads(compact_json(text), parse_float=parse_number)


def dump_json(value: Any) -> str:
    """Like `json.dumps`, for JSON values that may contain results of `embed_json`."""
    if type(value) is msgspec.Raw:
        return bytes(value).decode()
    try:
        return json.dumps(value)
    except TypeError:
        if type(value) is dict:
            return "{" + ", ".join([f"{json.dumps(key)}: {dump_json(item)}" for key, item in value.items()]) + "}"
        if type(value) is list:
            return "[" + ", ".join(map(dump_json, value)) + "]"
        raise
