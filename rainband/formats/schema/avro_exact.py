"""Recognizes the values that certainly read back the same from Avro, so that they need no trial."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import date, datetime
from decimal import Decimal
from types import NoneType
from typing import Any
from uuid import UUID

from rainband.formats.schema.exactness import nearest_single

Tests = dict[type, Callable[[Any], object] | None]
"""The Python types that an Avro type holds exactly, each with the test that its values must pass, if any."""

SURROGATE = re.compile("[\ud800-\udfff]")


def _is_text(text: Any) -> bool:
    return type(text) is str and (text.isascii() or not SURROGATE.search(text))


def _is_instant(moment: datetime) -> bool:
    offset = moment.utcoffset()
    return offset is not None and not offset.microseconds and 1 < moment.year < 9999


BY_TYPE: dict[tuple[str, str | None], Tests] = {
    ("null", None): {NoneType: None},
    ("boolean", None): {bool: None},
    ("int", None): {int: range(-(2**31), 2**31).__contains__},
    ("long", None): {int: range(-(2**63), 2**63).__contains__},
    ("float", None): {float: lambda number: abs(number) < 1e38 and nearest_single(number, "") == number},
    ("double", None): {float: None, int: range(-(2**53), 2**53).__contains__},
    ("bytes", None): {bytes: None},
    ("string", None): {str: _is_text},
    ("string", "uuid"): {UUID: None},
    ("int", "date"): {date: None},
    ("long", "timestamp-micros"): {datetime: _is_instant},
    ("long", "timestamp-millis"): {datetime: lambda moment: _is_instant(moment) and not moment.microsecond % 1000},
    ("long", "local-timestamp-micros"): {datetime: lambda moment: moment.tzinfo is None},
}


def is_exact(value: Any, tests: Tests) -> bool:
    """Whether `value` certainly reads back the same."""
    return type(value) in tests and ((test := tests[type(value)]) is None or bool(test(value)))


def tests_of(schema: Any, named: Mapping[str, Any]) -> Tests:
    """Return the tests for a parsed schema. There are none where fastavro would have to choose among branches."""
    if isinstance(schema, list):
        branches = [branch for branch in schema if branch != "null"]
        tests = tests_of(branches[0], named) if len(branches) == 1 else {}
        return tests | BY_TYPE["null", None] if "null" in schema else tests
    if isinstance(schema, str):
        schema = named.get(schema, {"type": schema})
    match kind := (str(schema["type"]), schema.get("logicalType")):
        case "record", None:
            others = {name: named[name] for name in named if name != schema["name"]}  # which ends any recursion
            return {dict: _record_test(schema["fields"], others)}
        case "array", None:
            tests = tests_of(schema["items"], named)
            return {list: lambda items: all(is_exact(item, tests) for item in items)}
        case "map", None:
            tests = tests_of(schema["values"], named)
            return {dict: lambda items: all(_is_text(key) and is_exact(items[key], tests) for key in items)}
        case "enum", None:
            return {str: frozenset(schema["symbols"]).__contains__}
        case "bytes", "decimal" if 0 <= (scale := schema.get("scale", 0)) < schema.get("precision", 0):
            digits = re.compile(rf"-?\d{{1,{schema['precision'] - scale}}}(?:\.\d{{0,{scale}}})?")
            return {Decimal: lambda number: digits.fullmatch(str(number))}
    return BY_TYPE.get(kind, {})


def _record_test(fields: list[Any], named: Mapping[str, Any]) -> Callable[[dict[Any, Any]], bool]:
    tests = {field["name"]: tests_of(field["type"], named) for field in fields}
    required = {field["name"] for field in fields if not is_exact(field.get("default", ...), tests[field["name"]])}

    def test_record(record: dict[Any, Any]) -> bool:
        try:
            for name, value in record.items():
                if (test := tests[name][type(value)]) is not None and not test(value):
                    return False
        except KeyError:
            return False
        return len(record) == len(tests) or required <= record.keys()

    return test_record
