"""Values as components written for Storm see them: after a trip through JSON."""

from __future__ import annotations

import json
import math
from datetime import date, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from rainband.formats import json_value

SCALARS = frozenset({str, int, float, bool, type(None)})
UNCHANGED = SCALARS - {float}
SENT_AS_TEXT = (bytes, date, time, timedelta, Decimal, UUID)
END = b"\nend\n"


def through_json(value: Any) -> Any:
    """A copy as pystorm's JSON makes it: bytes become text, tuples lists, and keys text. Raises TypeError."""
    if type(value) in SCALARS:
        return value
    if isinstance(value, (list, tuple)):
        return [item if type(item) in SCALARS else through_json(item) for item in value]
    if isinstance(value, dict):
        return {_key(key): through_json(item) for key, item in value.items()}
    if isinstance(value, bytes):
        return value.decode()
    if isinstance(value, float):  # such as NumPy's
        return float(value)
    return json.loads(str(value) if isinstance(value, Decimal) else json.dumps(value))


def _key(key: object) -> str:
    plain = through_json(key)
    if type(plain) not in SCALARS:
        raise TypeError(f"a {type(key).__name__} cannot be a key in JSON")
    return plain if isinstance(plain, str) else json.dumps(plain)


def frozen(value: Any) -> Any:
    """The value with tuples for lists, because Storm can group by a list."""
    return tuple([frozen(item) for item in value]) if isinstance(value, (list, tuple)) else value


def _other(value: object) -> object:
    return value.decode() if isinstance(value, bytes) else json_value(value)


_encode = json.JSONEncoder(separators=(",", ":"), allow_nan=False, default=_other).encode


def frame(message: object) -> bytes:
    """A message of the multilang protocol. NaN and infinity become null, since most readers of JSON refuse them."""
    try:
        text = _encode(message)
    except ValueError:
        text = _encode(json.loads(json.dumps(message, default=_other), parse_constant=lambda _: None))
    return text.encode() + END


def change_in(value: object) -> str:
    """Describe how `frame` changes a value or a part of it, or return "" if JSON can represent it."""
    if isinstance(value, float):
        return "" if math.isfinite(value) else f"{value} becomes null"
    if isinstance(value, (list, tuple, dict)):
        for item in value.values() if isinstance(value, dict) else value:
            if type(item) not in UNCHANGED and (change := change_in(item)):
                return change
        return ""
    return f"a value of type {type(value).__name__} becomes text" if isinstance(value, SENT_AS_TEXT) else ""
