"""Converts a row that a component emits as a dict to its values, in the order of its stream's fields. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from rainband.errors import EmitRefused, closest


def order_by_fields(values: Any, fields: Sequence[str]) -> Any:
    """Return the values of a dict that has exactly these fields as a tuple. Return anything else unchanged."""
    if not isinstance(values, Mapping) or len(values) != len(fields):
        return values
    row = [values[name] for name in fields if name in values]
    return tuple(row) if len(row) == len(fields) else values


def refuse_dict(given: Mapping[Any, object], fields: Sequence[str], component: str, stream: str) -> EmitRefused:
    """Return the error for a dict whose keys are not the fields of its stream."""
    missing = [name for name in fields if name not in given]
    unknown = [key for key in given if key not in fields]
    faults = []
    if missing:
        faults.append(f"lacks {missing!r:.200}")
    if unknown:
        faults.append(f"has the unknown {'key' if len(unknown) == 1 else 'keys'} {unknown!r:.200}")
    problem = f"'{component}' emitted a dict on stream '{stream}' that {', and '.join(faults)}"
    for key in unknown:
        if meant := closest(str(key), missing):
            return EmitRefused(problem, f"Did you mean {meant!r} instead of {key!r:.80}?")
    fix = f"Give it exactly the fields {list(fields)}, or change outputs"
    if len(fields) == 1:
        fix += ". To emit the dict as one value, put it in a list"
    return EmitRefused(problem, fix)
