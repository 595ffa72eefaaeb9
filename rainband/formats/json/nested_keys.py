"""Finds the fields of nested objects as at the top level: `zipCode` is `zip_code`, unless that is there too."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from rainband.formats.fields import Fields, is_same_word
from rainband.formats.splitting import JoinedLines

list_keys: Callable[[tuple[object, ...]], bytes | None] | None
try:
    from rainband.formats.arrow_json.scanner import list_keys
except ImportError:
    list_keys = None

NAME_END = b"\xff"
# It ends with its line, so that a broken record does not hide the keys of the next.
STRING = rb'"[^"\\\n]*+(?:\\.[^"\\\n]*+)*+"?'
KEY = re.compile(rb"(%s)\s*+:|%s" % (STRING, STRING))  # it also takes values, so that no match starts inside one
SHAPES_MAX = 256  # that are remembered, because keys may be data


def find_json_places(fields: Fields, names: Sequence[str]) -> list[list[int]]:
    """Find each field among the keys of an object. Where it follows the model's spelling, `_id` does not mean `id`."""
    places = fields.places_in(names)
    required = {field.key for field in fields.read if field.is_required}
    if fields.is_pydantic or not required or required.difference(names):
        return places
    return [
        [at for at in candidates if names[at] == field.key or is_same_word(names[at], field.key)]
        for field, candidates in zip(fields.read, places, strict=True)
    ]


class NestedKeys:
    """Gives the keys of nested objects the spelling of their `fields`."""

    def __init__(self, fields: Fields) -> None:
        self.fields = fields
        self._shapes: dict[tuple[Any, ...], dict[str, list[str]]] = {}

    def respell(self, values: Mapping[Any, Any]) -> Mapping[Any, Any]:
        """Return the `values` under the keys of the fields. Raises ValueError if two spellings disagree."""
        if values.keys() <= self.fields.declared_keys or not (spellings := self.find_spellings(tuple(values))):
            return values
        respelled = dict(values)
        for key, (first, *others) in spellings.items():
            if any(values[other] != values[first] for other in others):
                raise ValueError(f"its field '{key}' has different values in {[first, *others]!r:.200}. Keep only one")
            for spelling in first, *others:
                respelled.pop(spelling, None)
            respelled[key] = values[first]
        return respelled

    def find_spellings(self, keys: tuple[Any, ...]) -> dict[str, list[str]]:
        """Return the other spellings among `keys`, by the key of each field that is missing there."""
        if keys not in self._shapes:
            if len(self._shapes) >= SHAPES_MAX:
                self._shapes.clear()
            self._shapes[keys] = self._search([key for key in keys if type(key) is str])
        return self._shapes[keys]

    def _search(self, names: list[str]) -> dict[str, list[str]]:
        spellings = {}
        for field, places in zip(self.fields.read, find_json_places(self.fields, names), strict=True):
            others = [names[at] for at in places if names[at] not in self.fields.declared_keys]
            if others and not field.is_derived:  # for which the model's own code looks
                spellings[field.key] = others
        return spellings


def list_all_keys(records: Sequence[Any]) -> set[str]:
    """Return the keys of these JSON records at every depth, without parsing their values."""
    if isinstance(records, JoinedLines):
        records = [records.data]
    if list_keys is not None and (joined := list_keys(tuple(records))) is not None:
        return {key.decode() for key in joined.split(NAME_END)[:-1]}
    quoted: set[bytes] = set()
    for record in records:
        with suppress(TypeError):  # it is no text, and so no JSON
            quoted.update(KEY.findall(record.encode(errors="replace") if isinstance(record, str) else record))
    keys = set()
    for key in quoted:
        with suppress(ValueError):
            keys.add(json.loads(key))
    return keys
