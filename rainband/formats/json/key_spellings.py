"""Finds the keys in a batch of records that spell a field differently, so that the fast decoders can leave them out."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Collection, Iterable

from rainband.formats.fields import Field, plain_name

ASCII_PUNCTUATION = bytes([code for code in range(1, 128) if not chr(code).isalnum()])


class KeySpellings:
    """An index of the keys of some fields, by each spelling that they accept."""

    def __init__(self, fields: Iterable[Field]) -> None:
        self._keys_by_spelling: dict[str, set[str]] = {}
        for field in fields:
            for name in field.key, field.name, *field.other_keys:
                self._keys_by_spelling.setdefault(plain_name(name), set()).add(field.key)

    def find_keys(self, name: str) -> set[str]:
        """Return the keys of the fields that `name` may stand for."""
        return self._keys_by_spelling.get(plain_name(name), set())

    def find_others(self, names: Collection[str]) -> set[str]:
        """Return those `names` that a field might take if a record lacked its key."""
        # Normalizing all names at once rules out most batches, at a tenth of the cost.
        joined = unicodedata.normalize("NFKC", "\0".join(names)).casefold()
        joined = joined.encode(errors="ignore").translate(None, ASCII_PUNCTUATION).decode()
        if not joined.isascii():
            joined = re.sub(r"[^\w\0]", "", joined)
        if self._keys_by_spelling.keys().isdisjoint(joined.split("\0")):
            return set()
        return {name for name in names if self.find_keys(name) - {name}}
