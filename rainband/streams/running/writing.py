"""What `write` makes of an element, and how it names a sink."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from os import PathLike
from typing import Any, NoReturn, get_args
from zlib import crc32

from rainband import Sink, Tuple
from rainband.errors.bad_values import bad_value
from rainband.errors.passwords import without_credentials
from rainband.models import PYDANTIC, family_of
from rainband.streams.elements import Windowed, WindowUpdate, fields_of, record_of
from rainband.streams.hints import snake_case

LABEL_LENGTH_MAX = 40
TIME_WORDS = {"window", "session", "period", "minute", "hour", "day", "time", "timestamp", "ts", "date", "at", "s"}
SECRET_NAME = re.compile(r"pass|pwd|token|secret|key|auth", re.IGNORECASE)


def columns_of(element: Any) -> dict[str, Any]:
    """A new dict with the columns of an element. Raises TypeError if it cannot be a row."""
    columns = dict(element if type(element) is dict else record_of(element))
    if element is None or not columns:
        step = "drop_none()" if element is None else f"filter(lambda x: x != {element!r:.60})"
        problem = f"write() got {element!r:.60}, which has no columns: skip it with .{step}"
        raise bad_value(TypeError(problem))
    for name in columns:
        if not isinstance(name, str):
            problem = f"write() got a dict with the key {name!r:.60}, but a column's name is text: use str(key)"
            raise bad_value(TypeError(problem))
        if not name:
            problem = "write() got a dict with the key '', but a column needs a name: rename or drop that key"
            raise bad_value(TypeError(problem))
    return columns


def names_time(column: str, time: str) -> bool:
    """Whether a column is named after this time of a window, as `window_start` is, and `start_station` is not."""
    return set(re.findall("[a-z]+", snake_case(column))) - TIME_WORDS == {time}


def describe_misplaced_times(kind: Any, fields: Sequence[str]) -> str:
    """Return a problem if `fields` would give another item of a window's result the name of its start or end, or ""."""
    items = kind._fields if kind is Windowed or kind is WindowUpdate else ()
    if len(fields) != len(items) or set(fields) <= set(items):  # then they are not taken by position
        return ""
    name_by_item = dict(zip(items, fields, strict=True))
    for time in ("start", "end"):
        named_like_it = [item for item, name in name_by_item.items() if names_time(name, time)]
        if named_like_it and time not in named_like_it:
            item = named_like_it[0]
            return (
                f"fields={list(fields)} renames {list(items)} in that order, so the column {name_by_item[item]!r} gets "
                f"the window's {item}, not its {time}. Reorder the names, or use map to make a dict of the columns"
            )
    return ""


def has_own_dump(kind: Any) -> bool:
    """Whether it is a pydantic model that excludes or changes fields in its dump."""
    if family_of(kind) != PYDANTIC:
        return False
    decorators = kind.__pydantic_decorators__
    serializers = [*decorators.field_serializers.values(), *decorators.model_serializers.values()]
    if any(_applies_in_python(each.info) for each in serializers):
        return True
    fields = kind.model_fields.values()
    if any(field.exclude or getattr(field, "exclude_if", None) for field in fields):
        return True
    return any(_has_serializer(part) for field in fields for part in [field.annotation, *field.metadata])


def dump_columns(model: Any, needed: Sequence[str]) -> Any:
    """Return the fields of a pydantic model as it dumps them, by their own names. It cannot exclude `needed` ones."""
    kind = type(model)
    undeclared = {*kind.model_computed_fields, *(model.model_extra or ())}
    columns = model.model_dump(by_alias=False, exclude=undeclared or None, warnings=False)
    for name in needed:
        if type(columns) is dict and name not in columns and name in kind.model_fields:
            columns[name] = getattr(model, name)
    return columns


def _has_serializer(annotation: Any) -> bool:
    if type(annotation).__name__ in ("PlainSerializer", "WrapSerializer"):
        return _applies_in_python(annotation)
    return any(map(_has_serializer, get_args(annotation)))


def _applies_in_python(serializer: Any) -> bool:
    return not serializer.when_used.startswith("json")


def refuse_missing_column(name: str, columns: Mapping[str, Any]) -> NoReturn:
    raise bad_value(ValueError(f"the sink needs the column {name!r}, but the element has only {list(columns)!r:.300}"))


def has_columns(element: Any) -> bool:
    """Whether `write` would give the element columns of its own."""
    return isinstance(element, Mapping | Tuple) or bool(fields_of(type(element)))


def writes_to(sink: Any) -> list[str]:
    return list(map(str, sink.writes_to())) if callable(getattr(sink, "writes_to", None)) else []


def is_same_destination(sink: object, other: object) -> bool:
    """Whether both sinks say where they write, and that is the same, including the credentials."""
    return bool(writes_to(sink)) and writes_to(sink) == writes_to(other)


def destination_of(sink: Sink) -> list[str]:
    """Where a sink writes, without credentials. If it does not say, its class and text attributes stand for it."""
    parts = writes_to(sink)
    if not parts:
        texts = {name: value for name, value in vars(sink).items() if isinstance(value, str | PathLike)}
        parts = [type(sink).__name__, *[str(texts[name]) for name in sorted(texts) if not SECRET_NAME.search(name)]]
    return [without_credentials(part) for part in parts]


def automatic_name(sink: Sink) -> str:
    """A name that depends only on the destination, such as "orders-1c291ca3".

    A deploy finds a sink's waiting rows by its name, so the formula must never change.
    """
    parts = destination_of(sink)
    words = re.findall(r"[A-Za-z0-9_]+", parts[0])
    label = "-".join(words)[-LABEL_LENGTH_MAX:].strip("-_") or "sink"
    if parts == [label]:
        return label
    checksum = crc32("\0".join(parts).encode(errors="backslashreplace"))
    return f"{label}-{checksum:08x}"
