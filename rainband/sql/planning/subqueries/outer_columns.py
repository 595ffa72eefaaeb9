"""Finds the columns that a subquery takes from the query around it. DuckDB says which they are, one error at a time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

import duckdb
from sqlglot import exp

from rainband.sql.planning.binder import Binder, is_aggregate
from rainband.sql.syntax import NeedsAllRows, Node, at, column, columns_in, quote, spelling, text


@dataclass(frozen=True)
class Correlated:
    """A `query` with `width` columns, in which each of the `outer` values has a name that nothing else has.

    Further names that are made for it end in its `number`.
    """

    query: Node
    width: int
    outer: Mapping[str, Node]
    number: int

    def with_values(self, node: Node) -> Node:
        """A copy of the node, with the outer values in place of their names."""

        def value_of(part: Node) -> Node:
            value = self.outer.get(part.name) if isinstance(part, exp.Column) else None
            return part if value is None else value.copy() if isinstance(value, exp.Column) else exp.paren(value)

        return node.transform(value_of)


def correlated(query: Node, sources: Sequence[Node], aliases: Sequence[str], binder: Binder, number: int) -> Correlated:
    """`sources` are the FROM and the joins that the query can see, and `aliases` those of the select list beside it.

    Raises NeedsAllRows if it uses them in another way than by naming their columns.
    """
    query, outer, nulls = query.copy(), dict[str, Node](), ["NULL"]
    for source in list(query.find_all(exp.From)):  # without SELECT before it, sqlglot gives its joins to its first item
        if source.parent and (joins := source.this.args.pop("joins", None)):
            source.parent.set("joins", [*joins, *(source.parent.args.get("joins") or ())])
    while True:
        around = f"SELECT __rows.* FROM (SELECT {', '.join(nulls)}), LATERAL"
        found = _aggregate_of(outer, query) or binder.unknown_column(around, query, "AS __rows")
        if found is None:
            break
        value = Correlated(query, 0, outer, number).with_values(found)
        kind = _type_of(value, sources, aliases, binder) if found is not query else None
        if kind is None:
            problem = "this subquery uses the outer query in a way that needs finite input"
            raise NeedsAllRows(at(value, problem), "Name each outer column with its table, as in orders.id")
        name = next((name for name, known in outer.items() if known == value), f"__outer{len(outer)}_{number}")
        if name not in outer:
            outer[name] = value
            nulls.append(f"NULL{kind} AS {quote(name)}")
        is_selected = found.arg_key == "expressions" and isinstance(found.parent, exp.Select)
        found.replace(column(name).as_(found.name, quoted=True) if is_selected else column(name))
    used = {name: value for name, value in outer.items() if name in columns_in(query)}
    return Correlated(query, len(binder.columns(f"{around} ({text(query)}) AS __rows")), used, number)


def _type_of(value: Node, sources: Sequence[Node], aliases: Sequence[str], binder: Binder) -> str | None:
    """A cast to it, which is "" for an alias. None if the value is not known there."""
    with suppress(duckdb.Error):
        (kind,) = binder.columns(f"SELECT {text(value)} {' '.join(map(text, sources))}").values()
        return f"::{kind}"
    return "" if isinstance(value, exp.Column) and not value.table and spelling(value.name, aliases) else None


def _aggregate_of(outer: Mapping[str, Node], query: Node) -> Node | None:
    """An aggregate of outer columns alone belongs to the outer query, so it is an outer value itself.

    That does not hold for one that a rewrite has made. Raises NeedsAllRows for those.
    """
    for call in filter(is_aggregate, query.walk()):
        if set() < (used := columns_in(call)) <= outer.keys():
            if any(name.startswith("__") for one in used for name in columns_in(outer[one])):
                problem = "this subquery over an unbounded stream cannot select only outer columns"
                raise NeedsAllRows(at(query, problem), "Use them beside it, as in CASE WHEN EXISTS (...) THEN ... END")
            return call
    return None
