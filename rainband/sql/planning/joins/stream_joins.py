"""Joins of two streams. A common window is a time bound of zero, and finite input needs no bound at all.

Without a bound, the rows of an endless stream are kept until they are deleted, and each batch is answered at once.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import product

import duckdb
from sqlglot import exp

from rainband.sql.plan import (
    ARRIVAL,
    DUE,
    LAST,
    SECOND,
    SINCE,
    TIME,
    UNTIL,
    WEIGHT,
    Columns,
    Holding,
    Revision,
    Side,
    arrival_of,
    kept_name,
    side_name,
)
from rainband.sql.planning.aggregation.arguments import Arguments
from rainband.sql.planning.aggregation.windows import seconds
from rainband.sql.planning.binder import Binder
from rainband.sql.planning.clauses import Item
from rainband.sql.planning.relations import Relation, Schedule, released, revised, staged
from rainband.sql.planning.time_attributes import Time, after_waiting, floored
from rainband.sql.planning.volatility import check_repeatable
from rainband.sql.syntax import (
    NeedsAllRows,
    Node,
    all_of,
    at,
    cast,
    column,
    columns_in,
    conjuncts,
    function_name,
    label,
    listed,
    text,
    unwrapped,
    verbatim,
)
from rainband.sql.types import is_number
from rainband.sql.weights import exactly, negated, netted, scan, together

KEEPS_UNMATCHED = {
    "INNER": (False, False),
    "LEFT": (True, False),
    "RIGHT": (False, True),
    "FULL": (True, True),
    "SEMI": (False, False),
    "ANTI": (True, False),
}
ONLY_LEFT = ("SEMI", "ANTI")
COMPARISONS = (exp.EQ, exp.NEQ, exp.NullSafeEQ, exp.LT, exp.LTE, exp.GT, exp.GTE, exp.Between)
VOLATILE = ("random", "uuid", "error")
TICK = SECOND // 10  # pairs become due in steps, since a call of DuckDB for every move of the clock would cost too much
CONSTANT = ""
UNIT_SECONDS = {"millisecond": 0.001, "second": 1, "minute": 60, "hour": 3600, "day": 86_400}


@dataclass(frozen=True)
class Bound:
    """The second of the columns `names`, less the first, is from `low` to `high`."""

    names: tuple[str, str]
    low: int
    high: int
    window: str


def joined(left: Relation, right: Relation, item: Item, needed: set[str]) -> Relation:
    """The `needed` columns of the join. Without an equal key, all its rows are in one bucket. Raises QueryRefused."""
    if item.kind not in KEEPS_UNMATCHED:
        fix = "Number the rows of each side with row_number() OVER (ORDER BY ...), and FULL JOIN by that"
        raise NeedsAllRows(at(item.node, f"{item.kind} JOIN of unbounded streams is not supported"), fix)
    sides, keys, conditions = _prepared([left.noting(item.on), right.noting(item.on)], item, needed)
    bound = _bound(sides, conditions)
    has_key = any(key not in sides[0].times for key in keys[0])
    if (left.ends and right.ends) or (bound and (bound.window or has_key)):
        return _within(bound, sides, keys, conditions, item, needed)
    if not keys[0] and not item.is_single:
        if shared := [part for condition in item.on for part in in_every_case(condition) if part not in item.on]:
            return joined(left, right, replace(item, on=[*item.on, *shared]), needed)
        if bound:
            return _within(bound, sides, keys, conditions, item, needed)
    return _without_bound(sides, keys, conditions, item, needed)


def _within(
    bound: Bound | None,
    sides: list[Relation],
    keys: list[list[str]],
    conditions: list[Node],
    item: Item,
    needed: set[str],
) -> Relation:
    """A stage that gives each pair once no partner can come any more. Without a `bound`, that is at the end."""
    schedules, lingers, times, meaning = [Schedule(), Schedule()], [0, 0], dict[str, Time](), "all input"
    if bound is not None:
        schedules, lingers, times = _timing(sides, bound, item.kind)
        meaning = (
            bound.window or f"{bound.names[1]} - {bound.names[0]} in {seconds(bound.low)} to {seconds(bound.high)}"
        )
    kept = tuple(
        [Side(rows.columns, tuple(names), linger) for rows, names, linger in zip(sides, keys, lingers, strict=True)]
    )
    risky = [] if item.kind in ONLY_LEFT else list(filter(_may_fail, conditions))
    release = partial(_release, sides, item.kind, conditions, risky, needed | columns_in(*risky))
    inputs = [rows.scheduled(when, rows.columns) for rows, when in zip(sides, schedules, strict=True)]
    holding = Holding(
        kind="join",
        meaning=f"{item.kind} JOIN, {meaning}",
        sides=kept,
        release=release(is_numbered=False),
        order=(TIME,),
        numbered_release=release(is_numbered=True),
    )
    return _checked(staged(holding, inputs, sides, times), risky, needed)


def in_every_case(condition: Node) -> list[Node]:
    """The equalities that all parts of an OR have."""
    first, *others = map(conjuncts, condition.flatten()) if isinstance(condition, exp.Or) else [[]]
    return [part.copy() for part in first if isinstance(part, exp.EQ) and all(part in other for other in others)]


def _checked(pairs: Relation, risky: list[Node], needed: set[str]) -> Relation:
    """A pair for which a condition fails has passed the join, so that it fails alone here."""
    if not risky:
        return pairs
    return pairs.where([verbatim(f"CASE WHEN is_matched_pair THEN {all_of(risky)} ELSE true END")]).keep(needed)


def _without_bound(
    sides: list[Relation], keys: list[list[str]], conditions: list[Node], item: Item, needed: set[str]
) -> Relation:
    """The new pairs, and the change in the rows that count by whether they have a partner."""
    kind, keeps = item.kind, KEEPS_UNMATCHED[item.kind]
    deletes = any(keeps) or kind == "SEMI" or any(rows.changes for rows in sides)
    check_repeatable(conditions if deletes else ())
    for pair in [[part.this.name, part.expression.name] for part in conditions if _is_key(part, keys)]:
        for number in [number for number in (0, 1) if not keeps[number]]:  # NULL is no key, and would be a hot one
            sides[number] = sides[number].where([column(pair[number]).is_(exp.null()).not_()])
    risky = [part for part in conditions if not _is_plain(part) and takes_try(part)]
    on = all_of([part for part in conditions if part not in risky])
    if risky:
        on += f" AND TRY(({all_of(risky)}) IS TRUE) IS {'TRUE' if kind in ONLY_LEFT else 'NOT FALSE'}"
    risky = [] if kind in ONLY_LEFT else risky
    shown = sides[:1] if kind in ONLY_LEFT else sides
    columns = {name: own for rows in shown for name, own in rows.columns.items() if name in needed | columns_in(*risky)}
    results = {**columns, "is_matched_pair": "BOOLEAN"} if risky else columns

    def select_changes(is_numbered: bool) -> str:
        arrivals = [arrival_of(0), arrival_of(1)] if is_numbered else []
        pairs = _changed_pairs(sides, kind, on, columns, arrivals)
        output = f"SELECT {listed(results, WEIGHT, *arrivals)} FROM {pairs}"
        if not deletes:
            return output
        total = f"CAST(sum({WEIGHT}) AS BIGINT)"
        newest = [f"max({name}) AS {name}" for name in arrivals]
        groups = f"GROUP BY {exactly(results) or 'ALL'} HAVING {total} <> 0"
        return f"SELECT {listed(results, f'{total} AS {WEIGHT}', *newest)} FROM ({output}) {groups}"

    alone = _sides_that_count_alone(kind)
    revision = Revision(
        kind="join",
        meaning=f"{kind} JOIN" + (f" ON {' AND '.join(sorted(map(label, conditions)))}" if deletes else ""),
        sides=tuple([Side(rows.columns, tuple(names)) for rows, names in zip(sides, keys, strict=True)]),
        grows="every row of both sides",
        output=select_changes(is_numbered=False),
        rereads=(1 in alone, 0 in alone),
        numbered_output=select_changes(is_numbered=True),
    )
    return _checked(revised(revision, sides, results, deletes), risky, needed)


def _sides_that_count_alone(kind: str) -> list[int]:
    """The sides whose rows give a result by whether they have a partner."""
    return [number for number in (0, 1) if KEEPS_UNMATCHED[kind][number] or (kind, number) == ("SEMI", 0)]


def _changed_pairs(sides: list[Relation], kind: str, on: str, columns: Columns, arrivals: list[str]) -> str:
    """A subquery for what a batch adds to a join and takes from it. It has the columns `arrivals`, if any."""
    renamed = [[f"{ARRIVAL} AS {name}"] for name in arrivals] or [[], []]
    new = [scan(side_name(number), rows.columns, *renamed[number]) for number, rows in enumerate(sides)]
    old = [scan(kept_name(number), rows.columns, *renamed[number]) for number, rows in enumerate(sides)]
    both, parts = [together(*pair) for pair in zip(old, new, strict=True)], []
    if kind not in ONLY_LEFT:
        items = listed(columns, "true AS is_matched_pair", f"__l.{WEIGHT} * __r.{WEIGHT} AS {WEIGHT}", *arrivals)
        parts += [
            f"(SELECT {items} FROM {a} AS __l JOIN {b} AS __r ON {on})"
            for a, b in [(new[0], both[1]), (old[0], new[1])]
        ]
    for number in _sides_that_count_alone(kind):
        other = 1 - number
        arrival_items = [arrivals[number], f"NULL::BIGINT AS {arrivals[other]}"] if arrivals else []
        items = listed([name for name in columns if name in sides[number].columns], WEIGHT, *arrival_items)
        for rows, partners in ((both[number], both[other]), (negated(old[number]), old[other])):
            live = netted(partners, sides[other].columns) if sides[other].changes else partners
            parts.append(f"(SELECT {items} FROM {rows} {'SEMI' if kind == 'SEMI' else 'ANTI'} JOIN {live} ON {on})")
    return together(*parts)


def _is_key(condition: Node, keys: list[list[str]]) -> bool:
    is_pair = isinstance(condition, exp.EQ) and _is_plain(condition)
    return is_pair and (condition.this.name, condition.expression.name) in zip(*keys, strict=True)


def _is_plain(condition: Node) -> bool:
    """Whether it only compares columns."""
    parts = list(condition.iter_expressions())
    return isinstance(condition, COMPARISONS) and all(isinstance(part, exp.Column) for part in parts)


def takes_try(condition: Node) -> bool:
    """Whether DuckDB allows TRY around it."""
    return not any(isinstance(part, exp.Select) or function_name(part) in VOLATILE for part in condition.walk())


def key_check(pairs: Relation, static: str, names: list[str], conditions: list[Node]) -> str:
    """SQL that computes the equal keys and own conditions of a static table, or "" if they cannot fail."""

    def is_own(node: Node) -> bool:
        return set() < columns_in(node) <= set(names) and not node.find(exp.Select)

    guards, keys = list(filter(is_own, conditions)), list[Node]()
    mixed = [part for part in conditions if part not in guards and columns_in(part) <= pairs.columns.keys()]
    for compared in [[part.left, part.right] for part in mixed if isinstance(part, exp.EQ | exp.NullSafeEQ)]:
        if any(map(is_own, compared)):
            with suppress(duckdb.Error):  # a comparison takes more pairs of types than coalesce
                keys += filter(is_own, _comparable([pairs, pairs], compared))
    if not any(map(_may_fail, [*guards, *keys])):
        return ""
    values = ", ".join(["0", *map(text, keys)])
    return f"SELECT max(hash({values})) FROM {static} AS __item({listed(names)}) WHERE {all_of(guards)}"


def _may_fail(condition: Node) -> bool:
    """Whether it may, and TRY can be put around it."""
    return takes_try(condition) and bool(
        condition.find(exp.Anonymous, exp.Cast, exp.Mul, exp.Div, exp.IntDiv, exp.Mod)
    )


def _prepared(
    sides: list[Relation], item: Item, needed: set[str]
) -> tuple[list[Relation], list[list[str]], list[Node]]:
    """Compute before the join what depends on one side only. Returns the sides, their keys, and the conditions left."""
    arguments = [Arguments([*sides[0].columns, *sides[1].columns]) for _ in sides]
    pairs, conditions = set(), list[Node]()

    def side_of(node: Node) -> int | None:
        used = columns_in(node)
        return next((number for number in (0, 1) if used and used <= sides[number].columns.keys()), None)

    def lifted(node: Node) -> Node:
        number = side_of(node) if isinstance(node, exp.Cast | exp.Anonymous | exp.Predicate) else None
        if number is None or node.find_ancestor(exp.Case, exp.Or, exp.Lambda, exp.Anonymous):
            return node  # which may keep it from being computed
        return column(arguments[number].add(node))

    for condition in item.on:
        number, operands = side_of(condition), [condition.this, condition.expression]
        if number is not None and not KEEPS_UNMATCHED[item.kind][number]:
            sides[number] = sides[number].where([condition])
        elif isinstance(condition, exp.EQ | exp.NullSafeEQ) and set(map(side_of, operands)) == {0, 1}:
            values = _comparable(sides, operands if side_of(operands[0]) == 0 else operands[::-1])
            one, other = [own.add(value) for own, value in zip(arguments, values, strict=True)]
            pairs.add((one, other))
            conditions.append(type(condition)(this=column(one), expression=column(other)))
        else:
            conditions.append(condition.transform(lifted))
    sides = [
        rows.keep(needed | columns_in(*conditions), own.values) for rows, own in zip(sides, arguments, strict=True)
    ]
    return sides, [[pair[number] for pair in sorted(pairs)] for number in (0, 1)], conditions


def _comparable(sides: list[Relation], values: list[Node]) -> list[Node]:
    """Both values in one type, so that equal ones land in one bucket."""
    kinds = [rows.type_of(value) for rows, value in zip(sides, values, strict=True)]
    common = sides[0].binder.common_type(*kinds)
    return [value if kind == common else cast(value, common) for value, kind in zip(values, kinds, strict=True)]


def _bound(sides: list[Relation], conditions: list[Node]) -> Bound | None:
    """The narrowest bound between times of the two sides."""
    left, right = [
        {name: time for name, time in rows.times.items() if time.follows_clock and not time.is_optional}
        for rows in sides
    ]
    numbers = any(is_number(sides[0].columns[name]) for name in left)
    most: dict[tuple[str, str], int] = {}  # that the first column less the second can be
    for smaller, larger in [plain for pair in _comparisons(conditions) for plain in _implied(*pair)]:
        difference = exp.Sub(this=smaller.copy(), expression=larger.copy())
        in_seconds = numbers or "epoch" in map(function_name, difference.walk())
        terms = _terms(difference, sides[0].binder, in_seconds) or Counter()
        limit = -terms.pop(CONSTANT, 0)
        if sorted(terms.values()) == [-1, 1]:
            (plus, _), (minus, _) = terms.most_common()
            most[plus, minus] = min(limit, most.get((plus, minus), limit))
    bounds = []
    # The two limits may name different columns of a side, as in `time >= window_start AND time < window_end`.
    for (one, other), (other_too, one_too) in product(sorted(most), repeat=2):
        if {one, one_too} <= left.keys() and {other, other_too} <= right.keys():
            low, high = -most[one, other], most[other_too, one_too]
            high += _distance(left, one, one_too) + _distance(right, other_too, other)
            windows = dict.fromkeys([left[one].window, right[other].window])
            bounds.append(Bound((one, other), low, high, " and ".join(windows) if all(windows) and low == high else ""))
    return min(bounds, key=lambda bound: (bound.high - bound.low, not bound.window), default=None)


def _distance(times: dict[str, Time], one: str, other: str) -> int:
    """The most that `other` can be later than `one` in a row."""
    return 0 if one == other else times[one].lag - times[other].lag + times[other].slack


def _comparisons(conditions: list[Node]) -> Iterator[tuple[Node, Node]]:
    """Pairs of expressions of which the first is at most the second."""
    for condition in conditions:
        if isinstance(condition, exp.Between) and not condition.args.get("symmetric"):
            yield condition.args["low"], condition.this
            yield condition.this, condition.args["high"]
        if isinstance(condition, exp.LT | exp.LTE | exp.EQ | exp.NullSafeEQ):
            yield condition.left, condition.right
        if isinstance(condition, exp.GT | exp.GTE | exp.EQ | exp.NullSafeEQ):
            yield condition.right, condition.left


def _implied(smaller: Node, larger: Node) -> Iterator[tuple[Node, Node]]:
    """The comparison, with abs, epoch and date_diff of two times written as differences. It may become wider."""
    if function_name(smaller) == "abs":
        yield from _implied(smaller.expressions[0], larger)
        yield from _implied(exp.Neg(this=exp.paren(larger)), smaller.expressions[0])
    elif (span := _span(smaller)) and not columns_in(larger):
        yield span[0], verbatim(f"to_seconds((({text(larger)}) + 1) * {span[1]})")
    elif (span := _span(larger)) and not columns_in(smaller):
        yield verbatim(f"to_seconds((({text(smaller)}) - 1) * {span[1]})"), span[0]
    else:
        yield smaller, larger


def _span(node: Node) -> tuple[Node, float] | None:
    """For a number that measures the time between two others: their difference, and the seconds of its unit."""
    if function_name(node) == "epoch" or (isinstance(node, exp.Extract) and node.name.lower() == "epoch"):
        return node.expression or node.expressions[0], 1
    if function_name(node) in ("date_diff", "datediff", "date_sub", "datesub"):
        unit, start, end = node.expressions
        if unit.is_string and (length := UNIT_SECONDS.get(unit.name.lower().removesuffix("s"))):
            return exp.Sub(this=end.copy(), expression=start.copy()), length
    return None


def _terms(node: Node, binder: Binder, numbers: bool) -> Counter[str] | None:
    """A sum of columns and intervals: the factor of each column, and the `CONSTANT`. None for anything else."""
    node = unwrapped(node)
    if isinstance(node, exp.Column):
        return Counter({node.name: 1})
    if function_name(node) == "epoch" and isinstance(node.expressions[0], exp.Column):  # within abs()
        return _terms(node.expressions[0], binder, numbers)
    if isinstance(node, exp.Add | exp.Sub):
        terms, more = _terms(node.left, binder, numbers), _terms(node.right, binder, numbers)
        if terms is None or more is None:
            return None
        terms.update({name: factor if isinstance(node, exp.Add) else -factor for name, factor in more.items()})
        return terms
    duration = binder.duration(node, numbers)
    return None if duration is None else Counter({CONSTANT: duration})


def _timing(sides: list[Relation], bound: Bound, kind: str) -> tuple[list[Schedule], list[int], dict[str, Time]]:
    """For each side its schedule and how long it lingers, and the times of the result.

    A pair is due when both of its rows are. `LAST` of a row is when no more partners can come: then it is known to be
    unmatched. For that verdict, the partners that it did have must still be there, so they linger.
    """
    tick = 1 if bound.window else TICK
    own = [rows.times[name] for rows, name in zip(sides, bound.names, strict=True)]
    ahead = [bound.high, -bound.low]
    reach = [max(own[number].lag, ahead[number] + own[1 - number].lag) for number in (0, 1)]
    schedules, lingers, times = [], [], {}
    for number, (rows, name) in enumerate(zip(sides, bound.names, strict=True)):
        due, last = [
            floored(f"({rows.micros(name)} + {wait + tick})", tick) for wait in (own[number].lag, reach[number])
        ]
        schedules.append(Schedule(due, last, rows.due(name)))
        is_optional = KEEPS_UNMATCHED[kind][1 - number]
        longer = max(0, ahead[number] + reach[1 - number] - reach[number] + tick - 1)
        lingers.append(longer if is_optional or kind == "SEMI" else 0)
        for other, time in after_waiting(rows.times, own[number], reach[number] - own[number].lag + tick - 1).items():
            times[other] = replace(time, is_optional=time.is_optional or is_optional)
    return schedules, lingers, times


def _release(
    sides: list[Relation], kind: str, conditions: list[Node], risky: list[Node], needed: set[str], is_numbered: bool
) -> str:
    arrival = {ARRIVAL: "BIGINT"} if is_numbered else {}
    left, right = [released({**rows.columns, **arrival}, number, where="true") for number, rows in enumerate(sides)]
    if kind in ONLY_LEFT:
        sides, due, since, until = sides[:1], f"__l.{LAST}", f"__l.{SINCE}", f"__l.{UNTIL}"
    else:
        due = f"""CASE WHEN __r.{DUE} IS NULL THEN __l.{LAST} WHEN __l.{DUE} IS NULL THEN __r.{LAST}
            ELSE greatest(__l.{DUE}, __r.{DUE}) END"""
        since, until = [f"coalesce(__l.{name}, __r.{name})" for name in (SINCE, UNTIL)]
    names = [name for rows in sides for name in rows.columns if name in needed]
    more, on = [f"{due} - 1 AS {TIME}"], all_of([condition for condition in conditions if condition not in risky])
    if is_numbered:
        partner = "NULL::BIGINT" if kind in ONLY_LEFT else f"__r.{ARRIVAL}"
        more += [f"__l.{ARRIVAL} AS {arrival_of(0)}", f"{partner} AS {arrival_of(1)}"]
    if risky:
        more.append(f"__l.{DUE} IS NOT NULL AND __r.{DUE} IS NOT NULL AS is_matched_pair")
        on += f" AND TRY(({all_of(risky)}) IS TRUE) IS NOT FALSE"
    return f"""
        SELECT {listed(names, *more)} FROM {left} AS __l {kind} JOIN {right} AS __r
        ON {on} WHERE {due} > {since} AND {due} <= {until}"""
