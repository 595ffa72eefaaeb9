"""Refuses to take the first row of a CSV file as its header unasked, if DuckDB would read it as data."""

from __future__ import annotations

import re
from contextlib import suppress
from tempfile import NamedTemporaryFile
from typing import Any

import duckdb

from rainband.formats.csv.reading import names_in
from rainband.sql.connectors import option_names, spout_of
from rainband.sql.database import NO_DOWNLOADS
from rainband.sql.option_hints import IN_WITH
from rainband.sql.plan import Table
from rainband.sql.syntax import literal

# A row without such a cell is always a header to DuckDB, so most files need no sniffing.
MAYBE_VALUE = re.compile(r"[-+.\d].*|t|f|true|false|yes|no|nan|inf|infinity|", re.IGNORECASE)


def find_doubtful_header(table: Table) -> list[str]:
    """Return the problem for the table's first file, unless the option `header` settles the question."""
    delimiter, records = ("", []) if "header" in table.options else spout_of(table)._read_csv_head()
    if not records or not any(map(MAYBE_VALUE.fullmatch, names_in(records[0], delimiter))):
        return []
    if _sniff_header(records, delimiter):
        return []
    format_option = "" if "header" in option_names(table) else ", with format = 'csv'"
    problem = (
        f"the first row of {table.name} may be its header or data: {records[0]!r:.80}. "
        f"Pass header = false or header = true{format_option} {IN_WITH}"
    )
    return [problem]


def _sniff_header(records: list[str], delimiter: str) -> bool:
    """Ask a separate database, because that of queries cannot open files."""
    config: dict[str, Any] = {"threads": 1, **NO_DOWNLOADS}
    with suppress(duckdb.Error, OSError), NamedTemporaryFile() as file, duckdb.connect(config=config) as database:
        file.write("\n".join([*records, ""]).encode())
        file.flush()
        options = f"delim = {literal(delimiter)}, skip = 0, ignore_errors = true"
        return bool(database.sql(f"SELECT HasHeader FROM sniff_csv({literal(file.name)}, {options})").fetchall()[0][0])
    return True
