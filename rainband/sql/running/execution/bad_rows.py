"""Finds the rows on which a statement fails. DuckDB only says that one of them has."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cache
from itertools import product
from random import Random

import duckdb
from sqlglot import exp

from rainband.sql.database import IS_NULL, Connection, reason
from rainband.sql.plan import INPUT, NUMBER
from rainband.sql.syntax import (
    Node,
    all_of,
    columns_in,
    conjuncts,
    function_name,
    label,
    literal,
    parse,
    quote,
    text,
    verbatim,
)

ROW_ERRORS = (
    duckdb.DataError,
    duckdb.InvalidInputException,
    duckdb.NotImplementedException,
    duckdb.BinderException,  # for a JSON path that comes from a row
    OverflowError,  # for a result that Python's types cannot hold
)
SAMPLES = 10  # for each failing expression, so many rows are tried alone, and get DuckDB's own error
DRAWN_MAX = 100
DEVIATIONS = 4.4  # of a fair coin. So 20 bad rows in a row are enough
FAILED = "__failed"

Attempt = Callable[[Sequence[int]], object]
"""Runs the statement on the rows with these indexes."""


def by_halving(attempt: Attempt, indexes: Sequence[int]) -> dict[int, str]:
    """The error of each row that fails alone."""
    try:
        attempt(indexes)
        return {}
    except ROW_ERRORS as error:
        if len(indexes) <= 1:
            return dict.fromkeys(indexes, reason(error))
    half = len(indexes) // 2
    return by_halving(attempt, indexes[:half]) | by_halving(attempt, indexes[half:])


def most_fail(attempt: Attempt, size: int) -> bool:
    """Whether so many drawn rows fail alone that more than half of all rows do, beyond reasonable doubt."""
    lead = 0  # of the bad rows over the good ones
    for drawn, index in enumerate(Random(0).sample(range(size), min(size, DRAWN_MAX)), 1):
        lead += 1 if by_halving(attempt, [index]) else -1
        if lead > DEVIATIONS * drawn**0.5:
            return True
        if lead <= -3:
            break
    return False


def bad_rows(connection: Connection, statements: Sequence[str], attempt: Attempt, size: int) -> dict[int, str]:
    """The same for all rows of `INPUT`. Halving would take minutes for thousands of bad rows, so TRY goes first."""
    bad: dict[int, str] = {}
    for expression, indexes in list(_suspects(connection, statements)):
        samples = [by_halving(attempt, [index]) for index in indexes[:SAMPLES]]
        if all(samples):  # or else DuckDB never computes that expression for them
            bad |= dict.fromkeys(indexes, _describe_failure(expression, samples))
        for sample in samples:
            bad |= sample
    return bad | by_halving(attempt, [index for index in range(size) if index not in bad])


def _describe_failure(expression: str, samples: Sequence[dict[int, str]]) -> str:
    """Return the error of the rows that were not tried alone. That of NOT NULL is the same for every row."""
    error, *other_errors = {error for sample in samples for error in sample.values()}
    return error if error.endswith(IS_NULL) and not other_errors else f"{expression} cannot be computed"


def _suspects(connection: Connection, statements: Sequence[str]) -> Iterator[tuple[str, list[int]]]:
    for probe in [probe for statement in statements for probe in _probes(statement)]:
        try:
            yield from connection.execute(probe).fetchall()
        except duckdb.Error:
            continue  # TRY does not take everything, random() for example


@cache
def _probes(statement: str) -> list[str]:
    """One for its expressions. Each join with a static table has one for its keys, and one for its other parts."""
    (query,) = parse(statement)
    places = [place for place, join in enumerate(query.find_all(exp.Join)) if join.this.alias_column_names]
    probes = [_probe(query.copy())]
    for place, of_keys in product(places, (True, False)):
        join = list((own := query.copy()).find_all(exp.Join))[place]
        if join.kind not in ("SEMI", "ANTI") and (tried := _tolerate_join(join, of_keys)):
            probes.append(_probe(own, join.parent, tried))
    return probes


def _tolerate_join(join: exp.Join, of_keys: bool) -> list[Node]:
    """Let the pairs pass for which its keys or its other conditions fail, and return these.

    With TRY around a key, all pairs would be compared. But a key fails whatever its partner is, so one partner will do.
    """
    names, parts = set(join.this.alias_column_names), conjuncts(join.args.get("on"))
    own = [part for part in parts if columns_in(part) <= names]
    mixed = [part for part in parts if part not in own and columns_in(part) & names]
    keys = [part for part in mixed if _is_key(part, names)]
    tried = keys if of_keys else [part for part in mixed if part not in keys]
    on = [f"({text(part)})" for part in parts if part not in (mixed if of_keys else tried)]
    if of_keys:
        join.set("this", verbatim(f"(FROM {text(join.this)} WHERE {all_of(own)} LIMIT 1) AS {quote(join.this.alias)}"))
    else:
        on += [f"(TRY({_sql(part)}) OR {_fails(part)})" for part in tried]
    join.set("side", None)
    join.set("kind", "INNER")
    join.set("on", verbatim(" AND ".join(on) or "true"))
    return tried


def _is_key(condition: Node, names: set[str]) -> bool:
    used = [columns_in(side) for side in condition.iter_expressions()]
    return isinstance(condition, exp.EQ | exp.NullSafeEQ) and all(one <= names or not one & names for one in used)


def _probe(query: Node, joining: Node | None = None, conditions: Sequence[Node] = ()) -> str:
    """A branch with TRY around its expressions. It gives each one that fails, with the numbers of the rows.

    The query `joining` also tries the `conditions` of its join.
    """
    (table,) = [table for table in query.find_all(exp.Table) if table.name == INPUT]
    select = last = table.parent_select
    table.replace(verbatim(f"(SELECT *, NULL::VARCHAR AS {FAILED} FROM {INPUT})"))
    while select is not None and _passes_numbers(select):
        _tolerate(select, conditions if select is joining else ())
        select, last = select.parent_select, select
    assert last is not None
    numbers = f"list(DISTINCT {NUMBER} ORDER BY {NUMBER})"
    return f"SELECT {FAILED}, {numbers} FROM ({text(last)}) WHERE {FAILED} IS NOT NULL GROUP BY ALL"


def _passes_numbers(select: exp.Select) -> bool:
    """Whether each of its results stems from one row, and has that row's number."""
    is_regrouped = select.args.get("group") or select.ctes  # only several DISTINCT aggregates need a WITH
    return not is_regrouped and (select.is_star or NUMBER in select.named_selects)


def _tolerate(select: exp.Select, conditions: Sequence[Node]) -> None:
    checks = [FAILED, *[f"CASE WHEN {_fails(part)} THEN {literal(label(part))} END" for part in conditions]]
    for part in [*select.expressions, select.args.get("where")]:
        if not isinstance(part, exp.Alias | exp.Where) or isinstance(part.this, exp.Column):
            continue
        unnested = [call.expressions[0] for call in part.walk() if function_name(call) == "unnest"]
        for value in unnested or [part.this]:
            sql, fails = _sql(value), _fails(value)
            checks.append(f"CASE WHEN {fails} THEN {literal(label(value))} END")
            value.replace(verbatim(f"TRY({sql}) OR {fails}" if isinstance(part, exp.Where) else f"TRY({sql})"))
    failed = f"coalesce({', '.join(checks)}) AS {FAILED}"
    others = [] if select.is_star else select.expressions
    select.set("expressions", [*others, verbatim(f"* REPLACE ({failed})" if select.is_star else failed)])


def _sql(value: Node) -> str:
    return text(value.transform(_without_error))


def _fails(value: Node) -> str:
    return f"TRY(hash({_sql(value)})) IS NULL"


def _without_error(node: Node) -> Node:
    """TRY refuses error(). This fails as well, and also fits any type."""
    return verbatim("CASE WHEN CAST('error' AS BOOLEAN) THEN NULL END") if function_name(node) == "error" else node
