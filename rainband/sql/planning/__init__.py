"""From the text of a query to branches and stages. Nothing here reads a row, except to guess the types of a file.

`script` reads the statements, `expansion` makes each query self-contained, `flattening` takes the subqueries out of a
SELECT, `clauses` resolves its names, and `planner` applies its clauses one by one to a `Relation`. DuckDB decides all
types: see `binder`. `static_joins` and `later_tables` keep joins from storing pairs that do not match, and
`cross_products` warns where they still do.
"""
