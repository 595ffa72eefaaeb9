"""Encodes the changed rows of a table once, for the checkpoint and for the database."""

from __future__ import annotations

from typing import Any

from rainband.messaging.codec.columns import has_only_types
from rainband.state.disk.cached_rows import CachedRows
from rainband.state.disk.stored import (
    DATED,
    FLAT_TYPES,
    GROUP_SHIFT,
    PLAIN,
    Block,
    encode_pairs,
    encode_rows,
    stored_key,
)
from rainband.state.pickles import Reducers
from rainband.state.rows import Columns, Saved, rows_of


class Changes:
    """The values of rows as a `Block` has them, by key group. That spares sorting them."""

    def __init__(self, rows: CachedRows, reducers: Reducers) -> None:
        self.rows = rows
        self.reducers = reducers
        self.kept: dict[int, list[Any]] = {}
        self.gone: dict[int, list[Any]] = {}
        self.width = PLAIN

    def add_columns(self, columns: Columns) -> None:
        """As `add`. Most tables have only numbers and texts that never expire, and need no more than this loop."""
        keys, contents, _ = columns
        is_flat = has_only_types(FLAT_TYPES, keys) and has_only_types(FLAT_TYPES, contents)
        encoded = None if self.rows.is_dated or not is_flat else encode_pairs(keys, contents)
        if encoded is None:
            self.add(rows_of(columns))
            return
        size = 0
        for index, data in enumerate(encoded):
            self._append(self.kept, keys[index], data)
            size += len(data)
        self.rows.note_written(len(keys), size)

    def add(self, saved: list[Saved]) -> None:
        """Raises whatever pickle raises."""
        rows, encoded, size = self.rows, encode_rows(saved, self.reducers), 0
        for index, row in enumerate(saved):
            values = self._append(self.gone if len(row) == 1 else self.kept, row[0], encoded[index])
            size += len(encoded[index])
            if len(row) > 1 and (due_at := rows.part.due_at(row)) is not None:
                values.append(due_at)
                values.append(row[2] if len(row) > 2 else 0.0)
                self.width = DATED
        rows.note_keys([row[0] for row in saved])
        rows.note_written(len(saved), size)

    def _append(self, by_group: dict[int, list[Any]], key: object, data: bytes) -> list[Any]:
        stored = stored_key(key)
        row_id = self.rows.ids.of_row(key, stored, False)
        values = by_group.get(row_id >> GROUP_SHIFT)
        if values is None:
            values = by_group[row_id >> GROUP_SHIFT] = []
        values.append(row_id)
        values.append(stored)
        values.append(data)
        return values

    def blocks(self) -> list[Block]:
        blocks = [Block(True, PLAIN, in_order(self.gone)), Block(False, self.width, in_order(self.kept))]
        return [block for block in blocks if block.values]


def in_order(by_group: dict[int, list[Any]]) -> list[Any]:
    found: list[Any] = []
    for group in sorted(by_group):
        found += by_group[group]
    return found
