"""Tells the JSON scanner how a table's records spell its columns, such as `orderId` for `order_id`.

The rule is that of the Python decoder: a column takes its own key, or else one that differs only in case, spaces and
punctuation. Only Python can choose between two keys of one record, so the scanner must know of both. The
same holds for the fields of each nested struct.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import lru_cache
from typing import Any

from rainband.formats import Fields
from rainband.formats.arrow_json.scanning import JsonScanner, Path, Scanned, UnreadKeys
from rainband.formats.json.key_spellings import KeySpellings
from rainband.sql.running.tables import list_columns_with_nulls

Missed = dict[str, set[str]]
"""Unread keys, each with the fields that it spells."""


class TableScanner(JsonScanner):
    """A scanner that learns the spellings of keys, and keeps them for as long as its scans succeed.

    If a batch has NULLs, it adds the keys that are not the names of columns to `json_keys`.
    """

    def __init__(
        self,
        schema: Any,
        json_keys: set[str],
        uuids: Collection[str] = (),
        time_units: Mapping[str, str] | None = None,
        nested_unit: str = "s",
    ) -> None:
        super().__init__(schema, uuids, time_units, nested_unit)
        self.json_keys = json_keys
        self.key_index = KeySpellings(Fields(schema.names).read)
        self.spellings: dict[Path, dict[str, str]] = {}  # the field of each key, by struct

    def scan_batch(self, parts: Sequence[Sequence[Any]], *, allows_other_keys: bool, others_max: int) -> Scanned | None:
        """Repeat `scan` until it has missed no spelling. Returns None if it cannot get that far."""
        while True:
            scanned = self.scan(
                parts, allows_other_keys=allows_other_keys, others_max=others_max, spellings=self.spellings
            )
            missed: dict[Path, Missed] = {(): self._find_missed_keys(scanned)}
            missed |= {unread.path: self._find_missed_nested_keys(unread) for unread in scanned.nested_keys}
            if scanned.table is not None and not any(missed.values()):
                return scanned
            if not (allows_other_keys and self._learn(missed)):
                self.spellings = {}
                return None

    def _find_missed_keys(self, scanned: Scanned) -> Missed:
        """Return the unread keys that spell a column, unless each record has that column under its own name."""
        if scanned.table is None:
            return _find_spellings(self.key_index, scanned.list_unread_keys(), set(self.schema.names))
        known = self.spellings.get((), {})
        columns_with_nulls = list_columns_with_nulls(scanned.table)
        doubtful_columns = {*columns_with_nulls, *known.values()}
        if not doubtful_columns:
            return {}
        unread_keys = scanned.list_unread_keys()
        if columns_with_nulls:
            self.json_keys.update(unread_keys, known)
        return _find_spellings(self.key_index, unread_keys, doubtful_columns)

    def _find_missed_nested_keys(self, unread: UnreadKeys) -> Missed:
        doubtful_fields = {*unread.list_fields_with_nulls(), *self.spellings.get(unread.path, {}).values()}
        if not doubtful_fields:
            return {}
        return _find_spellings(_index_fields(tuple(unread.validities)), unread.list_keys(), doubtful_fields)

    def _learn(self, missed: Mapping[Path, Missed]) -> bool:
        """Add the keys that spell only one field, and return whether there were any."""
        has_learned = False
        for path, keys in missed.items():
            for key, (field, *other_fields) in keys.items():
                if not other_fields and key not in self.spellings.get(path, ()):
                    self.spellings.setdefault(path, {})[key] = field
                    has_learned = True
        return has_learned


def _find_spellings(index: KeySpellings, keys: Collection[str], doubtful_fields: set[str]) -> Missed:
    spelled = {key: index.find_keys(key) for key in index.find_others(keys)}
    return {key: fields for key, fields in spelled.items() if fields & doubtful_fields}


@lru_cache(maxsize=1024)
def _index_fields(names: tuple[str, ...]) -> KeySpellings:
    return KeySpellings(Fields(names).read)
