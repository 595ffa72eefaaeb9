"""Applies the edits of a savepoint to its records, and tells which key a stored row belongs to."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from rainband.groupings.specs import FIELDS, GLOBAL
from rainband.runtime.checkpoints.evolution.unloadable_values import state_mismatch
from rainband.runtime.checkpoints.files import INPUTS, LETTERS, ORDERED, UNREAD, SavedRows
from rainband.runtime.checkpoints.key_edits import KeyEdit
from rainband.runtime.checkpoints.key_group_assignments import MAP
from rainband.runtime.compatibility.waiting_inputs import WHOLE_ELEMENT
from rainband.state.json_patches import PatchError, apply_patch
from rainband.state.key_text import freeze_form, read_form, to_json_form
from rainband.state.keys import TIMER_PARTS, PairKey, key_of_row, looks_like_record
from rainband.state.rows import ABSENT
from rainband.topology.plan import ComponentPlan, Plan
from rainband.worker.bolts.keys import key_positions
from rainband.worker.checkpointing.restore.moves import find_owner
from rainband.worker.letters.kept import KeptLetter, decode_letter
from rainband.worker.letters.letter import Letter
from rainband.worker.letters.overflow import Overflowed

COLLECTIONS = {MAP: dict, "ListState": list}
KEYS_SHOWN = 5
USE_PYTHON = "Nothing was changed. Check the key and the value, or use set_state in Python"


class RowKeys:
    """Finds the keys of what one bolt has stored. The result is ABSENT for a row without a key."""

    def __init__(self, plan: Plan, bolt: ComponentPlan) -> None:
        self.bolt = bolt
        self._positions = key_positions(plan, bolt, [FIELDS, GLOBAL])

    def find_in_row(self, table: str, row: Any) -> object:
        """Return the key of a row of state, a timer or a waiting tuple."""
        if table in (INPUTS, ORDERED):
            stream, _, values = row
            positions = self._positions.get(stream)
            return ABSENT if positions is None else join_parts([values[at] for at in positions])
        if table.startswith(TIMER_PARTS):
            return row[0][0]
        is_keyed = table in self.bolt.states and not self.bolt.states[table]
        return key_of_row(row[0], self.bolt) if is_keyed else ABSENT

    def find_in_letter(self, letter: Letter) -> object:
        if letter.timer is not None:
            return letter.timer[0]
        if letter.key is not None and letter.late_by_s is None:  # 0.18.0 gave a late row the key of the last call
            return letter.key
        values = dict(zip(letter.fields, letter.values, strict=False))
        for source in self.bolt.inputs:
            is_its_input = (source.component, source.stream) == (letter.source, letter.stream)
            if is_its_input and source.kind in (FIELDS, GLOBAL) and values.keys() >= set(source.fields):
                return join_parts([values[field] for field in source.fields])
        if self.bolt.is_step and len(self.bolt.keyed_by) == 1:  # a deploy may have inserted a step before it
            is_keyed = letter.fields == (*self.bolt.key_fields, WHOLE_ELEMENT)
            fields = self.bolt.key_fields if is_keyed else self.bolt.keyed_by[0].field.split(", ")
            if values.keys() >= set(fields):
                return join_parts([values[field] for field in fields])
        return ABSENT if letter.key is None else letter.key


def join_parts(parts: Sequence[object]) -> object:
    return parts[0] if len(parts) == 1 else tuple(parts)


class KeyEditor:
    """Applies one edit to what was stored with `plan`."""

    def __init__(self, edit: KeyEdit, plan: Plan) -> None:
        self._edit = edit
        self._plan = plan
        self._bolt = plan.components[edit.component]
        self._keys = RowKeys(plan, self._bolt)
        self._taken: dict[tuple[str, object], tuple[object, Any]] = {}  # the key and the row, unless a file deletes it
        readings = {reading: key for key in edit.changes for reading in read_form(key)} if edit.is_json else {}
        self._spellings = readings | {key: key for key in edit.changes}

    def apply(self, records: Iterable[SavedRows], sealed: Iterable[Overflowed]) -> Iterator[SavedRows]:
        """Yield the records without any version of the edited rows, and then the new rows. Raises StoreError.

        The `sealed` letters are read only if a key to delete has nothing else.
        """
        tasks = self._plan.tasks[self._bolt.id]
        for task, table, rows in records:
            if task in tasks:
                take = self._take_letter if table in (LETTERS, UNREAD) else self._take_row
                rows[:] = [row for row in rows if not take(table, row)]  # in place, because they may be SalvagedRows
            yield task, table, rows
        stored_keys = self._match_taken_keys()
        self._check_missing(stored_keys, sealed)
        for spelling, attributes in self._edit.changes.items():
            key = stored_keys.get(spelling, spelling) if self._edit.is_json else spelling
            for name, value in (attributes or {}).items():
                yield find_owner(self._plan, self._bolt.id, key), name, [self._make_row(key, name, value)]

    def deletes(self, letter: Overflowed) -> bool:
        """Whether an overflowed letter belongs to a deleted key."""
        return letter.component == self._bolt.id and self._is_edited(self._find_key(letter.decode()), LETTERS)

    def _is_edited(self, key: object, table: str) -> bool:
        if (spelling := self._find_spelling(key)) is ABSENT:
            return False
        attributes = self._edit.changes[spelling]
        return attributes is None or table in attributes

    def _find_spelling(self, key: object) -> object:
        """Return the key of the edit that stands for a stored one, or ABSENT. In JSON, a UUID or an enum is text."""
        with suppress(TypeError, ValueError):  # a row that cannot be executed may have a key that cannot be hashed
            if key in self._spellings:
                return self._spellings[key]
            if self._edit.is_json and key is not ABSENT and type(key) not in (str, int):
                return self._spellings.get(freeze_form(to_json_form(key)), ABSENT)
        return ABSENT

    def _match_taken_keys(self) -> dict[object, object]:
        """Return the stored key for each key of the edit that has one. Raises StoreError if one stands for two."""
        stored_keys: dict[object, object] = {}
        for key, _ in self._taken.values():
            if (other := stored_keys.setdefault(self._find_spelling(key), key)) != key:
                problem = f"'{self._bolt.id}' has two keys that are written alike, {other!r:.80} and {key!r:.80}"
                raise state_mismatch(problem, "Nothing was changed. Use edit_state in Python, which takes their types")
        return stored_keys

    def _find_key(self, kept: KeptLetter) -> object:
        try:
            return self._keys.find_in_letter(kept.opened(self._plan))
        except Exception:  # users' classes may raise anything
            return ABSENT

    def _take_row(self, table: str, row: Any) -> bool:
        key = self._keys.find_in_row(table, row)
        if not self._is_edited(key, table):
            return False
        place = table, key if table in (INPUTS, ORDERED) else row[0]
        if len(row) > 1:
            self._taken[place] = key, row
        else:
            self._taken.pop(place, None)
        return True

    def _take_letter(self, table: str, row: Any) -> bool:
        letter_id, data = row
        if data is None:
            return self._taken.pop((table, letter_id), None) is not None
        key = self._find_key(decode_letter(data))
        if not self._is_edited(key, table):
            return False
        self._taken[table, letter_id] = key, row
        return True

    def _check_missing(self, taken_keys: Container[object], sealed: Iterable[Overflowed]) -> None:
        missing = [
            key for key, attributes in self._edit.changes.items() if attributes is None and key not in taken_keys
        ]
        if missing and not self._edit.missing_ok:
            with_letters = {self._find_spelling(self._find_key(one.decode())) for one in sealed if self.deletes(one)}
            missing = [key for key in missing if key not in with_letters]
        if missing and not self._edit.missing_ok:
            shown = ", ".join([f"{key!r:.80}" for key in missing[:KEYS_SHOWN]])
            if len(missing) > KEYS_SHOWN:
                shown += f" and {len(missing) - KEYS_SHOWN:,} more"
            fix = "Nothing was changed. Text and numbers are different keys. To skip such keys, pass --missing-ok"
            raise state_mismatch(f"'{self._bolt.id}' has nothing for the key {shown}", fix)

    def _make_row(self, key: Any, name: str, value: object) -> tuple[object, object]:
        kind = self._bolt.state_kinds[name]
        what = f"'{self._bolt.id}.{name}' cannot be set for the key {key!r:.80}"
        times = {}  # of the entries of a map that stay as they are
        if self._edit.is_json:
            if (name, key) not in self._taken:
                raise state_mismatch(f"{what}: there is no stored value that shows its type", USE_PYTHON)
            _, (_, content, *_) = self._taken[name, key]
            try:
                value = apply_patch(content[0] if kind == MAP else content, value)
            except PatchError as error:
                raise state_mismatch(f"{what}: {error}", USE_PYTHON) from None
            if kind == MAP and isinstance(value, dict):
                entries, old_times = content
                times = {entry: at for entry, at in old_times.items() if value.get(entry, ABSENT) is entries[entry]}
        if not isinstance(value, COLLECTIONS.get(kind, object)):
            raise state_mismatch(f"{what}: it is a {kind}", f"Pass a {COLLECTIONS[kind].__name__}")
        if self._bolt.has_records and looks_like_record(key, len(self._bolt.key_fields) == 1):
            key = PairKey(*key)
        return key, (value, times) if kind == MAP else value
