"""Reads the text that a "before" or "wrap" validator has passed on unchanged, as if the field had no validator.

    "1.250"  ->  the user's validator  ->  the source's spelling, unless the text has changed  ->  pydantic

Pydantic does not know how a file writes numbers and dates, and a validator that parses them needs them as written.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import date, datetime
from decimal import Decimal
from functools import lru_cache, partial
from typing import Any

from rainband.state.copying.input_copies import copy_input

KINDS = {"int": int, "float": float, "decimal": Decimal, "date": date, "datetime": datetime}
EARLY = ("function-before", "function-wrap")


class Reading(threading.local):
    """The `converters` of the rows that this thread validates, and the value that the last validator was `given`."""

    converters: Any = ()
    given: Any = None
    ambiguity: ValueError | None = None  # in the current row
    before_hooks: Any = None  # the validated fields of the current row, if its model may set other attributes
    has_respelled = False  # the current row cannot be validated again without its source

    @contextmanager
    def by(self, converters: Any) -> Iterator[None]:
        self.converters = converters
        try:
            yield
        finally:
            self.converters = ()


reading = Reading()


@lru_cache(256)
def reading_validator(model: Any) -> tuple[Any, set[str]]:
    """Return a function like `model_validate` that has this rule, and the fields to which it cannot apply it."""
    validator = model.__pydantic_validator__
    if type(validator).__name__ != "SchemaValidator":  # it is deferred, or a plugin has wrapped it
        model.model_rebuild(raise_errors=False)
        validator = model.__pydantic_validator__
    has_reader: dict[str, bool] = {}
    schema = _with_readers(model.__pydantic_core_schema__, "", False, has_reader)
    is_inherited = model.model_validate.__module__ == "pydantic.main"
    if not is_inherited or model.__pydantic_custom_init__ or type(validator).__name__ != "SchemaValidator":
        return model.model_validate, set(has_reader)
    if model.__pydantic_post_init__:
        schema = _noting_fields(schema, model.__name__)
    elif not any(has_reader.values()):
        return validator.validate_python, set(has_reader)
    config = validator.__reduce__()[1][1]
    try:
        validator = type(validator)(schema, config, _use_prebuilt=False)
    except TypeError:  # older versions of pydantic do not need that option
        validator = type(validator)(schema, config)

    def validate(record: Any) -> Any:
        reading.ambiguity = None
        try:
            return validator.validate_python(record)
        finally:
            if reading.ambiguity is not None:  # a validator may have caught it
                raise reading.ambiguity

    return validate, {name for name in has_reader if not has_reader[name]}


def _noting_fields(schema: Any, model_name: str) -> Any:
    if type(schema) is list:
        return [_noting_fields(part, model_name) for part in schema]
    if type(schema) is not dict:
        return schema
    if schema.get("type") == "model-fields" and schema.get("model_name") == model_name:
        return _around("function-after", _note_fields, schema)
    return {key: _noting_fields(part, model_name) for key, part in schema.items()}


def _note_fields(parts: Any) -> Any:
    reading.before_hooks = copy_input(parts[0])
    return parts


def _with_readers(schema: Any, field: str, is_optional: bool, has_reader: dict[str, bool]) -> Any:
    if type(schema) is list:
        return [_with_readers(part, field, False, has_reader) for part in schema]
    if type(schema) is not dict:
        return schema
    if (form := schema.get("type")) == "model-fields":
        parts = schema["fields"]
        return schema | {"fields": {key: _with_readers(parts[key], field or key, False, has_reader) for key in parts}}
    if form in EARLY and field:
        inner = "ref" not in schema and _reading_last(schema, field, is_optional)
        has_reader[field] = bool(inner)
        if inner:
            return _around("function-before", _note, inner)
    return {key: _with_readers(part, field, form == "nullable", has_reader) for key, part in schema.items()}


def _reading_last(schema: Any, field: str, is_optional: bool) -> Any:
    """The schema of a number or date with `_read` after its validators. None for any other type."""
    if (form := schema["type"]) in KINDS:
        return _around("function-wrap", partial(_read, field, KINDS[form], is_optional), schema)
    if form not in (*EARLY, "function-after", "nullable"):
        return None
    inner = _reading_last(schema["schema"], field, is_optional or form == "nullable")
    return inner and schema | {"schema": inner}


def _around(form: str, function: Any, schema: Any) -> dict[str, Any]:
    return {"type": form, "function": {"type": "no-info", "function": function}, "schema": schema}


def _note(value: Any) -> Any:
    reading.given = value
    return value


def _read(field: str, kind: type, is_optional: bool, value: Any, handler: Any) -> Any:
    if type(value) is str and type(reading.given) is str and value.strip() == reading.given.strip():
        for converter in reading.converters:
            if converter.field.name == field:
                try:
                    value = converter.passed_on(value, kind, is_optional)
                except ValueError as error:
                    reading.ambiguity = error
                    raise
                reading.has_respelled |= str(value) != reading.given
                return None if value is None else handler(value)
    return handler(value)
