"""Lists and dicts in state as one call sees them: the row, with the changes of the call beside it.

When the call succeeds, `keep` of the table changes the row. Entries that can be changed in place are copied when read.
"""

from __future__ import annotations

import copy
from collections.abc import ItemsView, Iterable, Iterator, Mapping, MutableMapping, MutableSequence, ValuesView
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NoReturn, SupportsIndex, overload

from rainband.errors import StateRefused
from rainband.state.backend.tables import FOREVER
from rainband.state.copying.values import CONSTANT_TYPES, SCALAR_TYPES, copied, has_only, is_constant
from rainband.state.rows import ABSENT

if TYPE_CHECKING:
    from rainband.state.backend.collections import ListTable, MapTable
    from rainband.state.disk.long_lists import LongList


class EndedCall:
    """Takes the place of the table and the row of a view when its call has ended: any use raises StateRefused."""

    def refuse(self, *_: object) -> Any:
        text = "a list or map of the state was used after the call that read it"
        raise StateRefused(text, "Read it from self again in each call")

    __len__ = __iter__ = __reversed__ = __contains__ = __getitem__ = may_change = refuse


ENDED: Any = EndedCall()


class View:
    """What both kinds of view have in common: their copies are ordinary lists and dicts, which can be stored."""

    def copy(self) -> Any:
        raise NotImplementedError

    def __copy__(self) -> Any:
        return self.copy()

    def __deepcopy__(self, memo: dict[int, Any]) -> Any:
        return copy.deepcopy(self.copy(), memo)

    def __reduce_ex__(self, protocol: SupportsIndex) -> NoReturn:
        raise TypeError(f"it is valid only during the call: wrap it in {type(self.copy()).__name__}(...)")


class ListView(View, MutableSequence[Any]):
    """A list as one call sees it: the row, with `changed` items in place of some, and `added` items at the end.

    Deleting the oldest items only moves `start`. One item may be `inserted` into the row, if the call does not look at
    the list after that. All other operations, such as sort, work on a copy of the whole list, in `added`. `start` is
    then the length of the row, which means that none of its items is used any more.

    Received tuples are not copied, so the call may change any that it gets. `positions_read` and `ranges_read` say
    which items those are. A range comes with an iterator over the part of it that was not reached.
    """

    is_trimmed = False  # which renews the time to live, even if no item was dropped
    draft_row: list[Any] | None = None  # the copy of the row that an async call has read

    def __init__(self, table: ListTable, row: list[Any] | LongList) -> None:
        self.table = table
        self.row = row
        self.start = 0  # the first item of the row that still belongs to the list
        self.changed: dict[int, Any] = {}
        self.inserted: dict[int, Any] = {}  # by the position in the row before which it belongs
        self.added: list[Any] = []
        self.positions_read: list[int] = []
        self.ranges_read: list[tuple[int, int, Iterable[int]]] = []

    def end(self) -> None:
        """The call has ended."""
        self.table = self.row = ENDED
        self.start = -1  # so that iterators notice it

    def __len__(self) -> int:
        return len(self.row) - self.start + len(self.inserted) + len(self.added)

    def __iter__(self) -> Iterator[Any]:
        position = 0
        while position < len(self):
            row, start, changed, inserted = self.row, self.start, self.changed, self.inserted
            if inserted or start + position >= len(row):
                yield self[position]
                position += 1
                continue
            positions = iter(range(start + position, len(row)))
            self.ranges_read.append((start + position, len(row), positions))
            for at in positions:
                value = row[at]
                yield value if type(value) in CONSTANT_TYPES and not changed else self._item(at)
                if self.start != start or inserted:  # the body of the loop has moved the items
                    break
            position = at + 1 - start

    def __reversed__(self) -> Iterator[Any]:
        for position in reversed(range(len(self))):
            at = position + self.start
            yield self._item(at) if at < len(self.row) and not self.inserted else self[position]

    @overload
    def __getitem__(self, index: SupportsIndex) -> Any: ...

    @overload
    def __getitem__(self, index: slice) -> list[Any]: ...

    def __getitem__(self, index: SupportsIndex | slice) -> Any:
        if not isinstance(index, slice):
            return self._item(self._position(index))
        if self.inserted:
            self._whole()
        positions = range(self.start, self.start + len(self))[index]
        if positions.step == 1 and not self.changed:
            items, size = self.row[positions.start : positions.stop], len(self.row)
            if has_only(items, CONSTANT_TYPES):
                self.ranges_read.append((positions.start, positions.start + len(items), ()))
                return items + self.added[max(0, positions.start - size) : max(0, positions.stop - size)]
        return list(map(self._item, positions))

    def _item(self, position: int) -> Any:
        if position >= len(self.row):
            return self.added[position - len(self.row)]
        if position in self.changed:
            return self.changed[position]
        value = self.row[position]
        self.positions_read.append(position)
        if not is_constant(value):
            copy = copied(value)
            if copy is not value:  # a tuple of constants is its own copy
                self.changed[position] = copy
            return copy
        return value

    def _position(self, index: SupportsIndex) -> int:
        """The position of an item, counted from the start of the row."""
        if self.inserted:
            self._whole()
        number = index.__index__()
        if number < 0:
            number += len(self)
        if not 0 <= number < len(self):
            raise IndexError("list index out of range")
        return number + self.start

    def __setitem__(self, index: Any, value: Any) -> None:
        self.table.may_change()
        if isinstance(index, slice):
            self._whole()[index] = value
            self._trim()
            return
        position = self._position(index)
        if position >= len(self.row):
            self.added[position - len(self.row)] = value
        else:
            self.changed[position] = value

    def __delitem__(self, index: SupportsIndex | slice) -> None:
        self.table.may_change()
        if not isinstance(index, slice):
            position = self._position(index)
            if position == self.start and position < len(self.row):
                self.changed.pop(position, None)
                self.start += 1
                return
            if position >= len(self.row):
                del self.added[position - len(self.row)]
                return
        elif not self.inserted:
            first, end, step = index.indices(len(self))
            if first == 0 and step == 1:
                self._drop_oldest(end)
                self.is_trimmed = bool(self.row)
                return
        del self._whole()[index]

    def insert(self, index: SupportsIndex, value: Any) -> None:
        self.table.may_change()
        position = index.__index__()
        if position >= len(self):
            self.added.append(value)
        elif 0 <= position < len(self.row) - self.start and not self.inserted and self.table.maxlen is None:
            self.inserted[position + self.start] = value
        else:
            self._whole().insert(position, value)
        self._trim()

    def append(self, value: Any) -> None:
        self.table.may_change()
        self.added.append(value)
        self._trim()

    def extend(self, values: Iterable[Any]) -> None:
        self.table.may_change()
        self.added.extend(list(values) if values is self else values)
        self._trim()

    def clear(self) -> None:
        self.table.may_change()
        self.start = len(self.row)
        self.changed.clear()
        self.inserted.clear()
        self.added.clear()

    def _assign(self, value: Iterable[Any]) -> None:
        if value is not self:
            items = list(value)
            self.clear()
            self.extend(items)

    def sort(self, *, key: Any = None, reverse: bool = False) -> None:
        self.table.may_change()
        self._whole().sort(key=key, reverse=reverse)

    def reverse(self) -> None:
        self.table.may_change()
        self._whole().reverse()

    def copy(self) -> list[Any]:
        return self[:]

    def _whole(self) -> list[Any]:
        """The whole list as an ordinary one, to be changed in any way."""
        if self.start < len(self.row):
            inserted = [(position - self.start, value) for position, value in self.inserted.items()]
            self.inserted.clear()
            items = self[:]
            for position, value in inserted:
                items.insert(position, value)
            self.clear()
            self.added = items
        return self.added

    def _trim(self) -> None:
        """Drop the oldest items if there are more than `maxlen`."""
        maxlen = self.table.maxlen
        if maxlen is not None and (surplus := len(self) - maxlen) > 0:
            self._drop_oldest(surplus)

    def _drop_oldest(self, count: int) -> None:
        from_row = min(count, len(self.row) - self.start)
        self.start += from_row
        del self.added[: count - from_row]

    def __eq__(self, other: object) -> bool:
        return isinstance(other, (list, ListView)) and list(self) == list(other)

    def __add__(self, other: Iterable[Any]) -> list[Any]:
        return [*self, *other]

    def __radd__(self, other: list[Any]) -> list[Any]:
        return [*other, *self]

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return repr(list(self))

    @property
    def is_changed(self) -> bool:
        return self.start > 0 or bool(self.changed) or bool(self.inserted) or bool(self.added) or self.is_trimmed


class MapView(View, MutableMapping[Any, Any]):
    """A dict as one call sees it: the row, with the changes of the call in `written` (ABSENT: deleted).

    `copies` holds the values that the call has read and may change in place. `moved` holds the keys that it has deleted
    and set again: like in a dict, they come last. `names_read` holds those whose values may share a received tuple.
    """

    def __init__(self, table: MapTable, row_key: object, row: dict[Any, Any], times: dict[Any, float]) -> None:
        self.table = table
        self.row_key = row_key
        self.row = row
        self.times = times
        self.written: dict[Any, Any] = {}
        self.copies: dict[Any, Any] = {}
        self.moved: set[Any] = set()
        self.names_read: list[Any] = []

    def end(self) -> None:
        """The call has ended."""
        self.table = self.row = ENDED
        self.written, self.copies = {}, {}

    def _is_alive(self, key: Any) -> bool:
        ttl_s = self.table.ttl_s
        return ttl_s == FOREVER or self.table.call.sees(self.times[key], ttl_s)

    def __getitem__(self, key: Any) -> Any:
        value = self.written.get(key, ABSENT)
        if value is not ABSENT:
            return value
        if key in self.written or key not in self.row or not self._is_alive(key):
            raise KeyError(key)
        value = self.copies.get(key, ABSENT)
        if value is ABSENT:
            value = self.row[key]
            if type(value) not in SCALAR_TYPES:
                self.names_read.append(key)
                copy = copied(value)
                if copy is not value:
                    self.copies[key] = copy
                return copy
        return value

    def __setitem__(self, key: Any, value: Any) -> None:
        self.table.may_change()
        if self.written.get(key) is ABSENT:
            del self.written[key]
            if key in self.row:
                self.moved.add(key)
        elif key in self.row and not self._is_alive(key):
            self.moved.add(key)
        self.copies.pop(key, None)
        self.written[key] = value

    def __delitem__(self, key: Any) -> None:
        self.table.may_change()
        if key not in self:
            raise KeyError(key)
        self.copies.pop(key, None)
        self.moved.discard(key)
        self.written[key] = ABSENT

    def popitem(self) -> tuple[Any, Any]:
        key = next(reversed(self), ABSENT)
        if key is ABSENT:
            raise KeyError("popitem(): dictionary is empty")
        return key, self.pop(key)

    def clear(self) -> None:
        for key in list(self):  # the inherited method pops them, and each pop searches past the deleted keys
            del self[key]

    def _assign(self, value: Any) -> None:
        if value is not self:
            entries = dict(value)
            self.clear()
            self.update(entries)

    def __contains__(self, key: object) -> bool:
        if key in self.written:
            return self.written[key] is not ABSENT
        return key in self.row and self._is_alive(key)

    def __iter__(self) -> Iterator[Any]:
        row = self.row
        all_alive = not row or not self.table.count_expired(self.row_key)
        for key in row:
            is_untouched = all_alive and key not in self.written and self.row is row
            if is_untouched or (key not in self.moved and key in self):
                yield key
        for key in list(self.written):
            if (key not in self.row or key in self.moved) and self.written.get(key, ABSENT) is not ABSENT:
                yield key

    def __reversed__(self) -> Iterator[Any]:
        for key in reversed(self.written):
            if (key not in self.row or key in self.moved) and self.written[key] is not ABSENT:
                yield key
        for key in reversed(self.row):
            if key not in self.moved and key in self:
                yield key

    def __len__(self) -> int:
        count = len(self.row) - self.table.count_expired(self.row_key)
        for key, value in self.written.items():
            count += (value is not ABSENT) - (key in self.row and self._is_alive(key))
        return count

    def _entries(self) -> Iterator[tuple[Any, Any]]:
        row, written = self.row, self.written
        for key in self:
            value = ABSENT if key in written else row[key]
            if type(value) not in SCALAR_TYPES:
                self.names_read.append(key)
                value = value if type(value) in CONSTANT_TYPES else self[key]
            yield key, value

    def items(self) -> ItemsView[Any, Any]:
        return MapItems(self)

    def values(self) -> ValuesView[Any]:
        return MapValues(self)

    def copy(self) -> dict[Any, Any]:
        return dict(self._entries())

    def __or__(self, other: Mapping[Any, Any]) -> dict[Any, Any]:
        return {**self, **other}

    def __ror__(self, other: Mapping[Any, Any]) -> dict[Any, Any]:
        return {**other, **self}

    def __ior__(self, other: Mapping[Any, Any]) -> MapView:
        self.update(other)
        return self

    def __repr__(self) -> str:
        return repr(dict(self))


class MapItems(ItemsView[Any, Any]):
    _mapping: MapView

    def __iter__(self) -> Iterator[tuple[Any, Any]]:
        return self._mapping._entries()


class MapValues(ValuesView[Any]):
    _mapping: MapView

    def __iter__(self) -> Iterator[Any]:
        return map(itemgetter(1), self._mapping._entries())
