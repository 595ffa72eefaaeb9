"""Explains what is wrong with a step in the terms of its form: the field, the mistake and the fix."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import NamedTuple

from rainband.sql.syntax import QueryRefused, parse
from rainband.ui.editor.flow import Step
from rainband.ui.editor.forms.connector_forms import OPTION
from rainband.ui.editor.forms.fields import Column, Field, Values
from rainband.ui.editor.forms.sql_writing import DURATION, NUMBER_FIX, is_parameter, name_of, write_number
from rainband.ui.editor.forms.step_forms import ANY_SQL, EMPTY, KINDS, NOT_EMPTY, TEXT_TESTS
from rainband.ui.editor.lexing import match, split, tokens_of
from rainband.ui.editor.previews.places import find_embedded_parameter

FAMILIES = {"number": "a number", "time": "a time", "text": "text", "flag": "true or false", "list": "a list"}
# The field that a mistake is in, if nothing says otherwise.
MAIN_FIELDS = {
    "filter": "conditions",
    "split": "column",
    "window": "results",
    "total": "results",
    "lookup": "keys",
    "join": "keys",
    "merge": "inputs",
    "python": "module",
    "compute": "columns",
    "sql": "query",
}
MILLISECONDS = {"millisecond": 1, "second": 1000, "minute": 60_000, "hour": 3_600_000, "day": 86_400_000}
WRONG_TYPES = re.compile(r"No function matches the given name and argument types '(.+?)\((.*)\)'")
CONVERT = "Convert a value first, as in `price::DOUBLE` or `id::TEXT`, or change the column's type in its source"

Inputs = Mapping[str, Sequence[Column]]
"""The columns of each input of a step, by its name in lower case."""


class Mistake(NamedTuple):
    """A mistake in a step, and how to fix it.

    `field` is the name of a field of the step's form, or "module" for its Python code. It may be empty.
    """

    field: str
    message: str
    fix: str


def find_silent_mistake(step: Step, inputs: Inputs) -> Mistake | None:
    """Return a mistake with which the step's preview would run, although the deployed step would not do as told."""
    kind, values = step.form
    if kind == "filter":
        columns = {column.path: column for column in inputs.get(values["input"].lower(), ())}
        mistakes = [_check_rounding(row, columns.get(row["column"])) for row in values["conditions"]]
        return next(filter(None, mistakes), None)
    if kind not in ("compute", "split", "python"):
        return None
    existing = values.get("keep") or [column.path for column in inputs.get(values["input"].lower(), ())]
    taken = {path.lower() for path in existing}
    for row in values["columns"] if kind == "compute" else [values]:
        path = name_of(row["name"]).lower()
        if row["name"] and path in taken:
            problem = f"there already is a column {row['name']}"
            if kind == "compute":
                fix = "Choose another name. To replace that column, choose only the others under Columns to keep"
                return Mistake("columns", problem, fix)
            return Mistake("name", problem, "Choose another name")
        taken.add(path)
    return None


def find_blank(step: Step) -> Mistake:
    """Return the first field that must be filled in, for a step whose SQL has a blank."""
    kind, values = step.form
    if kind == "merge":
        return Mistake("inputs", "a second input has not been chosen yet", "Choose at least two")
    if kind == "sink":
        return Mistake("input", "the input has not been chosen yet", "Choose one")
    for field in KINDS[kind].form.fields if step.is_view else ():
        for part, value in _list_entries(field, values):
            if part.kind in ("input", "column") and not value:
                return Mistake(field.name, f"the {part.kind} has not been chosen yet", "Choose one")
            if part.name in ("value", "expression") and not value:
                return Mistake(field.name, f"the {part.label.lower()} has not been entered yet", "Enter one")
    return Mistake(_main_field(step), "an input or a column has not been chosen yet", 'Write it in place of "?"')


def explain_failure(step: Step, inputs: Inputs, offset: int, message: str, fix: str) -> Mistake:
    """Reword the `message` and the `fix` with which a step has failed, at an `offset` in the flow's text."""
    kind, values = step.form
    if kind in ("source", "sink"):
        field = _find_table_field(step, offset, message)
        if field == "columns" and "field '" in message:
            fix = "Choose a type that fits its values, such as TEXT"
        fix = find_embedded_parameter(step, field.removeprefix(OPTION)) or fix
        return Mistake(field, message, fix or "Correct it in the step's form")
    if mistake := _find_unquoted_column(step, inputs) or next(_check_view(kind, values, inputs), None):
        return mistake
    if wrong_types := WRONG_TYPES.match(message):
        types = wrong_types[2].replace("STRING_LITERAL", "VARCHAR").replace("_LITERAL", "")
        message = f"`{wrong_types[1]}` does not work on values of the types ({types})"
        fix = CONVERT
    if kind == "compute" and (name := _find_formula(step, offset)):
        message = f"in the formula of {name}: {message}"
    return Mistake(_main_field(step), message, fix or "Correct it in the step's form")


def _main_field(step: Step) -> str:
    return MAIN_FIELDS.get(step.form[0], "")


def _list_entries(field: Field, values: Values) -> Iterator[tuple[Field, str]]:
    """Yield each single value that the form shows in a field, with its own field."""
    if not all(values.get(name) in wanted if wanted else values.get(name) for name, wanted in field.when.items()):
        return
    if field.kind == "rows":
        for row in values[field.name]:
            for part in field.fields:
                yield from _list_entries(part, row)
    elif field.kind in ("columns", "inputs"):
        for value in values[field.name]:
            yield field, value
    elif not (field.name == "value" and values.get("_is_blank")):
        yield field, values.get(field.name, "")


def _find_table_field(step: Step, offset: int, message: str) -> str:
    """The columns if the message names one, or else the option whose value is in the message or at the offset."""
    values = step.form[1]
    if "definition" in values:
        return "definition"
    if offset > step.first.end:
        return "query" if "query" in values else ""
    names = [row["name"] for row in values.get("columns", ())]
    is_about_column = "column" in message or "field '" in message
    if is_about_column and any(re.search(rf"(?<![\w./]){re.escape(name)}(?![\w./])", message) for name in names):
        return "columns"
    options = {name: tokens for name, tokens in step.options.items() if name != "connector"}
    for name, tokens in options.items():
        value = tokens[0].value if tokens[0].kind == "string" else ""
        is_quoted = value and re.search(rf"(?<![\w.]){re.escape(value)}(?!\w)", message)
        if is_quoted or tokens[0].start <= offset < tokens[-1].end:
            return OPTION + name
    return ""


def _check_chosen_columns(kind: str, values: Values, inputs: Inputs) -> Iterator[Mistake]:
    """Yield a mistake for each column in the form that its input lacks."""
    for field in KINDS[kind].form.fields:
        for part, path in _list_entries(field, values):
            if part.kind in ("column", "columns") and path not in part.choices:
                source = values[part.of]
                if _lacks_column(inputs, source, path):
                    yield Mistake(field.name, f"the input {source} has no column {path}", "Choose another one")


def _lacks_column(inputs: Inputs, source: str, path: str) -> bool:
    """Whether the columns of the input `source` are known, and `path` begins with none of them."""
    names = {column.path.lower().partition(".")[0] for column in inputs.get(source.lower(), ())}
    return bool(names) and path.lower().partition(".")[0] not in names


def _check_view(kind: str, values: Values, inputs: Inputs) -> Iterator[Mistake]:
    yield from _check_chosen_columns(kind, values, inputs)
    if kind == "window":
        yield from _check_lengths(values)
    columns = inputs.get(values.get("input", "").lower(), ())
    families = {column.path: column.family for column in columns if column.family in FAMILIES}
    if kind == "filter":
        for condition in values["conditions"]:
            yield from _check_condition(condition, families.get(condition["column"]))
    elif kind in ("window", "total"):
        for result in values["results"]:
            yield from _check_result(result, families.get(result["column"]))
    elif kind == "split":
        yield from _check_split(values, families.get(values["column"]))
    elif kind == "compute":
        for row in values["columns"]:
            yield from _check_formula(row)


def _check_lengths(values: Values) -> Iterator[Mistake]:
    lengths = {"size": "length"} | ({"step": "step"} if values["window"] == "hopping" else {})
    for field, what in lengths.items():
        if (duration := DURATION.fullmatch(values[field])) and not int(duration[1]):
            yield Mistake(field, f"the {what} of the window is 0", "Enter a whole number above 0")
    if "step" in lengths and _count_milliseconds(values["size"]) % (_count_milliseconds(values["step"]) or 1):
        problem = f"the length of the window, {values['size']}, is not a multiple of its step, {values['step']}"
        yield Mistake("step", problem, "Change the length or the step, so that the one divides evenly by the other")


def _count_milliseconds(duration: str) -> int:
    match = DURATION.fullmatch(duration)
    return int(match[1]) * MILLISECONDS[match[2].lower().removesuffix("s")] if match else 0


def _check_rounding(row: Values, column: Column | None) -> Mistake | None:
    """Return the mistake of a number that its column would round.

    SQL converts a number in quotes to the type of the column, so `qty > '0.5'` would mean `qty > 1`.
    """
    if column is None or column.family != "number" or column.type in ("DOUBLE", "FLOAT") or row.get("family") != "text":
        return None
    scale = re.search(r",\s*(\d+)\)", column.type)
    number = write_number(row["value"]) if row["test"] not in TEXT_TESTS else ""
    if not number or -int(Decimal(number).normalize().as_tuple().exponent) <= (int(scale[1]) if scale else 0):
        return None
    problem = f"the value {row['value']!r:.60} is text, which would be rounded to the type of {column.path}"
    return Mistake("conditions", problem, f"Enter {number} again, or remove its quotes in the SQL")


def _find_unquoted_column(step: Step, inputs: Inputs) -> Mistake | None:
    """Return the mistake of a query that has the name of a column, such as `Unit Price`, without its quotes."""
    bare = [token for token in step.first.query if token.kind not in ("quoted", "string")]
    text = "".join([" " * bool(token.gap) + token.text for token in bare])
    paths = {tokens_of(column.path)[-1].value: column.path for columns in inputs.values() for column in columns}
    for name, path in paths.items():
        # Such a name may also be a valid formula, as `count(*)` is, or `a-b` beside the columns a and b.
        is_formula = re.match(r"\w+\(", name) or paths.keys() >= set(re.findall(r"\w+", name))
        if not is_formula and re.search(rf"(?<!\w){re.escape(name)}(?!\w)", text, re.IGNORECASE):
            return Mistake(_main_field(step), f"the column {name} needs double quotes", f"Write `{path}`")
    return None


def _check_condition(row: Values, family: str | None) -> Iterator[Mistake]:
    column, test, value = row["column"], row["test"], row["value"]
    if family is None or test in (ANY_SQL, EMPTY, NOT_EMPTY) or is_parameter(value):
        return
    if test in TEXT_TESTS:
        if family not in ("text", "list"):
            problem = f'the test "{test}" is for text, but the column {column} is {FAMILIES[family]}'
            yield Mistake("conditions", problem, 'Choose another test, such as "is", or another column')
        return
    problem = f"the column {column} is {FAMILIES[family]}, but {value!r:.60} is not"
    if family == "number" and not write_number(value) and row["family"] == "text":
        yield Mistake("conditions", problem, NUMBER_FIX)
    if family == "time" and not re.match(r"\d{4}-\d\d?-\d\d?", value):
        yield Mistake("conditions", problem, "Enter a time such as 2025-06-02 09:00")


def _check_result(row: Values, family: str | None) -> Iterator[Mistake]:
    if row["function"] in ("sum", "average") and family in ("text", "list"):
        problem = f"the {row['function']} needs numbers, but the column {row['column']} is {FAMILIES[family]}"
        yield Mistake("results", problem, "Choose another function or column, or change the type in its source")


def _check_split(values: Values, family: str | None) -> Iterator[Mistake]:
    if family is None:
        return
    problem = f"the column {values['column']} is {FAMILIES[family]}"
    if family not in ("text", "list"):
        yield Mistake("column", f"{problem}, which cannot be split", "Choose a list or a text")
    if family == "text" and not values["separator"]:
        yield Mistake("separator", f"{problem}, which needs a separator", "Enter one, such as a space or a comma")
    if family == "list" and values["separator"]:
        yield Mistake("separator", f"{problem}, which needs no separator", "Empty this field")


def _check_formula(row: Values) -> Iterator[Mistake]:
    try:
        parse(f"SELECT ({row['expression']}\n)")
    except QueryRefused:
        problem = f"the formula `{row['expression']}` is incomplete, or is not SQL"
        yield Mistake("columns", problem, "Write a whole expression, such as `cents * 2`")


def _find_formula(step: Step, offset: int) -> str:
    """The name of the computed column at the offset, or ""."""
    for item in split((match(step.first.query, "SELECT {items} FROM {input:name}") or {}).get("items", ())):
        if len(item) > 2 and item[-2].word == "as" and item[0].start <= offset < item[-1].end:
            return item[-1].value
    return ""
