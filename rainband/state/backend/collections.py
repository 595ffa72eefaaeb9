"""The tables of `ListState` and `MapState`. The cost of a call depends on the items that it uses, not on all of them.

A call works on a row through a view (views.py), which keeps the changes of the call beside the row.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from operator import length_hint
from typing import Any, Final

from rainband.state.backend.tables import FOREVER, Call, Merge, Table
from rainband.state.backend.views import ListView, MapView
from rainband.state.copying.values import copied
from rainband.state.disk.long_lists import NO_PIECE, LongList, Pieces, is_pieced
from rainband.state.disk.sizes import memory_of
from rainband.state.list_edits import AFTER_ALL, ListRows
from rainband.state.map_edits import MapRows
from rainband.state.rows import ABSENT, Row, Rows, Saved

SORTED_FROM: Final = 32  # entries; the times of smaller maps are scanned
EDITED_FROM_MAXLEN: Final = 128  # a smaller list is replaced so fast that logging its edits would not pay


def list_copied(row: Row) -> object:
    if isinstance(row.value, LongList):
        return row.value.saved()
    assert isinstance(row.value, list)
    return row.value[:]


class ListTable(Table):
    """`ListState`: one list per row. Each change renews the time to live of the whole list."""

    def __init__(self, name: str, call: Call, maxlen: int | None, ttl_s: float, shared: bool) -> None:
        Table.__init__(self, name, call, Rows(ttl_s != FOREVER, list_copied), ttl_s, shared)
        self.maxlen = maxlen
        self.views: dict[object, ListView] = {}
        self.edited_rows: ListRows | None = None  # the same object as `rows`, after `save_edits`
        self.pieces: Pieces | None = None  # on disk, if the plan allows them
        self.cuts_lists = True  # not for an operator that reads its whole list in each call
        # By key: two items, and the values that an operator has read from the first to the second. Never saved.
        self.memos: dict[object, tuple[object, object, list[Any]]] = {}

    def save_edits(self) -> None:
        """Let checkpoints save only the changes of long lists. Call it while the table is empty."""
        if self.maxlen is None or self.maxlen >= EDITED_FROM_MAXLEN:
            self.rows = self.edited_rows = ListRows(self.rows.is_dated)

    def will_edit(self, row: Row, start: int, end: int, items: list[Any]) -> None:
        """Call this after `rows.will_change`, and before `items` replace those from `start` up to `end`."""
        if self.edited_rows is not None and self.edited_rows.logs:
            self.edited_rows.will_edit(row, start, end, items)

    def read(self, instance: object) -> Any:
        key = self.touch()
        view = self.views.get(key)
        if view is None:
            row = self.rows.find(key)
            items = row.value if row is not None and self.is_alive(row) else []
            if isinstance(items, LongList):
                items.pieces.is_viewed = True
                items.pieces.latest = NO_PIECE  # it may no longer be the cached one
            else:
                assert isinstance(items, list)
            view = self.views[key] = ListView(self, items)
        return view

    def assign(self, instance: object, value: Any) -> None:
        self.read(None)._assign(value)

    def reset(self, instance: object) -> None:
        self.read(None).clear()

    def join(self, part: object, other: object) -> None:
        if self.shared:
            return
        self.call.enter(other)
        added = list(self.read(None))
        self.erase()
        self.memos.pop(self.call.row, None)
        self.call.enter(part)
        if added:
            self.read(None).extend(added)

    def check(self) -> None:
        for view in self.views.values():
            if view.changed:  # most of these items were only read
                left = [(at, value) for at, value in view.changed.items() if at >= view.start]
                view.changed = {at: value for at, value in left if self.was_changed(value, view.row[at])}
            for value in (*view.changed.values(), *view.inserted.values(), *view.added):
                self.check_value(value)

    def keep(self) -> None:
        self.log_reads()
        for key, view in self.views.items():
            if view.is_changed:
                self.store(key, view)
        self.end_views()

    def log_reads(self) -> None:
        """Tell the logs which items the call has got. A change inside a tuple stays even if the call has failed."""
        if self.pieces is not None and self.pieces.is_viewed:
            self.pieces.is_viewed = False
            self.save_read_tuples()
        rows = self.edited_rows
        if rows is None or not rows.has_mutable_tuples:
            return
        for key, view in self.views.items():
            positions, ranges = view.positions_read, view.ranges_read
            row = rows.find(key) if positions or ranges else None
            if row is not None and row in rows.logs:
                for start, end, unreached in ranges:
                    rows.note_read(row, start, end - length_hint(unreached))
                if positions:
                    rows.note_positions_read(row, positions)

    def save_read_tuples(self) -> None:
        for view in self.views.values():
            if isinstance(view.row, LongList) and (view.positions_read or view.ranges_read):
                ranges = [(start, end - length_hint(unreached)) for start, end, unreached in view.ranges_read]
                ranges += [(position, position + 1) for position in view.positions_read]
                view.row.save_read_tuples(ranges, view.draft_row)

    def store(self, key: object, view: ListView) -> None:
        row = self.row_for(key)
        self.rows.will_change(row)
        items = view.row
        if isinstance(row.value, LongList) and row.value is not items:  # it has expired
            row.value.replace(0, AFTER_ALL, [])
        if isinstance(items, LongList):
            self.store_long(row, items, view)
            return
        if self.edited_rows is not None and self.edited_rows.logs:
            self.log_view(self.edited_rows, row, view)
        for position, value in view.changed.items():
            items[position] = value
        for position, value in view.inserted.items():
            items.insert(position, value)
        if view.start:
            del items[: view.start]
        items.extend(view.added)
        self.put_list(row, items)
        if items:
            self.note_change(row)

    def store_long(self, row: Row, items: LongList, view: ListView) -> None:
        for position, value in view.changed.items():
            items.replace(position, position + 1, [value])
        for position, value in view.inserted.items():
            items.replace(position, position, [value])
        if view.start:
            items.replace(0, view.start, [])
        items.tail.extend(view.added)
        self.rows.put(row, items.cut_tail())
        if row.value is not ABSENT:
            self.note_change(row)

    def put_list(self, row: Row, items: list[Any]) -> None:
        """Make these items the list of a row that has no pieces."""
        if self.pieces is not None and self.cuts_lists and self.pieces.is_long(items):
            self.rows.put(row, LongList(self.pieces, row.key, [], [0], 0, items.copy()).cut_tail())
        else:
            self.rows.put(row, items or ABSENT)

    def adopt(self, row: Row, saved: Saved) -> None:
        Table.adopt(self, row, saved)
        content: Any = saved[1]
        if is_pieced(content):
            assert self.pieces is not None
            row.value = LongList(self.pieces, row.key, content[1], content[2], content[3], content[4])

    def memory_beside(self, row: Row) -> float:
        return memory_of(self.memos[row.key][2]) if row.key in self.memos else 0.0

    def evicted(self, row: Row) -> None:
        self.memos.pop(row.key, None)

    def copy_for_reader(self, row: Row) -> object:
        return copied(row.value.copy() if isinstance(row.value, LongList) else row.value)

    def log_view(self, rows: ListRows, row: Row, view: ListView) -> None:
        """Log the edits that `store` is about to make. Appending needs no entry."""
        if view.start >= len(view.row):  # nothing is left of the row, or it has expired
            rows.will_edit(row, 0, AFTER_ALL, view.added)
            return
        for position, value in view.changed.items():
            rows.will_edit(row, position, position + 1, [value])
        for position, value in view.inserted.items():
            rows.will_edit(row, position, position, [value])
        if view.start:
            rows.will_edit(row, 0, view.start, [])

    def peek(self, key: object) -> object:
        row = self.visible_row(key)
        if row is None:
            return ABSENT
        return row.value.copy() if isinstance(row.value, LongList) else list_copied(row)

    def expired(self, place: object) -> None:
        row = self.rows.row(place)
        items = row.value
        if isinstance(items, LongList) and self.rows.is_pinned and (items.key == self.call.key or place in self.views):
            return  # a call on a thread may still read its pieces
        self.rows.will_change(row)
        self.will_edit(row, 0, AFTER_ALL, [])
        if isinstance(items, LongList):
            items.replace(0, AFTER_ALL, [])
        self.rows.put(row, ABSENT)

    def forget(self) -> None:
        self.log_reads()
        self.end_views()

    def end_views(self) -> None:
        for view in self.views.values():
            view.end()
        self.views.clear()
        self.is_touched = False


class MapTable(Table):
    """`MapState`: one dict per row. With a time to live, `times` says when each entry was last changed.

    Expired entries stay for late tuples. To count them without a scan, a large map whose length was needed also has
    its times in `sorted_times`.
    """

    def __init__(self, name: str, call: Call, ttl_s: float, shared: bool, merge: Merge | None = None) -> None:
        Table.__init__(self, name, call, Rows(content=self.map_copied), ttl_s, shared)
        self.merge = merge
        self.times: dict[object, dict[Any, float]] = {}
        self.sorted_times: dict[object, list[float]] = {}
        self.views: dict[object, MapView] = {}
        self.edited_rows: MapRows | None = None  # the same object as `rows`, after `save_edits`

    def save_edits(self) -> None:
        """Let checkpoints save only the changes of large maps. Call it while the table is empty."""
        self.rows = self.edited_rows = MapRows(self.times)

    def note_entry(self, row: Row, name: object, is_removed: bool) -> None:
        if self.edited_rows is not None and self.edited_rows.logs:
            self.edited_rows.note_entry(row, name, is_removed)

    def read(self, instance: object) -> Any:
        key = self.touch()
        view = self.views.get(key)
        if view is None:
            entries = self.rows.get(key)
            view = MapView(self, key, entries if isinstance(entries, dict) else {}, self.times.get(key, {}))
            self.views[key] = view
        return view

    def assign(self, instance: object, value: Any) -> None:
        self.read(None)._assign(value)

    def reset(self, instance: object) -> None:
        self.read(None).clear()

    def join(self, part: object, other: object) -> None:
        if self.shared:
            return
        self.call.enter(other)
        added = dict(self.read(None))
        self.erase()
        self.call.enter(part)
        view = self.read(None)
        for key, value in added.items():
            view[key] = self.merged(view[key], value) if key in view else value

    def check(self) -> None:
        for view in self.views.values():
            for key, value in view.copies.items():
                if self.was_changed(value, view.row[key]):
                    view.written[key] = value
            for key, value in view.written.items():
                if value is not ABSENT:
                    self.check_value(key)
                    self.check_value(value)

    def keep(self) -> None:
        for key, view in self.views.items():
            if view.written:
                self.store(key, view)
        self.forget()

    def count_expired(self, key: object) -> int:
        """How many entries of the row `key` have expired for the current call."""
        times = None if self.ttl_s == FOREVER else self.times.get(key)
        if not times:
            return 0
        now, ttl_s = self.call.read_time(), self.ttl_s
        if len(times) < SORTED_FROM:
            return len([time for time in times.values() if now - time >= ttl_s])
        ordered = self.sorted_times.get(key)
        if ordered is None:
            ordered = self.sorted_times[key] = sorted(times.values())
        return bisect_left(ordered, True, key=lambda time: now - time < ttl_s)

    def set_time(self, key: object, times: dict[Any, float], name: object, time: float | None) -> None:
        """Change the time of one entry in the `times` of the row `key`. None removes it."""
        ordered = self.sorted_times.get(key) if self.sorted_times else None
        if ordered is not None and name in times:
            del ordered[bisect_left(ordered, times[name])]
        if time is None:
            times.pop(name, None)
            return
        times[name] = time
        if ordered is not None:
            insort(ordered, time)

    def map_copied(self, row: Row) -> object:
        assert isinstance(row.value, dict)
        return row.value.copy(), dict(self.times.get(row.key, {}))

    def restore(self, saved: Saved) -> None:
        row = self.rows.restored(saved[0])
        self.drop_times(row)
        if len(saved) == 1:
            self.rows.put(row, ABSENT)
            return
        assert isinstance(saved[1], tuple)
        entries, times = saved[1]
        self.rows.put(row, entries)
        if self.ttl_s != FOREVER:
            self.restore_times(row.key, entries, times)
            for name, time in self.times[row.key].items():
                self.restore_change(time, (row.key, name))

    def restore_times(self, key: object, entries: dict[Any, Any], times: dict[Any, float]) -> None:
        """Entries that were written without `ttl_s` have no time yet."""
        self.times[key] = times if len(times) == len(entries) else {name: times.get(name, FOREVER) for name in entries}

    def adopt(self, row: Row, saved: Saved) -> None:
        assert isinstance(saved[1], tuple)
        entries, times = saved[1]
        row.value = entries
        if self.ttl_s != FOREVER:
            self.restore_times(row.key, entries, times)

    def evicted(self, row: Row) -> None:
        self.drop_times(row)

    def drop_times(self, row: Row) -> None:
        self.times.pop(row.key, None)
        self.sorted_times.pop(row.key, None)

    def due_at(self, saved: Saved) -> object:
        assert isinstance(saved[1], tuple)
        return None if self.ttl_s == FOREVER else min(saved[1][1].values(), default=FOREVER)

    def expire_row(self, row: Row) -> None:
        times = self.times.get(row.key, {})
        for name, time in list(times.items()):
            if time == FOREVER and self.now != -FOREVER:
                self.rows.will_change(row)
                self.set_time(row.key, times, name, self.now)
            elif self.may_delete(time):
                self.expired((row.key, name))

    def store(self, key: object, view: MapView) -> None:
        row = self.row_for(key)
        self.rows.will_change(row)
        entries, times = view.row, view.times
        changed = []
        for name, value in view.written.items():
            if value is ABSENT or name in view.moved:
                entries.pop(name, None)
                self.note_entry(row, name, is_removed=True)
                self.set_time(key, times, name, None)
            if value is ABSENT:
                continue
            entries[name] = value
            self.note_entry(row, name, is_removed=False)
            if self.ttl_s != FOREVER:
                now, known = self.call.ttl_time(), times.get(name, -FOREVER)
                self.set_time(key, times, name, now if known == FOREVER else max(now, known))
                changed.append(name)
        self.keep_entries(row, entries, times)
        for name in changed:
            self.changed(times[name], (key, name))

    def keep_entries(self, row: Row, entries: dict[Any, Any], times: dict[Any, float]) -> None:
        self.rows.put(row, entries or ABSENT)
        if times:
            self.times[row.key] = times
        elif self.times:
            self.drop_times(row)

    def shown(self, key: object) -> object:
        entries = self.peek(key)
        return {name: copied(value) for name, value in entries.items()} if isinstance(entries, dict) else ABSENT

    def peek(self, key: object) -> object:
        entries = self.rows.get(key)
        if not isinstance(entries, dict):
            return ABSENT
        if self.ttl_s == FOREVER:
            return entries.copy() or ABSENT
        times = self.times.get(key, {})
        return {name: value for name, value in entries.items() if self.clock - times[name] < self.ttl_s} or ABSENT

    def date(self, place: object, time: float) -> None:
        assert isinstance(place, tuple)
        times = self.times.get(place[0], {})
        if times.get(place[1]) == FOREVER:
            row = self.rows.row(place[0])
            self.rows.will_change(row)
            self.note_entry(row, place[1], is_removed=False)
            self.set_time(place[0], times, place[1], time)
            self.changes.append((time, place))

    def is_last(self, time: float, place: object) -> bool:
        assert isinstance(place, tuple)
        key, name = place
        return self.times.get(key, {}).get(name) == time

    def expired(self, place: object) -> None:
        """Delete the entry `place`."""
        assert isinstance(place, tuple)
        key, name = place
        row, times = self.rows.row(key), self.times[key]
        self.rows.will_change(row)
        entries = row.value
        assert isinstance(entries, dict)
        del entries[name]
        self.note_entry(row, name, is_removed=True)
        self.set_time(key, times, name, None)
        self.keep_entries(row, entries, times)

    def forget(self) -> None:
        for view in self.views.values():
            if self.edited_rows is not None and self.edited_rows.has_mutable_tuples:
                self.edited_rows.note_read(view.row_key, view.names_read)  # even a failed call can change a tuple
            view.end()
        self.views.clear()
        self.is_touched = False
