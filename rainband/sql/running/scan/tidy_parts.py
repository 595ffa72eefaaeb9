"""Divides a batch that pyarrow cannot read, so that a bad record sends only its neighbours down the slow path."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from math import ceil
from typing import Any

from rainband.formats import JoinedLines
from rainband.sources import Block
from rainband.sql.running.tables import Arrow

PARTS = 8
PART_ROWS_MIN = 250  # fewer are decoded faster without pyarrow


def find_tidy_parts(
    blocks: Sequence[Block], read: Callable[[Sequence[Block]], Arrow | None]
) -> Iterator[tuple[Sequence[Block], Arrow | None]]:
    """Yield the parts of an untidy batch in order, each with its table if `read` returns one.

    After two untidy parts in a row, the rest is one part, because its records are probably like theirs.
    """
    part_rows = ceil(sum(map(len, blocks)) / PARTS)
    if part_rows < PART_ROWS_MIN or any(block.layout is None for block in blocks):
        yield blocks, None
        return
    pieces = [piece for block in blocks for piece in _cut(block, part_rows)]
    step = ceil(len(pieces) / PARTS)
    was_tidy = True
    for start in range(0, len(pieces), step):
        table = read(pieces[start : start + step])
        if table is None and not was_tidy:
            yield pieces[start:], None
            return
        was_tidy = table is not None
        yield pieces[start : start + step], table


def _cut(block: Block, rows: int) -> Iterator[Block]:
    """Only the lines of a file are cut. The decoders of other sources may need all records of their block."""
    if not isinstance(block.records, JoinedLines) or len(block) <= rows:
        yield block
        return
    for start in range(0, len(block), rows):
        by_index = {name: _shift(getattr(block, name), start) for name in ("origin", "raw", "state", "keys")}
        yield replace(block, records=block.records[start : start + rows], **by_index)


def _shift(function: Callable[[int], Any] | None, start: int) -> Any:
    return None if function is None else lambda index: function(start + index)
