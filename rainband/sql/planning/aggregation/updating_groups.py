"""GROUP BY without a window over an endless stream, where the result changes.

Counts, sums and extremes take in each batch without looking at earlier rows. With DISTINCT they are two groupings. Any
other aggregate is computed anew from all rows of the groups that a batch touches.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from sqlglot import exp

from rainband.sql.database import typed
from rainband.sql.plan import (
    ELEMENT,
    HASH,
    NUMBER,
    OWNER,
    PART,
    RESERVE,
    SUMMARY,
    TIME,
    WATERMARK,
    WEIGHT,
    Columns,
    DistinctValues,
    Revision,
    Side,
    side_name,
)
from rainband.sql.planning.aggregation.arguments import Arguments
from rainband.sql.planning.aggregation.reserves import select_leading
from rainband.sql.planning.relations import Relation, revised, union
from rainband.sql.syntax import Node, cast, column, function_name, listed, quote, text, verbatim
from rainband.sql.types import is_number
from rainband.sql.weights import netted, replacing, scan, summary, together

SIMPLE = {
    **{name: name for name in ("count", "sum", "avg", "min", "max")},
    "mean": "avg",
    "bool_and": "min",
    "bool_or": "max",
}
ROWS = "__rows"
BATCH = "__distinct_batch"
VALUE = "__distinct_value"
DRIFT_MAX = 10_000  # a sum of floats is made anew when what has passed through it is so many times what is left


class Simple(NamedTuple):
    """An aggregate that can be merged from parts. Its FILTER is part of the `value`, which is NULL for other rows."""

    function: str
    value: Node
    is_distinct: bool = False


def simple(call: Node, rows: Relation) -> Simple | None:
    """None if this aggregate needs all its values at once."""
    function = call.this if isinstance(call, exp.Filter) else call
    name, (value, *others) = SIMPLE.get(function_name(function)), function.expressions or [exp.Star()]
    if is_distinct := isinstance(value, exp.Distinct):
        value, *others = value.expressions
    if name is None or others or isinstance(value, exp.Order):
        return None
    value = exp.true() if isinstance(value, exp.Star) else value.copy()
    if name in ("sum", "avg") and not is_number(rows.type_of(value)):
        return None
    if isinstance(call, exp.Filter):
        value = exp.case().when(call.expression.this.copy(), value)
    return Simple(name, value, is_distinct and name not in ("min", "max"))


def aggregated(rows: Relation, keys: Sequence[str], calls: Mapping[str, Node]) -> Relation | None:
    """The `keys` and the columns of the `calls`, or None unless all of these are simple."""
    found = {name: own for name, call in calls.items() if (own := simple(call, rows))}
    if len(found) < len(calls):
        return None
    kinds = {name: rows.type_of(calls[name]) for name in found}
    if any(own.is_distinct for own in found.values()):
        rows, values = _by_distinct_values(rows, keys, found)
    else:
        rows, values = _totals(rows, keys, found)
    finished = {name: cast(verbatim(sql), kinds[name]) for name, sql in values.items()}
    return rows.keep(keys, finished)


def recomputed(
    rows: Relation,
    keys: Sequence[str],
    selected: str,
    rest: str,
    meaning: str,
    through: Callable[[str], str] = str,
    is_unique: bool = False,
) -> Relation:
    """`SELECT selected FROM through(all rows of the keys) rest`, again whenever one of these rows changes."""
    select = f"SELECT {selected}, {HASH if keys else f'0::UBIGINT AS {HASH}'}, 1 AS {WEIGHT}"
    new = f"({select} FROM {through(rows.live())} {rest})"
    side = Side(rows.columns, tuple(keys))
    columns = rows.binder.kept(new, [side])
    revision = Revision(
        "recompute", meaning, (side,), "every row", columns, whole=replacing(new, columns), answers_empty=not keys
    )
    return revised(replace(revision, is_unique=is_unique), [rows], columns)


def _totals(
    rows: Relation, keys: Sequence[str], calls: Mapping[str, Simple], *, extremes_stay: bool = False
) -> tuple[Relation, dict[str, str]]:
    """A summary for each group, and SQL that finishes each call from it."""
    arguments = Arguments(rows.columns)
    for key in keys:
        arguments.add(column(key))
    if any(own.value == exp.true() for own in calls.values()):  # as in count(*)
        arguments.values[arguments.name("rows")] = exp.true()
    values = {name: arguments.add(own.value) for name, own in calls.items()}
    totals = Totals(rows.select(arguments.values), keys, extremes_stay=extremes_stay)
    finished = {name: totals.finished(own.function, values[name]) for name, own in calls.items()}
    return totals.result(), finished


def _by_distinct_values(
    rows: Relation, keys: Sequence[str], calls: Mapping[str, Simple]
) -> tuple[Relation, dict[str, str]]:
    """First by the keys and the value. Each value has its own copy of the rows, and so have all other aggregates."""
    distinct = {name: own for name, own in calls.items() if own.is_distinct}
    others = {name: own for name, own in calls.items() if not own.is_distinct}
    values = list(dict.fromkeys([own.value for own in distinct.values()]))
    names = {value: f"distinct {text(value)}" for value in values}
    plain = {f"all {text(own.value)}": own.value for own in others.values()}
    first = _group_by_values(rows, keys, {name: value for value, name in names.items()}, plain)
    merged: dict[str, list[Simple]] = {}
    for name, own in others.items():
        functions = ("sum", "count") if own.function == "avg" else (own.function,)
        sqls = [first.finished(function, f"all {text(own.value)}") for function in functions]
        merged[name] = [
            Simple(f.replace("count", "sum"), verbatim(sql)) for f, sql in zip(functions, sqls, strict=True)
        ]
    merged |= {name: [Simple(own.function, column(names[own.value]))] for name, own in distinct.items()}
    flat = {f"{name} {place}": own for name, pair in merged.items() for place, own in enumerate(pair)}
    grouped = first.result(emits_partials=_may_add_partials(calls))
    rows, sql = _totals(grouped, keys, flat, extremes_stay=not rows.changes)
    finished = {name: sql[f"{name} 0"] for name in calls}
    for name, own in others.items():
        if own.function == "avg":
            finished[name] = f"CAST({finished[name]} AS DOUBLE) / nullif({sql[f'{name} 1']}, 0)"
        elif own.function == "count":
            finished[name] = f"coalesce({finished[name]}, 0)"
    return rows, finished


def _may_add_partials(calls: Mapping[str, Simple]) -> bool:
    """Whether the second grouping can take the other aggregates batch by batch, instead of their totals.

    Sums cannot, because they may overflow or drift. Without `count(*)`, unchanged results would be emitted again.
    """
    has_sums = any(own.function in ("sum", "avg") for own in calls.values())
    return not has_sums and Simple("count", exp.true()) in calls.values()


def _group_by_values(
    rows: Relation, keys: Sequence[str], values: Mapping[str, Node], plain: Mapping[str, Node]
) -> Totals:
    """Group by the keys and the distinct `values`. With several, each has rows of its own, and so has `plain`."""
    columns = {**values, **plain}
    by = [*keys, *values]
    if len(values) == 1:
        return Totals(rows.keep(keys, columns), by)
    if not rows.changes:
        rows = _without_repeats(rows.keep(keys, columns), keys, list(values))
        return Totals(rows, by, distinct=_plan_narrow_rows(rows.columns, keys, list(values)))
    nulls = {name: cast(exp.null(), rows.type_of(value)) for name, value in columns.items()}
    parts = [rows.keep(keys, nulls | dict(plain))]
    for name, value in values.items():
        parts.append(rows.where([verbatim(f"({text(value)}) IS NOT NULL")]).keep(keys, nulls | {name: value}))
    return Totals(union(parts), by)


def _without_repeats(rows: Relation, keys: Sequence[str], names: Sequence[str]) -> Relation:
    """A row for each value that a batch has in one of the columns `names`, and one for its values in all the others.

    Each has the `keys`, NULL in the remaining columns, and as its weight the number of rows that it stands for.
    """
    others = [name for name in rows.columns if name not in names]
    # A value changes the result where it first occurs, and the other aggregates change it until their last row.
    plain = listed(others, _stand_for_rows("max"))
    parts = [f"(SELECT {plain} FROM {BATCH} GROUP BY ALL HAVING count(*) > 0)"]
    for kind in dict.fromkeys([rows.columns[name] for name in names]):
        parts.append(_select_values(keys, [name for name in names if rows.columns[name] == kind]))
    items = listed([*rows.columns, NUMBER, ELEMENT, WEIGHT], *[f"NULL::BIGINT AS {name}" for name in (WATERMARK, TIME)])
    return rows.before_reordering().wrapped(f"WITH {BATCH} AS MATERIALIZED", f"SELECT {items} FROM {together(*parts)}")


def _select_values(keys: Sequence[str], names: Sequence[str]) -> str:
    """A subquery for the distinct values of columns that have one type. They share a hash table, which is costly."""
    values = f"unnest([{listed(names)}]) AS {VALUE}"
    owners = f"unnest({list(range(len(names)))}) AS {OWNER}"
    narrow = f"(SELECT {listed([*keys, NUMBER, ELEMENT], values, owners)} FROM {BATCH})"
    wide = [f"CASE WHEN {OWNER} = {owner} THEN {VALUE} END AS {quote(name)}" for owner, name in enumerate(names)]
    items = listed(keys, *wide, _stand_for_rows("min"))
    return f"(SELECT {items} FROM {narrow} WHERE {VALUE} IS NOT NULL GROUP BY {listed(keys, OWNER, VALUE)})"


def _stand_for_rows(function: str) -> str:
    """The weight of a group, and its place, which the `function` min or max chooses among those of its rows."""
    return f"{function}({NUMBER}) AS {NUMBER}, {function}({ELEMENT}) AS {ELEMENT}, count(*) AS {WEIGHT}"


def _plan_narrow_rows(columns: Columns, keys: Sequence[str], names: Sequence[str]) -> DistinctValues:
    """The values of each type share the first column of that type. This is stored, so it goes by the sorted names."""
    firsts: dict[str, str] = {}
    stored_in = {name: firsts.setdefault(columns[name], name) for name in sorted(names)}
    narrow = {name: columns[name] for name in [*sorted(keys), *firsts.values()]} | {OWNER: "SMALLINT"}
    unseen = f"SELECT * FROM {scan(side_name(0), narrow)} EXCEPT SELECT * FROM {scan(SUMMARY, narrow)}"
    return DistinctValues(tuple(sorted(keys)), stored_in, narrow, unseen)


class Extreme(NamedTuple):
    """The `function` min or max of the column `name`."""

    function: str
    name: str

    @property
    def part(self) -> str:
        return f"{self.function} of {self.name}"

    @property
    def deleted(self) -> str:
        return quote(f"deleted {self.part}")

    @property
    def reserved(self) -> str:
        return quote(f"reserved {self.part}")

    @property
    def is_lost(self) -> str:
        """SQL for whether a batch has deleted a row with this extreme."""
        comparison = "<=" if self.function == "min" else ">="
        return f"{self.function}({self.deleted}) {comparison} {self.function}({quote(self.part)})"


class Totals:
    """Collects the columns of a summary. `parts` has for each its SQL over a batch, and the aggregate that merges it.

    Merging is not enough if one of the `extremes` is lost, or under a condition in `stale`. `deleted` is what these
    need of the batch. With `extremes_stay`, a deleted row is always replaced by one that is at least as extreme.
    """

    def __init__(
        self,
        rows: Relation,
        keys: Sequence[str],
        *,
        extremes_stay: bool = False,
        distinct: DistinctValues | None = None,
    ) -> None:
        self.rows = rows
        self.distinct = distinct
        self.is_weighted = rows.changes or distinct is not None  # `_without_repeats` counts equal rows
        self.extremes_stay = extremes_stay
        self.keys = sorted(keys)
        self.parts: dict[str, tuple[str, str]] = {ROWS: (f"sum({WEIGHT})::BIGINT", "sum")} if rows.changes else {}
        self.lone: dict[str, str] = {}  # for rows that only append, the SQL of each part if a group has one row
        self.deleted: dict[str, str] = {}
        self.stale: list[str] = []
        self.extremes: list[Extreme] = []

    def finished(self, function: str, name: str) -> str:
        """SQL for an aggregate of the column `name`, over the summary."""
        value, changes = quote(name), self.rows.changes
        if function == "count":
            count = f"CASE WHEN {value} IS NULL THEN 0 ELSE {WEIGHT} END"
            sql = f"sum({count})::BIGINT" if self.is_weighted else f"count({value})"
            self.lone[f"count of {name}"] = count
            return f"coalesce({self._part(f'count of {name}', sql, 'sum')}, 0)"
        if function == "avg":
            return f"CAST({self.finished('sum', name)} AS DOUBLE) / nullif({self.finished('count', name)}, 0)"
        if function == "sum":
            return self._sum(name) if changes else self._sum_appended(name)
        self.lone[f"{function} of {name}"] = value
        extreme = Extreme(function, name)
        if changes and not self.extremes_stay and extreme not in self.extremes:
            self.extremes.append(extreme)
            self.deleted[extreme.deleted] = f"{function}({value}) FILTER ({WEIGHT} < 0)"
        return self._part(extreme.part, f"{function}({value}) FILTER ({WEIGHT} > 0)", function)

    def _sum_appended(self, name: str) -> str:
        term = quote(name)
        if self.is_weighted:
            term = f"CAST({term} AS {self.rows.type_of(verbatim(f'sum({term})'))}) * {WEIGHT}"
        self.lone[f"sum of {name}"] = term
        return self._part(f"sum of {name}", f"sum({term})", "sum")

    def _sum(self, name: str) -> str:
        kind = self.rows.type_of(verbatim(f"sum({quote(name)})"))
        value = f"CAST({quote(name)} AS {kind})"
        total = self._part(f"sum of {name}", f"sum({value} * {WEIGHT})", "sum")
        if kind == "DOUBLE":  # 1e20 + 1 - 1e20 is 0, and NaN cannot be subtracted at all
            left = self._part(f"magnitude of {name}", f"sum(abs({value}) * {WEIGHT})", "sum")
            passed = self._part(f"turnover of {name}", f"sum(abs({value} * {WEIGHT}))", "sum")
            self.deleted["__deletes"] = f"bool_or({WEIGHT} < 0)"
            is_exact = f"isfinite(sum({passed})) AND sum({passed}) / {DRIFT_MAX} <= sum({left})"
            self.stale.append(f"bool_or(__deletes) AND NOT ({is_exact})")
        return f"CASE WHEN {self.finished('count', name)} > 0 THEN {total} END"

    def _part(self, name: str, sql: str, merge: str) -> str:
        self.parts[name] = sql, merge
        return quote(name)

    def result(self, *, emits_partials: bool = False) -> Relation:
        """With `emits_partials`, a step for several DISTINCT aggregates keeps no summary of the others."""
        side, keys = Side(self.rows.columns, tuple(self.keys)), self.keys
        batch = scan(side_name(0), side.columns)
        whole = self._grouped([*self._batch_parts, f"1 AS {WEIGHT}"], netted(batch, side.columns))
        columns = self.rows.binder.kept(whole, [side])
        deleted = [f"{sql} AS {name}" for name, sql in self.deleted.items()]
        sources = [summary(columns), self._grouped([*self._batch_parts, *deleted], batch)]
        merged = {name: f"{merge}({quote(name)})" for name, (_, merge) in self.parts.items()}
        stale = [*[extreme.is_lost for extreme in self.extremes], *self.stale]
        has_extremes = any(merge != "sum" for _, merge in self.parts.values())
        distinct = self.distinct
        if distinct and emits_partials:
            partials = self._grouped([*self._batch_parts, f"1::BIGINT AS {WEIGHT}"], batch)
            distinct = replace(distinct, partials=f"SELECT {typed(columns, HASH, WEIGHT)} FROM {partials}")
        revision = Revision(
            "aggregate",
            ", ".join(sorted(self.parts.keys() - {ROWS})) or "distinct rows",
            (side,),
            "every row" if stale else f"every distinct {', '.join(keys)}" * bool(keys),
            columns,
            self._fold(columns, sources, merged, stale),
            replacing(whole, columns) if stale else "",
            first="" if self.rows.changes or not keys else self._select_first(batch, columns),
            reserve=self._select_reserve() if self.extremes else "",
            reserve_parts=len(self.extremes),
            mend=self._mend(columns, sources, merged) if self.extremes else "",
            drops_rows=self.extremes_stay and has_extremes and not stale,
            distinct=distinct,
            answers_empty=not keys,
            is_unique=True,
            keeps_first=self.parts.keys() <= {ROWS},
        )
        return revised(revision, [self.rows], columns)

    @property
    def _batch_parts(self) -> list[str]:
        return [f"{sql} AS {quote(name)}" for name, (sql, _) in sorted(self.parts.items())]

    def _grouped(self, items: Sequence[str], source: str) -> str:
        by = listed(self.keys, HASH)
        if not self.keys:
            return f"(SELECT {', '.join([f'0::UBIGINT AS {HASH}', *items])} FROM {source})"
        return f"(SELECT {', '.join([by, *items])} FROM {source} GROUP BY {by})"

    def _fold(self, columns: Columns, sources: Sequence[str], merged: Mapping[str, str], stale: Sequence[str]) -> str:
        """The statement for the changes to the summary, whose parts are `merged` from the `sources`."""
        is_stale = f"coalesce({' OR '.join(dict.fromkeys(stale)) or 'false'}, false) AS __is_stale"
        items = [f"{sql} AS {quote(name)}" for name, sql in merged.items()]
        new = self._grouped([*items, is_stale, f"1 AS {WEIGHT}"], together(*sources))
        exists = f"{ROWS} > 0" if self.keys and self.rows.changes else "true"
        if not stale:
            return replacing(f"(SELECT * FROM {new} WHERE {exists})", columns)
        marks = f"SELECT {HASH} FROM __new WHERE __is_stale AND {exists}"
        changes = replacing(f"(SELECT * FROM __new WHERE {exists})", columns)
        return f"SELECT * FROM (WITH __new AS MATERIALIZED {new} {changes} UNION ALL BY NAME {marks})"

    def _select_first(self, batch: str, columns: Columns) -> str:
        parts = [f"{sql} AS {quote(name)}" for name, sql in self.lone.items()]
        rows = f"(SELECT {listed(self.keys, *parts, HASH)}, 1::BIGINT AS {WEIGHT} FROM {batch})"
        return f"SELECT {typed(columns, HASH, WEIGHT)} FROM {rows}"

    def _select_reserve(self) -> str:
        """The statement for a reserve that has a part for each extreme."""
        parts = []
        for part, (function, name) in enumerate(self.extremes):
            columns = {kept: self.rows.columns[kept] for kept in [*self.keys, name]}
            order = f"ORDER BY {quote(name)} {'ASC' if function == 'min' else 'DESC'}"
            parts.append(select_leading(columns, self.keys, order, part=part, where=f"{quote(name)} IS NOT NULL"))
        return f"SELECT * FROM {together(*parts)}"

    def _mend(self, columns: Columns, sources: Sequence[str], merged: Mapping[str, str]) -> str:
        """As `_fold`, but each extreme comes from the reserve, unless its part is used up."""
        mended = dict(merged)
        values = []
        stale = []
        for part, extreme in enumerate(self.extremes):
            values.append(f"CASE WHEN {PART} = {part} THEN {quote(extreme.name)} END AS {extreme.reserved}")
            reserved = f"{extreme.function}({extreme.reserved})"
            mended[extreme.part] = f"coalesce({reserved}, {merged[extreme.part]})"
            stale.append(f"{reserved} IS NULL AND {extreme.is_lost}")
        names = [*self.keys, *[extreme.name for extreme in self.extremes]]
        reserve = scan(RESERVE, {name: self.rows.columns[name] for name in names}, PART)
        standing = f"(SELECT {listed(self.keys, HASH, *values)} FROM {reserve} WHERE {WEIGHT} > 0)"
        return self._fold(columns, [*sources, standing], mended, [*stale, *self.stale])
