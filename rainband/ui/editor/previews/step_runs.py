"""Plans and runs one step over the rows of its inputs, with the planner and the bolts that a deploy uses.

Each step is planned alone, and its rows become a table for the next. So a bad row belongs to the step at which it
fails, and after a change only the steps below it run again.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from typing import Any

import pyarrow as pa
from sqlglot import exp

from rainband import TopologyBuilder, TopologyContext, Tuple, complete_topology
from rainband.connectors.value_forms import ValueForm
from rainband.sources import IterableSpout
from rainband.sql.database import Connection, connect, empty
from rainband.sql.infinite_times import INFINITE
from rainband.sql.plan import LARGEST_VALUE, SECOND, TIME, WATERMARK, Columns, Table
from rainband.sql.planning.planner import Planner
from rainband.sql.planning.relations import Relation
from rainband.sql.planning.script import Output, Script
from rainband.sql.planning.time_attributes import Time
from rainband.sql.running.execution.steps import Step, as_table
from rainband.sql.running.run import Results, Run, Stream
from rainband.sql.running.static_tables import Statics
from rainband.sql.running.streams import BATCH, MISSED_FIELDS, visible
from rainband.sql.running.tables import Arrow, combined
from rainband.sql.syntax import Node, listed
from rainband.sql.topology import Assembly
from rainband.topology.secrets import Secrets
from rainband.topology.streams import DEAD_LETTERS
from rainband.ui.editor.previews.samples import task_context
from rainband.ui.editor.records import RowSetAside


@dataclass(eq=False)
class StepTable(Table):
    """The rows of a step. `known_times` is what the planner knew about their columns."""

    known_times: Mapping[str, Time] = field(default_factory=dict)


@dataclass
class Result:
    """`is_unordered`: the order of its rows means nothing, as after GROUP BY. `note` is for the user."""

    table: StepTable
    bad: list[RowSetAside]
    late: list[RowSetAside]
    is_unordered: bool = False
    note: str = ""


class StepPlanner(Planner):
    def _in_steps(self, node: Node, columns: Columns) -> Relation:
        rows = super()._in_steps(node, columns)
        table = self.tables.get(node.name) if isinstance(node, exp.Table) else None
        return replace(rows, times=table.known_times) if isinstance(table, StepTable) else rows


def run(name: str, rows: Relation, script: Script) -> Result:
    """The rows of a query over tables that all have a `sample`. Raises what user code and DuckDB raise."""
    connection = script.binder.connection
    no_rows = as_table(connection.sql(empty({**rows.columns, WATERMARK: "BIGINT", TIME: "BIGINT"})))
    table = StepTable(name, dict(rows.columns), ends=True, known_times=rows.times)
    table.times = [column for column, time in rows.times.items() if time.follows_clock]
    result = Result(table, [], [])
    has_state = any(not isinstance(branch.feed, Table | None) for branch in rows.branches)
    parts = (_in_a_topology if has_state else _at_once)(rows, script, result)
    table.sample = combined([no_rows, *[part for part in parts if len(part)]])
    return result


def _at_once(rows: Relation, script: Script, result: Result) -> list[Arrow]:
    """Without state, a step is one statement for each input, which needs no cluster."""
    with closing(connect(script.functions)) as connection:
        return _computed(connection, rows, script, result)


def _computed(connection: Connection, rows: Relation, script: Script, result: Result) -> list[Arrow]:
    parts, statics = [], Statics(connection, script.functions, task_context(Secrets()))
    statics.load([static for static in script.statics if any(static.name in branch.sql for branch in rows.branches)])
    result.bad += [RowSetAside(row.values, f"in {row.table}: {row.reason}") for row in statics.bad]
    for branch in rows.branches:
        given = branch.feed.sample if isinstance(branch.feed, Table) else pa.table({TIME: pa.nulls(1, pa.int64())})
        step = Step(connection, [f"SELECT {listed(rows.columns, WATERMARK, TIME)} FROM ({branch.sql})"])
        found, bad = step.compute(given, as_table)
        parts += found
        result.bad += [RowSetAside(visible(given).slice(at, 1).to_pylist()[0], why) for at, why in bad.items()]
    return parts


def _in_a_topology(rows: Relation, script: Script, result: Result) -> list[Arrow]:
    assembly = SampleAssembly(TopologyBuilder("preview", LARGEST_VALUE), script, 1)
    assembly.query = "step"
    last = assembly._add_results("rows", Output(rows), ValueForm())
    topology = assembly.builder.create_topology()
    done = complete_topology(topology, check_values=False, burst=1000, raise_errors=True)
    for name, component in topology.plan.components.items():
        for _, _, values, _, reason in done.emitted(name, DEAD_LETTERS) if DEAD_LETTERS in component.streams else ():
            # A letter has the row of an input, or else what a step with state has kept of it.
            names = [table.shown for table in assembly.samples if len(table.shown) == len(values)]
            row = dict(zip(names[0], values, strict=True)) if len(names) == 1 else list(values)
            result.bad.append(RowSetAside(row, reason))
    (collector,) = done.instances(last)
    result.late += collector.late
    kinds = {feed.holding.kind for feed in collector.feeds.values() if feed.holding}
    result.is_unordered = bool(kinds & {"group", "session"})
    return list(collector.tables)


class SampleAssembly(Assembly):
    """Its spouts emit the samples, and its last bolt keeps the results."""

    @property
    def samples(self) -> list[Table]:
        return [feed for feed in self.streams if isinstance(feed, Table)]

    def _add_table(self, table: Table) -> str:
        name = self._describe("sample")
        self.builder.set_spout(name, IterableSpout([(table.sample, 0.0)], outputs=BATCH, event_time=BATCH[1]))
        return name

    def _add_run(self, wanted: str, bolt: Run, does: str, missing: Sequence[str] = ()) -> str:
        if isinstance(bolt, Results):
            bolt = Collector(bolt.feeds, bolt.statics, bolt.functions)
        return super()._add_run(wanted, bolt, does, missing)


class Collector(Run):
    def prepare(self, context: TopologyContext) -> None:
        super().prepare(context)
        self.tables: list[Arrow] = []
        self.late: list[RowSetAside] = []

    def take(self, tups: Sequence[Tuple]) -> None:
        for tup in tups:
            if tup.fields == MISSED_FIELDS:
                self.late += [RowSetAside(row, _why_late(tup["late_by_s"])) for row in tup["arrow_rows"].to_pylist()]
        super().take([tup for tup in tups if tup.fields != MISSED_FIELDS])

    def process(self, stream: Stream, table: Arrow, time: float) -> None:
        for result in self.computed(stream, table, as_table):
            self.tables.append(result.select([name for name in result.column_names if name != INFINITE]))


def _why_late(late_by_s: Any) -> str:
    fix = f" Let its source wait up to {late_by_s + 1 / SECOND:,.0f} s longer for late rows." * bool(late_by_s)
    return f"The watermark had passed it.{fix}"
