"""Encodes the changed rows of a table once, for the checkpoint and for the database."""

from __future__ import annotations

from typing import Any

from rainband.state.disk.cached_rows import CachedRows
from rainband.state.disk.stored import DATED, GROUP_SHIFT, PLAIN, Block, encode_rows, stored_key
from rainband.state.rows import Saved


class Changes:
    """The values of rows as a `Block` has them, by key group. That spares sorting them."""

    def __init__(self, rows: CachedRows) -> None:
        self.rows = rows
        self.kept: dict[int, list[Any]] = {}
        self.gone: dict[int, list[Any]] = {}
        self.width = PLAIN

    def add(self, saved: list[Saved]) -> None:
        """Raises whatever pickle raises."""
        rows, encoded, size = self.rows, encode_rows(saved), 0
        for index, row in enumerate(saved):
            key, data = stored_key(row[0]), encoded[index]
            row_id = rows.ids.of_row(row[0], key, False)
            by_group = self.gone if len(row) == 1 else self.kept
            group = row_id >> GROUP_SHIFT
            values = by_group.get(group)
            if values is None:
                values = by_group[group] = []
            values.append(row_id)
            values.append(key)
            values.append(data)
            size += len(data)
            if len(row) > 1 and (due_at := rows.part.due_at(row)) is not None:
                values.append(due_at)
                values.append(row[2] if len(row) > 2 else 0.0)
                self.width = DATED
        rows.note_keys([row[0] for row in saved])
        rows.note_written(len(saved), size)

    def blocks(self) -> list[Block]:
        blocks = [Block(True, PLAIN, in_order(self.gone)), Block(False, self.width, in_order(self.kept))]
        return [block for block in blocks if block.values]


def in_order(by_group: dict[int, list[Any]]) -> list[Any]:
    found: list[Any] = []
    for group in sorted(by_group):
        found += by_group[group]
    return found
