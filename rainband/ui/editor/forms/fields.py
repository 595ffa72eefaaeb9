"""What the page needs to draw a form. It knows the kinds of fields, and nothing about steps or connectors."""

from __future__ import annotations

from typing import Any, Literal

import msgspec

Values = dict[str, Any]
"""The contents of a form, by field. Names that begin with an underscore keep details of the text, and are not shown."""

FieldKind = Literal[
    "text", "number", "text_or_number", "flag", "choice", "duration", "list", "pairs", "sql", "query", "input",
    "inputs", "column", "columns", "rows",
]  # fmt: skip


class Field(msgspec.Struct, frozen=True):
    """One entry of a form. `choices` are offered, and `rows` have `fields` of their own.

    The columns on offer are those of the step named in the field `of`, or else the step's own, and of the `family` of
    types. The field is shown only if each field in `when` has one of the listed values, and among the further options
    if it `is_rare`.
    """

    name: str
    label: str
    kind: FieldKind = "text"
    help: str = ""
    placeholder: str = ""
    choices: tuple[str, ...] = ()
    fields: tuple[Field, ...] = ()
    of: str = "input"
    family: str = ""
    when: dict[str, tuple[str, ...]] = {}
    is_required: bool = False
    is_rare: bool = False


class Form(msgspec.Struct, frozen=True):
    """The form of one kind of step, or of one connector as a source or a sink, which has a `group` in the menu."""

    kind: str
    title: str
    help: str
    fields: tuple[Field, ...]
    connector: str = ""
    group: str = ""


class Column(msgspec.Struct, frozen=True):
    """A column, or a field of a nested one, as SQL names it. `family` is number, time, text, flag, list or other."""

    path: str
    type: str = ""
    family: str = ""
