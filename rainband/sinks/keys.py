"""Keys as text. Tables and topics hold keys in this spelling, so it must never change: a key would become another."""

from __future__ import annotations

import json
import math
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from rainband import Tuple
from rainband.formats import text_of

CONTAINERS = (list, tuple, dict, set, frozenset)
SAMPLED_ROWS = 100  # of each batch
SAMPLED_KEYS = 10_000
TWO_SPELLINGS = (
    "the key '{name}' is stored as JSON text, so the equal keys {one} and {other} are two rows. Give each part of the "
    "key a field of its own, or convert it to one type"
)


def field_names(given: Sequence[str]) -> tuple[str, ...]:
    """An argument that names fields. A single name is not a sequence of letters."""
    return tuple([given] if isinstance(given, str) else given)


def key_text(value: object) -> str:
    """A key of one value. Python shortens arrays and tables when it prints them, so those are JSON."""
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
    if isinstance(value, dict):
        return {key if isinstance(key, (str, int, type(None))) else str(key): _with_text(value[key]) for key in value}
    if isinstance(value, (list, tuple)):
        return [_with_text(item) for item in value]
    return str(value) if isinstance(value, float) and not math.isfinite(value) else value


class SpellingWatch:
    """Looks for equal keys that are stored as different JSON, such as ("tea", 2) and ("tea", 2.0), in a sample."""

    def __init__(self, key: Sequence[str]) -> None:
        self.key = key
        self.texts: dict[object, str] = {}
        self.has_found = False

    def notice(self, tups: Sequence[Tuple]) -> str:
        """What to tell the user about these rows, once. Otherwise ''."""
        names = [name for name in self.key if tups and isinstance(tups[0][name], CONTAINERS)]
        for tup in tups[:SAMPLED_ROWS] if names and not self.has_found else ():
            for name in names:
                with suppress(TypeError, ValueError):  # a key that cannot be written is a dead letter
                    equal, text = (name, _hashable(tup[name])), key_json(tup[name])
                    if len(self.texts) < SAMPLED_KEYS:
                        self.texts.setdefault(equal, text)
                    if (other := self.texts.get(equal, text)) != text:
                        self.has_found = True
                        return TWO_SPELLINGS.format(name=name, one=other[:80], other=text[:80])
        return ""


def _hashable(value: Any) -> object:
    if isinstance(value, dict):
        return frozenset([(name, _hashable(item)) for name, item in value.items()])
    if isinstance(value, (list, tuple)):
        return tuple(map(_hashable, value))
    return frozenset(value) if isinstance(value, set) else value
