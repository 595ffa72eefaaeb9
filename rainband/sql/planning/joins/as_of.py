"""ASOF joins of unbounded streams.

Both sides become one stream, which is released in order of time. The step after that keeps the versions of the right
side that later rows may still match. With an `AgeLimit`, it drops the versions that are too old for all of them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from sqlglot import exp

from rainband.sql.plan import HASH, SEQUENCE, TIME, WEIGHT, Columns, Revision, Side, side_name
from rainband.sql.planning.aggregation.bounded_over import followed_time, hold_in_order, select_unfinished
from rainband.sql.planning.aggregation.windows import ADD_WATERMARK
from rainband.sql.planning.clauses import Item
from rainband.sql.planning.relations import Relation, revised, union
from rainband.sql.planning.time_attributes import Time, after_waiting, either
from rainband.sql.syntax import (
    INEQUALITIES,
    NeedsWatermark,
    Node,
    QueryRefused,
    at,
    cast,
    column,
    columns_in,
    label,
    listed,
    quote,
    text,
    unwrapped,
    verbatim,
)
from rainband.sql.types import python_type
from rainband.sql.weights import replacing, scan, summary, together

ASOF_KINDS = ("ASOF", "ASOF INNER", "ASOF LEFT")
OWNER = "__owner"  # stands for the PRIMARY KEY of a version, if that is known
OWN_TIME = "__own_time"  # of a version, which may come into force later than that
FILTER_FIRST = (
    "Filter the right side in a view or subquery: WHERE would drop rows instead of finding them an older match"
)


@dataclass(frozen=True)
class AgeLimit:
    """A condition of ON that lets a version match only for the constant interval `span` after its time."""

    condition: Node
    span: Node


@dataclass(frozen=True)
class Conditions:
    """The ON clause of an ASOF JOIN. Each pair has the left side's expression first."""

    pairs: list[list[Node]]
    """The keys that must be equal."""
    moments: list[Node]
    """The times that are compared."""
    comparison: str
    limit: AgeLimit | None

    @property
    def keys(self) -> list[str]:
        """The names of the columns that hold the keys."""
        return [f"__key{place}" for place in range(len(self.pairs))]

    @property
    def shared(self) -> dict[str, list[Node]]:
        """The pair of expressions for each column that both sides fill."""
        return dict(zip([*self.keys, "__at"], [*self.pairs, self.moments], strict=True))

    def describe(self) -> str:
        keys = " AND ".join([f"{label(left)} = {label(right)}" for left, right in self.pairs])
        return f"{keys or 'no key'}, {label(self.moments[0])} {self.comparison} {label(self.moments[1])}"

    def describe_growth(self) -> str:
        """Return what the state grows with, or '' if it does not."""
        if not self.pairs or self.limit:
            return ""
        return f"every distinct {', '.join([label(right) for _, right in self.pairs])}"


def joined_as_of(left: Relation, right: Relation, item: Item, needed: set[str]) -> Relation:
    """Each left row with the version of its key at its time. A right row with a negative weight ends a version."""
    if left.changes or right.changes:
        which = "left" if left.changes else "right"
        problem = f"the {which} side of this ASOF JOIN changes, so its rows have no order in time"
        raise QueryRefused(at(item.node, problem), _advise_for_updating_side(item))
    conditions = _as_of_conditions(left, right, item)
    _check_filter(right, item, conditions)
    left_time = _require_watermark(left, conditions.moments[0], item)
    right_time = _require_watermark(right, conditions.moments[1], item)
    awaited = either([left_time, right_time])
    join = AsOfJoin(left, right, item, conditions, needed)
    rows = hold_in_order(replace(join.unite_sides(), times={"__at": awaited}), conditions.keys, "__at", join.meaning)
    result = revised(join.make_revision(rows), [rows], join.left_columns | join.right_columns, deletes=False)
    waited = after_waiting(left.times, left_time, awaited.lag - left_time.lag)
    return replace(result, times={name: time for name, time in waited.items() if name in join.left_columns})


def _check_filter(right: Relation, item: Item, conditions: Conditions) -> None:
    """Raises QueryRefused if the right side is a filtered table, unless it is joined by its PRIMARY KEY."""
    if not right.running or not item.node.find(exp.Where):
        return
    compared = {key.name for _, key in conditions.pairs if isinstance(key, exp.Column)}
    if right.running.keys - compared or joins_beside_key(right, item):
        problem = "this ASOF JOIN reads a table through a filter, so its equal keys must be the PRIMARY KEY"
        raise QueryRefused(at(item.node, problem), _advise_for_updating_side(item))


def _require_watermark(rows: Relation, moment: Node, item: Item) -> Time:
    time = followed_time(rows, moment)
    if time is None:
        problem = f"{label(moment)} has no watermark, so this ASOF JOIN would wait forever"
        raise NeedsWatermark(at(item.node, problem), ADD_WATERMARK)
    return time


class AsOfJoin:
    """Writes the SQL of a valid ASOF JOIN, whose result has the columns that are `needed`."""

    def __init__(self, left: Relation, right: Relation, item: Item, conditions: Conditions, needed: set[str]) -> None:
        self.left = left
        self.right = right
        self.item = item
        self.conditions = conditions
        self.meaning = f"{item.kind} JOIN, {conditions.describe()}"
        self.left_columns = {name: kind for name, kind in left.columns.items() if name in needed}
        self.right_columns = {name: kind for name, kind in right.columns.items() if name in needed}
        self.shared_columns = {
            name: left.binder.common_type(left.type_of(left_value), right.type_of(right_value))
            for name, (left_value, right_value) in conditions.shared.items()
        }
        self.has_owners = joins_beside_key(right, item)

    def unite_sides(self) -> Relation:
        """Return the rows of both sides as one relation. Each has NULL in the columns of the other side."""
        left = self.left.select(self._list_values(self.left_columns, is_left=True))
        right = self.right.select(self._list_values(self.right_columns, is_left=False))
        return union([left, right])

    def _list_values(self, own_columns: Columns, *, is_left: bool) -> dict[str, Node]:
        values = {name: cast(exp.null(), kind) for name, kind in (self.left_columns | self.right_columns).items()}
        values |= {name: column(name) for name in own_columns}
        for name, (left_value, right_value) in self.conditions.shared.items():
            values[name] = cast(left_value if is_left else right_value, self.shared_columns[name])
        if self.has_owners:
            values[OWNER] = verbatim(f"nullif(abs({WEIGHT}), 1)")
        return {**values, "__is_left": exp.convert(is_left), "__ends": verbatim(f"{WEIGHT} < 0")}

    def make_revision(self, rows: Relation) -> Revision:
        """Return the step that keeps the versions among the united `rows`, and matches the left ones with them."""
        keys = self.conditions.keys
        stored = [*self.right_columns, *keys, "__at", "__ends", OWNER]
        columns = {name: rows.columns[name] for name in stored if name in rows.columns}
        batch = scan(side_name(0), rows.columns, SEQUENCE)
        added = f"(SELECT {listed(columns, HASH, WEIGHT, SEQUENCE)} FROM {batch} WHERE NOT __is_left)"
        kept, versions = self._select_versions(together(summary(columns), added))
        sides = (Side(rows.columns, tuple(keys)),)
        grows = self.conditions.describe_growth()
        fold = replacing(kept, columns)
        output = self._select_matches(batch, versions)
        limit = self.conditions.limit
        sweep = select_unfinished(rows, "__at", columns, [text(limit.span)]) if limit else ""
        return Revision("tail", self.meaning, sides, grows, columns, fold, output=output, is_numbered=True, sweep=sweep)

    def _select_versions(self, changes: str) -> tuple[str, str]:
        """Return SQL for the versions that are left after `changes`, and for the one in force from each change on."""
        keys = self.conditions.keys
        if self.conditions.limit:
            changes = f"(SELECT *, __at AS {OWN_TIME} FROM {changes})"
        if joins_history(self.right, self.item):
            return _select_history(changes, keys)
        if self.has_owners:
            changes = _drop_deletions_of_others(changes, keys)
        return _select_newest(changes, keys)

    def _select_matches(self, batch: str, versions: str) -> str:
        same_keys = [_same_key(key, self.shared_columns[key]) for key in self.conditions.keys]
        on = " AND ".join([*same_keys, f"__l.__at {self.conditions.comparison} __r.__at"])
        items = [f"__l.{name}" for name in map(quote, self.left_columns)]
        matches = "NOT __r.__ends"
        if limit := self.conditions.limit:
            times = dict(zip(self.conditions.moments, ["__l.__at", f"__r.{OWN_TIME}"], strict=True))
            is_recent = limit.condition.transform(lambda part: verbatim(times[part]) if part in times else part)
            matches += f" AND {text(is_recent)}"
        items += [f"CASE WHEN {matches} THEN __r.{name} END AS {name}" for name in map(quote, self.right_columns)]
        return f"""
        SELECT {", ".join([*items, f"epoch_us(__l.__at) AS {TIME}"])}
        FROM (SELECT * FROM {batch} WHERE __is_left) AS __l ASOF LEFT JOIN {versions} AS __r ON {on}
        WHERE {"true" if "LEFT" in self.item.kind else matches} ORDER BY __l.__at, __l.{SEQUENCE}"""


def joins_beside_key(right: Relation, item: Item) -> bool:
    """Whether a deletion ends only its own row's version, because the ASOF JOIN's keys are not the PRIMARY KEY."""
    equal = [condition for condition in item.on if isinstance(condition, exp.EQ)]
    return bool(right.running and right.running.changing & columns_in(*equal)) or joins_history(right, item)


def joins_history(right: Relation, item: Item) -> bool:
    """Whether each version is a row of its own that can be deleted, because its time is part of the PRIMARY KEY."""
    compared = columns_in(*[condition for condition in item.on if not isinstance(condition, exp.EQ)])
    return bool(right.running and right.running.has_deletions and right.running.keys & compared)


def _drop_deletions_of_others(changes: str, keys: Sequence[str]) -> str:
    """Return SQL for `changes` in which a deletion ends only its own version, although rows may share a key."""
    so_far = f"PARTITION BY {listed(keys, HASH)} ORDER BY __at, {SEQUENCE} NULLS FIRST ROWS UNBOUNDED PRECEDING"
    standing = f"last_value(CASE WHEN NOT __ends THEN [{OWNER}] END IGNORE NULLS) OVER ({so_far})"
    return f"(SELECT * FROM {changes} QUALIFY NOT __ends OR ({OWNER} = ({standing})[1]) IS NOT FALSE)"


def _select_newest(changes: str, keys: Sequence[str]) -> tuple[str, str]:
    """Return SQL for the newest version of each key after `changes`, and for its last change at each time."""
    of_key = f"PARTITION BY {listed(keys, HASH)}"
    newest_first = f"ORDER BY __at DESC, {SEQUENCE} DESC NULLS LAST"
    kept = f"(SELECT * FROM {changes} QUALIFY row_number() OVER ({of_key} {newest_first}) = 1 AND NOT __ends)"
    in_force = f"(SELECT * FROM {changes} QUALIFY row_number() OVER ({of_key}, __at {newest_first}) = 1)"
    return kept, in_force


def _select_history(changes: str, keys: Sequence[str]) -> tuple[str, str]:
    """Return SQL for the versions that are left after `changes`, and for the one in force from each change on.

    A version lasts until the next change of its own row. At a deletion, the newest one that still lasts comes back.
    """
    by = listed(keys, HASH)
    of_row = f"PARTITION BY {by}, {OWNER} ORDER BY __at, {SEQUENCE} NULLS FIRST"
    next_change = f"lead(__at) OVER ({of_row})"
    # A version that was stored without its owner ends with the key's next deletion.
    until = f"if({OWNER} IS NULL, min(__at) FILTER (__ends) OVER (PARTITION BY {by}), {next_change})"
    versions = f"(SELECT *, {until} AS __until FROM {changes} QUALIFY NOT __ends)"
    same_key = " AND ".join([f"__d.{name} IS NOT DISTINCT FROM __v.{name}" for name in [*map(quote, keys), HASH]])
    newest_version = f"PARTITION BY __d.{SEQUENCE} ORDER BY __v.__at DESC, __v.{SEQUENCE} DESC NULLS LAST"
    returning = f"""(
        SELECT __v.* EXCLUDE (__until) REPLACE (__d.__at AS __at, __d.{SEQUENCE} AS {SEQUENCE})
        FROM {changes} AS __d JOIN {versions} AS __v ON {same_key} AND __v.__at <= __d.__at
        WHERE __d.__ends AND (__v.__until <= __d.__at) IS NOT TRUE
        QUALIFY row_number() OVER ({newest_version}) = 1
    )"""
    last_change = f"PARTITION BY {by}, __at ORDER BY {SEQUENCE} DESC NULLS LAST, __ends"
    in_force = f"(SELECT * FROM {together(changes, returning)} QUALIFY row_number() OVER ({last_change}) = 1)"
    return f"(SELECT * EXCLUDE (__until) FROM {versions} WHERE __until IS NULL)", in_force


def _same_key(key: str, kind: str) -> str:
    """SQL that compares a key. Lists and structs use sort keys, or DuckDB 2.0 crashes when it reuses the plan."""
    is_nested = python_type(kind) in (list, dict, Any)
    flat = "if({0} IS NULL, NULL, create_sort_key({0}, 'ASC NULLS LAST'))" if is_nested else "{0}"
    return f"{flat.format(f'__l.{key}')} = {flat.format(f'__r.{key}')}"


def _as_of_conditions(left: Relation, right: Relation, item: Item) -> Conditions:
    """Parse the ON clause. Raises QueryRefused."""
    pairs, moments, comparison, others = [], list[Node](), "", []
    for condition in item.on:
        operands = [condition.left, condition.right] if isinstance(condition, exp.Binary) else []
        is_turned = bool(operands) and columns_in(operands[0]) <= right.columns.keys()
        operands = operands[::-1] if is_turned else operands
        used = list(map(columns_in, operands))
        fits = used and all(used) and used[0] <= left.columns.keys() and used[1] <= right.columns.keys()
        comparisons: dict[type, str] = {exp.LTE: ">=", exp.LT: ">"} if is_turned else {exp.GTE: ">=", exp.GT: ">"}
        if fits and isinstance(condition, exp.EQ):
            pairs.append(operands)
        elif fits and not moments and type(condition) in comparisons:
            moments, comparison = operands, comparisons[type(condition)]
        else:
            others.append(condition)
    limit = None
    for condition in others:
        age_limit = _parse_age_limit(condition, moments) if moments and not limit else None
        if age_limit is None or left.type_of(age_limit.span) != "INTERVAL":
            problem = "an ASOF JOIN of unbounded streams cannot have this condition"
            raise QueryRefused(at(condition, problem), _advise_for_condition(condition, moments, right, item))
        limit = age_limit
    if not moments or item.kind not in ASOF_KINDS:
        problem = f"this {item.kind} JOIN of unbounded streams is not supported"
        raise QueryRefused(at(item.node, problem), _advise_without_asof(item))
    return Conditions(sorted(pairs, key=lambda pair: text(pair[0])), moments, comparison, limit)


def _parse_age_limit(condition: Node, moments: Sequence[Node]) -> AgeLimit | None:
    """Recognize `left - span <= right`, `left <= right + span` and `left - right <= span`, also strict or turned."""
    if isinstance(condition, exp.Is) and condition.expression == exp.true():
        condition = unwrapped(condition.this)
    if not isinstance(condition, INEQUALITIES):
        return None
    low, high = map(unwrapped, [condition.left, condition.right])
    if isinstance(condition, exp.GT | exp.GTE):
        low, high = high, low
    left, right = moments
    for span in [high, *low.iter_expressions(), *high.iter_expressions()]:
        forms = [
            (exp.Sub(this=left.copy(), expression=span.copy()), right),
            (left, exp.Add(this=right.copy(), expression=span.copy())),
            (exp.Sub(this=left.copy(), expression=right.copy()), span),
        ]
        if (low, high) in forms and not columns_in(span):
            return AgeLimit(condition, span)
    return None


def _advise_for_condition(condition: Node, moments: Sequence[Node], right: Relation, item: Item) -> str:
    used = columns_in(condition)
    if item.kind in ASOF_KINDS and used <= right.columns.keys():
        return FILTER_FIRST
    if item.kind in ASOF_KINDS and moments and used == columns_in(*moments):
        return "To limit the age of a match, write one condition such as r.time >= a.time - INTERVAL 7 DAY"
    return _advise_without_asof(item)


def _advise_without_asof(item: Item) -> str:
    """How to get the rows of this ASOF JOIN from other joins."""
    if item.kind in ("ASOF SEMI", "ASOF ANTI"):
        return "Leave out ASOF, which makes no difference to this join"
    if item.kind not in ASOF_KINDS:
        inner = "ASOF LEFT JOIN" if item.kind == "ASOF FULL" else "ASOF JOIN"
        return f"Write {inner}, and add the unmatched rows of the right side with UNION ALL"
    join = "LEFT JOIN" if item.kind == "ASOF LEFT" else "JOIN"
    return (
        f"Write {join} LATERAL (FROM r WHERE all conditions of ON ORDER BY r.time DESC LIMIT 1) r ON true. "
        "For the next row of r instead of the last one, leave out DESC"
    )


def _advise_for_updating_side(item: Item) -> str:
    return f"{_advise_without_asof(item)}. Or, if each row of a table should count, declare it without PRIMARY KEY"
