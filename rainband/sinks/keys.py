"""Keys as text. Tables and topics hold keys in this spelling, so it must never change: a key would become another."""

from __future__ import annotations

import json
import math
from collections.abc import Sequence
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

from rainband.formats import text_of
from rainband.models import FROZEN_DICTS

CONTAINERS = (list, tuple, dict, set, frozenset)
WHOLE_DIGITS_MAX = 400  # more than any float has. An int of 1e999999999 would fill the memory


def field_names(given: Sequence[str]) -> tuple[str, ...]:
    """An argument that names fields. A single name is not a sequence of letters."""
    return tuple([given] if isinstance(given, str) else given)


def key_text(value: object) -> str:
    """A key of one value. Python shortens arrays and tables when it prints them, so those are JSON."""
    if isinstance(value, FROZEN_DICTS):
        return str({name: value[name] for name in sorted(value, key=str)})
    return text_of(value) if getattr(value, "shape", None) else str(value)


def key_json(value: object) -> str:
    """A key of several values."""
    try:
        return json.dumps(value, default=_supported, allow_nan=False)
    except (TypeError, ValueError):  # a key such as a date, or a number such as NaN: `default` is not asked about them
        return json.dumps(_with_text(value), default=_supported)


def _supported(value: Any) -> Any:
    return sorted(value, key=repr) if isinstance(value, (set, frozenset)) else key_text(value)


def _with_text(value: Any) -> Any:
    """Replace keys and numbers that JSON does not support."""
    if isinstance(value, dict) or type(value) in FROZEN_DICTS:
        return {key if isinstance(key, (str, int, type(None))) else str(key): _with_text(value[key]) for key in value}
    if isinstance(value, (list, tuple)):
        return [_with_text(item) for item in value]
    return str(value) if isinstance(value, float) and not math.isfinite(value) else value


def normalize_key(value: Any) -> Any:
    """Return the one form of all keys that equal this one, such as ("tea", 2) for ("tea", 2.0)."""
    if isinstance(value, dict):
        names = sorted(value, key=str)
        return {normalize_key(name): normalize_key(value[name]) for name in names}
    if isinstance(value, FROZEN_DICTS):
        return type(value)(normalize_key(dict(value)))
    if isinstance(value, CONTAINERS):
        if set(map(type, value)) <= {str, int}:
            return value
        items = map(normalize_key, value)
        return frozenset(items) if isinstance(value, (set, frozenset)) else tuple(items)
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, Decimal) and value.is_finite() and abs(value.adjusted()) < WHOLE_DIGITS_MAX:
        return _normalize_decimal(value)
    if isinstance(value, datetime) and value.utcoffset():
        return value.astimezone(UTC)
    return value


def _normalize_decimal(value: Decimal) -> int | float | str:
    if value == int(value):
        return int(value)
    return float(value) if Decimal.from_float(float(value)) == value else f"{value:f}".rstrip("0")
