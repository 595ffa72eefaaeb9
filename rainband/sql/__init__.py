"""Streaming SQL. A query becomes an ordinary topology, in which Arrow tables travel as tuples.

`planning` splits the query with sqlglot into *branches*, which are statements without state, and *stages*, which keep
rows until the watermark says that a result is complete. `plan.py` describes both. `running` has the components, in
which DuckDB executes the statements, and `topology.py` connects them.
"""

from importlib.util import find_spec

from rainband.extras import missing_extra

for _package in ("duckdb", "numpy", "pyarrow", "sqlglot"):
    if find_spec(_package) is None:
        raise missing_extra("SQL", _package, "query")

from rainband.sql.query import Input, Query, add_query  # noqa: E402
from rainband.sql.syntax import QueryRefused  # noqa: E402

__all__ = ["Input", "Query", "QueryRefused", "add_query"]
