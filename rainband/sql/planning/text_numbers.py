"""Warns of a guessed column that is text although most of its values are numbers, because "9" sorts after "100"."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from sqlglot import exp

from rainband.formats import NULLS
from rainband.formats.text_numbers import reads_as_number
from rainband.sql.syntax import Node, quote

COMPARISONS = (exp.Order, exp.GT, exp.GTE, exp.LT, exp.LTE, exp.Between)
COMPARING_FUNCTION = re.compile(r"min|max|sort|grade|greatest|least|median|quantile|percentile")
Cells = list[tuple[int, Any]]
"""Values, each with the index of its record."""


class TextColumn(NamedTuple):
    """`cell` is the value that has made it text, at `origin`. If it `is_odd`, that one is not a number."""

    name: str
    cell: object
    origin: str
    is_odd: bool

    def warning(self) -> str:
        why = "is not a number" if self.is_odd else "is written as text"
        return (
            f"the column {self.name} is read as text, because {self.cell!r:.60} at {self.origin} {why}. So it is "
            f"compared alphabetically, and '9' is larger than '100'. To compare numbers, write "
            f"TRY_CAST({quote(self.name)} AS DOUBLE), or declare its type in CREATE TABLE"
        )


def text_columns(
    name: str, cells: Cells, type_of: Callable[[Sequence[Any]], str], origin: Callable[[int], str]
) -> Iterator[TextColumn]:
    """The column, or the fields and items inside it, where most values are numbers but the type is not."""
    cells = [
        (at, one) for at, one in cells if one is not None and not (type(one) is str and one.strip().lower() in NULLS)
    ]
    if cells and all(isinstance(one, list) for _, one in cells):
        yield from text_columns(name, [(at, item) for at, one in cells for item in one], type_of, origin)
    elif cells and all(isinstance(one, dict) for _, one in cells):
        for field in list(dict.fromkeys([field for _, one in cells for field in one]))[:200]:
            yield from text_columns(field, [(at, one.get(field)) for at, one in cells], type_of, origin)
    elif cells and type_of([one for _, one in cells]) in ("VARCHAR", "JSON"):
        odd = [(at, one) for at, one in cells if not is_number(one)]
        if 2 * len(odd) <= len(cells):
            as_text = ((at, one) for at, one in cells if type_of([one]) == "VARCHAR")
            at, cell = odd[0] if odd else next(as_text, cells[0])
            yield TextColumn(name, cell, origin(at), bool(odd))


def is_number(value: object) -> bool:
    return reads_as_number(value) if isinstance(value, str) else type(value) in (int, float)


def warnings_of(columns: Sequence[TextColumn], statements: Sequence[Node]) -> list[str]:
    """For the columns that the script may compare. Codes such as "01234" are often only shown, or joined."""
    nodes = [node for statement in statements for node in statement.walk()] if columns else []
    compares = any(map(is_comparison, nodes))
    has_star = any(isinstance(node, exp.Star | exp.Columns) and name_of(node.parent) != "count" for node in nodes)
    named = [node for node in nodes if isinstance(node, exp.Column | exp.Dot | exp.JSONPathKey)]
    cast = {node.name.lower() for node in named if isinstance(node.parent, exp.Cast)}
    replaced = cast & {node.alias.lower() for node in nodes if isinstance(node, exp.Alias)}
    used = {node.name.lower() for node in named if not isinstance(node.parent, exp.Cast)} - replaced
    warnings = []
    for column in columns:
        name = column.name.lower()
        is_read = name in used or (has_star and compares and name not in cast)
        if is_read and (compares or column.is_odd):
            warnings.append(column.warning())
    return list(dict.fromkeys(warnings))


def is_comparison(node: object) -> bool:
    return isinstance(node, COMPARISONS) or COMPARING_FUNCTION.search(name_of(node)) is not None


def name_of(node: object) -> str:
    """The name of the function that a node calls, or ""."""
    if isinstance(node, exp.Anonymous | exp.AnonymousAggFunc):
        return node.name.lower()
    return node.key if isinstance(node, exp.Func) else ""
