"""Steps that compare rows with each other: OVER, ORDER BY and LIMIT. Here they are planned within a window or at the
end of the input, and otherwise by `waiting` or `ranking`.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from sqlglot import exp

from rainband.sql.plan import DUE, TIME, Holding, Side
from rainband.sql.planning.aggregation.arguments import Arguments
from rainband.sql.planning.aggregation.bounded_over import looks_back, over_earlier_rows
from rainband.sql.planning.aggregation.range_frames import find_span, over_ranges
from rainband.sql.planning.aggregation.ranking import (
    BY_POSITION,
    RANKS,
    find_row_number,
    highest,
    order_of,
    over_all_rows,
    picks_one_row,
)
from rainband.sql.planning.binder import aggregates_in, windows_in
from rainband.sql.planning.clauses import Clauses
from rainband.sql.planning.relations import Relation, Schedule, compacting, released, staged
from rainband.sql.planning.time_attributes import after_waiting
from rainband.sql.syntax import Node, QueryRefused, at, column, columns_in, function_name, label, listed, quote, text

TOP_N = "For the top n of each window, write QUALIFY row_number() OVER (PARTITION BY window_end ORDER BY ...) <= n"
COLLECTING = ("list", "array_agg", "string_agg", "group_concat", "listagg", "json_group_array", "json_group_object")
BY_ORDER = (
    *COLLECTING,
    *("first", "last", "any_value", "arbitrary", "first_value", "last_value", "nth_value", "fill", *BY_POSITION),
)


def with_window_functions(rows: Relation, clauses: Clauses) -> Relation:
    """Turn every call with OVER into a column. Calls with the same PARTITION BY share a stage."""
    while calls := list(dict.fromkeys(windows_in(*clauses.results))):
        same = [call for call in calls if set(_partition(call)) == set(_partition(calls[0]))]
        # These go first, because after a result that changes there is no watermark to wait for.
        if waiting := [call for call in calls if not _is_bounded(call, rows) and looks_back(call, rows)]:
            first = set(_partition(waiting[0])), order_of(waiting[0])
            same = [call for call in waiting if (set(_partition(call)), order_of(call)) == first]
        rows = _over(rows, same, clauses, is_last=len(calls) == 1, waits=bool(waiting))
    return rows


def _is_bounded(call: exp.Window, rows: Relation) -> bool:
    """Whether there is a moment at which a partition is complete."""
    times = map(rows.time_of, _partition(call))
    return rows.ends or any(time and time.window and not time.is_optional for time in times)


def _partition(call: exp.Window) -> list[Node]:
    return call.args.get("partition_by") or []


def _top(call: exp.Window, conditions: list[Node]) -> int | None:
    """The highest rank that QUALIFY can accept. It is part of the state of a window, so no other forms count."""
    for condition in conditions if function_name(call.this) in RANKS else ():
        if isinstance(condition, exp.EQ | exp.LT | exp.LTE) and condition.left == call and condition.right.is_int:
            return int(condition.right.to_py())
    return None


def _over(rows: Relation, calls: list[exp.Window], clauses: Clauses, is_last: bool, waits: bool) -> Relation:
    is_top = is_last and function_name(calls[0].this) in RANKS
    top, most = (_top(calls[0], clauses.qualify), highest(calls[0], clauses.qualify)) if is_top else (None, None)
    arguments = Arguments(rows.columns)
    keys = sorted({arguments.add(key) for key in _partition(calls[0])})
    computed: dict[Node, str] = {call: arguments.name(label(call)) for call in calls}
    nodes = {name: arguments.lift(call) for call, name in computed.items()}
    lifted = {name: text(node) for name, node in nodes.items()}
    clauses.substitute(computed)
    rows = rows.keep(columns_in(*clauses.results), arguments.values)
    window = rows.window_among(keys)
    if window is None and not rows.ends:
        if waits and any(find_span(node, rows) is not None for node in nodes.values()):
            return over_ranges(rows, keys, nodes)
        if waits:
            return over_earlier_rows(rows, keys, nodes)
        rows.now.check_not_compared()
        return over_all_rows(rows, keys, nodes, most)
    meaning, qualify, compact = rows.until(window), "", ""
    if top is not None:
        qualify = f"QUALIFY {lifted[computed[calls[0]]]} <= {top}"
        compact = f"SELECT * FROM {compacting(rows.columns)} {qualify}"
        meaning += f", top {top} by {label(calls[0])}"
    items = listed(rows.columns, *[f"{sql} AS {quote(name)}" for name, sql in lifted.items()])
    release = f"SELECT {items}, {DUE} - 1 AS {TIME} FROM {released(rows.columns)} {qualify}"
    order = (TIME, *keys, *lifted) if keys else ()
    holding = Holding("over", meaning, (Side(rows.columns, tuple(keys), compact=compact),), release, order=order)
    is_single = picks_one_row(calls[0], top)
    holding = replace(holding, is_unique=is_single, keeps_first=is_single, row_number=find_row_number(nodes))
    times = after_waiting(rows.times, rows.times[window]) if window else {}
    return staged(holding, [rows.scheduled(Schedule(rows.due(window)), rows.columns)], [rows], times)


def check_unordered(query: Node, rows: Relation) -> None:
    """Raises QueryRefused if the query sorts or limits an endless stream."""
    for clause, words in (("order", "ORDER BY"), ("limit", "LIMIT"), ("offset", "OFFSET")):
        if query.args.get(clause) and not rows.ends:
            problem = f"{words} needs all rows, but this stream is unbounded"
            fix = f"Leave it out, or for the top n write ORDER BY ... LIMIT n, with a plain number as n. {TOP_N}"
            raise QueryRefused(at(query.args[clause], problem), fix)


def only_sorts(query: Node) -> bool:
    """Whether it has an ORDER BY that has no effect on which rows it gives."""
    order, distinct = query.args.get("order"), query.args.get("distinct")
    if not order or query.args.get("limit") or query.args.get("offset"):
        return False
    if isinstance(distinct, exp.Distinct) and distinct.args.get("on"):
        return False
    return bool(query.args.get("group") or aggregates_in(*query.expressions) or not aggregates_in(order))


def drop_sorting(query: Node) -> None:
    """Take out the ORDER BY of an endless query that `only_sorts`. Raises QueryRefused if another one relies on it."""
    for outer in _readers_of(query):
        is_limited = outer.args.get("limit")
        if (is_limited or isinstance(outer.parent, exp.Array)) and not outer.args.get("order"):
            what = "a LIMIT" if is_limited else "an ARRAY"
            problem = f"{what} would depend on this ORDER BY, but an unbounded stream cannot be sorted"
            raise QueryRefused(at(query.args["order"], problem), "Write both in the same SELECT")
        values = [part for part in outer.iter_expressions() if part.arg_key not in ("from_", "joins")]
        if reader := next(filter(_reads_order, _calls_in(values)), None):
            problem = f"{label(reader)} would depend on this ORDER BY, but an unbounded stream cannot be sorted"
            fix = "Put the ORDER BY where it is used: list(x ORDER BY y), OVER (ORDER BY y) or DISTINCT ON ... ORDER BY"
            raise QueryRefused(at(query.args["order"], problem), fix)
    query.set("order", None)


def _readers_of(query: Node) -> Iterator[Node]:
    """The SELECTs that get its rows in their order."""
    while (outer := query.parent_select) and query.find_ancestor(exp.From, exp.Join, exp.Select) is not outer:
        yield outer
        if outer.args.get("group") or outer.args.get("order"):
            return
        query = outer


def _calls_in(values: list[Node]) -> list[Node]:
    others = [part for value in values for part in value.walk() if isinstance(part, exp.Window | exp.Distinct)]
    return [*aggregates_in(*values), *others]


def _reads_order(call: Node) -> bool:
    if isinstance(call, exp.Distinct):
        return bool(call.args.get("on")) and not (call.parent and call.parent.args.get("order"))
    if call.find(exp.Order) or call.args.get("alias"):  # the latter names a window, which is checked itself
        return False
    function = call.this.find(exp.Anonymous) if isinstance(call, exp.Window | exp.Filter) else call
    return function is None or bool(call.args.get("spec")) or function_name(function) in BY_ORDER


def in_order(rows: Relation, order: list[Node], query: Node) -> Relation:
    """The rows sorted by `order`, within the LIMIT and OFFSET of `query`."""
    limit, offset = query.args.get("limit"), query.args.get("offset")
    counts = limit_counts(limit, offset)
    if order and not rows.ends and (counts or only_skips(limit, offset)):
        rows.now.check_not_compared()
        ordered = exp.Order(expressions=[one.copy() for one in order])
        call = exp.Window(this=exp.Anonymous(this="row_number"), order=ordered, over="OVER")
        ranked = over_all_rows(rows, [], {"__rank": call}, sum(counts) if counts else None)
        skipped = exp.convert(skipped_by(offset))
        return ranked.where([exp.GT(this=column("__rank"), expression=skipped)]).keep(rows.columns)
    check_unordered(query, rows)
    parts = [exp.Order(expressions=order) if order else None, limit, offset]
    clauses = " ".join([text(part) for part in parts if part is not None])
    if not clauses:
        return rows
    is_top = isinstance(limit, exp.Limit) and text(limit).split()[-1].isdigit() and offset is None
    side = Side(rows.columns, compact=f"SELECT * FROM {compacting(rows.columns)} {clauses}" if is_top else "")
    release = f"SELECT {listed(rows.columns)}, NULL::BIGINT AS {TIME} FROM {released(rows.columns)} {clauses}"
    holding = Holding("all", f"all input, {clauses}", (side,), release)
    return staged(holding, [rows.scheduled(Schedule(), rows.columns)], [rows], {})


def limit_counts(limit: Node | None, offset: Node | None) -> tuple[int, int] | None:
    """The numbers in LIMIT or FETCH and in OFFSET, if they are plain."""
    options = limit and limit.args.get("limit_options")
    if limit is None or (options and options.args.get("percent")):
        return None
    count = limit.expression or limit.args.get("count") or exp.convert(1)  # FETCH FIRST ROW ONLY
    skipped = offset.expression if offset else exp.convert(0)
    return (int(count.to_py()), int(skipped.to_py())) if count.is_int and skipped.is_int else None


def only_skips(limit: Node | None, offset: Node | None) -> bool:
    """Whether there is an OFFSET with a plain number, and no LIMIT."""
    return limit is None and offset is not None and bool(offset.expression.is_int)


def skipped_by(offset: Node | None) -> int:
    return int(offset.expression.to_py()) if offset else 0
