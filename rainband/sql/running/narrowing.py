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
from rainband.sql.running.map_keys import NarrowedMap, narrow_maps
from rainband.sql.running.statements import FEW_ROWS, Statement, Tables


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
        for column, keys in maps:
            structs = _to_structs(table[column].combine_chunks(), keys)
            if structs is None:  # DuckDB reports the repeated key
                return self.scan(tables)
            table = table.set_column(table.schema.get_field_index(column), column, structs)
        return statement.scan({INPUT: table}) if maps else self.scan(tables)


def _to_structs(maps: Any, keys: Sequence[str]) -> Any:
    """Return structs with the values of these keys, or None if a map repeats any of its keys."""
    offsets = maps.offsets.to_numpy()
    entries = maps.values[offsets[0] : offsets[-1]]
    entry_rows = np.repeat(np.arange(len(maps)), np.diff(offsets))
    encoded_keys = entries.field(0).dictionary_encode()
    key_numbers = encoded_keys.indices.to_numpy()
    pairs = np.sort(entry_rows * len(encoded_keys.dictionary) + key_numbers)
    if (pairs[1:] == pairs[:-1]).any():
        return None
    fields = []
    for key in keys:
        matches = np.flatnonzero(key_numbers == encoded_keys.dictionary.index(key).as_py())
        places = np.full(len(maps), -1)
        places[entry_rows[matches]] = matches
        fields.append(entries.field(1).take(pa.array(places, mask=places < 0)))
    return pa.StructArray.from_arrays(fields, keys, mask=maps.is_null())
