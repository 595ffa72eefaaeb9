"""Describes a function as 0.3.0 did, whose files of `keep_answers` have their answers under a hash of that."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from types import CodeType
from typing import Any


def list_first_makings(function: Any) -> Iterator[object]:
    """What 0.3.0 hashed. It must stay as it is, or the answers of that release would not be found."""
    values: list[object] = []
    arguments: list[object] = []
    while isinstance(function, partial):
        arguments += [*function.args, *function.keywords.values()]
        function = function.func
    owner = getattr(function, "__self__", function)
    if not inspect.isroutine(owner):
        values += [getattr(owner, name) for name in vars(type(owner)) if isinstance(vars(type(owner))[name], str)]
        values += getattr(owner, "__dict__", {}).values()
    body = inspect.unwrap(function if inspect.isroutine(function) else type(function).__call__)
    codes = [body.__code__] if hasattr(body, "__code__") else []
    for code in codes:
        codes += [one for one in code.co_consts if isinstance(one, CodeType)]
        yield code.co_code, code.co_names, [one for one in code.co_consts if isinstance(one, str | int | float)]
        values += [body.__globals__.get(name) for name in code.co_names]
    for cell in getattr(body, "__closure__", None) or ():
        with suppress(ValueError):  # a variable that has no value yet
            values.append(cell.cell_contents)
    arguments += [*(getattr(body, "__defaults__", None) or ()), *(getattr(body, "__kwdefaults__", None) or {}).values()]
    yield [value for value in values if isinstance(value, str)]
    yield [value for value in arguments if isinstance(value, str | int | float)]
