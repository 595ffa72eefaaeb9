"""`Previewer`: runs the statements of a flow one by one on samples, and goes on after those that fail."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial

import msgspec
from sqlglot import exp

from rainband.connectors.registry import usable_connector
from rainband.core.hints import read_signature
from rainband.errors import RainbandError, UsageError, describe_error, did_you_mean
from rainband.errors.passwords import without_passwords
from rainband.sql.database import connect
from rainband.sql.parameters import MissingArgument
from rainband.sql.planning.relations import Relation
from rainband.sql.syntax import AppendOnlySink, Located, NeedsWatermark, Node, QueryRefused
from rainband.topology.secrets import Secrets
from rainband.ui.editor.flow import Flow, Statement, Step, upstream
from rainband.ui.editor.forms.connector_forms import OPTION, missing_option
from rainband.ui.editor.forms.sql_writing import MISSING
from rainband.ui.editor.lexing import NEWLINE, source_of
from rainband.ui.editor.previews.joins import Comparisons
from rainband.ui.editor.previews.mistakes import Inputs, Mistake, explain_failure, find_blank, find_silent_mistake
from rainband.ui.editor.previews.places import check_address, describe_output
from rainband.ui.editor.previews.preview_rows import shown
from rainband.ui.editor.previews.sample_script import Memory, SampleScript, key_of
from rainband.ui.editor.previews.samples import (
    NeedsRows,
    Pasted,
    Sample,
)
from rainband.ui.editor.previews.step_runs import Result, run
from rainband.ui.editor.records import PreviewOrder, StepError, StepPreview

IN_FORMS = {
    MissingArgument.subcode: "Click Deploy, and enter it there. Previews then use it too",
    NeedsWatermark.subcode: "Choose the event time in the form of its source, which gives it a WATERMARK",
    AppendOnlySink.subcode: (
        "Use a sink with a key, such as SQLite, which needs no server. Or write a log of the changes"
    ),
}

Progress = tuple[str, StepPreview | None]
"""A step, first without its preview when it begins. The name "" stands for a statement that is no step."""


class InForm(QueryRefused):
    """A mistake that is already in the terms of the step's form."""

    def __init__(self, mistake: Mistake) -> None:
        super().__init__(mistake.message, mistake.fix)
        self.field = mistake.field


class Unfinished(InForm):
    """A form lacks something, as that of a new step usually does."""


class Trial:
    """One pass over the statements of a flow. `results` has the rows of each step so far."""

    def __init__(
        self, flow: Flow, order: PreviewOrder, memory: Memory, secrets: Secrets, by_majority: frozenset[str]
    ) -> None:
        self.flow, self.order, self.memory, self.secrets, self.by_majority = flow, order, memory, secrets, by_majority
        self.pasted: Mapping[str, Pasted] = {name.lower(): rows for name, rows in order.samples.items()}
        self.functions = [source_of(statement.tokens) for statement in flow.functions.values()]
        self.samples: dict[str, Sample] = {}
        self.guessed: dict[str, tuple[str, ...]] = {}  # tables without a list of columns, with the key at their source
        self.has_endless = False
        self.script = SampleScript(self)
        self.keys: dict[Step, str] = {}
        self.results: dict[Step, list[Result]] = {}
        self.previews: dict[Step, StepPreview] = {}
        self.failed: dict[Statement, StepError] = {}

    def steps(self) -> Iterator[Progress]:
        """A step may come again, with more rows or with an error."""
        for statement in self.flow.statements:
            step = statement.step
            if step is None:
                callers = [one.name for one in self.flow.steps.values() if statement in self.flow.called_by(one.first)]
                yield "".join(callers[:1]), None  # an import may never return
                try:
                    self.script.execute(self._parsed(statement))
                except Exception as error:
                    self.failed[statement] = self._error(error, statement)
                    if not callers:  # which show the error themselves
                        yield "", StepPreview(error=self.failed[statement])
            elif not self._is_stuck(step):
                yield step.name, None
                self.previews[step] = self._preview(statement, step)
                yield step.name, self.previews[step]
        yield from self._as_deployed()
        if self.order.checks_tables:
            yield from self._check_tables()

    def _check_tables(self) -> Iterator[Progress]:
        """A database that only the workers can reach gives no warning."""
        for step, preview in self.previews.items():
            table = self.script.tables.get(step.name.lower())
            connector = usable_connector(step.connector) if step.is_sink else None
            if table and connector and connector.is_database and (written := preview.columns or [*table.columns]):
                from rainband.ui.editor.previews.sink_tables import find_conflict  # SQLAlchemy is slow to import

                yield step.name, None
                conflict = None
                with suppress(Exception):  # drivers raise their own errors
                    url = table.options.get("url") or self.secrets.find(table.options["secret"])
                    conflict = find_conflict(table, url, written)
                yield step.name, msgspec.structs.replace(preview, table_conflict=conflict)

    def _is_stuck(self, step: Step) -> bool:
        return step in self.previews and bool(self.previews[step].error or self.previews[step].waits_for)

    def _preview(self, statement: Statement, step: Step) -> StepPreview:
        for _, source in statement.reads:
            if self._is_stuck(source):
                return StepPreview(waits_for=self.previews[source].waits_for or source.name)
        for function in self.flow.called_by(statement):
            if function in self.failed:
                field = "module" if step.form[0] == "python" else ""
                return StepPreview(error=msgspec.structs.replace(self.failed[function], field=field))
        inputs = [self.keys[source] for _, source in statement.reads]
        self.keys[step] = key_of(
            self.keys.get(step), source_of(statement.tokens), inputs, self.functions, self.by_majority,
            self.pasted.get(step.name.lower()), step.is_sink, self.order.parameters,
        )  # fmt: skip
        try:
            self._check_form(statement, step)
            self._run(statement, step)
            key = key_of(self.keys[step], self.order.rows_max, self.order.as_text)
            found = self.memory.recall(key, lambda: shown(self.results.get(step, []), self.order))
        except Exception as error:
            needs_rows = isinstance(error, NeedsRows) or isinstance(error.__context__, NeedsRows)
            declared = self.script.tables.get(step.name.lower())
            found = StepPreview() if declared is None else shown([], self.order, declared.columns)
            marks = {"needs_rows": needs_rows, "is_unfinished": isinstance(error, Unfinished)}
            return msgspec.structs.replace(found, error=self._error(error, statement), **marks, **self._guess(step))
        if rejection := self._find_rejection(statement, step):
            return msgspec.structs.replace(found, error=rejection, **self._guess(step))
        about_sink = " ".join(filter(None, [self._about_key(step), describe_output(step, self.order.parameters)]))
        about_sample = (
            "" if about_sink else next((result.note for result in self.results.get(step, []) if result.note), "")
        )
        note = about_sink or about_sample
        return msgspec.structs.replace(found, note=note, note_is_about_sample=bool(about_sample), **self._guess(step))

    def _find_rejection(self, statement: Statement, step: Step) -> StepError | None:
        """The error of a step that sets every sample row aside. Deployed, it would only make dead letters."""
        results = self.results.get(step)
        if not results or not results[-1].bad:
            return None
        bad = results[-1].bad
        counts = [self.previews[source].count for _, source in statement.reads]
        if len(results[-1].table.sample):  # a total has its row even if it has rejected all others
            rejects_all = 0 < sum(counts) <= len(bad)
        else:
            rejects_all = not counts or 0 < counts[0] <= len(bad)
        if not rejects_all:
            return None
        fix = "Correct the step. If the sample is not typical, paste other rows at the source"
        if step.form[0] == "python":
            fix = self._advise_on_function(step, bad[0].reason) or fix
        offset = statement.start
        mistake = explain_failure(step, self._inputs_of(step), offset, bad[0].reason, fix)
        message = f"this step rejects every sample row: {mistake.message}"
        return StepError(message, *self.flow.place(offset), mistake.fix, "rejects_all_rows", mistake.field)

    def _advise_on_function(self, step: Step, reason: str) -> str:
        """Name the function of a Python step, and its parameter that an undefined name resembles."""
        function = next((one for one in self.script.functions if one.name == step.form[1]["_function"]), None)
        if function is None or not (undefined := re.search(r"name '(\w+)' is not defined", reason)):
            return ""
        hint = did_you_mean(undefined[1], read_signature(function.call).parameters)
        return hint or f"Define or import {undefined[1]} in the Python code of {function.name}"

    def _inputs_of(self, step: Step) -> Inputs:
        return {source.name.lower(): self.previews[source].paths for source in step.inputs if source in self.previews}

    def _guess(self, step: Step) -> dict[str, object]:
        return {"is_guessed": step.name.lower() in self.guessed, "key": self.guessed.get(step.name.lower(), ())}

    def _about_key(self, step: Step) -> str:
        table = self.script.tables.get(step.name.lower())
        keys = table.key if table and step.is_sink else []
        samples = [one.table.sample for one in self.results.get(step, []) if set(keys) <= set(one.table.columns)]
        with suppress(NotImplementedError):  # Arrow cannot group by a list
            if keys and (lost := sum([len(rows) - len(rows.group_by(keys).aggregate([])) for rows in samples])):
                return f"{lost:,} of these rows replace an earlier one with the same {', '.join(keys)}. Check the key."
        if step.connector != "kafka" and (empty := [key for key in keys for rows in samples if rows[key].null_count]):
            return (
                f"The key {empty[0]} is NULL in some of these rows. Most tables reject them, so they become dead "
                "letters. Filter them out, or compute a value for them with coalesce."
            )
        return ""

    def _check_form(self, statement: Statement, step: Step) -> None:
        if missing := next((token for token in statement.tokens if token.text == MISSING), None):
            blank = find_blank(step)
            raise Unfinished(blank._replace(message=Located.of(self.flow.place(missing.start), blank.message)))
        field = missing_option(step.connector, "sink" if step.is_sink else "source", step.options)
        if field and step.name.lower() not in self.pasted:
            problem = f"the option {field.name.removeprefix(OPTION)} is missing"
            raise Unfinished(Mistake(field.name, problem, f"Fill in {field.label} in the step's form"))
        try:
            check_address(step, self.order.parameters)
        except UsageError as error:
            address_field = "definition" if "definition" in step.form[1] else f"{OPTION}url"
            raise InForm(Mistake(address_field, error.message, error.fix)) from None
        if mistake := find_silent_mistake(step, self._inputs_of(step)):
            raise InForm(mistake)

    def _run(self, statement: Statement, step: Step) -> None:
        script, name = self.script, statement.name.value if statement.name else step.name
        if statement.kind != "insert" and statement.name and step.is_view:
            is_replaced = any(token.word == "replace" for token in statement.tokens[:3]) and name != step.name
            if name.lower() in script.tables and not is_replaced:
                raise UsageError(f"{name} already exists", "Choose another name")
            result = self.memory.recall(self.keys[step], lambda: self._view(statement))
            script.tables[name.lower()] = result.table
            self.results[step] = [result]
            return
        outputs = len(script.outputs)
        script.execute(self._parsed(statement))
        if script.outputs[outputs:]:
            written = self.memory.recall(
                self.keys[step], lambda: self._result(name, script.outputs[-1].rows, statement)
            )
            self.results.setdefault(step, []).append(written)
        elif statement is step.statements[-1] and not step.is_sink:
            query = exp.select("*").from_(exp.Table(this=exp.to_identifier(name, quoted=True)))
            rows = script.rows_of(query)
            result = self.memory.recall(self.keys[step], lambda: run(name, rows, script))
            sample = self.samples.get(name.lower())
            self.results[step] = [replace(result, bad=[*(sample.bad if sample else ()), *result.bad])]

    def _view(self, statement: Statement) -> Result:
        create = self._parsed(statement)
        if create.expression is None:
            raise UsageError("this view has no query", "Write AS SELECT ... after its name")
        rows, names = self.script.rows_of(create.expression), [name.name for name in create.this.expressions]
        rows = rows.renamed([*names, *list(rows.columns)[len(names) :]][: len(rows.columns)])
        return self._result(statement.name.value if statement.name else "", rows, statement)

    def _result(self, name: str, rows: Relation, statement: Statement) -> Result:
        query = self._parsed(statement)
        with closing(connect()) as connection:
            comparisons = Comparisons(query, self.script, connection)
            comparisons.check_types()
            with comparisons.with_partners(self.script.further) as complete:
                result = run(name, rows, self.script)
        # The first input is the sample whose partners are wanted, unless the others' rows count without one.
        has_first = not query.find(exp.With) and all(join.side in ("", "LEFT") for join in query.find_all(exp.Join))
        others = [step for _, step in statement.reads[has_first:] if step.name.lower() not in complete]
        cut = {table.name.lower() for table in self.script.further}
        names = sorted([step.name for step in upstream(others) if step.name.lower() in cut])
        has_subquery = any(select.find_ancestor(exp.Where, exp.Having) for select in query.find_all(exp.Select))
        if names and (has_subquery or query.find(exp.Join, exp.Except, exp.Intersect)):
            result.note = f"Matches may be missing here, because the preview has only a part of {' and '.join(names)}."
            result.note += " The deployed flow reads all rows."
        return result

    def _as_deployed(self) -> Iterator[Progress]:
        """Samples end, and so allow queries that an endless stream does not. Plan each end of the flow for that too."""
        for step in self.flow.steps.values() if self.has_endless or self.script.is_transactional else ():
            is_end = step.is_sink or all(map(self._is_stuck, step.readers))
            if is_end and step.inputs and not self._is_stuck(step):
                yield step.name, None
                try:
                    key = key_of("endless", self.keys[step], self.script.is_transactional)
                    self.memory.recall(key, partial(self._plan_endless, step))
                except Exception as error:
                    problem = self._error(error, step.statements[-1], upstream([step]))
                    blamed = self._step_at(problem.line, problem.column) or step
                    yield blamed.name, msgspec.structs.replace(self.previews[blamed], error=problem)

    def _plan_endless(self, end: Step) -> None:
        script, needed = SampleScript(self, is_endless=True), upstream([end])
        for statement in self.flow.statements:
            if statement.step is None and statement not in self.failed:
                script.execute(self._parsed(statement))
            elif statement.step in needed and statement.step.is_view and statement.name:
                create = self._parsed(statement)
                if statement.step is end:
                    script.rows_of(create.expression)
                else:  # the preview has checked it already
                    script.expansion.weight = 0
                    view = script.expansion.view(create.expression, create.this.expressions, script.views)
                    script.views[statement.name.value.lower()] = view
            elif statement.step in needed:
                script.execute(self._parsed(statement))
        if script.is_transactional and script.sources and script.outputs:
            script.check_consistency([self._parsed(one) for one in self.flow.statements if one.step in needed])

    def _parsed(self, statement: Statement) -> Node:
        """With its lines and columns in the whole text."""
        line, column = self.flow.place(statement.start)
        return self.script.parse("\n" * (line - 1) + " " * (column - 1) + source_of(statement.tokens))[0]

    def _step_at(self, line: int, column: int) -> Step | None:
        before = [one for one in self.flow.statements if self.flow.place(one.start) <= (line, column)]
        return before[-1].step if before else None

    def _error(self, error: Exception, statement: Statement, others: set[Step] | None = None) -> StepError:
        """It lies in the statement, or in one of the `others`."""
        message, fix = (error.message, error.fix) if isinstance(error, RainbandError) else (describe_error(error), "")
        reason = error.subcode if isinstance(error, RainbandError) else ""
        fix = IN_FORMS.get(reason, fix)
        place = self.flow.place(statement.start)
        if isinstance(error, QueryRefused) and error.located:
            said, message = error.located.place, without_passwords(error.located.problem)
            is_own = place <= said <= self.flow.place(statement.end)
            place = said if is_own or (said != (1, 1) and self._step_at(*said) in (others or ())) else place
        called = [
            one for one in self.script.functions if re.match(rf'Macro "?{re.escape(one.name)}"?\(\) does not', message)
        ]
        field = error.field if isinstance(error, InForm) else ""
        for function in called[-1:]:
            field = "arguments"
            message = f"the arguments do not match the function {function.name}{read_signature(function.call)}"
            fix = "Choose one column for each of its parameters, or change the function"
        is_append_only = isinstance(error, AppendOnlySink)
        sink = usable_connector(statement.step.connector) if statement.step and is_append_only else None
        if sink and sink.takes_deletions:
            field = "key"
            fix = "Choose its key in the form. For a total that has only one row, any column will do"
        step = self._step_at(*place)
        if step and not field and reason not in IN_FORMS:
            field, message, fix = explain_failure(step, self._inputs_of(step), self.flow.offset(*place), message, fix)
        return StepError(message, *place, fix, reason, field)


class Previewer:
    """Keeps what it has read and computed from one preview to the next."""

    def __init__(self, secrets: Secrets) -> None:
        self.secrets = secrets
        self.memory = Memory()

    def steps(self, order: PreviewOrder) -> Iterator[Progress]:
        flow = Flow(NEWLINE.sub("\n", order.text.removeprefix("\ufeff")), order.sql_steps)
        self.memory.turn(order.keep_samples)
        trial = Trial(flow, order, self.memory, self.secrets, frozenset())
        yield from trial.steps()
        # As in a deploy: if a query makes no sense because of a few odd cells, those are bad rows.
        guessed = [table for table in trial.script.tables.values() if table.is_guessed]
        texts = {
            name.lower() for table in guessed for name, kind in table.columns.items() if kind in ("VARCHAR", "JSON")
        }
        names = frozenset(texts & {token.value.lower() for one in flow.statements for token in one.tokens})
        if names and _errors(trial.previews.values()):
            again = Trial(flow, order, self.memory, self.secrets, names)
            progress = list(again.steps())
            if _errors(again.previews.values()) < _errors(trial.previews.values()):
                yield from [(name, preview) for name, preview in progress if name]


def _errors(previews: Iterable[StepPreview]) -> int:
    return sum([bool(preview.error or preview.waits_for) for preview in previews])
