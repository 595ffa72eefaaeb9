"""Random values for the JSON sinks: those that JSON has, and those that need converting or are refused."""

import math
from collections import OrderedDict
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import IntEnum, StrEnum
from uuid import UUID

from msgspec import UNSET

Color = StrEnum("Color", "RED")
Level = IntEnum("Level", "LOW")

PLAIN_VALUES = (
    *(None, True, False, 0, -7, (1 << 63) - 1, -(1 << 63), 1.0, -0.0, 0.1, 1e300, 5e-324),
    *("", "tea", 'a\n"\\\u2028ß', "\U0001f327", "\x00\x85", [], {}),
)
ODD_VALUES = (
    *(1 << 63, -(1 << 63) - 1, 1 << 70, math.nan, math.inf, -math.inf, "\ud83d", b"x", (1,), {1}, UNSET),
    *({1: 2}, {1: 1, "1": 2}, {"\ud83d": 1}, {Color.RED: 1}, OrderedDict(a=1), Color.RED, Level.LOW, Decimal("1.50")),
    *(UUID(int=5), date(2026, 3, 4), datetime(2026, 3, 4, tzinfo=UTC), datetime(2026, 3, 4), timedelta(seconds=1)),
)


def make_value(random, odd_share, depth=4):
    """Return a value, each of whose leaves is an odd one with the probability `odd_share`."""
    if depth == 0 or random.random() < 0.5:
        return random.choice(ODD_VALUES if random.random() < odd_share else PLAIN_VALUES)
    parts = [make_value(random, odd_share, depth - 1) for _ in range(random.randint(0, 4))]
    if random.random() < 0.5:
        return parts
    entries = {f"k{number}": part for number, part in enumerate(parts)}
    if random.random() < 0.2:  # leaves a hole in the hash table
        entries.pop("k0", None)
    return entries
