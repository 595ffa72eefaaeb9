"""Validates whole records, for pydantic models that look beyond one key per field."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from rainband.formats.models.passed_text import reading_validator


class RecordRow(tuple[Any, ...]):
    """A row with the `record` that its model validates, and the `original` in which no value is converted."""

    record: dict[Any, Any]
    original: Mapping[Any, Any]

    def unconverted(self) -> dict[Any, Any]:
        """The record with its original values, except those that pydantic would misread, such as "1.234" for 1234."""
        record = dict(self.record)
        for key in record.keys() & self.original.keys():
            kind, given = record[key].__class__, self.original[key]
            if not accepts(kind, given) or _adapter_of(kind).validate_python(given) == record[key]:
                record[key] = given
        return record


@dataclass(frozen=True, kw_only=True)
class RecordUse:
    """How far a model looks beyond one key per field. By default, it does not."""

    reads_records: bool = False
    has_before_validator: bool = False  # which may read any key
    nested_keys: frozenset[str] = frozenset()  # with which an `AliasPath` begins
    keyless_fields: frozenset[str] = frozenset()  # those that have nothing but such paths


def find_record_use(model: Any) -> RecordUse:
    """Describe a pydantic model."""
    paths = [path for declared in model.model_fields.values() for path in alias_paths(declared)]
    return RecordUse(
        reads_records=reads_records(model),
        has_before_validator=has_before_validator(model),
        nested_keys=frozenset([path[0] for path in paths if len(path) > 1]),
        keyless_fields=frozenset([name for name in model.model_fields if ignores_own_name(model, name)]),
    )


def has_before_validator(model: Any) -> bool:
    """Whether a pydantic model has code that gets a record before its fields do."""
    decorators = model.__pydantic_decorators__
    validators = [*decorators.model_validators.values(), *decorators.root_validators.values()]
    return any(validator.info.mode != "after" for validator in validators)


def reads_records(model: Any) -> bool:
    return has_before_validator(model) or any(map(alias_paths, model.model_fields.values()))


def has_early_validator(notes: Iterable[Any]) -> bool:
    """Whether the metadata of an annotation has code that gets a value before pydantic converts it."""
    return any(type(note).__name__ in ("BeforeValidator", "WrapValidator", "PlainValidator") for note in notes)


def ignores_own_name(model: Any, name: str) -> bool:
    """Whether a pydantic model finds a field only inside other values, and never under a key of its own."""
    paths = alias_paths(model.model_fields[name])
    reads_names = model.model_config.get("populate_by_name") or model.model_config.get("validate_by_name")
    if not paths or any(len(path) == 1 for path in paths):
        return False
    return not (reads_names or has_before_validator(model)) or any(path[0] == name for path in paths)


def alias_paths(declared: Any) -> list[list[Any]]:
    """The paths of a pydantic field's `AliasChoices` or `AliasPath`. A plain name among them is a path of one key."""
    alias = declared.validation_alias
    if alias is None or isinstance(alias, str):
        return []
    return [getattr(choice, "path", [choice]) for choice in getattr(alias, "choices", [alias])]


def parse_nested(value: Any) -> Any:
    """Parse the JSON in which a CSV cell or a text column holds nested values."""
    if isinstance(value, str) and value.lstrip().startswith(("{", "[")):
        with suppress(ValueError):
            return json.loads(value)
    return value


def validate_record(model: Any, record: dict[Any, Any], declared_keys: Collection[str]) -> Any:
    """Make an instance from `record`. A key rejects it only if the model asks for that key by name."""
    model_class = _ignoring_extra_keys(model)
    try:
        instance = validator_of(model_class)(dict(record))  # a copy, because validators often change it
    except ConnectionError:
        raise
    except Exception:
        declared = {key: value for key, value in record.items() if key in declared_keys}
        others = {key: value for key, value in record.items() if key not in declared and value is not None}
        if others and accepts(model_class, declared):
            # If a key fails under another name too, the model only trips over it, as in a loop over all values.
            others = {
                key: value
                for key, value in others.items()
                if any(accepts(model_class, declared | {name: value}) for name in (key, f"{key}_renamed"))
            }
        if len(declared) + len(others) == len(record):
            raise
        instance = validator_of(model_class)(declared | others)
    if model_class is not model:
        object.__setattr__(instance, "__class__", model)
    return instance


def validator_of(model: Any) -> Any:
    """Return `model_validate`, or the compiled function that it only wraps."""
    return reading_validator(model)[0]


def accepts(kind: Any, value: Any) -> bool:
    """Whether pydantic validates `value` as this type."""
    try:
        _adapter_of(kind).validate_python(dict(value) if type(value) is dict else value)
    except ConnectionError:
        raise
    except Exception:
        return False
    return True


@lru_cache(256)
def _adapter_of(kind: Any) -> Any:
    from pydantic import TypeAdapter

    return TypeAdapter(kind)


@lru_cache(1024)
def adapter_without_code(model: Any, name: str) -> Any:
    """Return a validator for the type of a field, or None if it would run code or needs the model's settings."""
    with suppress(Exception):
        adapter = _adapter_of(model.model_fields[name].annotation)
        schema = repr(adapter.core_schema)
        if "'function-" not in schema and not ("'enum'" in schema and model.model_config.get("use_enum_values")):
            return adapter
    return None


@lru_cache(256)
def _ignoring_extra_keys(model: Any) -> Any:
    if model.model_config.get("extra") != "forbid":
        return model
    return type(model.__name__, (model,), {"__module__": model.__module__, "model_config": {"extra": "ignore"}})
