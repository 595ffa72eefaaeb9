"""Compares the rows that a commit has removed with those that it has added.

If they do not fit in memory together, they are divided into *parts* by the hash of their key. Each part is compared on
its own, after another pass over the commit's files.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from math import ceil
from typing import Any
from zlib import crc32

import pyarrow as arrow
from pyarrow import compute

from rainband.connectors.lake.source.history import Commit, Lost, Piece
from rainband.sources.capture.changes import DELETE, INSERT, UPDATE

CHANGES = "changes to "  # begins the name of each piece that has changes
COMPARED_BYTES_MAX = 512 << 20


class Comparison:
    """Finds the changes of a commit to the columns in `schema`, as `find_changes` does. Everything raises Lost."""

    def __init__(self, commit: Commit, schema: Any, key: Sequence[str], op_field: str) -> None:
        self.commit = commit
        self.schema = schema
        self.key = key
        self.op_field = op_field

    def list_pieces(self) -> list[Piece]:
        """Return the changes. A piece's name has all that decides its rows.

        So with other columns or parts, the changes begin again. Repeating them is harmless with a key.
        """
        name = f"{CHANGES}{', '.join(self.schema.names)} by {', '.join(self.key)}"
        if (changes := self._compare(part=0, parts=1)) is not None:
            return [Piece(name, lambda _: iter(changes.to_batches()), len(changes))]
        size = sum(batch.nbytes for batch in self._read([*self.commit.removed, *self.commit.added], part=0, parts=1))
        parts = ceil(2 * size / COMPARED_BYTES_MAX)  # which leaves room for uneven ones
        return [
            Piece(f"{name}, part {part + 1} of {parts}", partial(self._read_part, part, parts)) for part in range(parts)
        ]

    def _read_part(self, part: int, parts: int, columns: Sequence[str]) -> Iterator[Any]:
        if (changes := self._compare(part, parts)) is None:
            raise Lost(f"the next commit rewrites too many rows with the same {', '.join(self.key)}, which is no key")
        yield from changes.to_batches()

    def _compare(self, part: int, parts: int) -> Any:
        """Return the changes in one part, or None if its rows are too large."""
        old: list[Any] = []
        new: list[Any] = []
        size = 0
        for pieces, batches in (self.commit.removed, old), (self.commit.added, new):
            for batch in self._read(pieces, part, parts):
                batches.append(batch)
                size += batch.nbytes
                if size > COMPARED_BYTES_MAX:
                    return None
        key = self.key
        removed = arrow.Table.from_batches(old, self.schema)
        if len(removed) > 1 and all(removed[name].null_count == len(removed) for name in key):
            raise Lost(f"the rows that the next commit removes have no {', '.join(key)}, as if the table was replaced")
        return find_changes(removed, arrow.Table.from_batches(new, self.schema), key, self.op_field)

    def _read(self, pieces: Sequence[Piece], part: int, parts: int) -> Iterator[Any]:
        for piece in pieces:
            for batch in piece.read(self.schema.names):
                if parts == 1:
                    yield batch
                else:
                    is_in_part = [number % parts == part for number in _hash_keys(batch.select(self.key))]
                    yield batch.filter(arrow.array(is_in_part, arrow.bool_()))


def _hash_keys(keys: Any) -> list[int]:
    """Return a hash of each row. Positions depend on it, so it must be the same in every process and release."""
    hashes = [0] * len(keys)
    for column in map(_make_comparable, keys.columns):
        if "binary" not in str(column.type):
            column = column.cast(arrow.large_string())
        hashes = list(map(crc32, column.cast(arrow.large_binary()).fill_null(b"").to_pylist(), hashes))
    return hashes


def find_changes(old: Any, new: Any, key: Sequence[str], op_field: str) -> Any:
    """Return the old rows whose key is gone, then the new rows that differ from all old ones, with their operations."""
    stays, had_key = _find_equals(old.select(key), new.select(key))
    _, is_unchanged = _find_equals(old, new)
    deleted = old.append_column(op_field, arrow.repeat(DELETE, len(old))).filter(compute.invert(stays))
    written = new.append_column(op_field, compute.if_else(had_key, UPDATE, INSERT)).filter(compute.invert(is_unchanged))
    return arrow.concat_tables([deleted, written])


def _find_equals(old: Any, new: Any) -> tuple[Any, Any]:
    """For the rows of each table, return whether the other one has the same. Unlike in a join, null equals null."""
    both = arrow.concat_tables([old, new])
    places = arrow.arange(0, len(both))
    columns = {str(number): _make_comparable(column) for number, column in enumerate(both.columns)}
    grouped = arrow.table(columns | {"place": places}).group_by(list(columns), use_threads=False)
    groups = grouped.aggregate([("place", "min"), ("place", "max"), ("place", "list")])
    has_old_row = compute.less(groups["place_min"], len(old))
    has_new_row = compute.greater_equal(groups["place_max"], len(old))
    shared = compute.list_flatten(groups["place_list"].filter(compute.and_(has_old_row, has_new_row)))
    has_equal = compute.is_in(places, shared.combine_chunks())
    return has_equal[: len(old)], has_equal[len(old) :]


def _make_comparable(column: Any) -> Any:
    """Arrow groups neither by nested values nor by extension types such as UUID."""
    if isinstance(column.type, arrow.BaseExtensionType):
        column = column.cast(column.type.storage_type)
    return arrow.array(map(repr, column.to_pylist()), "large_string") if arrow.types.is_nested(column.type) else column
