"""`make_case` turns a seed into a query, its input in batches, the troubles between these, and DuckDB's results."""

import math
import re
import tempfile
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from random import Random

import duckdb

from kit.queries import append, open_duckdb
from kit.random_sql.parameters import ViewsWithParameters, find_parameters
from kit.random_sql.records import APPENDING, COLUMNS, DELAY_S, STATIC, UPDATING, Records
from kit.random_sql.views import DistinctTotals, View, Views

STATIC_ROWS = 6
LARGE_EVERY = 20  # the last of so many seeds has thousands of rows
REPEATS_EVERY = 10  # the fifth of so many seeds has `DistinctTotals` of rows that repeat


class UnfitCase(Exception):
    """DuckDB's result is too large to compute quickly, or is empty and so would show little."""


@dataclass(frozen=True)
class Layout:
    tasks: int
    workers: int
    is_on_disk: bool


@dataclass(frozen=True)
class Step:
    """The `records` arrive, by table. After `pause_s`, the `trouble` happens, or else the result is compared."""

    records: dict
    expected: Counter
    pause_s: float
    trouble: str  # "kill", "deploy", "savepoint" or ""
    layout: Layout  # for a job that is submitted in this step


@dataclass(frozen=True)
class Case:
    seed: int
    view: View
    steps: list
    uses_with: bool  # in place of CREATE VIEW
    has_low_limits: bool  # so that a few rows take the paths that are meant for many
    batch_rows: int
    buckets: int

    @property
    def query(self):
        *views, last = [view for view in self.view.lineage() if view.sql]
        if views and self.uses_with:
            return "WITH " + ",\n".join(f"{view.name} AS ({view.sql})" for view in views) + f"\n{last.sql}"
        return "".join(f"CREATE VIEW {view.name} AS {view.sql};\n" for view in views) + last.sql

    def script(self, folder):
        settings = f"SET buckets = {self.buckets}; SET topology.checkpoint.interval.secs = 0.5;"
        return "\n".join([settings, *[self._declare(table, folder) for table in tables_of(self.view)], self.query])

    def _declare(self, table, folder):
        columns = _declare_columns(self.view)
        options = f"connector = 'file', path = '{folder}/{table}.jsonl'"
        if table in STATIC:
            return f"CREATE TABLE {table} ({columns}) WITH ({options});"
        options += f", follow = true, idle_s = 1000000, batch_s = 0.2, batch_rows = {self.batch_rows}"
        if table in UPDATING:
            return (
                f"CREATE TABLE {table} ({columns}, PRIMARY KEY (id)) WITH ({options}, delete_if = {{'op': 'delete'}});"
            )
        watermark = f"WATERMARK FOR ts AS ts - INTERVAL {DELAY_S} SECOND"
        return f"""CREATE TABLE all_{table} ({columns}, {watermark}) WITH ({options});
            CREATE VIEW {table} AS FROM all_{table} WHERE id >= 0;"""


def tables_of(view):
    return [source.name for source in view.lineage() if not source.sql]


def _used_columns(view):
    """Each further column would make every statement slower."""
    words = {word for source in view.lineage() for word in re.findall(r"\w+", source.sql)}
    return [name for name in COLUMNS if name in words or name in ("id", "ts")]


def _declare_columns(view):
    return ", ".join(f"{name} {COLUMNS[name].sql_type}" for name in _used_columns(view))


def make_case(seed, parameter_names=()):
    """With `parameter_names`, the query has at least one of these parameters."""
    is_large = seed % LARGE_EVERY == LARGE_EVERY - 1
    has_repeats = seed % REPEATS_EVERY == 4
    dice = Random(seed)
    while True:
        if parameter_names:
            view = ViewsWithParameters(dice, parameter_names).draw()
            if not any(find_parameters(source.sql) for source in view.lineage()):
                continue
        else:
            view = DistinctTotals(dice).draw() if has_repeats else Views(dice).draw()
        with suppress(UnfitCase, duckdb.Error):
            return Case(
                seed=seed,
                view=view,
                steps=_make_steps(dice, view, is_large=is_large, has_repeats=has_repeats),
                uses_with=dice.random() < 0.5,
                has_low_limits=not is_large and dice.random() < 0.75,
                batch_rows=dice.choice([200_000, 200_000, 200_000, 2500 if is_large else 15]),
                buckets=dice.choice([1, 2, 2, 8]),
            )


def _make_steps(dice, view, *, is_large, has_repeats):
    maker = Records(dice, is_large=is_large, has_repeats=has_repeats)
    used = {*_used_columns(view), "op"}
    steps = []
    for number in range(dice.randint(4, 6) if is_large else dice.randint(2, 5)):
        if number == 0:
            size = dice.choice([5000, 7000] if is_large else [3, 12, 40, 40])
            sizes = {table: STATIC_ROWS if table in STATIC else size for table in tables_of(view)}
        else:
            size = dice.choice([1, 20, 60, 60, 200, 2500] if is_large else [1, 3, 12, 40])
            sizes = {table: size for table in tables_of(view) if table not in STATIC and dice.random() < 0.85}
        records = {
            table: [{name: record[name] for name in record if name in used} for record in maker.make_batch(table, size)]
            for table, size in sizes.items()
        }
        trouble = dice.choice(["kill", "kill", "deploy", "savepoint"]) if dice.random() < 0.25 else ""
        step = Step(
            records=records,
            expected=_run_in_duckdb(view, maker.current),
            pause_s=dice.choice([0, 0.25, 0.45, 0.7, 1]) if trouble else 1,
            trouble=trouble,
            layout=Layout(tasks=dice.choice([1, 1, 3]), workers=dice.choice([1, 1, 2]), is_on_disk=dice.random() < 0.3),
        )
        steps.append(step)
    if not steps[-1].expected and dice.random() < 0.9:
        raise UnfitCase
    return steps


def _run_in_duckdb(view, rows_by_table):
    """Raises UnfitCase, or duckdb.Error if the query makes no sense."""
    rows_max = 2000 + 5 * sum(len(rows_by_table[table]) for table in (*APPENDING, *UPDATING))
    with open_duckdb().cursor() as database, tempfile.TemporaryDirectory() as folder:
        for table in tables_of(view):
            database.execute(f"CREATE TEMP TABLE {table} ({_declare_columns(view)})")
            if rows := rows_by_table[table].values():
                append(path := Path(folder, table), rows)
                database.execute(f"COPY {table} FROM '{path}' (FORMAT json)")
        for source in view.lineage():
            if source.sql:
                create = f"CREATE TEMP TABLE {source.name} AS FROM ({source.reference_sql}) LIMIT {rows_max}"
                if database.execute(create, find_parameters(create)).fetchall() == [(rows_max,)]:
                    raise UnfitCase
        return Counter(map(normalize, database.execute(f"FROM {view.name}").fetchall()))


def normalize(value):
    """Return a hashable form in which equal values are equal. So are 0.0 and -0.0: either may stand for a group."""
    if isinstance(value, dict):
        return normalize(list(value.items()))
    if isinstance(value, list | tuple):
        return tuple(map(normalize, value))
    if isinstance(value, int | float | Decimal) and not isinstance(value, bool) and math.isfinite(value):
        return float(f"{float(value):.11g}")
    return repr(value)
