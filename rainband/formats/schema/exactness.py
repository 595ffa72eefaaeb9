"""Prepares values for a schema or a column. Libraries would round values and drop fields without a word."""

from __future__ import annotations

import re
import struct
from datetime import datetime, time, timedelta
from decimal import Decimal
from math import isinf
from typing import Any
from uuid import UUID

from rainband.formats.plain import plain

WRITTEN_AS_TEXT = (list, dict, UUID, time, timedelta)  # many tables have no other type for them
DIGITS_AS_NINES = bytes.maketrans(b"012345678", b"9" * 9)


def have_digits(array: bytes, whole: int, places: int) -> bool:
    """Whether a JSON `array` of decimals surely needs at most `whole` digits before the point, and `places` after."""
    shapes = re.sub(rb'"0E-1?\d"', b"", array).translate(DIGITS_AS_NINES, b"-")  # a zero with many places
    if whole < 1 or places < 0 or shapes.translate(None, b'9.",[]nul'):  # an exponent, NaN or infinity
        return False
    return b'"' + b"9" * (whole + 1) not in shapes and not re.search(rb"\.\d{%d}0*[1-9]" % places, array)


def single_of(number: float) -> float:
    """In 32 bits. A float counts as the digits that it prints, so 19.99 fits. Raises ValueError or OverflowError."""
    (short,) = struct.unpack("<f", struct.pack("<f", number))
    if short != number == number and not any(float(f"{short:.{digits}g}") == number for digits in range(1, 10)):
        raise ValueError("it would be rounded")
    return float(short)


def nearest_single(number: float | Decimal, name: str) -> float:
    """Rounded to 32 bits, for the field `name` of a schema that asks for this precision. Raises ValueError."""
    try:
        (short,) = struct.unpack("<f", struct.pack("<f", float(number)))
        if not isinf(short) or short == number:
            return float(short)
    except OverflowError:
        pass
    raise ValueError(f"field '{name}': {number!r:.80} is out of range for the schema's 32-bit float")


def deeply_plain(value: Any) -> Any:
    """`value` and all that is in it as built-in values."""
    value = plain(value)
    if isinstance(value, dict):
        return {key: deeply_plain(item) for key, item in value.items()}
    return [deeply_plain(item) for item in value] if isinstance(value, list) else value


def _is_same_instant(given: Any, kept: Any) -> bool:
    """In the hour that repeats in autumn, == finds a time unequal to every time in another zone."""
    are_aware = all(isinstance(value, datetime) and value.utcoffset() is not None for value in (given, kept))
    return are_aware and not given - kept


def check_kept(given: Any, kept: Any, name: str = "") -> None:
    """Raises ValueError if `kept`, which was read back, has lost something of `given`."""
    if given == kept or _is_same_instant(given, kept):
        return
    if isinstance(given, dict) and isinstance(kept, dict):
        for key, value in given.items():
            if key not in kept:
                raise ValueError(f"field '{key}' is not in the schema")
            check_kept(value, kept[key], key)
    elif isinstance(given, list) and isinstance(kept, list):
        for pair in zip(given, kept, strict=True):
            check_kept(*pair, name)
    # Another type is another spelling, such as the milliseconds of a timestamp, unless it is a narrower one.
    elif (type(kept) in (type(given), float) or isinstance(given, datetime)) and given is not None:
        if given == given:
            raise ValueError(f"field '{name}': its type in the schema would turn {given!r:.80} into {kept!r:.80}")
