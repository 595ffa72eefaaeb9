"""Reads the first rows of a source, and guesses its columns. Nothing is committed, acknowledged or created there."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

from rainband import TopologyBuilder, TopologyContext
from rainband.connectors.registry import connector_named
from rainband.core.clock import SystemClock
from rainband.errors import RainbandError, UsageError, describe_error
from rainband.sources import Block, IterableSpout
from rainband.sql.connectors import gives_changes, is_debezium, read_empty_table, reads_log, spout_of
from rainband.sql.database import Function, connect
from rainband.sql.option_hints import in_sql
from rainband.sql.plan import END, SECOND, Table
from rainband.sql.planning.inference.column_types import Guesser, columns_of_arrow
from rainband.sql.running.scan.decoding import TableDecoder
from rainband.sql.running.scan.spout import AHEAD_MAX_S, TableSpout, with_watermarks
from rainband.sql.running.static_tables import database_spout
from rainband.sql.running.tables import Arrow, combined
from rainband.topology.plan import Plan
from rainband.topology.secrets import Secrets
from rainband.ui.editor.records import SAMPLE_ROWS, RowSetAside

READ_S = 8.0
POLL_S = 0.01
PASTE = "Paste a few rows for the preview"
DRIVER_ERROR = re.compile(r"^\w+: \([\w.]+\) ")  # SQLAlchemy's class and the driver's, before the reason

Pasted = Sequence[Mapping[str, Any] | Sequence[Any]]


class NeedsRows(UsageError):
    """A source cannot be read for a preview."""


class NeedsPastedRows(NeedsRows):
    """No preview can read this kind of source, whatever its options are."""

    subcode = "needs_pasted_rows"


@dataclass(frozen=True)
class Sample:
    rows: Arrow
    bad: tuple[RowSetAside, ...]
    is_cut: bool = False  # the source may have more rows


@cache
def _plan() -> Plan:
    builder = TopologyBuilder("preview")
    builder.set_spout("preview", IterableSpout([], outputs=["row"]))
    return builder.create_topology().plan


def task_context(secrets: Secrets) -> TopologyContext:
    """For a source or a static table, outside a topology."""
    return TopologyContext(_plan(), _plan().tasks["preview"].start, secrets=secrets)


def read_sample(table: Table, functions: Sequence[Function], secrets: Secrets, rows_max: int = SAMPLE_ROWS) -> Sample:
    """Of a table that a script has opened. Raises NeedsRows or UsageError."""
    spout = _bounded(table, functions, rows_max)
    decoder = TableDecoder(table, spout.table.spout.outputs, functions)
    if decoder.changes:
        context = task_context(secrets)
        decoder.changes.use_registry(spout.table.spout.source_context(context).decoder.format, context)
    parts, bad = [_timed(decoder.no_rows, table)], []
    for blocks in _partitions(spout, secrets, rows_max):
        rows, errors = decoder.decode(blocks)
        parts.append(_timed(rows, table))
        for block, at, error in errors:
            record = block.raw(at) if block.raw else block.records[at]
            shown = record.decode(errors="replace") if isinstance(record, bytes) else record
            bad.append(RowSetAside(shown, f"{block.origin(at)}: {in_sql(str(error), error)}"))
    return Sample(combined(parts), tuple(bad), sum(map(len, parts)) + len(bad) >= rows_max)


def pasted_sample(table: Table, pasted: Pasted, functions: Sequence[Function]) -> Sample:
    """A row has its values by column, or in the order of the columns."""
    names, pasted = list(table.as_in_source().stored), pasted[:SAMPLE_ROWS]
    rows: list[Any] = []
    for row in pasted:
        if isinstance(row, Mapping):
            lower = {name.lower(): value for name, value in row.items()}
            row = [row.get(name, lower.get(name.lower())) for name in names]
        elif table.hidden:
            row = [*row, *[None] * (len(names) - len(row))]
        problem = ValueError(f"it has {len(row)} values, but {table.name} has {len(names)} columns")
        rows.append((*row, *[1] * table.replaces) if len(row) == len(names) else problem)
    good, errors = TableDecoder(table, names, functions).of_rows(rows, "either")
    return Sample(_timed(good, table), tuple([RowSetAside(pasted[at], str(errors[at])) for at in sorted(errors)]))


def _timed(rows: Arrow, table: Table) -> Arrow:
    latest = round((SystemClock().wall() + AHEAD_MAX_S) * SECOND)
    return with_watermarks(rows, table, -END, latest)[0] if table.times else rows


def _is_sql(table: Table) -> bool:
    """Whether it is in an SQL database."""
    return connector_named(table.connector).is_database or table.connector == "sql" or reads_log(table)


def _bounded(table: Table, functions: Sequence[Function], rows_max: int = SAMPLE_ROWS) -> TableSpout:
    if table.connector == "file" and table.options.get("path") == "-":
        raise NeedsPastedRows("a preview cannot read standard input", PASTE)
    if table.connector == "redis" and "cache_s" in table.options:
        raise NeedsPastedRows("a preview cannot list the hashes in Redis", PASTE)
    if table.is_looked_up and not _is_sql(table):
        raise NeedsPastedRows(f"a preview cannot list the rows that {table.connector} is asked for", PASTE)
    spout = TableSpout(replace(table, spout=table.spout or database_spout(table)), functions)
    try:
        return spout.bounded(rows_max)
    except UsageError:
        problem = f"a preview cannot read from {table.connector} without consuming its rows"
        raise NeedsPastedRows(problem, PASTE) from None


def _partitions(spout: TableSpout, secrets: Secrets, rows_max: int = SAMPLE_ROWS) -> Iterator[list[Block]]:
    """The blocks of each partition that has any."""
    clock = SystemClock()
    until = clock.now() + READ_S
    task = task_context(secrets)

    def wait() -> None:
        if clock.now() > until:
            raise TimeoutError(task.metrics.outage or f"it has not responded for {READ_S:g} s")
        threading.Event().wait(POLL_S)

    try:
        with closing(spout.make_source()) as source:
            source.start(replace(spout.source_context(task), is_alone=True))
            while (names := source.partitions()) is None:
                wait()
            left = rows_max
            for name in names:
                blocks = []
                with closing(source.inner.open(name, None)) as reader:
                    while not reader.ended:
                        if records := reader.read(SAMPLE_ROWS):
                            blocks.append(source.block_of(records))
                        elif not reader.ended:
                            wait()
                yield from [blocks] if blocks else []
                if (left := left - sum(map(len, blocks))) <= 0:
                    break
    except Exception as error:
        raise _unreadable(spout.table, error) from error


def _unreadable(table: Table, error: Exception) -> NeedsRows:
    problem = error.message if isinstance(error, RainbandError) else describe_error(error).partition("\n")[0]
    problem = DRIVER_ERROR.sub("", problem)
    fix = error.fix if isinstance(error, RainbandError) else ""
    return NeedsRows(
        f"{table.name} cannot be read: {problem}", fix or "Check its options, or paste rows for the preview"
    )


def columns_of_rows(table: Table, rows: Sequence[Any], is_text: bool = False) -> dict[str, str]:
    """Raises UsageError."""
    named = [row for row in rows if isinstance(row, Mapping)]
    guesser, names = Guesser(is_text), dict.fromkeys([name for row in named for name in row])
    if not names:
        raise NeedsRows(
            f"{table.name} has no rows with named fields to infer its columns from", "List them, or paste rows"
        )
    return {name: guesser.type_of([row.get(name) for row in named]) for name in names}


def columns_of_source(table: Table, secrets: Secrets) -> tuple[dict[str, str], list[str]]:
    """Its columns and its key, for a connector whose columns SQL does not guess itself. Raises UsageError."""
    if connector_named(table.connector).reads_schema:
        return _columns_of_schema(table, secrets), []
    if _is_sql(table):
        columns, key = _columns_of_database(table, secrets)
    else:
        columns, key = _columns_of_records(table, secrets), ["_id"] if table.connector == "mongodb" else []
    if gives_changes(table) and not key:  # or a deletion would look like any row
        columns[table.options.get("op_field", "op")] = "VARCHAR"
    return columns, key


def _columns_of_schema(table: Table, secrets: Secrets) -> dict[str, str]:
    try:
        no_rows = read_empty_table(table, task_context(secrets))
    except UsageError as error:
        raise NeedsRows(error.message, "Check its options, or list its columns") from error
    with closing(connect(())) as connection:
        return columns_of_arrow(no_rows, connection)


def _columns_of_records(table: Table, secrets: Secrets) -> dict[str, str]:
    blank = replace(table, columns={"value": "JSON"})
    spout = _bounded(replace(blank, spout=spout_of(blank)), ())
    records = [record for blocks in _partitions(spout, secrets) for block in blocks for record in block.records]
    if table.connector == "mongodb":
        return columns_of_rows(table, [change.raw()["values"] for change in records])
    if table.connector == "redis":
        records = [dict(zip(map(bytes.decode, record[::2]), record[1::2], strict=True)) for record in records]
        if "format" not in table.options:
            rows = [{name: value.decode(errors="replace") for name, value in record.items()} for record in records]
            return columns_of_rows(table, rows, is_text=True)
        records = [record.get(table.options.get("field", "data")) for record in records]
    rows = []
    for record in records:
        with suppress(ValueError, TypeError, AttributeError):
            row = json.loads(record)
            rows.append(row.get("payload", row).get("after") if is_debezium(table) else row)
    return columns_of_rows(table, rows)


def _columns_of_database(table: Table, secrets: Secrets) -> tuple[dict[str, str], list[str]]:
    from rainband.ui.editor.previews.databases import described  # SQLAlchemy is slow to import

    options = table.options
    if bool(options.get("url")) == bool(options.get("secret")):
        raise UsageError(f"{table.name} needs either a url or a secret", "Enter one of them")
    try:
        found = described(table, options.get("url") or secrets.find(options["secret"]))
    except Exception as error:
        raise _unreadable(table, error) from error
    guessed = columns_of_rows(table, found.rows) if found.rows or not found.types else {}
    return {name: kind or guessed.get(name, "VARCHAR") for name, kind in found.types.items()}, found.key
