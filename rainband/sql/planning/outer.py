"""Finds the columns that a subquery takes from the query around it. DuckDB says which they are, one error at a time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

import duckdb
from sqlglot import exp

from rainband.sql.planning.binder import Binder, is_aggregate
from rainband.sql.syntax import NeedsAllRows, Node, at, column, columns_in, label, quote, spelling, text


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
        found = binder.unknown_column(around, query, "AS __rows")
        if found is None:
            break
        kind = _type_of(found, sources, aliases, binder) if isinstance(found, exp.Column) else None
        if kind is None:
            problem = "this subquery uses the query around it in a way that needs finite input"
            raise NeedsAllRows(at(found, problem), "Name each outer column with its table, as in orders.id")
        name = next((name for name, known in outer.items() if known == found), f"__outer{len(outer)}_{number}")
        if name not in outer:
            outer[name] = found.copy()
            nulls.append(f"NULL{kind} AS {quote(name)}")
        is_selected = found.arg_key == "expressions" and isinstance(found.parent, exp.Select)
        found.replace(column(name).as_(found.name, quoted=True) if is_selected else column(name))
        _check_aggregates(query, outer)
    return Correlated(query, len(binder.columns(f"{around} ({text(query)}) AS __rows")), outer, number)


def _type_of(value: exp.Column, sources: Sequence[Node], aliases: Sequence[str], binder: Binder) -> str | None:
    """A cast to it, which is "" for an alias. None if the value is not known there."""
    with suppress(duckdb.Error):
        (kind,) = binder.columns(f"SELECT {text(value)} {' '.join(map(text, sources))}").values()
        return f"::{kind}"
    return "" if not value.table and spelling(value.name, aliases) else None


def _check_aggregates(query: Node, outer: Mapping[str, Node]) -> None:
    """An aggregate of outer columns alone belongs to the outer query."""
    for call in filter(is_aggregate, query.walk()):
        if set() < (used := columns_in(call)) <= outer.keys():
            value = outer[min(used)]
            problem = f"an aggregate of the outer column {label(value)} cannot be in a subquery over an endless stream"
            raise NeedsAllRows(at(value, problem), "Compute the aggregate in a view, and use its column")
