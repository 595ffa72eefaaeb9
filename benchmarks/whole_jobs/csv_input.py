"""The input of the job from CSV into Parquet, and the check of what an engine has written."""

from __future__ import annotations

from pathlib import Path
from random import Random

import pyarrow as pa
from pyarrow import csv, parquet

from benchmarks.whole_jobs.inputs import make_row

FILE_ROWS = 250_000


class CsvInput:
    """A folder of CSV files with `count` rows in all. The files differ only in the rows' numbers."""

    job = "csv"

    def __init__(self, count: int, folder: Path) -> None:
        random = Random(count)
        rows = pa.Table.from_pylist([make_row("csv", number, random) for number in range(min(count, FILE_ROWS))])
        self.path = folder / f"csv-{count}"
        self.path.mkdir()
        tables = []
        for first in range(0, count, FILE_ROWS):
            numbers = pa.array(range(first, min(first + FILE_ROWS, count)))
            tables.append(rows.slice(0, len(numbers)).set_column(0, "number", numbers))
            csv.write_csv(tables[-1], self.path / f"part-{first:09}.csv", csv.WriteOptions(quoting_style="none"))
        self.expected = pa.concat_tables(tables)

    def is_copied_to(self, folder: Path) -> bool:
        written = pa.concat_tables(map(parquet.read_table, folder.glob("*.parquet")))
        return bool(written.sort_by("number").equals(self.expected))
