"""GROUP BY: per window, over all of a finite input, as running totals, or else with `aggregates`.

Counts, sums and extremes are computed for each batch, and the stage keeps only these partial results. For every other
aggregate it keeps the arguments of each row.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from sqlglot import exp

from rainband.sql.plan import (
    DUE,
    GROUP,
    HASH,
    LAST,
    LATEST_OF_GROUP,
    SINCE,
    TIME,
    UNTIL,
    WATERMARK,
    Columns,
    Holding,
    Side,
)
from rainband.sql.planning.aggregation.arguments import Arguments
from rainband.sql.planning.aggregation.updating_groups import aggregated, recomputed
from rainband.sql.planning.aggregation.windows import BOUNDS, STOP, Window, bounds_behind, ends_of_local, group_text
from rainband.sql.planning.clauses import GROUPING_SETS, keys_in, substituted
from rainband.sql.planning.relations import Relation, Running, Schedule, compacting, released, staged
from rainband.sql.planning.time_attributes import Time, after_waiting
from rainband.sql.syntax import Node, column, function_name, label, listed, quote, text, verbatim
from rainband.sql.types import is_number, is_plain, is_time

MERGED_BY = {"count": "sum", "sum": "sum", "min": "min", "max": "max"}
PICKS_A_VALUE = ("min", "max", "first", "last", "any_value")


@dataclass(frozen=True)
class Partial:
    """An aggregate of one batch, and the aggregate that merges those of many."""

    sql: str
    kind: str
    merge: str

    def merged(self, name: str) -> str:
        return f"CAST({self.merge}({quote(name)}) AS {self.kind})"


class Grouping:
    """The aggregates `calls` by `groups`. `computed` has the column of the result for each key and call.

    With `panes`, the rows do not have these hopping windows yet. Each is then kept once, and not once per window.
    """

    def __init__(self, rows: Relation, groups: list[Node], calls: list[Node], panes: Window | None = None) -> None:
        self.panes = panes
        self.times = panes.times(rows) if panes else {}
        self.arguments = Arguments(rows.columns)
        groups = [*groups, *[key for group in groups for key in _in_every_set(group) if bounds_behind(key, rows.times)]]
        groups = [*groups, *[bound for group in groups for bound in bounds_behind(group, rows.times)]]
        groups = [*groups, *ends_of_local(groups, rows.times)]
        self.computed = {key: self.arguments.add(key) for key in keys_in(groups)}
        self.keys = sorted(set(self.computed.values()))
        self.sets = [text(substituted(group, self.computed)) for group in groups if isinstance(group, GROUPING_SETS)]
        self.plain_keys = sorted({self.computed[group] for group in groups if group in self.computed})
        self.calls: dict[str, Node] = {}
        for call in dict.fromkeys(calls):
            self.computed[call] = self.arguments.name(label(call))
            self.calls[self.computed[call]] = self.arguments.lift(call)
        values = self.arguments.values
        if panes:
            values = {name: value for name, value in values.items() if name not in BOUNDS}
            values["__pane"] = verbatim(panes.first_end)
        self.rows = rows.select(values)
        self.kept, self.deadline = self.rows.columns, ""
        # A row is late for its window even if the keys do not tell windows apart, so that all waits for the end.
        if rows.ends and not (panes or self.rows.window_among(self.plain_keys)) and rows.window_deadline():
            self.deadline = "__closes"
            self.rows = rows.select({**values, self.deadline: verbatim(rows.window_deadline())})
        self.partials: dict[str, Partial] = {}
        self.merged = {name: sql for name, call in self.calls.items() if (sql := self._split(call))}

    def result(self, as_totals: bool) -> Relation:
        """`as_totals`: running totals will do, where they are possible. Raises QueryRefused."""
        if self.panes:
            return self._by_panes(self.panes)
        rows, window = self.rows, self.rows.window_among(self.plain_keys)
        if window is None and not rows.ends:
            rows.now.check_not_compared()
            return self._running() if as_totals and self._can_run else self._changing()
        times = after_waiting(rows.times, rows.times[window]) if window else {}
        known = {name: time for name, time in times.items() if name in self.plain_keys}
        for name, call in self.calls.items():
            if function_name(call) in PICKS_A_VALUE and len(call.expressions) == 1:
                if time := replace(rows, times=times).time_of(call.expressions[0]):
                    known[name] = replace(time, window="")
        side = self._side()
        holding = Holding("group", rows.until(window), (side,), self._release(released(side.columns)))
        schedule = Schedule(rows.due(window), deadline=self.deadline)
        return self._staged(replace(holding, answers_empty=not self.plain_keys), schedule, known)

    def _split(self, call: Node) -> str | None:
        """SQL that computes an aggregate from partial ones, if there is any."""
        only = f" FILTER ({text(call.expression.this)})" if isinstance(call, exp.Filter) else ""
        function = call.this if only else call
        name, arguments = function_name(function), function.expressions or [exp.Star()]
        if len(arguments) > 1 or isinstance(arguments[0], exp.Distinct | exp.Order):
            return None

        def merged(aggregate: str) -> str:
            sql = f"{aggregate}({text(arguments[0])}){only}"
            known = {partial.sql: name for name, partial in self.partials.items()}
            name = known.get(sql) or self.arguments.name(f"partial {label(verbatim(sql))}")
            self.partials[name] = Partial(sql, self.rows.type_of(verbatim(sql)), MERGED_BY[aggregate])
            return self.partials[name].merged(name)

        if name in ("avg", "mean") and is_number(self.rows.type_of(arguments[0])):
            return f"CAST({merged('sum')} AS DOUBLE) / nullif({merged('count')}, 0)"
        if name == "count":
            return f"coalesce({merged(name)}, 0)"
        return merged(name) if name in MERGED_BY else None

    @property
    def _is_split(self) -> bool:
        return len(self.merged) == len(self.calls)

    @property
    def _kept_keys(self) -> Columns:
        return {name: kind for name, kind in self.rows.columns.items() if name in (*self.keys, "__pane", GROUP)}

    def _side(self) -> Side:
        # Without the window in the key, each batch of a query without other keys goes to one bucket.
        bounds = [name for name, kind in self.rows.columns.items() if is_time(kind) and self.rows.window_among([name])]
        keys = [name for name in self.plain_keys if name in self.rows.columns and name not in bounds]
        if not self._is_split:
            return Side(self.kept, tuple(keys))
        columns = {**self._kept_keys, **{name: partial.kind for name, partial in self.partials.items()}}
        merged = [f"{partial.merged(name)} AS {quote(name)}" for name, partial in self.partials.items()]
        by = listed(self._kept_keys, DUE, LAST)
        compact = f"SELECT {', '.join([by, *merged])} FROM {compacting(columns)} GROUP BY {by}"
        return Side(columns, tuple(keys), compact=compact)

    def _release(self, source: str, time: str = f"max({DUE}) - 1") -> str:
        calls = self.merged if self._is_split else {name: text(call) for name, call in self.calls.items()}
        items = listed(self.keys, *[f"{sql} AS {quote(name)}" for name, sql in calls.items()], f"{time} AS {TIME}")
        return f"SELECT {items} FROM {source} GROUP BY {listed(self.plain_keys, *self.sets) or '()'}"

    def _staged(self, holding: Holding, schedule: Schedule, times: Mapping[str, Time]) -> Relation:
        if self._is_split:
            partials = {name: partial.sql for name, partial in self.partials.items()}
            inputs = self.rows.scheduled(schedule, self._kept_keys, partials)
        else:
            inputs = self.rows.scheduled(schedule, self.kept)
        bounds = [name for name in self.keys if name in BOUNDS]
        return staged(replace(holding, order=(TIME, *bounds, *self.keys)), [inputs], [self.rows], times)

    def _by_panes(self, window: Window) -> Relation:
        end, step, side = self.times[STOP], window.step, self._side()
        first, last_end = end.due("__pane"), f"__pane + {window.size - step}"

        def skipped(clock: str) -> str:
            """How much later than a row's first window is the first one that is still open at that clock."""
            return f"greatest({clock} - {first} + {step}, 0) // {step} * {step}"

        bounds = ", ".join([f"{sql} AS {name}" for name, sql in window.bounds("__end").items()])
        begin = f"__pane + {skipped(f'greatest({SINCE}, {DUE} - 1)')}"
        ends = f"unnest(range({begin}, least({last_end}, {UNTIL} - {end.lag + 1}) + 1, {step})) AS __end"
        source = f"(SELECT *, {bounds} FROM (SELECT *, {ends} FROM {released(side.columns, where='true')}))"
        meaning = replace(self.rows, times=self.times).until(STOP)
        release = self._release(source, f"max({end.due('__end')}) - 1")
        hop_span = window.size - step if end.follows_clock else 0  # otherwise all windows are due at the end
        holding = Holding("group", meaning, (side,), release, period=step, hop_span=hop_span)
        times = {name: self.times[name] for name in BOUNDS if name in self.plain_keys and end.follows_clock}
        schedule = Schedule(f"{first} + {skipped(WATERMARK)}", end.due(last_end), first_deadline=first)
        return self._staged(holding, schedule, times)

    def _changing(self) -> Relation:
        if not self.sets and (totals := aggregated(self.rows, self.keys, self.calls)):
            return totals
        items = listed(self.keys, *[f"{text(call)} AS {quote(name)}" for name, call in self.calls.items()])
        by = listed(self.plain_keys, *[HASH] * bool(self.plain_keys), *self.sets) or "()"
        meaning = ", ".join([*sorted(self.calls), *self.sets])
        return recomputed(self.rows, self.plain_keys, items, f"GROUP BY {by}", meaning, is_unique=True)

    @property
    def _can_run(self) -> bool:
        are_plain = all(is_plain(self.rows.type_of(call)) for call in self.calls.values())
        return self._is_split and are_plain and not self.sets and not self.rows.changes

    def _running(self) -> Relation:
        """Totals that only replace each other by their key. They need no weights, and fit any sink with that key."""
        self.rows = self.rows.keep(self.rows.columns, {GROUP: group_text(self.keys)})
        side = self._side()
        # Several batches may be released together. The latest totals of a key are those with the highest DUE.
        latest = released(side.columns, where=LATEST_OF_GROUP)
        merges = {name: partial.merge for name, partial in self.partials.items()}
        holding = Holding("totals", "none", (side,), self._release(latest, "NULL::BIGINT"), merges=merges)
        keys = [name for key, name in self.computed.items() if name in self.keys and key.find(exp.Column)]
        running = Running(frozenset(keys), frozenset(self.calls))
        return replace(self._staged(holding, Schedule(), {}), running=running)


def distinct(rows: Relation, as_totals: bool) -> Relation:
    values = {name: column(name) for name in rows.columns}
    return Grouping(rows, list(values.values()), []).result(as_totals).select(values)


def _in_every_set(group: Node) -> list[Node]:
    if not isinstance(group, exp.GroupingSets) or group.find(exp.Rollup, exp.Cube):
        return []
    first, *others = [keys_in([one]) for one in group.expressions]
    return [key for key in first if all(key in other for other in others)]
