"""Converts a batch of records column by column, which spares most values a Python call."""

from __future__ import annotations

from collections.abc import Sequence
from operator import call, itemgetter
from typing import Any

from msgspec import UNSET

from rainband.formats.converting import Converter
from rainband.formats.fields import Decoded, attempt_all


def convert_columns(converters: Sequence[Converter], columns: Sequence[Sequence[Any]]) -> list[Decoded]:
    """Return each record's row, or the error of its first bad field."""
    errors: dict[int, Exception] = {}
    pairs = zip(converters, columns, strict=True)
    return _rows_of([converter.convert_all(column, errors) for converter, column in pairs], errors)


def convert_dicts(converters: Sequence[Converter], keys: Sequence[str], records: Sequence[Any]) -> list[Decoded]:
    """Convert the values under `keys`. A field that a record lacks gets its default, so it must not be required."""
    errors: dict[int, Exception] = {}
    columns: list[Sequence[Any]] = []
    for converter, key in zip(converters, keys, strict=True):
        try:
            given = list(map(itemgetter(key), records))
        except KeyError:
            columns.append(_with_defaults(converter, key, records, errors))
        else:
            columns.append(converter.convert_all(given, errors))
    return _rows_of(columns, errors)


def _with_defaults(converter: Converter, key: str, records: Sequence[Any], errors: dict[int, Exception]) -> list[Any]:
    field = converter.field
    bad_values: dict[int, Exception] = {}
    given = [record[key] for record in records if key in record]
    values = iter(converter.convert_all(given, bad_values))
    default = (lambda: UNSET) if field.is_derived or field.default is None else field.default
    defaults = iter(attempt_all(call, [default] * (len(records) - len(given)), bad_values))
    column = [next(values if key in record else defaults) for record in records]
    if bad_values:
        for at, value in enumerate(column):
            if isinstance(value, Exception):
                errors.setdefault(at, value)
    return column


def _rows_of(columns: Sequence[Sequence[Any]], errors: dict[int, Exception]) -> list[Decoded]:
    rows: list[Decoded] = list(zip(*columns, strict=True))
    for at, error in errors.items():
        rows[at] = error
    return rows
