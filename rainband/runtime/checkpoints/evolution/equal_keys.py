"""Finds stored keys that were different, but are equal for new code. One of their values would replace the other.

    stored:  Account(region="eu", number=7) and Account(region="us", number=7)      loaded:  Account(number=7), twice

The old classes are gone. So each record is loaded a second time, with a `Stored` in the place of each instance of a
user's class. That shows which keys were different.
"""

from __future__ import annotations

import io
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator
from functools import cache, lru_cache, partial
from typing import Any

from rainband.core.fingerprints.classes import is_fixed_module
from rainband.core.migrations.pickles import MovedUnpickler
from rainband.models import FROZEN_DICTS
from rainband.records.checkpoints import Checkpoint
from rainband.runtime.checkpoints.evolution.unloadable_values import state_mismatch
from rainband.runtime.checkpoints.files import SalvagedRows, SavedRows
from rainband.runtime.checkpoints.parts import stored_records
from rainband.runtime.compatibility.mapping import NOWHERE, StateMapping
from rainband.state import pickles
from rainband.state.edits import is_edited
from rainband.state.keys import PIECES, TIMER_PARTS
from rainband.state.map_edits import EditedMap
from rainband.state.pickles import make_loads
from rainband.state.rows import is_plain

MAKERS = ("member", "flags", "build", "blank", "fill")


class Stored:
    """What a pickle says about an instance: the arguments that make it, and its state. It equals only itself."""

    arguments: tuple[Any, ...]
    state: Any = None

    def __new__(cls, *arguments: object, **named: object) -> Any:
        made = object.__new__(cls)
        made.arguments = (*arguments, named) if named else arguments
        return made

    def __setstate__(self, state: object) -> None:
        self.state = state

    def extend(self, items: object) -> None:
        """The items of a user's collection are ignored."""

    append = extend

    def __setitem__(self, key: object, item: object) -> None:
        pass

    @property
    def fields(self) -> dict[Any, Any]:
        found = self.arguments[0] if self.state is None and self.arguments else self.state
        return found if isinstance(found, dict) else {}

    def __repr__(self) -> str:
        shown = [f"{name}={value!r}" for name, value in self.fields.items()] or list(map(repr, self.arguments))
        return f"{type(self).__name__}({', '.join(shown)})"


@cache
def stand_in(module: str, name: str) -> type[Stored]:
    return type(name, (Stored,), {"__module__": module})


class StoredLoader(MovedUnpickler):
    def find_class(self, module: str, name: str) -> Any:
        if module == pickles.__name__ and name in MAKERS:
            return partial(make, getattr(pickles, name))
        return super().find_class(module, name) if is_fixed_module(module) else stand_in(module, name)


def make(maker: Callable[..., object], first: Any, *rest: Any) -> object:
    if isinstance(first, Stored):
        first.state = rest[0][0]  # only its fields, because other attributes may be caches that come and go
        return None
    return first(*rest) if isinstance(first, type) and issubclass(first, Stored) else maker(first, *rest)


def loads_as_stored(data: bytes) -> Any:
    """`pickle.loads` without the code of users."""
    return StoredLoader(io.BytesIO(data)).load()


def check_keys(
    savepoint: Checkpoint, read: Callable[[str], bytes], mapping: StateMapping, checked: Container[str]
) -> None:
    """Raises StoreError if two keys of a table, or of a dict in it, are equal. The files in `checked` have passed."""
    has_class_keys = any(part.has_class_keys for part in savepoint.parts)
    keys, read = EqualKeys(has_class_keys), lru_cache(1)(read)
    skipped = () if has_class_keys else checked  # the two keys may be in different files
    loads = make_loads(mapping.new.find_renames(mapping.old.job_names))
    for part in savepoint.parts:
        both = stored_records(part, read, skipped, loads), stored_records(part, read, skipped, loads_as_stored)
        for loaded, stored in zip(*both, strict=True):
            name, table = mapping.old.component_of[loaded[0]], loaded[1]
            state = table.removeprefix(PIECES)
            if state in mapping.old.components[name].states and mapping.state(name, state) != NOWHERE:
                keys.add(f"{name}.{state}", loaded, stored)
            elif table.startswith(TIMER_PARTS) and mapping.component(name):
                keys.add(name, loaded, stored)
    # The row of a list names its key more clearly than its pieces do.
    for (place, _, _), which in sorted(keys.found.items(), key=lambda entry: entry[0][1].startswith(PIECES)):
        what = f"{which} in '{place}' are equal in the new code, so one value would replace another"
        raise state_mismatch(what, f"Change the class so that they differ, or use --drop-state {place}")


class EqualKeys:
    """Follows the rows of tables in the order in which they are restored. Only what is left in the end counts.

    Without `has_class_keys`, only the keys of dicts in the values can have become equal. `found` names the equal keys
    for people, by the place of their state, their table and the loaded key.
    """

    def __init__(self, has_class_keys: bool) -> None:
        self.found: dict[tuple[str, str, object], str] = {}
        self._has_class_keys = has_class_keys
        self._live: dict[tuple[str, str, object], list[object]] = {}  # the stored keys that have a row
        self._names: dict[tuple[str, str, object], dict[object, object]] = {}  # in edited maps: loaded to stored

    def add(self, place: str, loaded: SavedRows, stored: SavedRows) -> None:
        """The same record from `pickle.loads` and from `loads_as_stored`."""
        for row, stored_row in zip(loaded[2], stored[2], strict=True):
            if isinstance(loaded[2], SalvagedRows) and loaded[2].error_in(row[0]):
                continue  # the row is left out, and its key may not even be hashable
            at = (place, loaded[1], row[0])
            keeps_earlier_items = len(row) > 1 and is_edited(row[1]) and row[1][2] > 0
            if not keeps_earlier_items:
                self.found.pop(at, None)
                self._names.pop(at, None)
            which = self._equal_to(at, stored_row[0], is_deleted=len(row) == 1) if self._has_class_keys else ""
            if which := which or next(merged_entries(row[1:2], stored_row[1:2], set()), ""):
                self.found[at] = which
            elif self._has_class_keys and len(row) > 1 and is_edited(row[1]) and row[1][0] is EditedMap:
                self._add_names(at, row[1][3], stored_row[1][3])

    def _add_names(self, at: tuple[str, str, object], edits: list[Any], stored_edits: list[Any]) -> None:
        """Find equal names in different edits of a map."""
        names = self._names.setdefault(at, {})
        for edit, stored_edit in zip(edits, stored_edits, strict=True):
            for name, stored in zip(edit[1], stored_edit[1], strict=False):
                if not is_plain(name) and form_of(names.setdefault(name, stored)) != form_of(stored):
                    self.found[at] = f"the keys {names[name]!r:.100} and {stored!r:.100} of a stored dict"

    def _equal_to(self, at: tuple[str, str, object], key: object, is_deleted: bool) -> str:
        """The deletion of a key counts too, because it would delete the row of the other."""
        others = [other for other in self._live.pop(at, ()) if form_of(other) != form_of(key)]
        if others or not is_deleted:
            self._live[at] = others if is_deleted else [*others, key]
        return f"the keys {others[0]!r:.100} and {key!r:.100}" if others else ""


def form_of(value: Any) -> object:
    """Equal for two values if the same was stored of them."""
    if isinstance(value, Stored):
        return type(value), form_of(value.arguments), form_of(value.state)
    if isinstance(value, dict) or type(value) in FROZEN_DICTS:
        return frozenset(map(form_of, value.items()))
    if isinstance(value, set | frozenset):
        return frozenset(map(form_of, value))
    return tuple(map(form_of, value)) if isinstance(value, tuple | list) else value


def merged_entries(loaded: Any, stored: Any, seen: set[int]) -> Iterator[str]:
    """Describes each dict in a value that has fewer entries than were stored."""
    if not isinstance(stored, Stored | dict | list | tuple | deque) or id(stored) in seen:
        return
    seen.add(id(stored))
    pairs: Iterable[tuple[object, object]] = ()
    if isinstance(stored, Stored):
        pairs = [(getattr(loaded, name, None), one) for name, one in stored.fields.items() if isinstance(name, str)]
    elif type(loaded) is not type(stored):
        return
    elif not isinstance(stored, dict) or not isinstance(loaded, dict):
        pairs = zip(loaded, stored, strict=False)
    elif len(loaded) >= len(stored):
        pairs = zip(loaded.values(), stored.values(), strict=False)
    elif any(form_of(key) != key for key in stored):  # or else a __setstate__ has removed entries on purpose
        yield f"some of the keys {list(stored)[:4]!r:.200} of a stored dict"
    for loaded_part, stored_part in pairs:
        yield from merged_entries(loaded_part, stored_part, seen)
