"""Joins rows with a subquery that uses their columns. EXISTS, IN, a single value and LATERAL are all such joins."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from sqlglot import exp

from rainband.sql.planning.catalog import Catalog
from rainband.sql.planning.clauses import QUERIES, Item
from rainband.sql.planning.relations import Relation
from rainband.sql.planning.subqueries.decorrelation import (
    Decorrelation,
    Tied,
    in_two_levels,
    is_one_group,
    repeats_or_ranks,
)
from rainband.sql.planning.subqueries.outer_columns import Correlated
from rainband.sql.syntax import Node, cast, column, columns_in, conjuncts, text


@dataclass(frozen=True)
class Correlations:
    """`join` joins an ordinary item, and `domain` makes a table of distinct values. Both are the planner's."""

    catalog: Catalog
    join: Callable[[Relation, Item, set[str]], Relation]
    domain: Callable[[Relation, Correlated], Node]

    def joined(self, rows: Relation, found: Correlated, item: Item, needed: set[str]) -> Relation:
        """The `needed` columns of an inner, left, semi or anti join, with the names and conditions of `item`."""
        if is_one_group(found.query):
            totals, rest = in_two_levels(found.query, found.number)
            if _only_computes(rest, {*totals.named_selects, *found.outer}):
                return self._with_one_group(rows, found, totals, rest, item, needed)
        return self._join(rows, found, self._rewriting(rows, found).tied(found.query), item, needed)

    def _rewriting(self, rows: Relation, found: Correlated) -> Decorrelation:
        def domain(names: list[str]) -> Node:
            return self.domain(rows.select({name: found.outer[name] for name in names}), found)

        return Decorrelation(found, rows.binder, lambda value: rows.type_of(found.with_values(value)), domain)

    def _join(self, rows: Relation, found: Correlated, tied: Tied, item: Item, needed: set[str]) -> Relation:
        names = {name: name for name in [*item.names.values(), *tied.keys]}
        on = [*map(found.with_values, tied.on), *item.on]
        return self.join(rows, Item(exp.Subquery(this=tied.query), names, kind=item.kind, on=on), needed)

    def _with_one_group(
        self, rows: Relation, found: Correlated, totals: exp.Select, rest: exp.Select, item: Item, needed: set[str]
    ) -> Relation:
        """An outer row without inner ones still has a group, whose count is 0. So the join is always a left one.

        What is computed from the aggregates comes after it, where it cannot fail for a key that no outer row has.
        """
        names, tied = totals.named_selects, self._rewriting(rows, found).tied(totals, drops_empty=True)
        used = needed | columns_in(*item.on, found.with_values(rest)) | set(names)
        filled = _of_no_rows(rows, found, totals)
        rows = self._join(rows, found, tied, Item(totals, {name: name for name in names}, kind="LEFT"), used)
        rows = rows.keep(rows.columns, filled)
        where = rest.args.get("where")
        having = [found.with_values(condition) for condition in conjuncts(where and where.this)]
        values = [_only_if(having, found.with_values(value.unalias())) for value in rest.expressions]
        rows = rows.keep(rows.columns, dict(zip(item.names.values(), values, strict=True)))
        if item.kind == "LEFT":
            rows = rows.keep(needed, {name: _only_if(item.on, column(name)) for name in item.names.values()})
        elif item.kind == "ANTI":
            rows = rows.where([exp.paren(exp.and_(exp.true(), *having, *item.on)).is_(exp.true()).not_()])
        else:
            rows = rows.where([*having, *item.on])
        return rows.keep(needed)


def _only_computes(select: exp.Select, known: set[str]) -> bool:
    """Whether it has just a select list and WHERE, which use nothing but these columns."""
    parts = list(select.iter_expressions())
    is_plain = not any(part.find(*QUERIES) or repeats_or_ranks(part) for part in parts)
    return is_plain and {part.arg_key for part in parts} <= {"expressions", "where"} and columns_in(*parts) <= known


def _of_no_rows(rows: Relation, found: Correlated, totals: exp.Select) -> dict[str, Node]:
    """Those of the aggregates that are not NULL without rows, each with that value in place of NULL."""

    def without_outer(part: Node) -> Node:
        is_outer = isinstance(part, exp.Column) and part.name in found.outer
        return cast(exp.null(), rows.type_of(found.outer[part.name])) if is_outer else part

    sql = text(totals.where(exp.false(), append=False).transform(without_outer))
    (values,) = rows.binder.connection.execute(f"SELECT COLUMNS(*)::VARCHAR FROM ({sql})").fetchall()
    return {
        name: exp.Anonymous(this="coalesce", expressions=[column(name), cast(exp.Literal.string(value), kind)])
        for (name, kind), value in zip(rows.binder.columns(sql).items(), values, strict=True)
        if value is not None
    }


def _only_if(conditions: list[Node], value: Node) -> Node:
    return exp.case().when(exp.and_(*conditions), value) if conditions else value
