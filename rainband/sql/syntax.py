"""DuckDB's SQL with watermarks, as sqlglot reads and writes it, and errors that point into the text."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from typing import Any

from sqlglot import ErrorLevel, ParseError, TokenError, TokenType, exp
from sqlglot.dialects.duckdb import DuckDB
from sqlglot.generators.duckdb import DuckDBGenerator
from sqlglot.parsers.duckdb import DuckDBParser
from sqlglot.parsers.risingwave import RisingWaveParser

from rainband import UsageError

Node = exp.Expr
WINDOW_FORMS = "TUMBLE(table, time, size), HOP(table, time, step, size) or SESSION(table, time, gap)"
STATEMENTS = "Write SELECT, INSERT INTO, CREATE TABLE, CREATE VIEW or CREATE FUNCTION"
WITH_KEYWORDS = ("CAST", "TRY_CAST", "EXTRACT", "OVERLAY", "POSITION", "SUBSTRING", "TRIM")


class QueryRefused(UsageError, ValueError):
    """The query cannot run. The message begins with line and column."""

    code = "query_refused"


class NeedsAllRows(QueryRefused):
    """This part of a query can be computed only at the end of its input, which an endless stream does not have."""


class Streaming(DuckDB):
    """Functions stay as they were written: sqlglot would translate them, and only DuckDB needs to understand them."""

    NORMALIZE_FUNCTIONS = "lower"

    class Tokenizer(DuckDB.Tokenizer):
        KEYWORDS = {word: kind for word, kind in DuckDB.Tokenizer.KEYWORDS.items() if word != "SESSION"}

    class Parser(DuckDBParser):
        FUNCTIONS = {"ARRAY": DuckDBParser.FUNCTIONS["ARRAY"]}
        FUNCTION_PARSERS = {name: DuckDBParser.FUNCTION_PARSERS[name] for name in WITH_KEYWORDS}
        PROPERTY_PARSERS = {name: DuckDBParser.PROPERTY_PARSERS[name] for name in ("WITH", "LANGUAGE", "TEMPORARY")}
        CONSTRAINT_PARSERS = RisingWaveParser.CONSTRAINT_PARSERS
        SCHEMA_UNNAMED_CONSTRAINTS = RisingWaveParser.SCHEMA_UNNAMED_CONSTRAINTS

        def _warn_unsupported(self) -> None:
            self.raise_error("this statement is not understood", self._tokens[0])

    class Generator(DuckDBGenerator):
        def ignorenulls_sql(self, expression: exp.IgnoreNulls) -> str:
            return f"{self.sql(expression, 'this')} IGNORE NULLS"

        def withingroup_sql(self, expression: exp.WithinGroup) -> str:
            return f"{self.sql(expression, 'this')} WITHIN GROUP ({self.sql(expression, 'expression')})"

    def to_json_path(self, path: Node | None) -> Node | None:
        return path


def parse(script: str) -> list[Node]:
    """The statements of a script. Raises QueryRefused."""
    dialect = Streaming()
    tokenizer = dialect.tokenizer()
    try:
        tokens = tokenizer.tokenize(script)
    except TokenError:
        rest = script[tokenizer.tokens[-1].end + 1 if tokenizer.tokens else 0 :].lstrip()
        place = _place(script, len(script) - len(rest))
        raise QueryRefused(f"{place}: a quote or comment is never closed", "Close it") from None
    for token, following in pairwise(tokens):
        if token.text.upper() == "DESCRIPTOR" and following.token_type == TokenType.L_PAREN:
            raise QueryRefused(f"{_place(script, token.start)}: there is no DESCRIPTOR", f"Write FROM {WINDOW_FORMS}")
    try:
        parsed = dialect.parser().parse(tokens, script)
    except ParseError as error:
        raise _syntax_error(error.errors[0]) from None
    statements = [statement for statement in parsed if statement and not isinstance(statement, exp.Semicolon)]
    for statement in statements:
        for node in statement.walk():
            if "start" in node.meta:
                node.meta["place"] = _place(script, node.meta["start"])
    return statements


def _place(script: str, offset: int) -> str:
    lines = script[:offset].split("\n")
    return f"line {len(lines)}, column {len(lines[-1]) + 1}"


def _syntax_error(error: dict[str, Any]) -> QueryRefused:
    word, description = error["highlight"], error["description"].partition(" but got")[0]
    place = f"line {error['line']}, column {max(1, error['col'] - len(word) + 1)}"
    if "not understood" in description:
        return QueryRefused(f"{place}: {description}", STATEMENTS)
    fix = description if description.startswith("Expect") else "Look for a missing or extra comma, bracket or keyword"
    return QueryRefused(f"{place}: syntax error at {word!r}", fix)


def at(node: Node | None, problem: str) -> str:
    """The problem, after the line and column of the first name or constant in `node`, or else of what surrounds it."""
    while node is not None:
        placed = [part.meta for part in node.walk(prune=lambda part: "place" in part.meta) if "place" in part.meta]
        if placed:
            return f"{min(placed, key=lambda meta: meta['start'])['place']}: {problem}"
        node = node.parent
    return f"line 1, column 1: {problem}"


def text(node: Node, comments: bool = False) -> str:
    return node.sql(Streaming, comments=comments, unsupported_level=ErrorLevel.IGNORE)


def label(node: Node) -> str:
    """An expression for people to read, and as the name of the column that holds its value."""
    return node.name if isinstance(node, exp.Column) else text(node).replace('"', "")


def quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def literal(value: str) -> str:
    return text(exp.Literal.string(value))


def listed(names: Iterable[str], *more: str) -> str:
    """The quoted `names`, and then `more` as they are."""
    return ", ".join([*map(quote, names), *more])


def column(name: str) -> Node:
    return exp.column(name, quoted=True)


def verbatim(sql: str) -> Node:
    """A node that is written as `sql`, and into which nothing looks."""
    return exp.Var(this=sql)


def cast(value: Node, kind: str) -> Node:
    return exp.Cast(this=value.copy(), to=exp.DataType(this=exp.DType.USERDEFINED, kind=kind))


def function_name(node: Node | None) -> str:
    return node.name.lower() if isinstance(node, exp.Anonymous) else ""


def conjuncts(condition: Node | None) -> list[Node]:
    """The parts of `a AND b AND c`."""
    if condition is None:
        return []
    condition = unwrapped(condition)
    if isinstance(condition, exp.And):
        return [*conjuncts(condition.left), *conjuncts(condition.right)]
    return [condition]


def all_of(conditions: Iterable[Node]) -> str:
    return " AND ".join([f"({text(condition)})" for condition in conditions]) or "true"


def unwrapped(node: Node) -> Node:
    return unwrapped(node.this) if isinstance(node, exp.Paren) else node


def columns_in(*nodes: Node) -> set[str]:
    return {found.name for node in nodes for found in node.find_all(exp.Column)}


def spelling(name: str, names: Iterable[str]) -> str | None:
    """The one of `names` that SQL takes `name` for."""
    return next((known for known in names if known.lower() == name.lower()), None)


def unique(name: str, taken: Iterable[str]) -> str:
    """`name`, or `name_1`, `name_2` and so on, as DuckDB tells columns apart."""
    lower = {known.lower() for known in taken}
    candidates = [name, *[f"{name}_{number}" for number in range(1, len(lower) + 1)]]
    return next(candidate for candidate in candidates if candidate.lower() not in lower)
