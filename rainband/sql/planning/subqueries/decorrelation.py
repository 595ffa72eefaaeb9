"""Rewrites a correlated subquery as one that gives its rows for all outer rows at once, and a condition to join it by.

The cheapest of three ways is taken:

1. If it only filters and computes, its conditions on outer values become those of the join.
2. If these conditions are equalities, it is computed for each value of their inner sides: these are added to its
   GROUP BY and PARTITION BY, and a LIMIT becomes a top n for each of them.
3. Otherwise the same is done for each row of the *domain*, the distinct outer values, which is added to its FROM.
   What is nested in the subquery is then correlated only with the subquery, and has its turn when that is planned.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from sqlglot import exp

from rainband.sql.planning.aggregation.ordering import limit_counts, only_skips, skipped_by
from rainband.sql.planning.binder import Binder, aggregates_in
from rainband.sql.planning.clauses import GROUPING_SETS, QUERIES, move_to_where, own_parts
from rainband.sql.planning.subqueries.outer_columns import Correlated
from rainband.sql.planning.temporal_filters import comparisons_in
from rainband.sql.planning.variables import hide_variables
from rainband.sql.syntax import (
    NeedsAllRows,
    Node,
    at,
    cast,
    column,
    columns_in,
    conjuncts,
    function_name,
    spelling,
    text,
)

ROW_BY_ROW = {"expressions", "from_", "joins", "where"}


class Tied(NamedTuple):
    """A query without outer values. The conditions `on` compare these with its last columns, the `keys`."""

    query: Node
    keys: list[str]
    on: list[Node]


def is_row_by_row(query: Node) -> bool:
    """Whether it is a SELECT that only joins, filters and computes."""
    if not isinstance(query, exp.Select) or any(query.args[key] for key in query.args.keys() - ROW_BY_ROW):
        return False
    return not aggregates_in(*query.expressions) and not any(map(repeats_or_ranks, query.expressions))


def repeats_or_ranks(value: Node) -> bool:
    return any(isinstance(part, exp.Window) or function_name(part) == "unnest" for part in value.walk())


def is_one_group(query: Node) -> bool:
    """Whether it aggregates without keys. Then it has a group even if no row is in it."""
    if not isinstance(query, exp.Select):
        return False
    group, aggregates = query.args.get("group"), [bool(aggregates_in(value)) for value in query.expressions]
    if group and group.args.get("all"):
        keys = [value for value, is_one in zip(query.expressions, aggregates, strict=True) if not is_one]
        return any(aggregates) and not columns_in(*keys)
    return not group and bool(any(aggregates) or query.args.get("having"))


def in_two_levels(select: Node, number: int) -> tuple[exp.Select, exp.Select]:
    """For one group: the SELECT of its aggregates, and one without FROM that computes its result from their columns."""
    rest = select.copy()
    assert isinstance(rest, exp.Select)
    totals = exp.Select(**{clause: rest.args.pop(clause, None) for clause in ("from_", "joins", "where")})
    having, _ = rest.args.pop("having", None), rest.args.pop("group", None)
    rest.set("where", having and exp.Where(this=having.this))
    calls: dict[Node, str] = {}
    for call in aggregates_in(*rest.iter_expressions()):
        call.replace(column(calls.setdefault(call.copy(), f"__total{len(calls)}_{number}")))
    values = [exp.alias_(call, name, quoted=True) for call, name in calls.items()]
    return totals.select(*values or [exp.alias_("count(*)", f"__total0_{number}")], copy=False), rest


def summarised(query: Node, width: int, value_of: Callable[[list[Node]], Node]) -> exp.Select:
    """A query for one aggregate over all its rows. `value_of` gets `width` of its columns."""
    aliases, used = {value.alias.lower() for value in query.expressions}, columns_in(query)
    if is_row_by_row(query) and aliases.isdisjoint(map(str.lower, used)) and not (width and query.is_star):
        value = value_of([exp.paren(value.unalias()) for value in query.expressions[:width]])
        return exp.Select(**{**query.copy().args, "expressions": [value]})
    names = [f"__value{place}" for place in range(width)]
    alias = exp.TableAlias(this=exp.to_identifier("__rows"), columns=list(map(exp.to_identifier, names)))
    return exp.select(value_of(list(map(column, names)))).from_(exp.Subquery(this=query.copy(), alias=alias))


class Decorrelation:
    """`type_of` is for expressions of outer values. `domain` gives a table with the distinct ones of these names."""

    def __init__(
        self, found: Correlated, binder: Binder, type_of: Callable[[Node], str], domain: Callable[[list[str]], Node]
    ) -> None:
        self.outer = set(found.outer)
        self.number = found.number
        self.binder = binder
        self.type_of = type_of
        self.domain = domain

    def tied(self, query: Node, drops_empty: bool = False) -> Tied:
        """With `drops_empty`, one group need not give a row where it has none. Raises NeedsAllRows."""
        for collation in query.find_all(exp.Collate):  # which the key of a join would lose
            if self._uses_outer(collation.find_ancestor(exp.Predicate) or collation):
                problem = "a subquery over an unbounded stream cannot compare outer columns with COLLATE"
                raise NeedsAllRows(at(collation, problem), "Use lower() or strip_accents()")
        if isinstance(query, exp.Select) and query.args.get("from_") and (drops_empty or not is_one_group(query)):
            select, ties = self._without_ties(query)
            if not self._uses_outer(select) and all(map(self._can_join_by, ties)):
                if tied := self._by_conditions(select, ties) if is_row_by_row(select) else self._by_keys(select, ties):
                    return tied
        names = sorted(columns_in(query) & self.outer)
        keys: dict[str, Node] = {self._key(place): column(name) for place, name in enumerate(names)}
        on: list[Node] = [exp.NullSafeEQ(this=name, expression=column(key)) for key, name in keys.items()]
        return Tied(self._over_domain(query.copy(), self.domain(names), keys, drops_empty), list(keys), on)

    def _uses_outer(self, node: Node) -> bool:
        return not self.outer.isdisjoint(columns_in(node))

    def _can_join_by(self, tie: Node) -> bool:
        """Pairs of rows can age out only after an inner join, which the one with the domain is."""
        tests = [test for test in comparisons_in([tie]) if self._uses_outer(test)]
        return not tie.find(*QUERIES) and columns_in(*tests) <= self.outer

    def _key(self, place: int) -> str:
        return f"__inner{place}_{self.number}"

    def _without_ties(self, query: exp.Select) -> tuple[exp.Select, list[Node]]:
        """A copy without the conditions that use outer values, and those."""
        select = query.copy()
        move_to_where(select, self._uses_outer)
        where = select.args.pop("where", None)
        conditions = [condition.copy() for condition in conjuncts(where and where.this)]
        own = [condition for condition in conditions if not self._uses_outer(condition)]
        return select.where(*own) if own else select, list(filter(self._uses_outer, conditions))

    def _by_conditions(self, select: exp.Select, ties: list[Node]) -> Tied:
        keys: dict[Node, str] = {}
        for tie in ties:
            hide_variables(tie)
        on = [exp.paren(tie) for tie in ties]
        for found in [found for tie in on for found in tie.find_all(exp.Column) if found.name not in self.outer]:
            found.replace(column(keys.setdefault(found.copy(), self._key(len(keys)))))
        values = [exp.alias_(value, key, quoted=True) for value, key in keys.items()]
        return Tied(select.select(*values), list(keys.values()), [tie.this for tie in on])

    def _by_keys(self, select: exp.Select, ties: list[Node]) -> Tied | None:
        keys, on = dict[str, Node](), list[Node]()
        for tie in ties:
            sides = sorted([tie.this, tie.expression], key=self._uses_outer) if _is_equality(tie) else []
            if columns_in(tie) <= self.outer:
                on.append(tie)
            elif sides and not self._uses_outer(sides[0]) and columns_in(sides[1]) <= self.outer:
                keys[key := self._key(len(keys))] = self._comparable(select, *sides)
                on.append(type(tie)(this=sides[1].copy(), expression=column(key)))
            else:
                return None
        return Tied(self._for_each(select, keys), list(keys), on)

    def _comparable(self, select: exp.Select, inner: Node, outer: Node) -> Node:
        """In the type of the comparison, or '1' and '01' would be two groups for the number 1."""
        sources = {clause: select.copy().args.get(clause) for clause in ("from_", "joins")}
        (own,) = self.binder.columns(text(exp.Select(expressions=[inner.copy()], **sources))).values()
        common = self.binder.common_type(own, self.type_of(outer))
        return inner.copy() if own == common else cast(inner, common)

    def _over_domain(self, query: Node, domain: Node, keys: Mapping[str, Node], drops_empty: bool = False) -> Node:
        is_limited = bool(query.args.get("limit") or query.args.get("offset"))
        if isinstance(query, exp.Subquery) and not is_limited:
            return exp.Subquery(this=self._over_domain(query.this, domain, keys))
        if isinstance(query, exp.SetOperation) and not is_limited:
            for side in ("this", "expression"):
                query.set(side, exp.Subquery(this=self._over_domain(query.args[side], domain, keys)))
            return query
        if not isinstance(query, exp.Select):
            clauses = {clause: query.args.pop(clause, None) for clause in ("order", "limit", "offset")}
            query = exp.Select(expressions=[exp.Star()], **clauses).from_(exp.Subquery(this=query))
        elif is_one_group(query) and not drops_empty:
            totals, rest = in_two_levels(query, self.number)
            query = rest.from_(exp.Subquery(this=totals))
        self._add_domain(query, domain, [value.copy() for value in keys.values()])
        return self._for_each(query, keys)

    def _add_domain(self, select: exp.Select, domain: Node, columns: list[Node]) -> None:
        """It comes last, unless FROM needs it."""
        move_to_where(select, self._uses_outer)
        source, joins = select.args.get("from_"), select.args.get("joins") or []
        if source and not any(map(self._uses_outer, [source, *joins])):
            select.append("joins", exp.Join(this=domain.copy(), kind="CROSS"))
        elif kept := next((join for join in joins if join.side in ("RIGHT", "FULL")), None):
            problem = f"the FROM of a subquery cannot have both a {kept.side} JOIN and outer columns"
            fix = "Swap its sides, and write LEFT JOIN"
            if kept.side == "FULL":
                fix = "Write LEFT JOIN, and add the unmatched rows of the right side with UNION ALL and NOT EXISTS"
            raise NeedsAllRows(at(kept, problem), fix)
        else:
            select.set("joins", [exp.Join(this=source.this, kind="CROSS"), *joins] if source else None)
            select.set("from_", exp.From(this=domain.copy()))
        for star in [value for value in select.expressions if isinstance(value, exp.Star)]:
            star.set("except_", [*(star.args.get("except_") or ()), *[one.copy() for one in columns]])

    def _for_each(self, select: exp.Select, keys: Mapping[str, Node]) -> exp.Select:
        """The same query for each value of the keys, which become its last columns."""

        def more() -> list[Node]:
            return [value.copy() for value in keys.values()]

        group, distinct = select.args.get("group"), select.args.get("distinct")
        if group and any(isinstance(key, GROUPING_SETS) for key in group.expressions):
            problem = "a correlated subquery over an unbounded stream cannot have grouping sets"
            raise NeedsAllRows(at(group, problem), "Write each set as a query, with UNION ALL between them")
        if keys and (is_one_group(select) or (group and not group.args.get("all"))):
            select.group_by(*more(), copy=False)
        for call in [part for part in own_parts(select) if isinstance(part, exp.Window) and not part.args.get("alias")]:
            call.set("partition_by", [*(call.args.get("partition_by") or ()), *more()])
        if distinct and distinct.args.get("on"):
            distinct.set("on", exp.Tuple(expressions=[*distinct.args["on"].expressions, *more()]))
        select.select(*[exp.alias_(value, name, quoted=True) for name, value in keys.items()], copy=False)
        return self._top(select, list(keys)) if select.args.get("limit") or select.args.get("offset") else select

    def _top(self, select: exp.Select, keys: Sequence[str]) -> exp.Select:
        """ORDER BY ... LIMIT for each value of the keys."""
        limit, offset = select.args.pop("limit", None), select.args.pop("offset", None)
        if (counts := limit_counts(limit, offset)) is None and not only_skips(limit, offset):
            problem = "this subquery over an unbounded stream needs a constant LIMIT"
            raise NeedsAllRows(at(limit or offset, problem), "Write ORDER BY ... LIMIT 3, for example")
        names = list(self.binder.columns(text(select)))
        order = self._order(select, names[: len(names) - len(keys)])
        if not (select.args.get("distinct") and select.args["distinct"].args.get("on")):
            select.set("order", None)
        rank = exp.Window(this=exp.Anonymous(this="row_number"), partition_by=list(map(column, keys)), over="OVER")
        rank.set("order", exp.Order(expressions=order) if order else None)
        top = exp.select(*map(column, names)).from_(exp.Subquery(this=select), copy=False)
        top = top.qualify(rank <= sum(counts), copy=False) if counts else top
        return top.qualify(rank > skipped_by(offset), copy=False) if offset else top

    def _order(self, select: exp.Select, names: list[str]) -> list[Node]:
        """Its ORDER BY, as columns of its result. Those that it lacks are added."""
        order: list[Node] = []
        for ordered in select.args["order"].expressions if select.args.get("order") else ():
            key = ordered.this
            if isinstance(key, exp.Var) and key.name.upper() == "ALL":
                own = names
            elif key.is_int:
                own = [names[int(key.name) - 1]]
            elif isinstance(key, exp.Column) and not key.table and (name := spelling(key.name, names)):
                own = [name]
            else:
                own = [f"__sorted{len(order)}_{self.number}"]
                select.select(exp.alias_(key, own[0], quoted=True), copy=False)
            order += [exp.Ordered(**{**ordered.args, "this": column(name)}) for name in own]
        return order


def _is_equality(condition: Node) -> bool:
    return isinstance(condition, exp.EQ | exp.NullSafeEQ)
