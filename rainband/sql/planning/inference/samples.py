"""Reads the rows from which the types of a file's columns are inferred. It reads each record only once."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from itertools import chain, dropwhile, islice, takewhile
from typing import Any, NamedTuple

import pyarrow as pa

from rainband import RainbandError
from rainband.sources import Block, FileSpout
from rainband.sql.running.scan.decoding import size_of

SAMPLE_ROWS = 20_000
SAMPLE_FILES = 32  # as in DuckDB
SAMPLE_BYTES = 16 << 20


class Sample(NamedTuple):
    """The `first` blocks give the columns their types, and the `later` ones may correct them.

    `is_whole_file` says whether the first blocks reach the end of their file.
    """

    first: list[Block]
    later: list[Block]
    is_whole_file: bool = False


def read_sample(spout: FileSpout[Any], is_piped: bool, *, reads_on: bool = False) -> Sample:
    """Return the sample of a source. It has later blocks only with `reads_on`, and only if its files are complete.

    A last line without a line break comes in a block of its own. It is among the first unless it may be incomplete.
    """
    is_complete = spout.make_source().ends and not is_piped
    with closing(spout._read_first_files(SAMPLE_ROWS)) as reading:
        first_file = _take_file(reading)
        first = list(islice(dropwhile(_is_refused, first_file), 1))
        if not first or isinstance(first[0].records, pa.RecordBatch):
            return Sample(first, [])
        try:
            rest = list(islice(first_file, 2))
        except ValueError:  # the run reports the damage
            return Sample(first, [])
        if sum(map(len, rest)) == 1 and is_complete:
            first += rest
            rest = []
        if not (reads_on and is_complete):
            return Sample(first, [], is_whole_file=not rest)
        other_files = chain.from_iterable(_take_file(reading) for _ in range(SAMPLE_FILES - 1))
        later = _take_later(chain(rest, first_file, other_files), SAMPLE_ROWS - sum(map(len, first)))
        return Sample(first, later, is_whole_file=not rest)


def _take_file(reading: Iterator[Block | None]) -> Iterator[Any]:
    """Return the blocks up to the end of the current file."""
    return takewhile(lambda block: block is not None, reading)


def _take_later(blocks: Iterable[Block], rows_max: int) -> list[Block]:
    """Return blocks until they have `rows_max` rows. An oversized record ends them, because it is slow to skip."""
    later: list[Block] = []
    rows = size = 0
    with suppress(ValueError, OSError, RainbandError):  # the run reports a file that is damaged or cannot be opened
        for block in blocks if rows_max > 0 else ():
            if isinstance(block.records, pa.RecordBatch) or _is_refused(block):
                break
            later.append(block)
            rows += len(block)
            size += size_of(block)
            if rows >= rows_max or size >= SAMPLE_BYTES:
                break
    return later


def _is_refused(block: Block) -> bool:
    """Whether it only stands for a record that was too large to read."""
    return len(block) == 1 and block.state is None and isinstance(block.decode()[0], Exception)
