"""`python on_duckdb.py FILE.sql`: prints the rows of a query as JSON, with DuckDB on one thread."""

import sys
from pathlib import Path

import duckdb

query = Path(sys.argv[1]).read_text()
database = duckdb.connect(config={"threads": 1})
database.execute("SET enable_progress_bar = false")
database.execute(f"COPY ({query}) TO '/dev/stdout' (FORMAT json, USE_TMP_FILE false)")
