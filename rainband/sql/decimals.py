"""Keeps the digits of decimals that go between Python and DuckDB, which would round them in silence."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from decimal import ROUND_HALF_UP, Context, Decimal
from functools import partial
from typing import Any

from rainband.sql.types import find_leaves, list_parts

Convert = Callable[[Any], Any]

EXACT = Context(prec=80, rounding=ROUND_HALF_UP)
DOUBLE = Context(prec=sys.float_info.dig)
CHOOSE_SCALE = "Give the DECIMAL a scale, as in DECIMAL(38, 9)"
ROUND_OR_ANNOTATE = 'Round it in Python, or declare more places: Annotated[Decimal, "DECIMAL(38, 18)"]'


def round_to_scale(number: Decimal, scale: int) -> Decimal:
    return EXACT.quantize(number, Decimal((0, (1,), -scale)))


def loses_digits(given: Decimal, rounded: Decimal) -> bool:
    """Whether the two differ by more than the error of a double, for which 0.1 + 0.2 is 0.30000000000000004."""
    if given == rounded:
        return False
    is_double = Decimal(repr(float(given))) == given
    return not is_double or DOUBLE.plus(given) != rounded


def with_exact_decimals(call: Callable[..., object], parameters: list[Any], result: Any) -> Callable[..., object]:
    """Return `call` for decimals that come as text. It raises ValueError for a result that DuckDB would round.

    `parameters` and `result` are type objects of DuckDB.
    """
    readers = [_for_each_decimal(kind, lambda scale: Decimal) for kind in parameters]
    check = _for_each_decimal(result, lambda scale: partial(_check_result, scale))

    def exact(*values: object) -> object:
        return check(call(*[read(value) for read, value in zip(readers, values, strict=True)]))

    return exact


def _check_result(scale: int, value: Any) -> Any:
    if not isinstance(value, Decimal | float):
        return value
    given = Decimal(str(value))
    rounded = round_to_scale(given, scale)
    if loses_digits(given, rounded):
        raise ValueError(f"the result {value} has more than {scale} decimal places. {ROUND_OR_ANNOTATE}")
    return rounded


def _for_each_decimal(kind: Any, make_converter: Callable[[int], Convert]) -> Convert:
    """Return a function that applies `make_converter(scale)` to each decimal in a value of this type."""
    if "decimal" not in find_leaves(kind):
        return lambda value: value
    parts = {name: _for_each_decimal(part, make_converter) for name, part in list_parts(kind)}
    if kind.id == "decimal":
        convert = make_converter(dict(kind.children)["scale"])
    elif kind.id == "struct":
        convert = partial(_convert_struct, parts)
    elif kind.id == "map":
        convert = partial(_convert_map, parts["key"], parts["value"])
    else:
        convert = partial(_convert_list, *parts.values())
    return lambda value: None if value is None else convert(value)


def _convert_struct(converters: Mapping[str, Convert], fields: Any) -> dict[str, Any]:
    named = fields if isinstance(fields, dict) else dict(zip(converters, fields, strict=True))
    return {name: convert(named.get(name)) for name, convert in converters.items()}


def _convert_map(convert_key: Convert, convert_item: Convert, entries: Mapping[Any, Any]) -> dict[Any, Any]:
    return {convert_key(key): convert_item(item) for key, item in entries.items()}


def _convert_list(convert: Convert, items: Any) -> list[Any]:
    return list(map(convert, items))
