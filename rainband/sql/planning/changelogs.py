"""How a result that changes leaves a query: as upserts and deletions by key, or as a log."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from sqlglot import exp

from rainband.sql.plan import AS_PLACE, CHANGED, HASH, PLACE, SEQUENCE, TIME, WEIGHT, Revision, Side, side_name
from rainband.sql.planning.relations import Relation, revised
from rainband.sql.syntax import cast, column, listed, quote, text, verbatim
from rainband.sql.weights import exactly, replacing, scan, summary, together

INSERT, DELETE = "insert", "delete"


def as_log(rows: Relation, op_field: str, *, keeps_order: bool = False) -> Relation:
    """With a last column that says whether the row is inserted or deleted. An update is its deletion, then the row.

    With `keeps_order`, the deletions of a batch, and then its insertions, are in the order of their input rows.
    """
    if not rows.changes:
        return rows.keep(rows.columns, {op_field: exp.Literal.string(INSERT)})
    names, op = listed(rows.columns), f"if(__total > 0, '{INSERT}', '{DELETE}') AS {quote(op_field)}"
    by = exactly(rows.columns)

    def logged(sql: str) -> str:
        totals, order = f"CAST(sum({WEIGHT}) AS BIGINT) AS __total", "__total > 0"
        if keeps_order:
            sql = f"SELECT *, {AS_PLACE} FROM ({sql})"
            totals += f", max({PLACE}) AS __last"
            order += ", __last"
        net = f"SELECT {names}, {totals} FROM ({sql}) GROUP BY {by}"
        copies = f"SELECT *, unnest(range(abs(__total))) AS __copy FROM ({net})"
        return f"SELECT {names}, {op}, NULL::BIGINT AS {TIME} FROM ({copies}) ORDER BY {order}"

    branches = tuple([replace(branch, sql=logged(branch.sql)) for branch in rows.branches])
    return replace(rows, branches=branches, columns={**rows.columns, op_field: "VARCHAR"})


def by_key(rows: Relation, keys: Sequence[str], marks: Mapping[str, Any]) -> Relation:
    """For each key whose row changes, one row: its new one, or its old one with the values in `marks`.

    After a join, a key's new row can arrive before the deletion of its old one, and rows may share a key. So all live
    rows are kept, and the newest one of each key stands.
    """
    names, side = list(rows.columns), Side(rows.columns, tuple(keys))
    columns = {**rows.columns, "__copies": "BIGINT", "__arrived": "BIGINT", "__stands": "BOOLEAN"}
    batch = scan(side_name(0), rows.columns, SEQUENCE)
    added = (
        f"(SELECT {listed(names, HASH)}, {WEIGHT} AS __copies, {SEQUENCE} AS __arrived, true AS __is_new FROM {batch})"
    )
    # A row that is deleted and inserted again in one batch has not changed, and so is no newer.
    arrived = "max(__arrived) FILTER (__is_new IS NULL)"
    arrived = f"if(sum(__copies) FILTER (__is_new) > 0, max(__arrived), {arrived}) AS __arrived"
    live = f"""
        SELECT {listed(names, HASH, arrived)}, sum(__copies) AS __copies FROM {together(summary(columns), added)}
        GROUP BY {exactly(rows.columns, HASH)} HAVING sum(__copies) > 0"""
    key = f"PARTITION BY {listed(keys)}"
    new = f"(SELECT *, __arrived = max(__arrived) OVER ({key}) AS __stands, 1 AS {WEIGHT} FROM ({live}))"
    has_key = " AND ".join([f"{quote(name)} IS NOT NULL" for name in keys])  # or else its insertion was a dead letter
    output = f"""
        SELECT {listed(names)}, CAST(__total AS BIGINT) AS {WEIGHT} FROM (
            SELECT {listed(names)}, sum({WEIGHT}) AS __total FROM {scan(CHANGED, columns)} WHERE __stands
            GROUP BY {exactly(rows.columns)})
        WHERE __total > 0 OR (__total < 0 AND {has_key}) QUALIFY __total = max(__total) OVER ({key})"""
    revision = Revision(
        "keys", "what is written", (side,), "every row of the result", columns, replacing(new, columns), output=output,
        may_gain=tuple([name for name in names if name not in keys]),
    )  # fmt: skip
    written = revised(replace(revision, is_numbered=True), [rows], rows.columns)
    values = {}
    for name, mark in marks.items():
        other = text(column(name)) if name in rows.columns else "NULL"
        value = verbatim(f"CASE WHEN {WEIGHT} < 0 THEN {text(exp.convert(mark))} ELSE {other} END")
        values[name] = cast(value, rows.columns[name]) if name in rows.columns else value
    return written.keep(names, values)
