"""Finds the aggregates of a script whose result is the row that happens to arrive first or last."""

from __future__ import annotations

from collections.abc import Sequence

from sqlglot import exp

from rainband.sql.syntax import Node, text

PICKING = {"first", "last", "any_value", "arbitrary", "mode", "arg_min", "arg_max", "argmin", "argmax"}
PICKING |= {"min_by", "max_by", "list", "array_agg", "string_agg", "listagg", "group_concat", "row_number"}
PICKING |= {"arg_min_null", "arg_max_null", "json_group_array", "json_group_object", "approx_top_k", "approx_quantile"}
PICKING |= {"reservoir_quantile", "lag", "lead", "first_value", "last_value", "nth_value", "ntile"}
RANKS = {"rank", "dense_rank"}  # which treat equal rows alike


def find_arrival_calls(statements: Sequence[Node]) -> list[str]:
    """Return the text of each call of `first` or `last` that has neither ORDER BY nor OVER."""
    calls = [call for statement in statements for call in statement.find_all(exp.Anonymous)]
    return list(dict.fromkeys([text(call) for call in calls if _goes_by_arrival(call)]))


def may_depend_on_arrival(statements: Sequence[Node]) -> bool:
    """Whether they pick, number or list rows. An ORDER BY does not help, because equal rows count as they arrive."""
    return any(_picks_rows(node) for statement in statements for node in statement.walk())


def _picks_rows(node: Node) -> bool:
    if isinstance(node, exp.Window):
        return node.args.get("order") is not None and (node.this.name or "").lower() not in RANKS
    if isinstance(node, exp.Distinct):
        return bool(node.args.get("on"))
    if isinstance(node, exp.Join):
        return node.method == "ASOF"  # which picks one of the versions that have the same time
    return isinstance(node, exp.Limit) or (isinstance(node, exp.Anonymous) and node.name.lower() in PICKING)


def _goes_by_arrival(call: exp.Anonymous) -> bool:
    if call.name.lower() not in ("first", "last"):
        return False
    return call.find(exp.Order) is None and call.find_ancestor(exp.Window) is None
