"""Finds the columns that tell the rows of a step apart, which a sink below it needs as its key."""

from __future__ import annotations

from typing import TYPE_CHECKING

from sqlglot import exp

from rainband.errors import UsageError
from rainband.sql.planning.binder import aggregates_in
from rainband.sql.syntax import parse
from rainband.ui.editor.forms.sql_writing import name_of
from rainband.ui.editor.lexing import tokens_of

if TYPE_CHECKING:
    from rainband.ui.editor.flow import Step


def key_of_rows(step: Step) -> list[str]:
    """As forms name columns. Empty if the rows have no key, or the text does not show it."""
    kind, values = step.form
    if kind == "source":
        return list(values.get("key", ()))
    if kind in ("window", "total"):
        return [name_of(tokens_of(path)[-1].value) for path in values["by"]]
    if kind == "sql":
        return _grouped_by(values["query"])
    if kind == "top" and values["count"] == "1" and values["per"]:
        return list(values["per"])
    if kind in ("split", "merge", "sink"):
        return []
    if kind == "join":  # a row stays single only if it meets at most one of the other input
        other = _key_of_input(step, values["other"])
        if not other or not set(other) <= {pair["right"] for pair in values["keys"]}:
            return []
    key = _key_of_input(step, values["input"])
    return key if set(key) <= set(values.get("keep") or key) else []


def _key_of_input(step: Step, name: str) -> list[str]:
    return next((key_of_rows(one) for one in step.inputs if one.name.lower() == name.lower() and one is not step), [])


def _grouped_by(query: str) -> list[str]:
    """The columns of the result that a query groups by, if it has all of them."""
    try:
        (select,) = parse(query)
    except UsageError, ValueError:
        return []
    if not (isinstance(select, exp.Select) and (group := select.args.get("group"))):
        return []
    items = select.expressions
    if group.args.get("all"):
        found = [item for item in items if not (aggregates_in(item) or item.find(exp.Window))]
    else:
        by_spelling = {str(place): item for place, item in enumerate(items, 1)}
        by_spelling |= {own.lower(): item for item in items for own in (item.unalias().sql(), item.output_name)}
        found = [by_spelling.get(key.sql().lower()) for key in group.expressions]
    return [name_of(item.output_name) for item in found] if all(item and item.output_name for item in found) else []
