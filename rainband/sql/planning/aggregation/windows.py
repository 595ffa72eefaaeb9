"""TUMBLE, HOP and SESSION, which add the columns window_start and window_end."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile
from math import gcd

import duckdb
from sqlglot import exp

from rainband.sql.database import micros
from rainband.sql.plan import GROUP, LAST, NO_TIME, SECOND, TIME, WATERMARK, Holding, Revising, Side
from rainband.sql.planning.aggregation.updating_groups import recomputed
from rainband.sql.planning.binder import Binder
from rainband.sql.planning.relations import Relation, Schedule, released, staged
from rainband.sql.planning.time_attributes import NO_WATERMARK, Time, after_waiting, floored
from rainband.sql.syntax import (
    NeedsWatermark,
    Node,
    QueryRefused,
    at,
    column,
    function_name,
    label,
    listed,
    literal,
    quote,
    text,
    unwrapped,
    verbatim,
)
from rainband.sql.types import TIMESTAMPTZ, is_number

START, STOP = BOUNDS = ("window_start", "window_end")
FORMS = {"tumble": ("size",), "hop": ("step", "size"), "session": ("gap",)}
UNITS = {  # to which these types, functions and parts of a format show a time
    **dict.fromkeys(("text", "double", "epoch", "epoch_us", "epoch_ns"), 1),
    **dict.fromkeys(("int", "bigint", "%S"), SECOND),
    **dict.fromkeys(("date", "%d"), 86_400 * SECOND),
    **dict.fromkeys(("epoch_ms", "timestamp(3)", "timestamp_ms"), 1000),
    "%M": 60 * SECOND,
    "%H": 3600 * SECOND,
}
HOUR = 3600 * SECOND
CLOCK_CHANGE_MAX = 2 * HOUR
ADD_WATERMARK = "Add WATERMARK FOR time AS time - INTERVAL 5 SECOND to its table, or pass lateness_s to builder.sql"


@dataclass(frozen=True)
class Window:
    """The windows of `time`, aligned to 1970 plus `offset`. A session's gap is its `step` and `size`.

    With a `zone`, all of this is measured on the clocks there, so a day may have 23 or 25 hours.
    """

    kind: str
    time: Node
    time_type: str
    step: int
    size: int
    offset: int
    zone: str = ""

    def __str__(self) -> str:
        lengths = [self.step, self.size][: len(FORMS[self.kind])] + ([self.offset] if self.offset else [])
        arguments = [label(self.time), *map(seconds, lengths), *filter(None, [self.zone])]
        return f"{self.kind.upper()}({', '.join(arguments)})"

    @property
    def micros(self) -> str:
        sql = micros(text(self.time), self.time_type)
        return f"epoch_us(timezone({literal(self.zone)}, make_timestamptz({sql})))" if self.zone else sql

    @property
    def first_end(self) -> str:
        """SQL for the end of a row's first window."""
        moment = f"({self.micros} - {self.offset})" if self.offset else self.micros
        return f"({floored(moment, self.step)} + {self.step + self.offset})"

    @property
    def ends(self) -> str:
        """SQL that repeats a row for the end of each of its windows."""
        ahead = f" + unnest(range(0, {self.size}, {self.step}))" if self.size > self.step else ""
        return self.first_end + ahead

    def bounds(self, end: str, start: str = "") -> dict[str, str]:
        """SQL for the two columns, from microseconds."""
        bounds = {START: start or f"{end} - {self.size}", STOP: end}
        if self.zone:
            return {name: f"timezone({literal(self.zone)}, make_timestamp({sql}))" for name, sql in bounds.items()}
        make = "make_timestamptz" if self.time_type == TIMESTAMPTZ or is_number(self.time_type) else "make_timestamp"
        return {name: f"{make}({sql})" for name, sql in bounds.items()}

    def time_in(self, rows: Relation) -> Time:
        """What is known about `time`. Raises QueryRefused if the windows would never close."""
        time = rows.time_of(self.time)
        if time is not None and not time.is_optional and (time.follows_clock or rows.ends):
            return time
        if rows.ends:
            return NO_WATERMARK
        known = [name for name, time in rows.times.items() if not time.is_optional]
        problem = f"{label(self.time)} has no watermark, so a window over this unbounded stream would never close"
        fix = f"Use {' or '.join(known)}" if known else ""
        if not known and any(isinstance(branch.feed, Revising) for branch in rows.branches):
            # By default, DuckDB's buckets count from the year 2000, so weeks would begin on another day.
            buckets = "time_bucket(size, time, TIMESTAMP '1970-01-01')"
            fix = f"A join keeps the watermark only with a time bound or ASOF. Or GROUP BY {buckets}"
        if rows.now.is_in(self.time):
            fix = "Add the column arrived AS now() to the table, with WATERMARK FOR arrived AS arrived"
        if isinstance(local := unwrapped(self.time), exp.AtTimeZone) and rows.time_of(local.this):
            form = f"TUMBLE(table, {label(local.this)}, INTERVAL 1 DAY, {text(local.args['zone'])})"
            fix = f"For windows of local time, name the zone last: {form}"
        if not fix:
            raise NeedsWatermark(at(self.time, problem), ADD_WATERMARK)
        raise QueryRefused(at(self.time, problem), fix)

    def times(self, rows: Relation) -> dict[str, Time]:
        """The times of `rows` once they have tumbling or hopping windows."""
        time, own = self.time_in(rows), gcd(self.step, self.offset)
        if self.zone:
            end = Time(time.lag - 1, grain=SECOND, window=str(self), local=(self.zone, own))
            longest = self.size + CLOCK_CHANGE_MAX
            start = replace(end, lag=end.lag + longest, slack=2 * CLOCK_CHANGE_MAX)
            return {**after_waiting(rows.times, time, longest), START: start, STOP: end}
        grain = time.grain if own % time.grain == 0 else 1
        end = Time(time.lag - grain, grain=own, window=str(self))
        return {**after_waiting(rows.times, time, self.size - grain), START: end.plus(-self.size), STOP: end}


def seconds(duration: int) -> str:
    return f"{duration / SECOND:.15g} s"


def lengths_of(call: Node, binder: Binder) -> tuple[int, int, int, str]:
    """The step, the size, the offset and the zone in a call of TUMBLE, HOP or SESSION. Raises QueryRefused."""
    kind, arguments = function_name(call), call.expressions[2:]
    has_more = kind != "session" and len(arguments) > len(FORMS[kind])
    if has_more and arguments[-1].find(exp.Column):
        problem = f"the time zone and the offset of {kind.upper()} must be constants, but {label(arguments[-1])} is not"
        fix = "Write a zone such as 'Asia/Tokyo'. For a zone in each row, GROUP BY date_trunc('day', t AT TIME ZONE tz)"
        raise QueryRefused(at(arguments[-1], problem), fix)
    is_local = has_more and arguments[-1].is_string and binder.duration(arguments[-1]) is None
    zone = _zone(arguments.pop(), binder) if is_local else ""
    has_offset = kind != "session" and len(arguments) == len(FORMS[kind]) + 1
    offset = binder.duration(arguments.pop()) if has_offset else 0
    if len(arguments) != len(FORMS[kind]) or offset is None:
        form = f"{kind.upper()}(table, time, {', '.join(FORMS[kind])})"
        raise QueryRefused(at(call, f"{kind.upper()} has {len(call.expressions)} arguments"), f"Write {form}")
    lengths = []
    for name, argument in zip(FORMS[kind], arguments, strict=True):
        length = binder.duration(argument)
        if length is None or length <= 0:
            fix = "For example: INTERVAL 10 MINUTE; months and years differ in length"
            raise QueryRefused(at(argument, f"the {name} of a window must be a fixed interval above 0"), fix)
        lengths.append(length)
    step, size = lengths[0], lengths[-1]
    if size % step:
        problem = f"the size of this HOP, {seconds(size)}, is not a multiple of its step, {seconds(step)}"
        raise QueryRefused(at(call.expressions[3], problem), _for_uneven_hop(step, size, offset % step, zone))
    if zone and (step % HOUR or offset % HOUR):
        fix = "Omit the time zone: such windows begin at the same moments in every zone"
        if (HOUR // 4) % step:  # zones differ by multiples of a quarter of an hour
            fix = "Omit the time zone, and subtract its distance from UTC from the offset. That ignores summer time"
        raise QueryRefused(at(call.expressions[-1], "windows in a time zone must be made of whole hours"), fix)
    return step, size, offset % step, zone


def _for_uneven_hop(step: int, size: int, offset: int, zone: str) -> str:
    """How to get the same windows from a HOP with a finer step."""
    start = f"{START} AT TIME ZONE {literal(zone)}" if zone else START
    finer = f"use the step INTERVAL '{seconds(gcd(step, size))}' and WHERE epoch_us({start}) % {step} = {offset}"
    return f"{'The step comes before the size. ' * (size < step)}For these windows, {finer}"


def _zone(name: Node, binder: Binder) -> str:
    try:
        binder.value(f"timezone({text(name)}, now())")
    except duckdb.Error:
        fix = "Use a name such as 'Europe/Berlin' or 'America/New_York'"
        raise QueryRefused(at(name, f"there is no time zone {text(name)}"), fix) from None
    return name.name


def with_windows(rows: Relation, window: Window) -> Relation:
    """Each row once for each of its tumbling or hopping windows. That needs no state.

    The windows of rows that change never close. Their bounds are ordinary columns, so a correction revises them.
    """
    times = {} if rows.changes else window.times(rows)
    others = [name for name in rows.columns if name.lower() not in BOUNDS]
    bounds = {name: verbatim(sql) for name, sql in window.bounds("__end").items()}
    return replace(rows.keep(others, {"__end": verbatim(window.ends)}).keep(others, bounds), times=times)


def in_a_window(rows: Relation, bound: str) -> Relation:
    """For changing rows that are grouped by this bound. One without a time fails, as it does where windows close."""
    return rows.where([verbatim(f"CASE WHEN {quote(bound)} IS NULL THEN error({literal(NO_TIME)}) ELSE true END")])


def with_sessions(rows: Relation, window: Window, keys: Mapping[str, Node], needed: set[str]) -> Relation:
    """The `needed` columns of each row, with the bounds of its session among the rows with the same `keys`."""
    time, gap = None if rows.changes else window.time_in(rows), window.size
    rows = rows.keep(needed - set(BOUNDS), {**keys, "__at": verbatim(window.micros)})
    names = [name for name in rows.columns if name != "__at"]
    rows = rows.keep(rows.columns, {GROUP: group_text(list(keys))})
    group = listed(keys) or GROUP  # equal keys may differ as text
    in_order = f"OVER (PARTITION BY {group} ORDER BY __at)"
    whole = f"OVER (PARTITION BY {group}, __start)"
    bounds = [f"{sql} AS {name}" for name, sql in window.bounds(f"max(__at) {whole} + {gap}", "__start").items()]

    def with_starts(source: str) -> str:
        return f"""(
            SELECT *, max(__begins) {in_order} AS __start FROM (
                SELECT *, CASE WHEN __at - lag(__at) {in_order} < {gap} THEN NULL ELSE __at END AS __begins
                FROM {source}))"""

    if time is None:
        return recomputed(in_a_window(rows, "__at"), list(keys), listed(names, *bounds), "", str(window), with_starts)
    source = with_starts(released(rows.columns, where="true"))
    release = f"SELECT {listed(names, *bounds)}, max({LAST}) {whole} - 1 AS {TIME} FROM {source}"
    holding = Holding("all", str(window), (Side(rows.columns, tuple(keys)),), release)
    due = time.due(f"__at + {gap - 1}")
    if not time.follows_clock:
        return staged(holding, [rows.scheduled(Schedule(due), rows.columns)], [rows], {})
    # Whether a row is late depends on the sessions that exist. So the stage decides, and gets the watermark for that.
    inputs = rows.scheduled(Schedule(due, deadline=NO_WATERMARK.due("__at")), [*rows.columns, WATERMARK])
    times = {STOP: Time(time.lag - 1, window=str(window))}
    return staged(replace(holding, kind="session", period=gap), [inputs], [rows], times)


def group_text(keys: Sequence[str]) -> Node:
    return verbatim(f"CAST(json_array({listed(keys)}) AS VARCHAR)")


def ends_of_local(keys: Sequence[Node], times: Mapping[str, Time]) -> list[Node]:
    """For keys that start a window of local time, its end. Such windows differ in length, so only that is exact."""
    starts = [time for key in keys if isinstance(key, exp.Column) and (time := times.get(key.name)) and time.local]
    end = times.get(STOP)
    return [column(STOP)] if end and any(start.window == end.window for start in starts) else []


def bounds_behind(key: Node, times: Mapping[str, Time], unit: int = 1) -> list[Node]:
    """The bounds of windows that a key such as `epoch(window_end)` tells apart, if it shows times to this `unit`."""
    key = unwrapped(key)
    if isinstance(key, exp.Column):
        time = times.get(key.name)
        return [key] if time and time.window and time.grain % unit == 0 else []
    if isinstance(key, exp.AtTimeZone) and isinstance(key.this, exp.Column):
        time = times.get(key.this.name)
        zone, grain = time.local if time and time.local else ("", 1)
        return [key.this] if zone and zone == key.args["zone"].name and grain % unit == 0 else []
    if isinstance(key, exp.Struct):
        return [bound for pair in key.expressions for bound in bounds_behind(pair.expression, times, unit)]
    if isinstance(key, exp.Cast):
        inner, shown = key.this, UNITS.get(text(key.to).lower())
    elif function_name(key) == "strftime":
        parts = list(takewhile(lambda part: part in key.expressions[1].name, ("%Y", "%m", "%d", "%H", "%M", "%S")))
        inner, shown = key.expressions[0], UNITS.get("".join(parts[-1:]))
    else:
        inner, shown = next(iter(key.expressions), key), UNITS.get(function_name(key))
    return bounds_behind(inner, times, max(unit, shown)) if shown else []
