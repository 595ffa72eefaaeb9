"""Random queries, rows and histories, for one property: a query's result is DuckDB's, or the query is refused.

A seed gives a `Case` (`cases`): a chain of `views` with random `expressions` and `parameters`, the `records` of its
tables, and what happens to the job between batches. `playing` runs it on the virtual clock. To try more seeds, or to
repeat one:

    PYTHONPATH=tests .venv/bin/python -m kit.random_sql 0 1000

No result depends on the order of rows, and no row is late. Floats are multiples of 1/4, so their sums are exact.
"""
