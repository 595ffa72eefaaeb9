"""From the text of a query to branches and stages. Nothing here reads a row, except to guess the types of a file.

`script` reads the statements, `expansion` makes each query self-contained, `subqueries/` takes the subqueries out of a
SELECT, `clauses` resolves its names, and `planner` applies its clauses one by one to a `Relation`, with `joins/` and
`aggregation/`. DuckDB decides all types: see `binder`. `joins/static_joins.py` and `joins/later_tables.py` keep joins
from storing pairs that do not match, and `cross_products` warns where they still do. `inference/` finds the columns of
a file.
"""
