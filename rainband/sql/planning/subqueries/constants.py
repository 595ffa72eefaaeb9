"""Writes out subqueries that only name constants, so that the current time in them can be solved for.

WITH p AS (SELECT now() - INTERVAL 7 DAY AS since) ... WHERE placed > (SELECT since FROM p)
"""

from __future__ import annotations

from sqlglot import exp

from rainband.sql.planning.binder import aggregates_in, windows_in
from rainband.sql.planning.volatility import has_now
from rainband.sql.syntax import Node, function_name

GIVE_THE_ONE_VALUE = ("min", "max", "first", "last", "any_value")


def inline_current_time(query: Node) -> None:
    """Change each such subquery of a comparison into a SELECT without FROM."""
    for select in list(query.find_all(exp.Select)):
        is_compared = isinstance(select.find_ancestor(exp.Predicate, exp.Select), exp.Predicate)
        if is_compared and select.args.get("from_") and has_now(select) and (values := _values_of(select)):
            select.replace(exp.Select(expressions=[value for _, value in values]))


def _values_of(select: Node) -> list[tuple[str, Node]] | None:
    """The names and expressions of a query that has exactly one row and reads no table. None for any other."""
    if not isinstance(select, exp.Select) or select.is_star:
        return None
    if not {part.arg_key for part in select.iter_expressions()} <= {"expressions", "from_"}:
        return None
    known: dict[str, Node] = {}
    table = ""
    if source := select.args.get("from_"):
        inner = _values_of(source.this.this) if isinstance(source.this, exp.Subquery) else None
        if inner is None:
            return None
        table, aliases = source.this.alias.lower(), source.this.alias_column_names
        names = [*aliases, *[name for name, _ in inner[len(aliases) :]]]
        known = {name.lower(): value for name, (_, value) in zip(names, inner, strict=False)}

    def written_out(part: Node) -> Node:
        if function_name(part) in GIVE_THE_ONE_VALUE and [type(one) for one in part.expressions] == [exp.Column]:
            value = written_out(part.expressions[0])
            return part if isinstance(value, exp.Column) else value
        if isinstance(part, exp.Column) and part.table.lower() in ("", table) and part.name.lower() in known:
            return exp.paren(known[part.name.lower()])
        return part

    values = []
    for item in select.expressions:
        if item.find(exp.From) or windows_in(item) or "unnest" in map(function_name, item.walk()):
            return None
        value = item.unalias().transform(written_out)
        if aggregates_in(value):
            return None
        values.append((item.alias_or_name, value))
        known.setdefault(item.alias.lower(), value)
    return values
