"""Pickles rows by column, because pickle takes microseconds for each decimal, UUID and time.

    [(1, Decimal("9.50")), (2, None)]   is stored as   zip([1, 2], decode(b'["9.50",null]'))

The pickle names only public parts of Python, msgspec and pyarrow, so every release loads it as the same list. All other
values stay objects in that pickle, which stores a shared one once, and can load a class that has changed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from itertools import accumulate, chain, groupby, repeat
from operator import attrgetter, getitem, is_, methodcaller, setitem
from types import GenericAlias
from typing import Any
from uuid import UUID

import msgspec

from rainband.messaging.codec.columns import columns_of, columns_of_dicts, is_native, types_of, zones_of
from rainband.topology.rows.table_rows import TableRows

VALUES_MIN = 16  # fewer are pickled faster one by one
ROWS_AT_ONCE = 512  # they stay in the processor's cache
SAMPLE_STEP = 8
KEYS_PER_SLOW_VALUE = 12  # pickling one decimal costs as much as taking so many keys of a dict apart
DEPTH_MAX = 8
FIELD_DEPTH = 2  # a field is in a row, which is in an `Input`


class Call:
    """Loads as `function(*arguments)`, so a reader does not need this class."""

    def __init__(self, function: Any, *arguments: object) -> None:
        self.call = function, arguments

    def __reduce__(self) -> Any:
        return self.call


DECODERS = {
    kind: Call(msgspec.json.Decoder, GenericAlias(list, kind | None)) for kind in (Decimal, UUID, date, datetime)
}


def pack_list(inputs: list[Any]) -> object:
    """An object whose pickle loads as `inputs`, with the rows of each table in its place."""
    if TableRows in types_of(inputs):
        runs: list[object] = []
        for kind, group in groupby(inputs, type):
            run = list(group)
            runs += map(_pack_table, run) if kind is TableRows else [pack_list(run)]
        return Call(list, Call(chain, *runs))
    if len(inputs) < VALUES_MIN:
        return inputs
    packer = ColumnPacker()
    parts = [packer.pack(inputs[at : at + ROWS_AT_ONCE], 0) for at in range(0, len(inputs), ROWS_AT_ONCE)]
    return Call(list, Call(chain, *parts))


def _pack_table(rows: TableRows) -> Call:
    from pyarrow.ipc import open_stream

    table = Call(methodcaller("read_all"), Call(open_stream, rows.serialize()))
    columns = [Call(methodcaller("to_pylist"), Call(getitem, table, at)) for at in range(rows.table.num_columns)]
    return Call(zip, Call(repeat, rows.source.number), Call(repeat, rows.source.task), Call(zip, *columns))


class ColumnPacker:
    """Turns a column into a `Call` that loads as an iterable of its values, unless that would gain nothing."""

    def __init__(self) -> None:
        self.container_ids: set[int] = set()
        self.scalar_ids: set[int] = set()

    def pack(self, column: list[Any], depth: int) -> object:
        if len(column) < VALUES_MIN or depth > DEPTH_MAX:
            return column
        kinds = types_of(column)
        if kinds.isdisjoint((*DECODERS, tuple, list, dict)):
            return column
        kind = kinds.pop()
        if kinds or (kind not in DECODERS and None in column):
            return self._pack_groups(column, list(map(type, column)), depth)
        if kind not in DECODERS:
            return self._pack_containers(column, kind, depth)
        if self._are_mostly_shared(column) or (kind is datetime and not _survive_as_text(column)):
            return column
        return Call(methodcaller("decode", msgspec.json.encode(column)), DECODERS[kind])

    def _are_mostly_shared(self, scalars: list[Any]) -> bool:
        """A sample is enough unless rows have long lists of them, whose copies would take much room."""
        sample = list(filter(None, scalars if len(scalars) > ROWS_AT_ONCE else scalars[::SAMPLE_STEP]))
        known = len(self.scalar_ids)
        self.scalar_ids.update(map(id, sample))
        return 2 * (len(self.scalar_ids) - known) < len(sample)

    def _pack_containers(self, column: list[Any], kind: type, depth: int) -> object:
        if kind is tuple and len(set(map(len, column))) > 1:
            return self._pack_groups(column, list(map(len, column)), depth)
        if kind is dict and not any(map(_is_worth_packing, column[:: len(column) // 3])):
            return column
        ids = set(map(id, column)) if depth >= FIELD_DEPTH else set()
        if 0 < len(ids) < len(column) or not ids.isdisjoint(self.container_ids):
            return column  # rows share them, as after a lookup
        if kind is list:
            parts: list[list[Any]] | None = [list(chain.from_iterable(column))]
        else:
            parts = columns_of(column) if kind is tuple else columns_of_dicts(column)
        if parts is None:
            return self._pack_groups(column, list(map(tuple, column)), depth)
        self.container_ids |= ids
        packed = [self.pack(part, depth + 1) for part in parts]
        if all(map(is_, packed, parts)):
            return column
        if kind is list:
            ends = list(accumulate(map(len, column)))
            return Call(map, getitem, Call(repeat, Call(list, *packed)), Call(map, slice, Call(chain, [0], ends), ends))
        return Call(zip, *packed) if kind is tuple else _make_dicts(list(column[0]), packed, len(column))

    def _pack_groups(self, column: list[Any], shapes: list[Hashable], depth: int) -> object:
        """Pack the values of each shape together. Loading takes each value from its group, in the original order."""
        groups: dict[Hashable, list[Any]] = defaultdict(list)
        for shape, value in zip(shapes, column, strict=True):
            groups[shape].append(value)
        if len(groups) == 1:
            return column
        packed = [self.pack(group, depth) for group in groups.values()]
        if all(map(is_, packed, groups.values())):
            return column
        numbers = {shape: number for number, shape in enumerate(groups)}
        iterators = Call(list, Call(map, iter, packed))
        return Call(map, next, Call(map, getitem, Call(repeat, iterators), [numbers[shape] for shape in shapes]))


def _is_worth_packing(entries: dict[object, object]) -> bool:
    values = [value for value in entries.values() if not is_native(value, DEPTH_MAX) or type(value) is datetime]
    kinds = [type(value) for value in values if type(value) is not datetime or _survive_as_text([value])]
    return list in kinds or KEYS_PER_SLOW_VALUE * len(kinds) >= len(entries)


def _make_dicts(keys: list[str], columns: list[object], count: int) -> Call:
    """Copies of a blank dict are filled by column, which is faster than `dict(zip(...))` for each row."""
    dicts = Call(list, Call(map, dict.copy, Call(repeat, dict.fromkeys(keys), count)))
    fills = [Call(map, setitem, dicts, Call(repeat, key), column) for key, column in zip(keys, columns, strict=True)]
    return Call(getitem, (dicts, Call(any, Call(chain, *fills))), 0)  # `any` runs through the results, all None


def _survive_as_text(moments: list[Any]) -> bool:
    """Whether RFC 3339 holds all about these times. It has offsets in minutes, but no names of zones, and no `fold`."""
    zones = list(filter(None, zones_of(moments)))
    if not types_of(zones) <= {timezone} or any(map(attrgetter("fold"), filter(None, moments))):
        return False
    definitions = set(map(methodcaller("__getinitargs__"), zones))
    return not any(name or offset % timedelta(minutes=1) for offset, *name in definitions)
