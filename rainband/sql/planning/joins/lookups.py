"""Lookup joins: a table with `cache_s` is asked for the keys of a batch, and its answer is a static table."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace

from sqlglot import exp

from rainband import UsageError
from rainband.connectors.registry import connector_named, usable_connectors
from rainband.sql.connectors import server_table
from rainband.sql.database import typed
from rainband.sql.plan import NUMBER, Lookup, Static, Table
from rainband.sql.planning.binder import aggregates_in
from rainband.sql.planning.clauses import Item
from rainband.sql.planning.relations import Relation
from rainband.sql.planning.volatility import RANDOM_FUNCTIONS
from rainband.sql.syntax import Node, QueryRefused, at, columns_in, quote, spelling, text, verbatim
from rainband.tables.cache import CACHE_ROWS, check_limits

PLAIN_CLAUSES = {"expressions", "from_", "where"}
# Other types come second, because a database may store them in another form than the query has declared.
KEY_TYPES = (re.compile(r"\w*INT|U?INTEGER|VARCHAR|UUID"), re.compile(r"(?!JSON)[\w ]+|DECIMAL[\d(, )]+"))
RANDOM_CALL = re.compile(rf"\b({'|'.join(RANDOM_FUNCTIONS)})\(\)", re.IGNORECASE)
HOW_TO_JOIN = "Write stream JOIN table ON stream.k = table.k, or omit cache_s, so that it is read in full"


def as_looked_up(table: Table) -> Table:
    """A table with the option `cache_s`, as it is read. Raises UsageError."""
    connector = connector_named(table.connector)
    if not connector.table or {"query", "growing", "format"} & table.options.keys():
        names = ", ".join([name for name, other in usable_connectors().items() if other.table])
        fix = f"Leave it out, or use a table of the connectors {names}, without query or format"
        raise UsageError(f"{table.name} has cache_s, but cannot be used for lookups", fix)
    if connector.needs_key and not table.key:
        raise UsageError(f"{table.name} has no PRIMARY KEY", "Mark the columns used for lookups")
    check_limits(table.options["cache_s"], table.options.get("cache_rows", CACHE_ROWS))
    server_table(table, table.key if connector.needs_key else list(table.columns))
    return replace(table, is_database=True, ends=True)


def read_whole(node: Node, table: Table) -> QueryRefused:
    return QueryRefused(at(node, f"{table.name} has cache_s, so it can only be joined on key equality"), HOW_TO_JOIN)


def looked_up(rows: Relation, item: Item, conditions: list[Node], table: Table, name: str) -> tuple[Static, str]:
    """The lookup `name` for a join of these rows, and a subquery for the item. Raises QueryRefused."""
    keys = _keys(rows, item, conditions, table)
    values = ", ".join(
        [f"TRY_CAST({text(value)} AS {table.columns[key]}) AS {quote(key)}" for key, value in keys.items()]
    )
    asking = rows.as_computed() if rows.changes else rows
    questions = {branch.sql: f"SELECT {values}, {NUMBER} FROM ({branch.sql})" for branch in asking.branches}
    if drawn := RANDOM_CALL.search(" ".join(questions.values())):  # the rows are computed twice
        fix = f"Compute it after the join, or in a column of the table, such as drawn AS {drawn[0].lower()}"
        raise QueryRefused(at(item.node, f"{drawn[0].lower()} cannot come before a lookup join"), fix)
    rows.binder.declare(name, table.columns)
    node = exp.select("*").from_(item.node.copy())
    (stored,) = node.find_all(exp.Table)
    stored.replace(
        exp.Subquery(this=verbatim(f"SELECT {typed(table.columns)} FROM {name}"), alias=stored.args["alias"])
    )
    return Static(name, "", (), lookup=Lookup(table, tuple(keys), questions)), f"({text(node)})"


def _keys(rows: Relation, item: Item, conditions: list[Node], table: Table) -> dict[str, Node]:
    """The columns to ask by, each with its value. The join compares again, so some of the equal ones will do."""
    origins = dict(zip(item.names.values(), _origins(item.node, table).values(), strict=False))
    keys: dict[str, Node] = {}
    for test in [part for part in conditions if isinstance(part, exp.EQ)]:
        for own, other in ((test.left, test.right), (test.right, test.left)):
            if isinstance(own, exp.Column) and origins.get(own.name) and columns_in(other) <= rows.columns.keys():
                keys.setdefault(origins[own.name], other)
    if table.key and keys.keys() >= set(table.key):
        return {key: keys[key] for key in table.key}
    for kinds in () if connector_named(table.connector).needs_key else KEY_TYPES:
        chosen = {key: value for key, value in keys.items() if kinds.fullmatch(table.columns[key])}
        if any(map(columns_in, chosen.values())):
            return chosen
    raise read_whole(item.node, table)


def _origins(node: Node, table: Table) -> Mapping[str, str]:
    """For each column of an item, the column of the table that it is, or "". Raises QueryRefused."""
    select, found = node.this, {name: name for name in table.columns}
    if not isinstance(node, exp.Table):
        if not isinstance(select, exp.Select) or not PLAIN_CLAUSES.issuperset(k for k, v in select.args.items() if v):
            raise read_whole(node, table)
        if aggregates_in(*select.expressions) or select.find(exp.Window) or len(list(select.find_all(exp.Table))) > 1:
            raise read_whole(node, table)
        inner, found = _origins(select.args["from_"].this, table), {}
        for place, value in enumerate(select.expressions):
            if value.is_star and any(next(value.find_all(exp.Star)).args.values()):
                raise read_whole(node, table)
            own = spelling(value.unalias().name, inner) if isinstance(value.unalias(), exp.Column) else None
            found |= inner if value.is_star else {value.alias_or_name or f"__{place}": inner.get(own or "", "")}
    names = [*node.alias_column_names, *list(found)[len(node.alias_column_names) :]]
    return dict(zip(names, found.values(), strict=False))
