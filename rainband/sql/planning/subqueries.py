"""Subqueries over endless streams in expressions become joins, and inner joins are put into an order that has keys."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from sqlglot import exp

from rainband.sql.planning.binder import Binder, aggregates_in
from rainband.sql.planning.clauses import Clauses, Item
from rainband.sql.planning.joins import joined
from rainband.sql.planning.relations import Relation, union
from rainband.sql.syntax import NeedsAllRows, Node, at, column, columns_in, function_name, parse, text

USE_JOIN = "Write it as a JOIN, SEMI JOIN or ANTI JOIN"
OPPOSITES: dict[type, type] = {exp.EQ: exp.NEQ, exp.LT: exp.GTE, exp.GT: exp.LTE}
OPPOSITES |= {other: one for one, other in OPPOSITES.items()}


class Subqueries:
    """Those of one SELECT. A column takes the place of each, and is joined to the rows when it is first needed."""

    def __init__(self, plan: Callable[[Node], Relation], binder: Binder) -> None:
        self.plan = plan
        self.binder = binder
        self.values: dict[str, Node] = {}  # queries with one row at most, by their column
        self.sets: dict[str, Node] = {}  # queries whose distinct values are compared with something

    def replace(self, query: Node) -> None:
        """Raises NeedsAllRows for a form that no join stands for."""
        outer = query
        while isinstance(outer.parent, exp.Subquery | exp.Paren):
            outer = outer.parent
        test, rows = outer.parent, _named(query)
        is_set = outer.arg_key == "query" or isinstance(test, exp.Any | exp.All | exp.Array)
        if isinstance(test, exp.Exists):
            test.replace(self._value(_select("count(*) > 0").from_(rows)))
        elif is_set and len(self.binder.columns(text(query))) > 1:
            problem = "several columns of an endless stream cannot be compared here"
            raise NeedsAllRows(at(query, problem), "Write WHERE (a, b) [NOT] IN (SELECT ...), with no OR around it")
        elif isinstance(test, exp.In) and is_set:
            test.replace(self._any(test.this, exp.EQ, rows))
        elif isinstance(test, exp.Any | exp.All) and (whole := test.parent) and type(whole) in OPPOSITES:
            is_all = isinstance(test, exp.All)  # which holds unless the opposite holds for any row
            found = self._any(whole.this, OPPOSITES[type(whole)] if is_all else type(whole), rows)
            whole.replace(exp.paren(exp.not_(found)) if is_all else found)
        elif has_one_row_at_most(query) and not is_set:
            outer.replace(self._value(query.copy()))
        else:
            problem = "this subquery over an endless stream may have several rows"
            raise NeedsAllRows(at(query, problem), "Give it an aggregate or ORDER BY ... LIMIT 1, or write a JOIN")

    def _value(self, query: Node) -> Node:
        self.values[name := f"__subquery{len(self.values)}"] = query
        return column(name)

    def _any(self, value: Node, compare: type, rows: Node) -> Node:
        """Whether the comparison holds for any row. If not, it is NULL if the value, or one of the rows, is NULL."""
        if compare is exp.EQ:
            self.sets[name := f"__set{len(self.sets)}"] = exp.select("__value").distinct().from_(rows)
            others = [column(name)]
        else:
            ends = ["min"] * (compare not in (exp.LT, exp.LTE)) + ["max"] * (compare not in (exp.GT, exp.GTE))
            others = [self._value(_select(f"{end}(__value)").from_(rows.copy())) for end in ends]
        has_null = self._value(_select("bool_or(__value IS NULL)").from_(rows.copy()))  # NULL without rows
        is_unknown = exp.or_(has_null, exp.paren(value).is_(exp.null()))
        holds = exp.or_(*[compare(this=exp.paren(value), expression=other) for other in others])
        found = exp.case().when(holds, exp.true())
        return found.when(has_null.is_(exp.null()), exp.false()).when(is_unknown, exp.null()).else_(exp.false())

    def joined_to(self, rows: Relation, clauses: Clauses, nodes: Sequence[Node]) -> Relation:
        """The rows with the columns that `nodes` use. An equality in WHERE becomes the key of a join."""
        needed = columns_in(*clauses.results, *clauses.where, *(clauses.groups or ()))
        for name, query in {**self.values, **self.sets}.items():
            if name in rows.columns or name not in columns_in(*nodes):
                continue
            item = Item(query, {}, kind="INNER" if _always_has_one_row(query) else "LEFT", is_single=True)
            if name in self.sets:
                tests = [test for node in nodes for test in node.find_all(exp.EQ) if test.expression == column(name)]
                item.on = [tests[0].copy()]
            elif item.kind == "INNER":
                item.on = [one for one in clauses.where if {name} <= columns_in(one) <= {name, *rows.columns}]
            rows = joined(rows, self.plan(query).renamed([name]), item, needed)
        return rows


def where_in(left: Relation, right: Relation, item: Item, needed: set[str]) -> Relation:
    """The rows for which [NOT] IN holds. For NOT IN, each right row must differ in a column in which neither is NULL.

    So only the rows with a NULL are compared with all rows of the other side. The others are found by their key.
    """
    item = replace(item, is_single=True)  # this allows a join without a key, as for `3 IN (SELECT ...)`
    if item.kind == "SEMI":
        return joined(left, right, item, needed)
    left, right = replace(left, times={}), replace(right, times={})
    own, other = [
        exp.or_(*[exp.paren(one.args[side]).is_(exp.null()) for one in item.on]) for side in ("this", "expression")
    ]
    may_equal = replace(item, on=[exp.paren(one).is_(exp.false()).not_() for one in item.on])
    known = joined(left.where([own.not_()]), right, item, needed | columns_in(*item.on))
    pairs = [(known, right.where([other])), (left.where([own]), right)]
    return union([joined(rows, others, may_equal, needed) for rows, others in pairs])


def _select(value: str) -> Any:
    return parse(f"SELECT {value}")[0]


def _named(query: Node) -> Node:
    names = exp.TableAlias(this=exp.to_identifier("__rows"), columns=[exp.to_identifier("__value")])
    return exp.Subquery(this=query.copy(), alias=names)


def _is_one_group(select: Node) -> bool:
    return not select.args.get("group") and not _unnests(select) and bool(aggregates_in(*select.expressions))


def _unnests(select: Node) -> bool:
    return any(function_name(part) == "unnest" for value in select.expressions for part in value.walk())


def _always_has_one_row(query: Node) -> bool:
    return _is_one_group(query) and not any(map(query.args.get, ("having", "qualify", "limit", "offset")))


def has_one_row_at_most(node: Node) -> bool:
    """Whether a query or an item of FROM is an aggregate without GROUP BY, has LIMIT 1, or only reads such a query."""
    limit = node.args.get("limit")
    if limit and limit.expression == exp.Literal.number(1) and not limit.args.get("limit_options"):
        return True
    if isinstance(node, exp.Subquery):
        return has_one_row_at_most(node.this)
    if not isinstance(node, exp.Select) or node.args.get("group") or _unnests(node):
        return False
    source = node.args.get("from_")
    return _is_one_group(node) or (not node.args.get("joins") and (not source or has_one_row_at_most(source.this)))


def in_order_of_keys(clauses: Clauses, items: list[Item], is_static: Callable[[Node], bool]) -> list[Item]:
    """In `FROM a, b, c WHERE a.x = c.x AND b.y = c.y`, only c can be joined to a. Other orders stay as they are."""
    if any(item.kind != "INNER" or item.is_lateral for item in items):
        return items
    conditions = [*clauses.where, *[condition for item in items for condition in item.on]]
    pairs = [(columns_in(one.left), columns_in(one.right)) for one in conditions if isinstance(one, exp.EQ)]
    ordered, left = items[:1], items[1:]

    def fits(item: Item) -> bool:
        known, own = {name for one in ordered for name in one.names.values()}, set(item.names.values())
        sides = [*pairs, *[pair[::-1] for pair in pairs]]
        needs_no_key = is_static(item.node) or has_one_row_at_most(item.node)
        return needs_no_key or any(a and b and a <= known and b <= own for a, b in sides)

    while left:
        ordered.append(left.pop(next((place for place, item in enumerate(left) if fits(item)), 0)))
    if any(one is not other for one, other in zip(ordered, items, strict=True)):
        clauses.where = conditions
        for item in items:
            item.on = []
    return ordered
