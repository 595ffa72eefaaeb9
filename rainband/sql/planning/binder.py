"""Asks DuckDB what a query means, over tables without rows."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import cache
from typing import Any

import duckdb
from sqlglot import exp

from rainband.sql.database import connect, details, empty
from rainband.sql.plan import SECOND, WEIGHED, Columns, Side, side_name
from rainband.sql.planning.flink_functions import suggest_function
from rainband.sql.planning.text_parameters import check_text_parameters, suggest_cast
from rainband.sql.syntax import WINDOW_FORMS, Node, QueryRefused, at, function_name, quote, text, unique, unwrapped
from rainband.sql.types import NO_VALUES, is_number

MARK = re.compile(r"/\* @(\d+) \*/")
FIXES = {  # by what DuckDB says about the habits of other engines
    'column "window_time" not found|name (tumble|hop|session)_rowtime ': "Write window_end - INTERVAL 1 MILLISECOND",
    'column "window_(start|end)" not found|name (cumulate|(tumble|hop|session)_(start|end)) ': (
        f"Select window_start and window_end FROM {WINDOW_FORMS}"
    ),
    "Correlated IN/ANY/ALL with multiple columns": "Write EXISTS (SELECT 1 FROM ... WHERE x = a AND y = b)",
    "name proctime ": "Add the column arrived AS now() to the table, with WATERMARK FOR arrived AS arrived",
    "Window functions are not supported here": "Add OVER (...), or use an aggregate such as first(value ORDER BY time)",
}


class Binder:
    def __init__(self) -> None:
        self.connection = connect()
        self.functions: set[str] = set()  # the names of those in Python

    def declare(self, name: str, columns: Columns) -> None:
        self.connection.execute(f"CREATE OR REPLACE TEMP VIEW {quote(name)} AS {empty(columns)}")

    def columns(self, sql: str) -> dict[str, str]:
        """The columns of a result, with distinct names. Raises duckdb.Error."""
        relation = self.connection.sql(sql)
        found: dict[str, str] = {}
        for name, kind in zip(relation.columns, relation.types, strict=True):
            found[unique(name, found)] = str(kind)
        return found

    def kept(self, subquery: str, sides: Sequence[Side]) -> dict[str, str]:
        """The columns of a subquery over the sides of a step whose results change, without hash and weight."""
        for number, side in enumerate(sides):
            self.declare(side_name(number), {**side.columns, **WEIGHED})
        return {name: kind for name, kind in self.columns(f"SELECT * FROM {subquery}").items() if name not in WEIGHED}

    def checked(self, query: Node) -> dict[str, str]:
        """The columns of a user's query. Raises QueryRefused, at the place that DuckDB objects to."""
        try:
            columns = self.columns(text(query))
        except duckdb.Error as error:
            problem, *advice = details(error)["exception_message"].strip().split("\n")
            problem = re.sub(r"^[A-Za-z ]+ Error: |#\d+(?=\()", "", problem).rstrip(".!")
            fix = advice[0].strip() if advice and not advice[0].endswith(":") else ""
            fix = next((better for said, better in FIXES.items() if re.search(said, problem)), fix)
            fix = suggest_function(problem) or suggest_cast(query, self.binds) or fix
            raise QueryRefused(at(self._culprit(query), problem), fix.replace("Candidate bindings:", "Try")) from None
        check_text_parameters(query, self.connection)
        return columns

    def _culprit(self, query: Node) -> Node:
        """DuckDB gives a position in the text that it got. So it gets one with a numbered comment behind each name."""
        marked = query.copy()
        nodes = [node for node in marked.find_all(exp.Identifier, exp.Literal) if "place" in node.meta]
        for number, node in enumerate(nodes):
            node.comments = [f"@{number}"]
        sql = f"DESCRIBE {text(marked, comments=True)}"
        try:
            self.connection.execute(sql)
        except duckdb.Error as error:
            rest = _from_position(sql, error)
            mark = MARK.search(rest)
            found: Node = nodes[int(mark[1])] if mark else marked
            call = found.find_ancestor(exp.Anonymous)
            return call if call is not None and rest.startswith(f"{function_name(call)}(") else found
        return query

    def binds(self, sql: str) -> bool:
        try:
            self.connection.sql(sql)
        except duckdb.Error:
            return False
        return True

    def unknown_column(self, before: str, query: Node, after: str) -> Node | None:
        """None if `before (query) after` binds. Otherwise the column that DuckDB objects to, or else the query."""
        marked = query.copy()
        for number, node in enumerate(marked.find_all(exp.Column)):
            node.comments = [f"@{number}"]
        sql = f"DESCRIBE {before} ({text(marked, comments=True)}) {after}"
        try:
            self.connection.execute(sql)
        except duckdb.Error as error:
            rest = _from_position(sql, error)
            if (mark := MARK.search(rest)) is None:
                return query
            found = list(query.find_all(exp.Column))[int(mark[1])]
            return found if rest.startswith(text(found)) else query
        return None

    def value(self, sql: str) -> Any:
        return self.connection.execute(f"SELECT {sql}").fetchall()[0][0]

    def common_type(self, one: str, other: str) -> str:
        """The type in which DuckDB compares values of these two."""
        if "VARCHAR" in (one, other) and any(kind.startswith(("ENUM", NO_VALUES)) for kind in (one, other)):
            return "VARCHAR"
        if one == other or "VARCHAR" in (one, other):
            return other if one == "VARCHAR" else one
        return self.columns(f"SELECT coalesce(CAST(NULL AS {one}), CAST(NULL AS {other})) AS value")["value"]

    def duration(self, node: Node, numbers: bool = False) -> int | None:
        """The microseconds of a constant interval without months, or else None. With `numbers`, seconds will do."""
        sql = f"CAST({text(node)} AS INTERVAL)"
        try:
            if numbers and is_number(self.value(f"typeof({text(node)})")):
                return int(self.value(f"round({text(node)} * {SECOND}::BIGINT)"))
            length = self.value(f"CASE WHEN year({sql}) = 0 AND month({sql}) = 0 THEN epoch_us({sql}) END")
        except duckdb.Error:
            return None
        return None if length is None else int(length)


def _from_position(sql: str, error: duckdb.Error) -> str:
    return sql.encode()[int(details(error).get("position", 0)) :].decode(errors="ignore")


@cache
def _aggregate_names() -> frozenset[str]:
    """DuckDB's aggregates, and the macros that call one, such as geomean."""
    sql = "SELECT DISTINCT function_name, function_type, macro_definition FROM duckdb_functions()"
    functions = connect().execute(f"{sql} WHERE function_type IN ('aggregate', 'macro')").fetchall()
    names = {"grouping", "grouping_id", *[name for name, kind, _ in functions if kind == "aggregate"]}
    calls = {name: set(re.findall(r'(\w+)"?\(', body)) for name, _, body in functions if body and "SELECT" not in body}
    while more := {name for name, called in calls.items() if called & names} - names:
        names |= more
    return frozenset(names)


def is_aggregate(node: Node) -> bool:
    """Whether this is the whole call of an aggregate, with its FILTER, and without OVER."""
    if node.arg_key == "this" and isinstance(node.parent, exp.Window | exp.Filter | exp.WithinGroup | exp.IgnoreNulls):
        return False
    return isinstance(node, exp.Filter | exp.WithinGroup) or function_name(node) in _aggregate_names()


def aggregates_in(*nodes: Node) -> list[Node]:
    """Without those of subqueries. But in `(SELECT sum(v))`, the sum belongs to the query that has the column."""
    found = []
    for node in nodes:
        for part in unwrapped(node).walk(prune=lambda part: is_aggregate(part) or isinstance(part, exp.Select)):
            if is_aggregate(part):
                found.append(part)
            elif isinstance(part, exp.Select) and not part.args.get("from_"):
                found += [call for call in aggregates_in(*part.iter_expressions()) if call.find(exp.Column)]
    return found


def windows_in(*nodes: Node) -> list[exp.Window]:
    """The calls with OVER, without those of subqueries."""
    parts = [node.walk(prune=lambda part: isinstance(part, exp.Select | exp.SetOperation)) for node in nodes]
    return [found for own in parts for found in own if isinstance(found, exp.Window)]
