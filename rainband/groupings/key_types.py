"""Names the types of keys, so that those which may be equal, such as 17 and 17.0, have the same name. Pure."""

from __future__ import annotations

from datetime import date, datetime, time, timedelta
from numbers import Number
from types import NoneType
from typing import Any, Union, get_args, get_origin
from uuid import UUID

NULL = "null"
# The first that matches counts.
NAMES: dict[type, str] = {
    NoneType: NULL, bool: "a boolean", Number: "a number", str: "a string", bytes: "bytes", datetime: "a datetime",
    date: "a date", time: "a time", timedelta: "a timedelta", UUID: "a UUID", tuple: "a tuple",
}  # fmt: skip


def name_type(kind: type) -> str:
    return next((name for base, name in NAMES.items() if issubclass(kind, base)), f"a {kind.__name__}")


def name_annotation(annotation: object) -> tuple[str, ...]:
    """Return the names of the types that an annotation allows, or none unless it is a class or a union of classes."""
    kinds = get_args(annotation) if get_origin(annotation) is Union else (annotation,)
    classes = [kind for kind in kinds if isinstance(kind, type) and kind not in (Any, object)]
    return tuple(map(name_type, classes)) if len(classes) == len(kinds) else ()
