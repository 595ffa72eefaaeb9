"""The state of one key as an async call sees it: a private draft, which is written back when the call has returned.

The tables belong to the worker's loop, and serve one transaction at a time. So a call gets *originals* when it starts,
which nothing changes while it runs. It works on copies and views of those, as a plain call does on the rows.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from rainband.state.backend.collections import ListTable, MapTable
from rainband.state.backend.tables import FOREVER, Table, ValueTable
from rainband.state.backend.views import ListView, MapView
from rainband.state.copying.values import copied, is_constant
from rainband.state.rows import ABSENT


class Drafts:
    """Makes the drafts of one declared state, and writes them back. `copy_s` is the time that this has taken."""

    def __init__(self, table: Any, clock: Callable[[], float]) -> None:
        self.table = table
        self.name: str = table.name
        self.is_shared: bool = table.shared
        self.clock = clock
        self.copy_s = 0.0

    def take_original(self) -> Any:
        """The content for the key of the table's current transaction. Call it on the worker's loop."""
        raise NotImplementedError

    def forget_shared(self) -> None:
        """A call may have changed the shared state."""

    def open(self, original: Any) -> Any:
        """What the call gets when it first reads its attribute."""
        raise NotImplementedError

    def assign(self, draft: Draft, value: Any) -> None:
        raise NotImplementedError

    def reset(self, draft: Draft) -> None:
        raise NotImplementedError

    def commit(self, draft: Draft) -> None:
        """Repeat the changes of a call in the table's current transaction."""
        start = self.clock()
        self.write_back(draft)
        if not is_constant(draft.values[self.name]):
            self.copy_s += self.clock() - start

    def write_back(self, draft: Draft) -> None:
        raise NotImplementedError


class Draft:
    """One call's states, by attribute: their `originals`, and the `values` of those that it has used."""

    def __init__(self, originals: dict[str, Any]) -> None:
        self.originals = originals
        self.values: dict[str, Any] = {}
        self.assigned: set[str] = set()

    def read(self, drafts: Drafts) -> Any:
        value = self.values.get(drafts.name, ABSENT)
        if value is ABSENT:
            value = self.values[drafts.name] = drafts.open(self.originals[drafts.name])
        return value


class ValueDrafts(Drafts):
    """For a `State`. A stored value is replaced but never modified, so it is its own original."""

    def take_original(self) -> Any:
        table = self.table
        row = table.rows.find(table.touch())
        return row.value if row is not None and table.is_alive(row) else table.default

    def open(self, original: Any) -> Any:
        if is_constant(original):
            return original
        start = self.clock()
        value = copied(original)
        self.copy_s += self.clock() - start
        return value

    def assign(self, draft: Draft, value: Any) -> None:
        draft.values[self.name] = value
        draft.assigned.add(self.name)

    def reset(self, draft: Draft) -> None:
        self.assign(draft, copied(self.table.default))

    def write_back(self, draft: Draft) -> None:
        value = draft.values[self.name]
        if self.name in draft.assigned or self.table.was_changed(value, draft.originals[self.name]):
            self.table.assign(None, value)


class CollectionDrafts(Drafts):
    """For lists and maps. It also acts as the table of the views that it opens.

    Rows are modified in place, but their items are not. So an original is at most a shallow copy.
    """

    ttl_s = FOREVER  # an original has no expired entries
    shared_original: Any = None

    def take_original(self) -> Any:
        if self.shared_original is not None:
            return self.shared_original
        start = self.clock()
        original = self.original_of(self.table.read(None))
        self.copy_s += self.clock() - start
        if self.is_shared and self.table.ttl_s == FOREVER:
            self.shared_original = original
        return original

    def original_of(self, view: Any) -> Any:
        raise NotImplementedError

    def forget_shared(self) -> None:
        self.shared_original = None

    def assign(self, draft: Draft, value: Any) -> None:
        draft.read(self)._assign(value)

    def reset(self, draft: Draft) -> None:
        draft.read(self).clear()

    def may_change(self) -> None:
        """The real table checks this when the changes are written back."""


class ListDrafts(CollectionDrafts):
    @property
    def maxlen(self) -> int | None:
        maxlen: int | None = self.table.maxlen
        return maxlen

    def original_of(self, view: ListView) -> list[Any]:
        return view.row.copy()

    def open(self, original: Any) -> Any:
        table: Any = self
        return ListView(table, original)

    def write_back(self, draft: Draft) -> None:
        view: ListView = draft.values[self.name]
        stored = self.table.read(None)
        stored.draft_row = view.row
        stored.positions_read += view.positions_read
        stored.ranges_read += view.ranges_read
        for position, value in view.changed.items():
            if position >= view.start and self.table.was_changed(value, view.row[position]):
                stored[position] = value
        if view.start or view.is_trimmed:
            del stored[: view.start]
        for position, value in view.inserted.items():
            stored.insert(position - view.start, value)
        if view.added:
            stored.extend(view.added)
        view.end()


class MapDrafts(CollectionDrafts):
    def count_expired(self, key: object) -> int:
        return 0

    def original_of(self, view: MapView) -> dict[Any, Any]:
        if not self.is_shared and self.table.ttl_s == FOREVER:
            return view.row  # only the calls of its key change it, and they run one at a time
        has_expired_entries = self.table.count_expired(view.row_key) > 0
        return {key: view.row[key] for key in view} if has_expired_entries else view.row.copy()

    def open(self, original: Any) -> Any:
        table: Any = self
        return MapView(table, None, original, {})

    def write_back(self, draft: Draft) -> None:
        view: MapView = draft.values[self.name]
        stored = self.table.read(None)
        stored.names_read += view.names_read
        for key, value in view.copies.items():
            if self.table.was_changed(value, view.row[key]):
                stored[key] = value
        for key, value in view.written.items():
            if (value is ABSENT or key in view.moved) and key in stored:
                del stored[key]
            if value is not ABSENT:
                stored[key] = value
        view.end()


def make_drafts(tables: Mapping[str, Table], clock: Callable[[], float]) -> dict[str, Drafts]:
    """The `Drafts` for each table, by attribute."""
    kinds: dict[type, type[Drafts]] = {ValueTable: ValueDrafts, ListTable: ListDrafts, MapTable: MapDrafts}
    return {name: kinds[type(table)](table, clock) for name, table in tables.items()}
