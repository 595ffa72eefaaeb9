"""Reads the files of a `FileSink` again, to show them. Values have the types of the file, so those of CSV are text."""

from __future__ import annotations

import csv
import json
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from rainband.formats import Csv, Format, Json, Lines, Parquet
from rainband.formats.csv.writing import CsvWriter

READABLE = (Json, Csv, Lines, Parquet)
NO_VALUE = "__HIVE_DEFAULT_PARTITION__"
OF_BATCH = re.compile(r"[^.].*-\d+-\d+(_\d+)?")  # the folder may have other files too


def rows_in(folder: Path, format: Format, levels: int, fields: Sequence[str]) -> Iterator[dict[str, Any]]:
    """The rows of the newest file first. `levels` is the number of fields that name folders."""
    files = [file for file in folder.glob("*=*/" * levels + f"*{format.suffix}") if OF_BATCH.fullmatch(file.stem)]
    for file in sorted(files, key=lambda file: file.stat().st_mtime_ns, reverse=True):
        parts = [map(unquote, part.split("=", 1)) for part in file.relative_to(folder).parts[:-1]]
        in_path = {name: None if value == NO_VALUE else value for name, value in parts}
        for row in _rows_of(file, format, fields, [name for name in fields if name not in in_path]):
            yield in_path | row


def _rows_of(file: Path, format: Format, fields: Sequence[str], stored: Sequence[str]) -> Iterator[dict[str, Any]]:
    if isinstance(format, Parquet):
        from pyarrow import parquet

        with parquet.ParquetFile(file) as table:
            for batch in table.iter_batches(1000, use_threads=False):
                yield from batch.to_pylist()
        return
    with file.open(encoding="utf-8", newline="") as lines:
        if isinstance(format, Csv):
            rows = csv.DictReader(lines, None if format.header else fields, delimiter=CsvWriter(format).delimiter)
            yield from ({name: cell or None for name, cell in row.items()} for row in rows)
        elif isinstance(format, Json):
            yield from map(json.loads, lines)
        else:
            yield from ({(stored or fields)[0]: line.removesuffix("\n")} for line in lines)
