"""Simple aggregates over RANGE frames that end with the current row. Other frames are planned by `waiting`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from uuid import UUID

from sqlglot import exp

from rainband.sql.plan import HASH, IS_TOTAL, MICROS, Frames, Revision, Side, operand_name, side_name
from rainband.sql.planning.aggregation.bounded_over import hold_in_order, plan_tail
from rainband.sql.planning.aggregation.ranking import order_of
from rainband.sql.planning.aggregation.updating_groups import simple
from rainband.sql.planning.relations import Relation, revised
from rainband.sql.syntax import Node, columns_in, label, listed, text
from rainband.sql.types import COARSE_TIMES, DECIMAL_TYPE, python_type
from rainband.sql.weights import scan
from rainband.windows.features import Feature, list_operands

NUMBERS = (int, float, Decimal)
KEYS = (int, Decimal, str, bool, bytes, UUID)  # Python compares them as DuckDB does
SUMMED_DIGITS = 28  # so that no sum can overflow


def find_span(call: Node, rows: Relation) -> int | None:
    """Return the microseconds of the frame of a call that looks back, or None unless `over_ranges` can compute it."""
    spec, order, own = call.args.get("spec"), order_of(call), simple(call.this, rows)
    if not spec or not own or len(order) > 1 or "COLLATE" in text(call) or spec.args.get("exclude"):
        return None
    start = spec.args["start"]
    if spec.text("kind").upper() != "RANGE" or isinstance(start, str) or columns_in(start) or spec.args.get("end_side"):
        return None
    if own.is_distinct and own.function != "count":
        return None
    kind = rows.type_of(own.value)
    digits = DECIMAL_TYPE.fullmatch(kind)
    if own.function in ("sum", "avg") and ("HUGEINT" in kind or (digits and int(digits[1]) > SUMMED_DIGITS)):
        return None
    has_plain_keys = all(_is_plain(rows.type_of(key), KEYS) for key in call.args.get("partition_by") or ())
    if not (has_plain_keys and _is_plain(kind, (*NUMBERS, *KEYS)) and rows.type_of(order[0].this) in COARSE_TIMES):
        return None
    span = rows.binder.duration(start)
    return span if span is not None and span >= 0 else None


def _is_plain(kind: str, allowed: Sequence[type]) -> bool:
    return python_type(kind) in allowed and not kind.startswith(("ENUM", "JSON"))


def over_ranges(rows: Relation, keys: Sequence[str], calls: Mapping[str, Node]) -> Relation:
    """Return the rows with the columns of these `calls`, which look back in the same order. Some have a span.

    The steps have the names and the columns that `over_earlier_rows` would give them, so they take over its state.
    """
    time = order_of(next(iter(calls.values())))[0].this.name
    rows = hold_in_order(rows, keys, time, f"in order of {time}")
    features, values = {}, {}
    for name, call in calls.items():
        own, span = simple(call.this, rows), find_span(call, rows)
        if own is None or span is None:
            continue
        counts_rows = (
            own.function == "count" and not own.is_distinct and isinstance(own.value, exp.Boolean | exp.Literal)
        )
        operand = "" if counts_rows else label(own.value)
        values[operand] = text(own.value)
        features[name] = Feature("distinct" if own.is_distinct else own.function.replace("avg", "mean"), operand, span)
    operands = [f"{values[one]} AS {operand_name(place)}" for place, one in enumerate(list_operands(features.values()))]
    prepared = [HASH, f"{rows.micros(time)} AS {MICROS}", *operands]
    prepare = f"SELECT {listed(rows.columns, *prepared)} FROM {scan(side_name(0), rows.columns)}"
    columns = {**rows.columns, **{name: rows.type_of(call) for name, call in calls.items()}}
    if others := {name: call for name, call in calls.items() if name not in features}:
        # A sweep must respect the frames of all calls, because a key's totals may yet be made from its tail.
        whole, own_tail = plan_tail(rows, keys, calls), plan_tail(rows, keys, others, prepared)
        revision = replace(whole, fold=own_tail.fold, output=own_tail.output)
    else:
        revision = Revision(
            kind="tail",
            meaning=", ".join(sorted(calls)),
            sides=(Side(rows.columns, tuple(keys)),),
            grows="",
            summary={**rows.columns, IS_TOTAL: "BOOLEAN"},
        )
    revision = replace(revision, frames=Frames(features, columns, max(0, rows.times[time].lag), prepare))
    return replace(revised(revision, [rows], columns, deletes=False), times=rows.times)
