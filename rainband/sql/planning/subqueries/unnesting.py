"""Subqueries over endless streams in expressions become joins, and inner joins are put into an order that has keys."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from sqlglot import exp

from rainband.sql.planning.aggregation.ordering import limit_counts
from rainband.sql.planning.binder import Binder, aggregates_in
from rainband.sql.planning.clauses import Clauses, Item
from rainband.sql.planning.joins.stream_joins import joined
from rainband.sql.planning.relations import Relation, union
from rainband.sql.planning.subqueries.correlated import Correlations
from rainband.sql.planning.subqueries.decorrelation import summarised
from rainband.sql.planning.subqueries.outer_columns import Correlated
from rainband.sql.planning.volatility import has_now
from rainband.sql.syntax import NeedsAllRows, Node, at, column, columns_in, function_name, parse, text, unwrapped

USE_JOIN = "Write it as a JOIN, SEMI JOIN or ANTI JOIN"
ROWS_AS_EXISTS = (
    "For IN, write EXISTS (SELECT 1 FROM ... WHERE x = a AND y = b). For NOT IN, write NOT EXISTS "
    "(SELECT 1 FROM ... WHERE (x = a AND y = b) IS NOT FALSE)"
)
OPPOSITES: dict[type, type] = {exp.EQ: exp.NEQ, exp.LT: exp.GTE, exp.GT: exp.LTE}
OPPOSITES |= {other: one for one, other in OPPOSITES.items()}
CORRELATED = "__correlated"
FOR_ANY = "CASE WHEN bool_or($x) THEN true WHEN count(*) = count($x) THEN false END"
ONLY_ONE = "CASE WHEN count(*) > 1 THEN error('a subquery that stands for one value has several rows') ELSE min($x) END"


class Use(NamedTuple):
    """How an expression, `node`, uses a subquery: by EXISTS, as one value, or to `compare` a value with any row.

    ALL holds unless the opposite holds for any row. So it `is_negated`.
    """

    node: Node
    compare: type | None = None
    is_negated: bool = False

    @classmethod
    def of(cls, query: Node) -> Use:
        """Raises NeedsAllRows for a form that no join stands for."""
        outer = query
        while isinstance(outer.parent, exp.Subquery | exp.Paren):
            outer = outer.parent
        test = outer.parent
        if isinstance(test, exp.Exists):
            return cls(test)
        if isinstance(test, exp.In) and outer.arg_key == "query":
            return cls(test, exp.EQ)
        if isinstance(test, exp.Any | exp.All) and (whole := test.parent) and type(whole) in OPPOSITES:
            is_all = isinstance(test, exp.All)
            return cls(whole, OPPOSITES[type(whole)] if is_all else type(whole), is_all)
        if isinstance(test, exp.Any | exp.All):
            fix = "Write EXISTS (... WHERE test) for ANY, or NOT EXISTS (... WHERE (test) IS NOT TRUE) for ALL"
            raise NeedsAllRows(at(query, "this form of subquery needs finite input"), fix)
        return cls(outer)

    @property
    def is_test(self) -> bool:
        return self.compare is not None or isinstance(self.node, exp.Exists)

    def as_needed(self, query: Node) -> Node:
        """For EXISTS, without a LIMIT that cannot make it empty."""
        if not isinstance(self.node, exp.Exists) or not _has_harmless_limit(query):
            return query
        return exp.Select(**{**query.copy().args, "limit": None, "order": None})

    def compared(self, value: Node, other: Node) -> Node:
        assert self.compare
        test: Node = self.compare(this=exp.paren(value), expression=other)
        return test

    def replace(self, value: Node) -> None:
        self.node.replace(exp.paren(exp.not_(value)) if self.is_negated else value)


class Subqueries:
    """Those of one SELECT. A column takes the place of each, and is joined to the rows when it is first needed.

    A correlated one is first a call of CORRELATED, with that column, its outer values, and what it is compared with.
    So these are resolved and grouped like any other expression.
    """

    def __init__(self, plan: Callable[[Node], Relation], binder: Binder, correlations: Correlations) -> None:
        self.plan = plan
        self.binder = binder
        self.correlations = correlations
        self.values: dict[str, Node] = {}  # queries with one row at most, by their column
        self.sets: dict[str, Node] = {}  # queries whose distinct values are compared with something
        self.correlated: dict[str, tuple[Correlated, Use]] = {}

    @property
    def names(self) -> set[str]:
        return {*self.values, *self.correlated}

    def replace(self, query: Node) -> None:
        """Raises NeedsAllRows for a form that no join stands for."""
        use = Use.of(query)  # a top n stays, because running topologies have its state
        rows = _named(query if query.args.get("order") else use.as_needed(query))
        if use.compare and len(self.binder.columns(text(query))) > 1:
            problem = "several columns of an unbounded stream cannot be compared here"
            raise NeedsAllRows(at(query, problem), ROWS_AS_EXISTS)
        if use.compare:
            use.replace(self._any(use.node.this, use.compare, rows))
        elif use.is_test:
            use.replace(self._value(_select("count(*) > 0").from_(rows)))
        else:
            use.replace(self._value(query.copy() if has_one_row_at_most(query) else _as_one_value(query)))

    def replace_correlated(self, query: Node, found: Correlated) -> None:
        """Raises NeedsAllRows for a form that no join stands for."""
        use, name = Use.of(query), f"{CORRELATED}{found.number}"
        compared = [use.node.this] if use.compare else []
        self.correlated[name] = found, use
        values = [value.copy() for value in found.outer.values()]
        use.replace(exp.Anonymous(this=CORRELATED, expressions=[column(name), *values, *compared]))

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

    def filtered(self, rows: Relation, clauses: Clauses) -> Relation:
        """Take those conditions out of WHERE that are just a correlated test. They are semi and anti joins."""
        for condition in list(clauses.where):
            call, is_negated = unwrapped(condition), False
            while isinstance(call, exp.Not):
                call, is_negated = unwrapped(call.this), not is_negated
            if function_name(call) != CORRELATED or not self.names.isdisjoint(columns_in(*call.expressions[1:])):
                continue
            found, use, compared = self._parts(call)
            if use.is_test and not self.correlations.catalog.is_in_memory(found.query):
                clauses.where.remove(condition)
                names = [f"__value{place}_{found.number}" for place in range(found.width)]
                on = [use.compared(value, column(names[0])) for value in compared]
                on = [exp.paren(one).is_(exp.false()).not_() for one in on] if is_negated else on
                item = Item(call, {name: name for name in names}, kind="ANTI" if is_negated else "SEMI", on=on)
                rows = self.correlations.joined(rows, found, item, clauses.needed)
        return rows

    def joined_to(self, rows: Relation, clauses: Clauses, nodes: Callable[[], Sequence[Node]]) -> Relation:
        """The rows with the columns that the `nodes` use. These change when a call becomes its column."""
        while calls := [part for node in nodes() for part in node.walk() if function_name(part) == CORRELATED]:
            call = max(calls, key=lambda part: part.depth)  # the left side of an IN before that IN
            rows = self._with_uncorrelated(rows, clauses, call.expressions)
            name = call.expressions[0].name
            if name not in rows.columns:
                rows = self._with_correlated(rows, name, call, clauses.needed | {name})
            clauses.substitute_everywhere({call: name})
        return self._with_uncorrelated(rows, clauses, nodes())

    def _with_uncorrelated(self, rows: Relation, clauses: Clauses, nodes: Sequence[Node]) -> Relation:
        """An equality in WHERE becomes the key of a join."""
        for name, query in {**self.values, **self.sets}.items():
            if name in rows.columns or name not in columns_in(*nodes):
                continue
            item = Item(query, {}, kind="INNER" if _always_has_one_row(query) else "LEFT", is_single=True)
            if name in self.sets:
                tests = [test for node in nodes for test in node.find_all(exp.EQ) if test.expression == column(name)]
                item.on = [tests[0].copy()]
            elif item.kind == "INNER":
                own = [one for one in clauses.where if {name} <= columns_in(one) <= {name, *rows.columns}]
                item.on = [one for one in own if not has_now(one)]  # WHERE is applied afterwards anyway
            rows = joined(rows, self.plan(query).renamed([name]), item, clauses.needed)
        return rows

    def _parts(self, call: Node) -> tuple[Correlated, Use, list[Node]]:
        """Its subquery with the outer values as they are now, its use, and any value that it is compared with."""
        name, *values = call.expressions
        found, use = self.correlated[name.name]
        outer = dict(zip(found.outer, values, strict=False))
        found = replace(found, query=use.as_needed(found.query), outer=outer)
        return found, use, values[len(found.outer) :]

    def _with_correlated(self, rows: Relation, name: str, call: Node, needed: set[str]) -> Relation:
        found, use, values = self._parts(call)
        compared = column(f"__compared{found.number}")
        found = replace(found, outer={**found.outer, **dict(zip([compared.name], values, strict=False))})
        if self.correlations.catalog.is_in_memory(found.query):
            query = self.correlations.catalog.with_statics(found.query)
            value = exp.Exists(this=query) if use.is_test and not values else exp.Subquery(this=query)
            test = use.compared(compared, exp.Any(this=value)) if values else value
            return rows.keep(rows.columns, found.outer).keep(rows.columns, {name: test})
        if use.compare:
            query = summarised(found.query, 1, lambda own: _expression(FOR_ANY, use.compared(compared, own[0])))
        elif use.is_test:
            query = summarised(found.query, 0, lambda _: _expression("count(*) > 0"))
        else:
            query = found.query if has_one_row_at_most(found.query) else _as_one_value(found.query)
        item = Item(call, {name: name}, kind="LEFT")
        return self.correlations.joined(rows, replace(found, query=query, width=1), item, needed)


def _has_harmless_limit(query: Node) -> bool:
    """Whether it has a LIMIT that cannot make it empty."""
    counts = limit_counts(query.args.get("limit"), query.args.get("offset"))
    return isinstance(query, exp.Select) and counts is not None and counts[0] > 0 and not counts[1]


def _as_one_value(query: Node) -> Node:
    """A query with one row, which fails if this one has several."""
    return summarised(query, 1, lambda values: _expression(ONLY_ONE, values[0]))


def _expression(sql: str, value: Node | None = None) -> Node:
    """With the value in place of `$x`."""
    found: Node = _select(sql).expressions[0]
    return found.transform(lambda part: value.copy() if value and isinstance(part, exp.Placeholder) else part)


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
    (select,) = parse(f"SELECT {value}")
    for node in select.walk():
        node.meta.pop("place", None)  # errors must point into the user's text
    return select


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
