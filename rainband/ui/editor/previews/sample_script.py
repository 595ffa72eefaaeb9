"""A script of SQL that reads samples instead of its sources, and remembers them from one preview to the next."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from hashlib import sha256
from typing import TYPE_CHECKING, Any, TypeVar, cast

from rainband.sql.plan import Table
from rainband.sql.planning.joins.lookups import as_looked_up
from rainband.sql.planning.keyed_tables import as_source
from rainband.sql.planning.relations import Relation
from rainband.sql.planning.script import Script, in_own_words, located
from rainband.sql.planning.size_limit import SizeLimit
from rainband.sql.syntax import Node, unique
from rainband.ui.editor.forms.sql_writing import name_of
from rainband.ui.editor.previews.samples import (
    NeedsRows,
    Pasted,
    Sample,
    columns_of_rows,
    columns_of_source,
    pasted_sample,
    read_sample,
)
from rainband.ui.editor.previews.step_runs import StepPlanner
from rainband.ui.editor.records import SAMPLE_ROWS

if TYPE_CHECKING:
    from rainband.ui.editor.previews.previewer import Trial

T = TypeVar("T")
FURTHER_ROWS = 100_000  # among which a join looks for the partners of a sample
FURTHER_BYTES = 100 << 20


class Memory:
    """What the last preview has read or computed, by what it depends on."""

    def __init__(self) -> None:
        self.before: dict[str, Any] = {}
        self.now: dict[str, Any] = {}

    def turn(self, keeps: bool) -> None:
        self.before, self.now = self.now if keeps else {}, {}

    def recall(self, key: str, make: Callable[[], T]) -> T:
        """That a server cannot be read is remembered too, because it may take seconds to find out."""
        if key not in self.now:
            try:
                self.now[key] = self.before[key] if key in self.before else make()
            except NeedsRows as error:
                self.now[key] = error
        if isinstance(self.now[key], NeedsRows):
            raise self.now[key]
        return cast(T, self.now[key])


def key_of(*parts: object) -> str:
    return sha256(repr(parts).encode()).hexdigest()


class SampleScript(Script):
    """A script whose sources are their samples. These end, unless it `is_endless` like the flow after a deploy."""

    def __init__(self, trial: Trial, is_endless: bool = False) -> None:
        super().__init__((), (), trial.by_majority, parameters=trial.order.parameters)
        self.trial = trial
        self.is_endless = is_endless
        self.further: dict[Table, Callable[[], Sample]] = {}  # reads on, for each source whose sample is cut
        self.expansion.limit = SizeLimit(trial.flow.text)
        self.written = {step.name.lower() for step in trial.flow.steps.values() if step.is_sink}

    def execute(self, node: Node) -> None:
        self.expansion.weight = 0
        with in_own_words(self.trial.flow.text), located(node):
            self._statement(node)

    def rows_of(self, query: Node) -> Relation:
        self.expansion.weight = 0
        with in_own_words(self.trial.flow.text), located(query):
            return self._plan(self._expanded(query), as_totals=False)

    def _plan(self, query: Node, as_totals: bool, may_change: bool = False) -> Relation:
        self.binder.checked(query)
        return StepPlanner(self.binder, self.expansion.tables, self.statics, as_totals).plan_statement(query)

    def _guess(self, table: Table) -> None:
        def guessed() -> Table:
            blank = replace(table, columns={}, key=[])
            if pasted is None and table.connector in ("file", "generated"):
                Script._guess(self, blank)
                return blank
            if pasted is None:
                found, blank.key = columns_of_source(blank, self.trial.secrets)
            else:
                found = columns_of_rows(blank, pasted)
            for field, kind in found.items():
                blank.columns[name := unique(field, blank.columns)] = kind
                blank.renamed += ((name, field),) * (name != field)
            return blank

        pasted = self.trial.pasted.get(table.name.lower())
        known = self.trial.memory.recall(
            key_of(table.name, table.connector, table.options, pasted, self.by_majority), guessed
        )
        table.columns.update(known.columns)
        table.renamed, table.is_guessed = known.renamed, known.is_guessed
        self.trial.guessed[table.name.lower()] = tuple(map(name_of, known.key))

    def _opened(self, table: Table) -> Table:
        if table.sample is not None:
            return table
        if not table.columns:
            self._guess(table)
        pasted = self.trial.pasted.get(table.name.lower())
        key = key_of(table, pasted, self.trial.functions if table.computed else "")
        opened, sample = self.trial.memory.recall(key, lambda: self._sampled(replace(table), pasted))
        self.trial.samples[table.name.lower()] = sample
        self.trial.has_endless |= not opened.ends or "cache_s" in opened.options
        if self.is_endless:
            return opened
        options = {name: value for name, value in opened.options.items() if name != "cache_s"}
        table = replace(opened, options=options, ends=True, spout=None, sample=sample.rows)
        if sample.is_cut:
            rows_max = min(FURTHER_ROWS, FURTHER_BYTES * len(sample.rows) // max(1, sample.rows.nbytes))
            read = partial(read_sample, opened, self.functions, self.trial.secrets, max(rows_max, SAMPLE_ROWS))
            self.further[table] = partial(self.trial.memory.recall, key_of("further", key), read)
        return table

    def _sampled(self, table: Table, pasted: Pasted | None) -> tuple[Table, Sample]:
        if pasted is None:
            table = super()._opened(table)
            return table, read_sample(table, self.functions, self.trial.secrets)
        options = table.options
        table = as_looked_up(table) if "cache_s" in options else table
        # Without its spout, which may refuse to be made where the source does not exist.
        goes_on = table.connector not in ("file", "sql") or options.get("follow") or options.get("growing")
        table.ends = table.is_database or not goes_on
        table = as_source(table, table.ends, is_written=table.name.lower() in self.written)
        return table, pasted_sample(table, pasted, self.functions)
