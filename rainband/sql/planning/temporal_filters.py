"""Rows that age out: a comparison with now() is true for a span of time, which is known when the row comes.

Solving the comparison for now() gives the moments at which its result can change. It does no harm if there are too
many, because DuckDB evaluates the comparison itself at each of them. The row then goes to a step once for each span
between two changes, and that step inserts it at the beginning and takes it back at the end.

A join with a ticking clock would allow any expression, but would read all rows at each tick.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from sqlglot import exp

from rainband.sql.plan import END, ENTERS, LEAVES, SECOND, Revision, Side
from rainband.sql.planning.aggregation.arguments import Arguments
from rainband.sql.planning.clauses import Item, substituted
from rainband.sql.planning.joins.stream_joins import KEEPS_UNMATCHED, joined
from rainband.sql.planning.relations import Relation, revised
from rainband.sql.planning.volatility import COMPARE_NOW, has_now, is_now
from rainband.sql.syntax import (
    Node,
    QueryRefused,
    at,
    cast,
    columns_in,
    function_name,
    label,
    text,
    verbatim,
)
from rainband.sql.types import TIMESTAMPTZ, is_number

NOW = exp.Anonymous(this="now")
NOW_AS = {  # the other spellings, by the type that they cast it to
    "TIMESTAMPTZ": ("now", "currenttimestamp", "transaction_timestamp", "get_current_timestamp"),
    "TIMESTAMP": ("localtimestamp", "current_localtimestamp"),
    "DATE": ("currentdate", "current_date", "today"),
}
COMPARISONS = (exp.EQ, exp.NEQ, exp.NullSafeEQ, exp.NullSafeNEQ, exp.LT, exp.LTE, exp.GT, exp.GTE)
EPOCH_MICROS = {"epoch": SECOND, "epoch_ms": 1000, "epoch_us": 1}
UNITS = ("millisecond", "second", "minute", "hour", "day", "month", "quarter", "year")


def comparisons_in(values: Iterable[Node]) -> list[Node]:
    """The innermost conditions around each use of the current time."""
    tests = [part.find_ancestor(exp.Predicate) for value in values for part in value.walk() if is_now(part)]
    return list(dict.fromkeys([test for test in tests if test is not None]))


def aged(rows: Relation, conditions: Sequence[Node], tests: Sequence[Node] = ()) -> tuple[Relation, dict[Node, str]]:
    """The rows while the `conditions` hold, with a column for the current result of each test. Raises QueryRefused."""
    arguments, own = Arguments(rows.columns), list(rows.columns)
    names = {test: arguments.name(label(test)) for test in tests}
    moments = ", ".join(dict.fromkeys(_moments_of(rows, [*conditions, *tests])))
    moments = f"list_sort(list_distinct([0] || list_filter([{moments}], lambda __at: __at > 0 AND __at < {END})))"
    results = [exp.and_(exp.true(), *conditions), *tests]
    state = exp.Anonymous(this="list_value", expressions=[_at_moment(result) for result in results])
    each = exp.Lambda(this=state, expressions=[exp.to_identifier("__at")], colon=True)
    changes = "lambda __n: __n = 1 OR __states[__n] IS DISTINCT FROM __states[__n - 1]"
    for name, value in {
        "__moments": verbatim(moments),
        "__states": exp.Anonymous(this="list_transform", expressions=[verbatim("__moments"), each]),
        "__starts": verbatim(f"list_filter(range(1, len(__moments) + 1), {changes})"),
        "__span": verbatim("unnest(range(1, len(__starts) + 1))"),
    }.items():
        rows = rows.keep(rows.columns, {name: value})
    values = {name: f"__states[__starts[__span]][{place}]" for place, name in enumerate(names.values(), 2)}
    values |= {ENTERS: "__moments[__starts[__span]]", LEAVES: f"coalesce(__moments[__starts[__span + 1]], {END})"}
    rows = rows.where([verbatim("__states[__starts[__span]][1]")])
    rows = rows.keep(own, {name: verbatim(sql) for name, sql in values.items()})
    columns = {name: kind for name, kind in rows.columns.items() if name not in (ENTERS, LEAVES)}
    meaning = f"the rows as time passes, for {', '.join(sorted(map(label, [*conditions, *tests])))}"
    side = Side(rows.columns, (ENTERS, LEAVES))
    rows = revised(Revision("aging", meaning, (side,), "the rows that have not expired", columns), [rows], columns)
    return replace(rows, now=replace(rows.now, ages=True)), names


def joined_as_they_age(left: Relation, right: Relation, item: Item, needed: set[str]) -> Relation:
    """Rows age out before the join where a condition is about one side, so that it keeps fewer. Raises QueryRefused."""
    sides, on = [left, right], list(item.on)
    for number, keeps in enumerate(KEEPS_UNMATCHED.get(item.kind, ())):
        rows = sides[number]
        tests = [test for test in comparisons_in(on) if columns_in(test) <= rows.columns.keys()]
        if tests and not rows.ends:
            filters = [] if keeps else [one for one in on if has_now(one) and columns_in(one) <= rows.columns.keys()]
            on = [one for one in on if one not in filters]
            sides[number], names = aged(rows, filters, [test for test in comparisons_in(on) if test in tests])
            on = [substituted(one, names) for one in on]
    later = [] if left.ends and right.ends else list(filter(has_now, on))
    if later and item.kind != "INNER":
        problem = f"in a {item.kind} JOIN, the current time can only be compared with the columns of one unbounded side"
        raise QueryRefused(at(later[0], problem), "Use an inner join, or compare each side with now() by itself")
    item = replace(item, on=[one for one in on if one not in later])
    pairs = joined(sides[0], sides[1], item, needed | columns_in(*later))
    return aged(pairs, later)[0] if later else pairs


def _plainly(value: Node) -> Node:
    """With `NOW` for each way to ask for the current time. Raises QueryRefused."""

    def plain(part: Node) -> Node:
        if isinstance(part, exp.Select) and [one.arg_key for one in part.iter_expressions()] == ["expressions"]:
            return _plainly(part.expressions[0].unalias())  # as in (SELECT now())
        if function_name(part) == "date_add" and has_now(part):
            return exp.paren(exp.paren(_plainly(part.expressions[0])) + exp.paren(_plainly(part.expressions[1])))
        if isinstance(part, exp.Select) and has_now(part):
            raise _unsolved(next(filter(is_now, part.walk())))
        if not is_now(part):
            return part
        if function_name(part) == "ago":
            return exp.paren(NOW - exp.paren(cast(part.expressions[0], "INTERVAL")))
        for kind, names in NOW_AS.items():
            if (function_name(part) or part.key) in names:
                return NOW.copy() if kind == "TIMESTAMPTZ" else cast(NOW, kind)
        raise _unsolved(part)

    return value.transform(plain)


def _at_moment(value: Node) -> Node:
    moment = verbatim("make_timestamptz(__at)")
    return cast(_plainly(value).transform(lambda part: moment.copy() if part == NOW else part), "BOOLEAN")


def _unsolved(node: Node) -> QueryRefused:
    return QueryRefused(at(node, f"the moment at which {label(node)} changes cannot be determined"), COMPARE_NOW)


def _moments_of(rows: Relation, values: Sequence[Node]) -> Iterator[str]:
    """SQL for all moments at which these values can change for a row. Raises QueryRefused."""
    for part in [part for value in values for part in value.walk(prune=lambda part: isinstance(part, exp.Predicate))]:
        if is_now(part):
            raise _unsolved(part)
    for test in comparisons_in(values):
        first, *others = map(_plainly, _operands(test))
        for pair in [sorted([first, other], key=has_now) for other in others if has_now(first) or has_now(other)]:
            if has_now(pair[0]) or not (moments := Solver(rows).moments(pair[1], f"({text(pair[0])})")):
                raise _unsolved(test)
            yield from [f"TRY({moment})" for moment in moments]


def _operands(test: Node) -> list[Node]:
    """The first is compared with each of the others."""
    if isinstance(test, COMPARISONS):
        return [test.left, test.right]
    if isinstance(test, exp.Between) or (isinstance(test, exp.In) and test.expressions):
        return list(test.iter_expressions())
    raise _unsolved(test)


class Solver:
    """Undoes what is computed from now(), from the outside inwards."""

    def __init__(self, rows: Relation) -> None:
        self.rows = rows

    def moments(self, value: Node, limit: str) -> list[str]:
        """SQL for the microseconds at which `value` can reach or pass `limit`. None of them if that is not known."""
        while isinstance(value, exp.Paren | exp.Subquery):
            value = value.this
        kind = self.rows.type_of(value)
        limit = f"CAST({limit} AS {'TIMESTAMP' if kind.startswith('TIMESTAMP') else kind})"
        if value == NOW:
            return [f"epoch_us({limit})", f"epoch_us({limit}) + 1"]
        if kind == "INTERVAL":  # a comparison takes a month for 30 days
            limit = f"to_microseconds(epoch_us({limit}))"
        inner = [part for part in value.iter_expressions() if has_now(part)]
        limits = self._undone(value, inner[0], kind, limit) if len(inner) == 1 else []
        return [moment for one in limits for moment in self.moments(inner[0], one)]

    def _undone(self, value: Any, inner: Node, kind: str, limit: str) -> list[str]:
        """The limits of `inner`, the operand of `value` that depends on the time."""
        if isinstance(value, exp.Add | exp.Sub):
            return self._without_term(value, inner, limit)
        if isinstance(value, exp.Mul) and (factor := _other(value, inner)).is_number:
            return [f"({limit} / {text(factor)})"]
        if isinstance(value, exp.Div) and value.right.is_number:
            return [f"({limit} * {text(value.right)})"]
        if isinstance(value, exp.Neg) or function_name(value) == "abs":
            return [limit, f"(-{limit})"]
        if isinstance(value, exp.Cast):
            return _before_cast(self.rows.type_of(inner), kind, limit)
        if isinstance(value, exp.AtTimeZone):
            return _before_zone(value.args["zone"], kind, limit)
        if function_name(value) == "timezone" and value.expressions[1:] == [inner]:
            return _before_zone(value.expressions[0], kind, limit)
        name = value.name.lower() if isinstance(value, exp.Extract) else function_name(value)
        if name in ("date_part", "datepart") and value.expressions[0].is_string:
            name = value.expressions[0].name.lower()
        if name == "time_bucket" and value.expressions[1:] == [inner]:
            width = f"({text(value.expressions[0])})"
            return [f"time_bucket({width}, {limit}) + {step} * {width}" for step in (0, 1)]
        if name in EPOCH_MICROS and not is_number(own := self.rows.type_of(inner)):
            make, unit = "to_microseconds" if own == "INTERVAL" else "make_timestamp", EPOCH_MICROS[name]
            steps = (-1, 0, 1) if name == "epoch" else (0, unit)  # the one is rounded, and the others are cut off
            return [f"{make}(CAST({limit} * {unit} AS BIGINT) + {step})" for step in steps]
        if name == "year":
            return [f"make_date({limit} + {step}, 1, 1)" for step in (0, 1)]
        return _before_unit(name, value.expressions, inner, limit)

    def _without_term(self, value: exp.Binary, inner: Node, limit: str) -> list[str]:
        term = _other(value, inner)
        kind, sql = self.rows.type_of(term), f"({text(term)})"
        if kind == "DATE" and isinstance(value, exp.Sub):  # the days between two dates, or an interval
            limit = f"CAST({limit} AS INTEGER)" if is_number(self.rows.type_of(value)) else limit
        if isinstance(value, exp.Sub) and inner is value.right:
            return [f"({sql} - {limit})"]
        sign = "-" if isinstance(value, exp.Add) else "+"
        if kind != "INTERVAL" or self.rows.binder.duration(term) is not None or self.rows.type_of(inner) == kind:
            return [f"({limit} {sign} {sql})"]
        # A month before the 29th, 30th and 31st of March is the 28th of February, which so comes up to four times.
        months = f"to_months(CAST(12 * year({sql}) + month({sql}) AS INTEGER))"
        first = f"({limit} {sign} ({sql} - {months}) {sign} {months})"
        midnights = [f"date_trunc('day', {first}) + to_days({days})" for days in range(1, 5)]
        return [*[f"{first} + to_days({days})" for days in range(4)], *midnights]


def _other(value: exp.Binary, inner: Node) -> Node:
    return value.right if inner is value.left else value.left


def _before_cast(before: str, after: str, limit: str) -> list[str]:
    if after == "DATE" and not is_number(before):
        return [limit, f"{limit} + 1"]
    if after in ("TIMESTAMP", "TIMESTAMP WITH TIME ZONE", "DOUBLE"):
        return [limit]
    if decimal := re.fullmatch(r"DECIMAL\(\d+,(\d+)\)", after):
        return [f"{limit} + {step}e-{decimal[1]}" for step in (-0.5, 0.5)]
    return [f"{limit} + {step}" for step in (-0.5, 0, 0.5, 1)] if after in ("BIGINT", "INTEGER") else []


def _before_zone(zone: Node, after: str, limit: str) -> list[str]:
    """For AT TIME ZONE, whose result has the type `after`.

    When the clocks change, a limit may be reached with the old offset, with the new one, or by the jump between them.
    Clocks jump by an hour at most, on the hour or half hour.
    """
    if has_now(zone) or not after.startswith("TIMESTAMP"):
        return []
    if zone.is_string and zone.name.upper() == "UTC":
        return [limit]
    sign = "+" if after == TIMESTAMPTZ else "-"
    days = [f"(__limit {step} INTERVAL 1 DAY)" for step in "-+"]
    reached = [f"(__limit {sign} (timezone({text(zone)}, CAST({day} AS TIMESTAMPTZ)) - {day}))" for day in days]
    last = f"time_bucket(INTERVAL 30 MINUTE, greatest({', '.join(reached)}))"
    moments = [*reached, *[f"{last} - INTERVAL {minutes} MINUTE" for minutes in (0, 30)]]
    return [f"list_transform([{limit}], lambda __limit: {moment})[1]" for moment in moments]  # which names it once


def _before_unit(function: str, arguments: list[Node], inner: Node, limit: str) -> list[str]:
    """For date_trunc and date_diff, whose first argument is a unit."""
    unit = arguments[0].name.lower().removesuffix("s") if arguments and arguments[0].is_string else ""
    if function in ("date_trunc", "datetrunc") and unit in (*UNITS, "week"):
        return [f"date_trunc('{unit}', {limit}) + {step} * INTERVAL '1 {unit}'" for step in (0, 1)]
    if function in ("date_diff", "datediff") and unit in UNITS:
        other, sign = (arguments[1], "") if inner is arguments[2] else (arguments[2], "-")
        start = f"date_trunc('{unit}', CAST({text(other)} AS TIMESTAMP))"
        return [f"{start} + ({sign}{limit} + {step}) * INTERVAL '1 {unit}'" for step in (0, 1)]
    return []
