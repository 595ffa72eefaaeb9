"""Tables that change: what their options mean, and how their current rows are kept."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Literal

from sqlglot import exp

from rainband import UsageError
from rainband.sql.connectors import gives_changes, is_debezium
from rainband.sql.plan import (
    DUE,
    EXPIRES,
    LAST,
    PASSING,
    SECOND,
    SEQUENCE,
    SUMMARY,
    TIME,
    WATERMARK,
    WEIGHT,
    Columns,
    Holding,
    Revision,
    Side,
    Table,
    side_name,
)
from rainband.sql.planning.aggregation.windows import ADD_WATERMARK, seconds
from rainband.sql.planning.binder import Binder
from rainband.sql.planning.relations import Relation, Running, Schedule, compacting, released, revised, staged
from rainband.sql.planning.time_attributes import Time
from rainband.sql.syntax import NeedsWatermark, Node, all_of, column, columns_in, listed, quote, spelling, verbatim
from rainband.sql.types import SQL_TYPES
from rainband.sql.weights import exactly, negated, netted, scan, together


def as_source(table: Table, ends: bool, is_written: bool) -> Table:
    """The table as it is read. If it is also written, `delete_if` and `ttl_s` are its sink's. Raises UsageError."""
    options = {} if is_written else table.options
    marks, ttl_s = options.get("delete_if"), options.get("ttl_s")
    if marks is not None and not (
        isinstance(marks, dict) and marks and all(type(v) in SQL_TYPES or v is None for v in marks.values())
    ):
        raise UsageError(f"delete_if is {marks!r}", "Specify the values that mark a deletion: {'op': 'delete'}")
    if (marks or is_debezium(table)) and not table.key:
        raise UsageError(f"{table.name} has deletions, but no PRIMARY KEY", "Mark the columns that identify its rows")
    if ttl_s is not None:
        if type(ttl_s) not in (int, float) or ttl_s <= 0:
            raise UsageError(f"ttl_s is {ttl_s!r}", "Use a positive number of seconds, such as 86400")
        if not table.times:
            error = UsageError(f"{table.name} has ttl_s, but no watermark that could expire its rows", ADD_WATERMARK)
            error.subcode = NeedsWatermark.subcode  # `located` adds the place
            raise error
        table = replace(table, ttl=round(ttl_s * SECOND))
    if not table.key or (ends and not marks and not is_debezium(table)):
        return table
    table = replace(table, replaces=True, columns=dict(table.columns))
    deletions = [marks] if marks else []
    if gives_changes(table):
        op = table.options.get("op_field", "op")
        deletions.append({op: "delete"})
        table.truncation = {op: "truncate"}
    for name, value in [pair for mark in deletions for pair in mark.items()]:
        if spelling(name, table.computed):
            raise UsageError(f"delete_if names the computed column {name}", "Specify a field of the source")
        if not spelling(name, table.columns):
            table.columns[name] = SQL_TYPES.get(type(value), "VARCHAR")
            table.hidden += (name,)
    table.deletions = tuple(deletions)
    return table


def current_rows(binder: Binder, table: Table) -> Relation:
    """Those of a table that `changes`. If it ends, they come at its end, and so never change."""
    rows = Relation.of(binder, table, table.columns, table.ends).keep(table.shown)
    expires = {EXPIRES: verbatim(f"{rows.micros(table.times[0])} + {table.ttl}")} if table.ttl else {}
    if table.ends:
        return _at_the_end((_latest(rows, table) if table.replaces else rows).keep(table.shown, expires), table)
    return _latest(rows.keep(table.shown, expires), table).keep(table.shown)


def _newest(columns: Columns, keys: Sequence[str]) -> str:
    """The statement for the changes that a batch makes to the current rows."""
    batch = scan(side_name(0), columns, SEQUENCE)
    last = f"(SELECT max({SEQUENCE}) FROM {batch} GROUP BY {listed(keys)})"
    new = f"(SELECT * EXCLUDE ({SEQUENCE}) FROM {batch} WHERE {SEQUENCE} IN {last} AND {WEIGHT} > 0)"
    old = f"(SELECT * FROM {scan(SUMMARY, columns)} SEMI JOIN {batch} USING ({listed(keys)}))"
    return f"SELECT * FROM {netted(together(new, negated(old)), columns)}"


def _latest(rows: Relation, table: Table) -> Relation:
    keys, columns = table.key if table.replaces else [], rows.columns
    fold = _newest(columns, keys) if keys else ""
    meaning = f"the current rows of {table.state_name}" + (f", for {seconds(table.ttl)}" if table.ttl else "")
    grows = "" if table.ttl or table.ends else f"every distinct {', '.join(keys)}"
    side = Side(columns, tuple(keys or table.times))
    never_null = {*table.key, *table.required, *table.times, *table.options.get("metadata", ())}
    may_gain = tuple([name for name in table.stored if keys and name not in never_null])
    revision = Revision("latest", meaning, (side,), grows, columns, fold, is_numbered=bool(keys), may_gain=may_gain)
    return revised(replace(revision, is_unique=bool(keys)), [rows], columns)


def _at_the_end(rows: Relation, table: Table) -> Relation:
    """The rows that are left. Those with a time to live are measured against the last watermark."""
    names, by = list(rows.columns), exactly(rows.columns)
    rows = replace(rows.keep(names, {"__copies": verbatim(WEIGHT)}), changes=False)
    total = "CAST(sum(__copies) AS BIGINT) AS __copies"
    compact = f"SELECT {listed(names, DUE, LAST, total)} FROM {compacting(rows.columns)} GROUP BY {by}, {DUE}, {LAST}"
    left = f"SELECT {listed(names, total)} FROM {released(rows.columns)} GROUP BY {by}"
    if table.ttl:
        watermark = f"max({EXPIRES}) OVER () - {table.ttl + table.delay}"
        left = f"SELECT * FROM ({left}) QUALIFY ({EXPIRES} <= {watermark}) IS NOT TRUE"
    else:
        compact += " HAVING sum(__copies) <> 0"
    release = f"SELECT {listed(table.shown)}, NULL::BIGINT AS {TIME} FROM ({left}), unnest(range(__copies)) AS __copy"
    holding = Holding("all", "all changes", (Side(rows.columns, tuple(table.key), compact=compact),), release)
    return staged(holding, [rows.scheduled(Schedule(), rows.columns)], [rows], {})


def versions(binder: Binder, table: Table, whole_deletions: bool = False) -> Relation:
    """All rows of a table with a key, for an ASOF JOIN. A deletion is no older than the newest time so far.

    `running` of the result says which columns are the key, also after a view has renamed them.
    """
    rows = Relation.of(binder, table, table.columns, table.ends)
    if table.truncation or is_debezium(table):
        rows = _with_whole_deletions(rows.keep(table.shown), table, "versions")
    elif whole_deletions:  # a step of another name, so that it shifts no names of steps that have state already
        rows = _with_whole_deletions(rows.keep(table.shown), table, "whole")
    values = {name: column(name) for name in table.shown}
    for name in table.times:
        newest = f"CAST(make_timestamp({WATERMARK} + {table.delay}) AS {table.columns[name]})"
        values[name] = verbatim(f"CASE WHEN {WEIGHT} < 0 THEN greatest({quote(name)}, {newest}) ELSE {quote(name)} END")
    has_deletions = bool(table.deletions) or is_debezium(table)
    running = Running(frozenset(table.key), frozenset(table.shown) - set(table.key), has_deletions)
    return replace(rows.select(values), times=dict.fromkeys(table.times, Time()), running=running)


def versions_where(rows: Relation, conditions: Sequence[Node]) -> Relation:
    """Filter versions. A condition on the key drops whole keys. A row that fails any other becomes a deletion."""
    assert rows.running
    keys, changing = rows.running.keys, rows.running.changing
    on_key = [one for one in conditions if columns_in(one).isdisjoint(changing)]
    pairs = [(one.left, one.right) for one in on_key if isinstance(one, exp.EQ)]
    fixed = {a.name for pair in pairs for a, b in (pair, pair[::-1]) if isinstance(a, exp.Column) and not columns_in(b)}
    rows = replace(rows.where(on_key), running=replace(rows.running, keys=keys - fixed))
    if others := [one for one in conditions if one not in on_key]:
        weight = f"if({WEIGHT} < 0, -1, if({all_of(others)}, 1, -1)) AS {WEIGHT}"
        rows = rows.wrapped(f"SELECT * REPLACE ({weight}) FROM", values=others)
        # Later expressions may fail for the values that the filter is there to keep out.
        blank = [
            f"CASE WHEN {WEIGHT} > 0 THEN {name} END AS {name}"
            for name in map(quote, sorted(changing - set(rows.times)))
        ]
        rows = rows.wrapped(f"SELECT * REPLACE ({', '.join(blank)}) FROM") if blank else rows
    return rows


def _with_whole_deletions(rows: Relation, table: Table, kind: Literal["versions", "whole"]) -> Relation:
    """The same rows, through a step that knows the current ones."""
    passing = rows.keep(rows.columns, {kept: verbatim(name) for name, kept in PASSING.items()})
    side, meaning = Side(passing.columns, tuple(table.key)), f"the current rows of {table.state_name}"
    fold, grows = _newest(rows.columns, table.key), "" if table.ends else f"every distinct {', '.join(table.key)}"
    revision = Revision(kind, meaning, (side,), grows, rows.columns, fold, is_numbered=True)
    return revised(revision, [passing], rows.columns, deletes=False)
