"""`ARRAY(SELECT ...)` as a subquery for one value, the aggregate `list`, which takes over its ORDER BY."""

from __future__ import annotations

from sqlglot import exp

from rainband.sql.planning.aggregation.ordering import only_sorts
from rainband.sql.planning.subqueries.decorrelation import summarised
from rainband.sql.syntax import NeedsAllRows, Node, at


def array_as_value(query: Node) -> None:
    """Replace the ARRAY around this query, if it has one. Raises NeedsAllRows."""
    array = query.parent
    if not isinstance(array, exp.Array):
        return
    query, is_only_sorted = query.copy(), only_sorts(query)
    order = query.args["order"].expressions if query.args.get("order") else []
    places = [_place_of(query, ordered.this) for ordered in order]
    if is_only_sorted:
        query.set("order", None)

    def listed(values: list[Node]) -> Node:
        keys = [exp.Ordered(**{**one.args, "this": values[n].copy()}) for one, n in zip(order, places, strict=True)]
        value = exp.Order(this=values[0], expressions=keys) if keys else values[0]
        call = exp.Anonymous(this="list", expressions=[value])
        return exp.Anonymous(this="coalesce", expressions=[call, exp.Array()])

    array.replace(exp.Subquery(this=summarised(query, max([0, *places]) + 1, listed)))


def _place_of(query: Node, key: Node) -> int:
    """The column that has this key of its ORDER BY. It is added unless it is the selected one."""
    assert isinstance(query, exp.Query)
    value = query.selects[0]
    is_named = isinstance(key, exp.Column) and not key.table and key.name.lower() == value.alias_or_name.lower()
    if is_named or key.is_int or key == value.unalias() or isinstance(key, exp.Var):  # the last is ORDER BY ALL
        return 0
    distinct = query.args.get("distinct")
    if not isinstance(query, exp.Select) or (distinct and not distinct.args.get("on")):
        raise NeedsAllRows(at(key, "this ORDER BY needs finite input"), "Sort by the selected column")
    query.select(key.copy(), copy=False)
    return len(query.expressions) - 1
