"""What the page can do to a flow. Each edit takes a text and gives a new one, or raises UsageError."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from difflib import SequenceMatcher
from itertools import count, pairwise

import msgspec

from rainband.connectors.registry import usable_connector
from rainband.errors import UsageError, did_you_mean
from rainband.sql.planning.aggregation.windows import FORMS
from rainband.ui.editor.flow import Flow, Statement, Step, references, upstream
from rainband.ui.editor.forms.connector_forms import OPTION, connector_forms
from rainband.ui.editor.forms.fields import Column, Values
from rainband.ui.editor.forms.sql_writing import MISSING, name_of, text_of
from rainband.ui.editor.forms.step_forms import KINDS
from rainband.ui.editor.forms.table_forms import BLANK, write_table
from rainband.ui.editor.keys import key_of_rows
from rainband.ui.editor.lexing import NEWLINE, Token, Tokens, fragment, outermost, patched

Splice = tuple[int, int, str]
"""From where to where a text is replaced, and by what."""

Entered = dict[str, str | list[str | dict[str, str]]]
LINES = re.compile(r"[^\r\n]*(?:\r\n|\r|\n)|[^\r\n]+")
REST_OF_LINE = re.compile(r"[ \t]*(?:--[^\r\n]*)?(?=[\r\n]|\Z)")
NAME_CHARACTERS_MAX = 100


class FieldRefused(UsageError):
    """A value of a form cannot be written as SQL. `subcode` is the name of its field."""

    code = "field_refused"


class Edit(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag_field="do", tag=str.lower):
    """One action of the user."""

    def apply(self, flow: Flow) -> tuple[str, str]:
        """The new text, and the name of the step to show then."""
        raise NotImplementedError


class Type(Edit, frozen=True):
    """Take over what is in the page's text area. A browser ends all lines with \\n, so lines keep their own ends."""

    text: str

    def apply(self, flow: Flow) -> tuple[str, str]:
        old, new = LINES.findall(flow.text), LINES.findall(self.text)
        plain = [NEWLINE.sub("\n", line) for line in old]
        lines: list[str] = []
        for action, start, end, new_start, new_end in SequenceMatcher(None, plain, new).get_opcodes():
            lines += old[start:end] if action == "equal" else [_ended(line, flow) for line in new[new_start:new_end]]
        return "".join(lines), ""


class Fill(Edit, frozen=True):
    """Set some `values` in the form of a step."""

    step: str
    values: Entered

    def apply(self, flow: Flow) -> tuple[str, str]:
        step = _step(flow, self.step)
        for name, value in self.values.items():
            _check_shape(step, name, value)
        try:
            return self._write(flow, step), step.name
        except UsageError as error:
            refusal = FieldRefused(error.message, error.fix)
            refusal.subcode = self._find_refused(flow, step, error.message)
            raise refusal from None

    def _find_refused(self, flow: Flow, step: Step, message: str) -> str:
        """The field without which the values are not refused with this message.

        A field comes after the one that calls for it, as a window's step does after its type, so the last one counts.
        """
        order = [field.name for field in KINDS[step.form[0]].form.fields] if step.is_view else list(self.values)
        for name in sorted(self.values, key=order.index, reverse=True):
            others = {other: value for other, value in self.values.items() if other != name}
            try:
                Fill(self.step, others)._write(flow, step)
            except UsageError as error:
                if error.message == message:
                    continue
            return name
        return ""

    def _write(self, flow: Flow, step: Step) -> str:
        kind, before = step.form
        values, splices = {**before, **self.values}, []
        if kind == "sql":
            splices.append(_typed(flow, step.first, step.first.query, KINDS[kind].write(values)))
        elif step.is_view:
            splices.append(_rewritten(flow, step.first.query, KINDS[kind].write(values)))
        elif "definition" in self.values:
            splices.append(_typed(flow, step.first, step.first.definition, fragment(values["definition"], "the table")))
        elif "definition" not in values:
            splices.append(_rewritten(flow, step.first.definition, write_table(values, kind)))
        if kind in ("source", "sink") and "input" in self.values:
            splices.append(_rewritten(flow, step.statements[1].query, f"SELECT * FROM {name_of(values['input'])}"))
        elif kind in ("source", "sink") and "query" in self.values:
            splices.append(_typed(flow, step.statements[1], step.statements[1].query, KINDS["sql"].write(values)))
        return _in_order(_spliced(flow, splices), step.name)


class Add(Edit, frozen=True):
    """Add a step of a `kind` that reads the step `after`, whose `columns` help to fill its form.

    The steps in `before` then read the new step instead. A source and a sink need a `connector`. The server sets the
    `module` for a Python function, and the `stem` of the paths that sinks write to.
    """

    kind: str
    connector: str = ""
    after: str = ""
    before: tuple[str, ...] = ()
    columns: tuple[Column, ...] = ()
    module: str = "functions"
    stem: str = "flow"

    def apply(self, flow: Flow) -> tuple[str, str]:
        after = _step(flow, self.after) if self.after and self.kind != "source" else None
        if after is not None:
            _check_readable(after)
        is_table = (self.connector, self.kind) in connector_forms()
        if not is_table and self.kind not in KINDS:
            raise UsageError(f"unknown step type {self.connector or self.kind!r:.60}", "Choose one from the menu")
        names = {"source": "orders" if self.connector == "generated" else "source", "sink": "output"}
        name = _free_name(flow, names.get(self.kind) or KINDS[self.kind].name)
        statements = self._table(name, after) if is_table else self._view(flow, name, after)
        splices: list[Splice] = []
        readers = [_step(flow, reader) for reader in self.before] if after and not is_table else []
        for reader in readers:
            splices += _redirected(reader, after, name)
        last = after.statements[-1] if after and readers else flow.statements[-1] if flow.statements else None
        return _in_order(_spliced(flow, [*splices, _inserted(flow, last, statements)]), name), name

    def _table(self, name: str, after: Step | None) -> list[str]:
        values = {**BLANK, "connector": self.connector}
        if self.connector == "generated":
            values |= {f"{OPTION}example": "orders", f"{OPTION}rate": "10", "time": "created", "delay": ""}
        if self.kind == "source":
            return [f"CREATE TABLE {name} {write_table(values, 'source')};"]
        if after and any(one.name == "key" for one in connector_forms()[self.connector, "sink"].fields):
            values["key"] = key_of_rows(after)
        if self.connector == "sqlite":
            values[f"{OPTION}url"] = f"sqlite:///{self.stem}.db"
        if self.connector == "file":
            values[f"{OPTION}path"] = f"{self.stem}-{name}"
        insert = f"INSERT INTO {name} SELECT * FROM {name_of(after.name if after else '')};"
        return [f"CREATE TABLE {name} {write_table(values, 'sink')};\n{insert}"]

    def _view(self, flow: Flow, name: str, after: Step | None) -> list[str]:
        source, kind = after.name if after else "", KINDS[self.kind]
        values: Values = {"input": source, "inputs": [source], **kind.start(self.columns)}
        values["query"] = f"SELECT s.*\nFROM {name_of(source)} AS s"
        statements = []
        if self.kind == "python":
            values["_function"] = function = _free_name(flow, "transform")
            statements.append(f"CREATE FUNCTION {function} AS {text_of(f'{self.module}.{function}')} LANGUAGE PYTHON;")
        return [*statements, f"CREATE VIEW {name} AS\n{kind.write(values)};"]


class Connect(Edit, frozen=True):
    """Let `target` read `source`: through an input that is not connected yet, or else instead of its first input."""

    source: str
    target: str

    def apply(self, flow: Flow) -> tuple[str, str]:
        source, target = _step(flow, self.source), _step(flow, self.target)
        kind, values = target.form
        _check_readable(source)
        if source in target.inputs:
            return flow.text, target.name
        if kind == "merge":
            return Fill(target.name, {"inputs": [*values["inputs"], source.name]}).apply(flow)
        names = [token for statement in target.statements for token in references(statement)]
        if not names:
            raise UsageError(f"{target.name} takes no input", "Connect to a step or a sink instead")
        token = next((token for token in names if token.text == MISSING), names[0])
        statement = next(one for one in target.statements if token in one.tokens)
        return _in_order(_spliced(flow, _pointed(statement, token, source.name)), target.name), target.name


class Rename(Edit, frozen=True):
    """Give a step another name. If the flow `is_running`, a table keeps its state under the name that it had."""

    step: str
    name: str
    is_running: bool = False

    def apply(self, flow: Flow) -> tuple[str, str]:
        step, name = _step(flow, self.step), self.name.strip()
        if step.first.name is None:
            raise UsageError("a SELECT has no name", "Write CREATE VIEW name AS before it, in the SQL")
        if name in ("", "?") or len(name) > NAME_CHARACTERS_MAX or not name.isprintable():
            raise UsageError(f"{name!r:.60} is not a valid step name", "Enter a short name, such as large_orders")
        if name.lower() in [other.name.lower() for other in flow.steps.values() if other is not step]:
            raise UsageError(f"a step named {name} already exists", "Choose another name")
        if name == step.name:
            return flow.text, name
        declared = [statement.name for statement in step.statements if statement.name]
        splices = [(token.start, token.end, name_of(name)) for token in declared]
        for reader in step.readers:
            splices += _redirected(reader, step, name)
        splices += _redirect_after_options(flow, step, name)
        splices += self._pin_old_name(step, step.first.name.value)
        text = _spliced(flow, splices)
        if _count_inputs(Flow(text)) != _count_inputs(flow):
            raise UsageError(f"a query uses the name {name} for something else", "Choose another name")
        return text, name

    def _pin_old_name(self, step: Step, old_name: str) -> list[Splice]:
        """Return the splice, if one is needed, that sets the options which default to the name of a table."""
        connector = usable_connector(step.connector)
        if not connector:
            return []
        options = [connector.named, "state_name"] if self.is_running else [connector.named]
        missing = [option for option in options if option and option not in step.options]
        if not missing:
            return []
        end = max([value[-1].end for value in step.options.values()])
        return [(end, end, "".join([f", {option} = {text_of(old_name)}" for option in missing]))]


def _redirect_after_options(flow: Flow, step: Step, name: str) -> list[Splice]:
    """Return the splices that put `name` into each `after` option that names `step`."""
    tokens = [token for other in flow.steps.values() for token in other.options.get("after", ())]
    naming = [token for token in tokens if token.kind == "string" and token.value.lower() == step.name.lower()]
    return [(token.start, token.end, text_of(name)) for token in naming]


def _count_inputs(flow: Flow) -> list[int]:
    return [len(step.inputs) for step in flow.steps.values()]


class Delete(Edit, frozen=True):
    """Remove a step. Those that read it then read its first input. The comments around it stay."""

    step: str

    def apply(self, flow: Flow) -> tuple[str, str]:
        step = _step(flow, self.step)
        above = next((other.name for other in step.inputs if other is not step), "")
        others = [one for one in flow.statements if one.step is not step and one.kind != "function"]
        unused = {*flow.called_by(step.first)} - {function for one in others for function in flow.called_by(one)}
        splices = [_removed(flow, statement) for statement in [*step.statements, *unused]]
        for reader in step.readers:
            splices += _redirected(reader, step, above) if reader is not step else []
        return _spliced(flow, splices), above


def _step(flow: Flow, name: str) -> Step:
    if name not in flow.steps:
        raise UsageError(f"there is no step {name!r:.60}", did_you_mean(name, flow.steps))
    return flow.steps[name]


def _check_readable(step: Step) -> None:
    if step.first.name is None or (step.is_sink and not step.readers):
        raise UsageError(f"the flow ends at {step.name}, so no step can read it", "Use the step before it")


def _check_shape(step: Step, name: str, value: object) -> None:
    kind, values = step.form
    form = KINDS[kind].form if step.is_view else connector_forms().get((values.get("connector", ""), kind))
    kinds = {field.name: field.kind for field in (form.fields if form else ()) if field.name.startswith(OPTION)}
    kinds |= {field.name: field.kind for field in (form.fields if form else ()) if field.name in values}
    kinds |= {own: "text" for own in ("definition", "input", "query") if own in values}
    if name not in kinds:
        raise UsageError(f"the form of {step.name} has no field {name!r:.60}", did_you_mean(name, kinds))
    item = {"rows": dict, "columns": str, "inputs": str}.get(kinds[name])
    if not (
        isinstance(value, list) and all(isinstance(one, item) for one in value) if item else isinstance(value, str)
    ):
        raise UsageError(f"the field {name} cannot be {value!r:.60}", "Send it in its original format")


def _free_name(flow: Flow, wanted: str) -> str:
    """One that occurs nowhere in the text, not even as the name of a renamed table's state."""
    taken = {token.value.lower() for statement in flow.statements for token in statement.tokens}
    return next(name for number in count(1) if (name := wanted + f"_{number}" * (number > 1)) not in taken)


def _ended(text: str, flow: Flow) -> str:
    return NEWLINE.sub(flow.newline, text)


def _spliced(flow: Flow, splices: Iterable[Splice]) -> str:
    parts, done = [], 0
    for start, end, new in sorted(splices, key=lambda splice: splice[:2]):
        parts += [flow.text[done:start], new]
        done = max(done, end)
    return "".join([*parts, flow.text[done:]])


def _rewritten(flow: Flow, old: Tokens, wanted: str) -> Splice:
    return old[0].start, old[-1].end, patched(old, wanted, flow.newline)


def _typed(flow: Flow, statement: Statement, old: Tokens, typed: str) -> Splice:
    """SQL that the user has written replaces the old as it is."""
    if not typed:
        raise UsageError("the SQL of this step is empty", "Write a query, or delete the step")
    if not old:
        end = statement.tokens[-1].end
        return (
            end,
            end,
            " AS" * (statement.kind == "view" and statement.tokens[-1].word != "as") + f" {_ended(typed, flow)}",
        )
    before = Flow(flow.text[old[0].start : old[-1].end])
    before.newline = flow.newline
    return old[0].start, old[-1].end, Type(typed).apply(before)[0]


def _pointed(statement: Statement, token: Token, name: str) -> list[Splice]:
    """Let one reference name another step. If columns are written as `old.column`, the old name becomes an alias."""
    tokens, splices = statement.tokens, [(token.start, token.end, name_of(name))]
    at = tokens.index(token)
    if tokens[at - 1].text == "(" and tokens[at - 2].word in FORMS:  # the alias of a window follows its call
        at += next((place for place, one in outermost(tokens[at - 1 :]) if one.text == ")"), 1) - 1
    pairs = pairwise(tokens)
    uses = [
        one for one, after in pairs if one.is_name and after.text == "." and one.value.lower() == token.value.lower()
    ]
    if uses and not _has_alias(tokens[at + 1 :]):
        splices.append((tokens[at].end, tokens[at].end, f" AS {token.text}"))
    return splices


def _has_alias(rest: Tokens) -> bool:
    return bool(rest) and (rest[0].word == "as" or rest[0].kind == "quoted" or name_of(rest[0].text) == rest[0].text)


def _redirected(reader: Step, old: Step | None, name: str) -> list[Splice]:
    found = [(one, token) for one in reader.statements for token, source in one.reads if source is old]
    return [splice for statement, token in found for splice in _pointed(statement, token, name)]


def _inserted(flow: Flow, last: Statement | None, statements: Sequence[str]) -> Splice:
    """New statements behind `last`, and behind a comment on its line."""
    new = _ended("\n\n".join(statements), flow)
    if last is None:
        gap = flow.newline * (bool(flow.text) and not flow.text.endswith(("\n", "\r")))
        return len(flow.text), len(flow.text), gap + new + flow.newline
    if last.tokens[-1].kind == "unclosed":
        raise UsageError("a quote or a comment in the SQL is never closed", "Close it first")
    rest = REST_OF_LINE.match(flow.text, last.end)
    semicolon, comment = ";" * (last.end == last.tokens[-1].end), rest[0] if rest else ""
    return last.end, last.end + len(comment), semicolon + comment + 2 * flow.newline + new + flow.newline * (not rest)


def _removed(flow: Flow, statement: Statement) -> Splice:
    """With the empty lines that it would leave."""
    before = re.search(r"(?:\A|(?<=[\r\n]))(?:\r\n|\r|\n)?[ \t]*\Z", flow.text[: statement.start])
    after = re.compile(r"[ \t]*(?:\r\n|\r|\n|\Z)").match(flow.text, statement.end)
    if not (before and after):
        return statement.start, statement.end, ""
    is_half = flow.text[before.start() - 1 : before.start() + 1] == "\r\n"
    return before.start() + is_half, after.end(), ""


def _in_order(text: str, name: str) -> str:
    """A statement can only read what stands before it. So move what the step `name` needs, with its comments."""
    flow = Flow(text)
    step = flow.steps.get(name)
    for statement in step.statements if step else ():
        unknown = {token.value.lower() for token in references(statement)} - {
            one.name.lower() for _, one in statement.reads
        }
        needed = upstream(
            [other for other in flow.steps.values() if other.name.lower() in unknown and other.first.name]
        )
        if step in needed:
            raise UsageError(
                f"the rows of {name} would come back to it", "A flow cannot contain loops: choose another input"
            )
        own = [one for other in needed for one in other.statements]
        own += [function for one in own for function in flow.called_by(one)]
        if later := [
            _with_comments(flow, one) for one in flow.statements if one in own and one.start > statement.start
        ]:
            at = _with_comments(flow, statement)[0]
            moved = "".join([flow.newline * 2 + piece.lstrip("\r\n") for _, _, piece in later])
            moved = (
                moved + flow.newline * (flow.text[at : at + 1] not in "\r\n")
                if at
                else moved.lstrip() + flow.newline * 2
            )
            return _in_order(_spliced(flow, [(at, at, moved), *[(start, end, "") for start, end, _ in later]]), name)
    return text


def _with_comments(flow: Flow, statement: Statement) -> Splice:
    """The span from the last line of the statement before to the end of its own, and its text with a semicolon."""

    def end_of(one: Statement) -> int:
        rest = REST_OF_LINE.match(flow.text, one.end)
        return rest.end() if rest else one.end

    place = flow.statements.index(statement)
    start, end = end_of(flow.statements[place - 1]) if place else 0, end_of(statement)
    semicolon = ";" * (statement.end == statement.tokens[-1].end)
    return start, end, flow.text[start : statement.end] + semicolon + flow.text[statement.end : end]
