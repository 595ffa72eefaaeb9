"""Takes the subqueries out of a SELECT before its names are resolved. They become joins, static tables or columns."""

from __future__ import annotations

from contextlib import suppress
from itertools import count

import duckdb
from sqlglot import exp

from rainband.sql.planning.aggregation.ranking import limit_ranks
from rainband.sql.planning.catalog import Catalog
from rainband.sql.planning.clauses import QUERIES, move_to_where, name_positions_in_sets, own_parts
from rainband.sql.planning.subqueries.arrays import array_as_value
from rainband.sql.planning.subqueries.outer_columns import correlated
from rainband.sql.planning.subqueries.unnesting import USE_JOIN, Subqueries
from rainband.sql.syntax import (
    NeedsAllRows,
    Node,
    at,
    column,
    columns_in,
    conjuncts,
    function_name,
    quote,
    text,
    unwrapped,
    verbatim,
)


class Flattening:
    def __init__(self, catalog: Catalog) -> None:
        self.catalog = catalog
        self.binder = catalog.binder
        self.numbers = count()  # of the correlated subqueries in a statement

    def flatten(self, select: exp.Select, subqueries: Subqueries) -> None:
        """Changes `select`, and leaves in `subqueries` what is to be joined later. Raises NeedsAllRows."""
        ends = self.catalog.ends(select)
        for query in self._subqueries_of(select):
            if not ends and self._is_joined(query):
                self._unwrap_single_row(query)
                array_as_value(query)
        if select.args.get("from_"):
            if not ends:
                move_to_where(select, lambda condition: any(map(self._is_joined, condition.find_all(*QUERIES))))
                self._as_lateral(select)
                limit_ranks(select, self.binder)
            self._replace_correlated(select, subqueries, ends)
            if not ends:
                name_positions_in_sets(select)
                self._open_brackets(select)
            self._join_subqueries(select, subqueries, ends)
        for query in self._subqueries_of(select):
            if self.catalog.is_static(query):
                query.replace(exp.select(verbatim("*")).from_(self.catalog.static(query)))
            else:
                _check_joinable(query, select, ends)
                subqueries.replace(query)
        if subqueries.values and not select.args.get("from_"):
            select.from_("(SELECT 1) AS __one", copy=False)

    def _unwrap_single_row(self, query: Node) -> None:
        """DuckDB reads `row(x) IN (SELECT y ...)` as `x IN (SELECT y ...)`, unless y is a row itself."""
        test = query.find_ancestor(exp.In, exp.Any, exp.All, exp.Select)
        test = test.parent if isinstance(test, exp.Any | exp.All) else test
        value = unwrapped(test.this) if isinstance(test, exp.Predicate) else None
        if value is None or function_name(value) != "row" or len(value.expressions) != 1 or value.find(*QUERIES):
            return
        if self.binder.binds(text(query)):
            gives_row = any(kind.startswith(("STRUCT", "TUPLE")) for kind in self.binder.columns(text(query)).values())
        else:
            gives_row = any(function_name(one.unalias()) == "row" for one in query.expressions)
        if not gives_row:
            value.replace(exp.paren(value.expressions[0]))

    def _as_lateral(self, select: exp.Select) -> None:
        """A subquery in the ON of a left join decides which rows are partners. So ON becomes their WHERE."""
        for join in select.args.get("joins") or ():
            on, item = join.args.get("on"), join.this
            is_plain = isinstance(item, exp.Table | exp.Subquery) and (item.alias or isinstance(item.this, QUERIES))
            is_left = join.side == "LEFT" and not join.method and join.kind in ("", "OUTER")
            if is_left and is_plain and on and any(map(self._is_joined, on.find_all(*QUERIES))):
                partners = exp.select("*").from_(item.copy()).where(on.copy())
                alias = exp.TableAlias(this=item.args["alias"].this.copy()) if item.alias else None
                join.set("this", exp.Subquery(this=partners, alias=alias))
                join.set("on", exp.true())

    def _open_brackets(self, select: exp.Select) -> None:
        """A join in brackets becomes a subquery, which also has the columns of each table that `select` names."""
        aliases = sorted({part.table.lower() for part in own_parts(select) if isinstance(part, exp.Column)} - {""})
        for node in [clause.this for clause in (select.args["from_"], *(select.args.get("joins") or ()))]:
            first = node
            while isinstance(first, exp.Subquery) and not any(map(first.args.get, ("joins", "pivots", "sample"))):
                first = first.this
            if isinstance(first, exp.Select) or not first.args.get("joins") or self.catalog.ends(node):
                continue
            name, first = None if first is node else node.args.get("alias"), first.copy()
            inner, qualified = exp.Select(joins=first.args.pop("joins")).from_(first), dict[str, tuple[str, str]]()
            for alias in () if name else aliases:
                with suppress(duckdb.Error):  # a table outside of the brackets
                    own = self.binder.columns(text(inner.select(verbatim(f"{quote(alias)}.*"))))
                    qualified |= {f"__{alias}.{one}": (alias, one) for one in own}
            more = [exp.column(one, alias, quoted=True).as_(flat, True) for flat, (alias, one) in qualified.items()]
            node.replace(exp.Subquery(this=inner.select("*", *more), alias=name)).meta["qualified"] = qualified

    def _join_subqueries(self, select: exp.Select, subqueries: Subqueries, ends: bool) -> None:
        """`WHERE value IN (a query over a stream, or over a table with cache_s)` is a semi join.

        NOT IN for several values is an anti join. `Subqueries` has the other forms.
        """
        where = select.args.get("where")
        for number, whole in enumerate(conjuncts(where and where.this)):
            test = unwrapped(whole.this) if isinstance(whole, exp.Not) else whole
            query = test.args.get("query") if isinstance(test, exp.In) else None
            if (
                not query
                or not self.catalog.is_static(test.this)
                or not subqueries.names.isdisjoint(columns_in(test.this))
            ):
                continue
            if (self.catalog.is_static(query) or ends) and not (test is whole and self.catalog.looked_up(query)):
                continue
            width = len(self.binder.columns(text(query)))
            values = unwrapped(test.this).expressions if width > 1 else [test.this]
            if len(values) == width and (test is whole or width > 1):
                names = [exp.to_identifier(f"__in{number}_{place}") for place in range(len(values))]
                on = exp.and_(
                    *[exp.paren(value).eq(column(name.name)) for value, name in zip(values, names, strict=True)]
                )
                query.set("alias", exp.TableAlias(this=exp.to_identifier(f"__in{number}"), columns=names))
                query.meta["is_in_subquery"] = True
                whole.replace(exp.true())
                select.append("joins", exp.Join(this=query, kind="SEMI" if test is whole else "ANTI", on=on))

    def _subqueries_of(self, select: exp.Select) -> list[Node]:
        """Those in its expressions that read a table. The left side of an IN comes before that IN."""
        found = [part for part in own_parts(select) if isinstance(part, QUERIES) and self.catalog.tables_in(part)]
        return sorted(found, key=lambda part: -part.depth)

    def _is_joined(self, query: Node) -> bool:
        """Whether a subquery becomes a join, which cannot be a part of another join's condition."""
        return bool(self.catalog.tables_in(query)) and not (
            self.catalog.is_static(query) and self.binder.binds(text(query))
        )

    def _replace_correlated(self, select: exp.Select, subqueries: Subqueries, ends: bool) -> None:
        sources = [select.args["from_"], *(select.args.get("joins") or ())]
        aliases = [value.alias for value in select.expressions]
        for place, join in enumerate(sources[1:], 1):
            query = join.this.this if isinstance(join.this, exp.Lateral) else join.this
            if self.catalog.tables_in(query) and not self.binder.binds(f"SELECT * FROM {text(join.this)}"):
                if not isinstance(query, exp.Subquery) or (ends and not self.catalog.is_static(query)):
                    raise NeedsAllRows(at(query, "a table function cannot read an unbounded stream"), USE_JOIN)
                found = correlated(_bare(query), sources[:place], (), self.binder, next(self.numbers))
                join.this.meta["correlated"] = found
        for query in self._subqueries_of(select):
            if not self.binder.binds(text(query)):
                _check_joinable(query, select, ends and not self.catalog.is_static(query))
                found = correlated(query, sources, aliases, self.binder, next(self.numbers))
                subqueries.replace_correlated(query, found)


def _bare(query: Node) -> Node:
    """A subquery in FROM without its brackets and its alias."""
    has_more = any(value for key, value in query.args.items() if key not in ("this", "alias"))
    if isinstance(query, exp.Subquery) and not has_more:
        return _bare(query.this)
    return query if isinstance(query, QUERIES) else exp.select("*").from_(query.copy())


def _check_joinable(query: Node, select: exp.Select, ends: bool) -> None:
    """Raises NeedsAllRows if this subquery in an expression is left to the end of the input."""
    if ends or query.find_ancestor(exp.Join, exp.Select) is not select:
        fix = "Compute it as a column, in a view of the table that it belongs to"
        raise NeedsAllRows(at(query, "a subquery in this ON needs finite input"), fix)
