"""Gives DuckDB a struct in place of a map, if a statement only looks up constant keys in it.

DuckDB checks the keys of each map that it scans for duplicates, at about ten times the cost of decoding them.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Any

import numpy as np
import pyarrow as pa

from rainband.sql.plan import INPUT
from rainband.sql.running.execution.map_keys import NarrowedMap, narrow_maps
from rainband.sql.running.execution.statements import FEW_ROWS, Statement, Tables

FIELDS_PER_ENTRY_MAX = 4  # with many more, the structs cost more than the check, and far more memory than the maps


class NarrowingStatement(Statement):
    """A statement on `INPUT` whose `run` narrows the maps of a large table. `scan` always reads whole maps."""

    @cached_property
    def narrowed(self) -> tuple[Statement, list[NarrowedMap]]:
        sql, maps = narrow_maps(self.sql)
        return Statement(self.connection, sql), maps

    def run(self, tables: Tables) -> Any:
        table = tables[INPUT]
        if len(table) <= FEW_ROWS:
            return super().run(tables)
        statement, maps = self.narrowed
        if not maps or not all(_is_worth_narrowing(table[column], keys) for column, keys in maps):
            return self.scan(tables)
        for column, keys in maps:
            entries = MapEntries(table[column])
            if entries.has_repeated_key():
                return self.scan(tables)
            table = table.set_column(table.schema.get_field_index(column), column, entries.to_structs(keys))
        return statement.scan({INPUT: table})


def _is_worth_narrowing(column: Any, keys: Sequence[str]) -> bool:
    entry_count: int = sum([maps.offsets[-1].as_py() - maps.offsets[0].as_py() for maps in column.chunks if len(maps)])
    return len(keys) * len(column) <= FIELDS_PER_ENTRY_MAX * entry_count


class MapEntries:
    """The entries of all maps in a column. `rows` has the row of each, and `key_numbers` its place among the `keys`."""

    def __init__(self, column: Any) -> None:
        self.maps = column.combine_chunks()
        offsets = self.maps.offsets.to_numpy()
        entries = self.maps.values[offsets[0] : offsets[-1]]
        encoded_keys = entries.field(0).dictionary_encode()
        self.keys = encoded_keys.dictionary
        self.key_numbers = encoded_keys.indices.to_numpy()
        self.values = entries.field(1)
        self.rows = np.repeat(np.arange(len(self.maps)), np.diff(offsets))

    def has_repeated_key(self) -> bool:
        """Whether a map has a key twice, as one from Parquet may. It is left to DuckDB to report that row."""
        pairs = np.sort(self.rows * len(self.keys) + self.key_numbers)
        return bool((pairs[1:] == pairs[:-1]).any())

    def to_structs(self, keys: Sequence[str]) -> Any:
        """Return a struct for each map, with the values of these keys."""
        fields = []
        for key in keys:
            matches = np.flatnonzero(self.key_numbers == self.keys.index(key).as_py())
            places = np.full(len(self.maps), -1)
            places[self.rows[matches]] = matches
            fields.append(self.values.take(pa.array(places, mask=places < 0)))
        return pa.StructArray.from_arrays(fields, keys, mask=self.maps.is_null())
