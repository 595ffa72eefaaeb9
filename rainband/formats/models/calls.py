"""Calls a model with the converted values of a row: by position, by name, or with the whole record."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any

from msgspec import UNSET

from rainband.formats.fields import Fields, Row
from rainband.formats.models.whole_records import RecordRow, parse_nested, validate_record, validator_of


class ModelCaller:
    """Makes instances of the model of some `fields`. All of the model's code runs."""

    def __init__(self, fields: Fields) -> None:
        self.fields = fields
        self.model: Any = fields.model
        self._parameters = [field.key if fields.is_pydantic else field.name for field in fields.read]
        self._optional_keys = {field.key for field in fields.read if not field.is_required}
        self._is_positional = _takes_by_position(self.model, self._parameters)

    def make_instance(self, row: Row) -> Any:
        """Call the model with a `row` of the fields in `Fields.read`."""
        if isinstance(row, RecordRow):
            return self._make_from_record(row)
        if self._is_positional:
            return self.model(*row)
        given = dict(zip(self._parameters, row))  # noqa: B905, because the keyword is slow
        if not self.fields.is_pydantic:
            return self.model(**given)
        for key in self._optional_keys:
            if given[key] is UNSET:
                del given[key]
        return self._validate(given)

    def validate_record(self, record: dict[Any, Any]) -> Any:
        """Call a model that reads whole records."""
        nested = {key: parse_nested(record[key]) for key in self.fields.record_use.nested_keys if key in record}
        return validate_record(self.model, record | nested, self.fields.declared_keys)

    def _make_from_record(self, row: RecordRow) -> Any:
        if not self.fields.record_use.reads_records:
            return self._validate(row.record)
        try:
            return self.validate_record(row.record)
        except TypeError, AttributeError:  # a "before" validator may expect to parse the text itself
            with suppress(ValueError, LookupError, TypeError, AttributeError):
                return self.validate_record(row.unconverted())
            raise

    @cached_property
    def _validate(self) -> Any:
        return validator_of(self.model)


def attach_record(fields: Fields, row: Sequence[Any], keys: Sequence[Any], record: Mapping[Any, Any]) -> RecordRow:
    """Return the `row` with the record for its model, in which the converted values replace those under `keys`."""
    declared = fields.declared_keys
    keyless = fields.record_use.keyless_fields
    gets_any_key = fields.record_use.has_before_validator
    whole = {key: value for key, value in record.items() if value is not UNSET}
    if fields.options.keeps_extras and not gets_any_key:
        added = fields.options.added_keys
        whole = {key: value for key, value in whole.items() if isinstance(key, str) and key not in added}
    for field, key, value in zip(fields.read, keys, row, strict=True):
        is_declared = field.key in declared
        if is_declared and key not in declared and not gets_any_key:
            whole.pop(key, None)  # another spelling of a field is no extra
        if field.name in keyless:
            continue
        yields_to_other_key = key not in record and any(map(record.__contains__, field.other_keys))  # an empty cell
        if value is UNSET or yields_to_other_key:
            whole.pop(key, None)
        elif key is not None and is_declared:
            whole[key if key in field.other_keys else field.key] = value
    record_row = RecordRow(row)
    record_row.record = whole
    record_row.original = record
    return record_row


def _takes_by_position(model: Any, parameters: list[str]) -> bool:
    code = getattr(model.__init__, "__code__", None)
    if code is None or model.__new__ is not object.__new__ or type(model) is not type:
        return False
    return list(code.co_varnames[1 : code.co_argcount]) == parameters
