"""Finds the code and the constants that decide what a function returns, such as its prompt, labels and temperature.

A variable is a constant unless the function itself changes it, as it does a counter or a cache.
"""

from __future__ import annotations

import dis
import inspect
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import fields, is_dataclass
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from functools import partial
from pathlib import PurePath
from types import CodeType, MappingProxyType, ModuleType
from typing import Any

from rainband.core.fingerprints.keys import read_operations
from rainband.core.fingerprints.lazy_imports import load_lazy_imports
from rainband.models import FROZEN_DICTS

SCALARS = (str, bytes, int, float, complex, Decimal, Fraction, date, time, timedelta, PurePath, range, slice, Enum)
MAPPINGS = (dict, MappingProxyType, *FROZEN_DICTS)
CHANGING_METHODS = frozenset(
    {"add", "append", "clear", "discard", "extend", "insert", "pop", "popitem", "remove", "setdefault", "update"}
)
STORES = frozenset({"STORE_GLOBAL", "STORE_ATTR", "STORE_DEREF"})
ITEM_CHANGES = frozenset({"STORE_ATTR", "STORE_SUBSCR", "DELETE_SUBSCR", "STORE_SLICE"})
MISSING = object()


def makings_of(function: Any, has_line_breaks: bool = True) -> Iterator[object]:
    """Values whose `repr` is the same in every process, and changes with the code or with any constant."""
    while isinstance(function, partial):
        yield described([function.args, sorted(function.keywords.items(), key=lambda pair: pair[0])])
        function = function.func
    body = inspect.unwrap(function if inspect.isroutine(function) else type(function).__call__)
    codes: list[CodeType] = [body.__code__] if hasattr(body, "__code__") else []
    for code in codes:
        codes += [one for one in code.co_consts if isinstance(one, CodeType)]
        steps = code.co_code if has_line_breaks else described(list(read_operations(code)))
        yield steps, code.co_names, described(code.co_consts)
    names = sorted({name for code in codes for name in code.co_names})
    variables = variables_of(body, names)
    variables += [pair for _, value in variables for pair in _named_attributes(value, names)]
    owner = getattr(function, "__self__", function)
    if not inspect.isroutine(owner) and not isinstance(owner, ModuleType):
        variables += _attributes_of(owner)
        yield described(owner) if isinstance(owner, SCALARS) else None  # as in `PROMPT.format`
    changed = {name for code in codes for name in _changed_by(code)}
    yield [(name, described(value)) for name, value in variables if isinstance(value, str) or name not in changed]


def variables_of(body: Any, names: list[str]) -> list[tuple[str, object]]:
    """The globals that a function names, the variables that it closes over, and its defaults."""
    if not hasattr(body, "__code__"):
        return []
    load_lazy_imports(body)
    found = [(name, body.__globals__[name]) for name in names if name in body.__globals__]
    for name, cell in zip(body.__code__.co_freevars, body.__closure__ or (), strict=True):
        with suppress(ValueError):  # a variable that has no value yet
            found.append((name, cell.cell_contents))
    parameters = body.__code__.co_varnames[: body.__code__.co_argcount]
    found += zip(reversed(parameters), reversed(body.__defaults__ or ()), strict=False)
    return found + list((body.__kwdefaults__ or {}).items())


def _named_attributes(value: object, names: list[str]) -> Iterator[tuple[str, object]]:
    """Such as `Settings.model` or `prompts.SYSTEM`. The other variables of a module belong to its library."""
    for name in names:
        if name.isupper() or not isinstance(value, ModuleType):
            attribute = inspect.getattr_static(value, name, MISSING)
            if attribute is not MISSING:
                yield name, attribute


def _attributes_of(owner: object) -> list[tuple[str, object]]:
    classes = (owner if isinstance(owner, type) else type(owner)).__mro__
    found: dict[str, object] = {}
    for holder in (*reversed(classes), owner):
        found |= getattr(holder, "__dict__", {})
    for name, value in found.items():
        if inspect.ismemberdescriptor(value):  # a slot
            found[name] = getattr(owner, name, None)
    return [(name, found[name]) for name in sorted(found) if not name.endswith("__") and not callable(found[name])]


def _changed_by(code: CodeType) -> set[str]:
    """The variables and attributes that the code assigns, or whose contents it changes."""
    instructions = list(dis.get_instructions(code))
    changed = {one.argval for one in instructions if one.opname in STORES}
    # In `self.calls.append(text)` and `cache[text] = 1`, all parts of the target begin where the change begins.
    changes = [one for one in instructions if one.opname in ITEM_CHANGES or _is_changing_method(one)]
    starts = set(map(_start_of, changes))
    loads = [one for one in instructions if one.opname.startswith("LOAD_") and one.opname != "LOAD_CONST"]
    for load in loads:
        if _start_of(load) in starts and isinstance(load.argval, str):
            changed.add(load.argval)
    return changed


def _is_changing_method(instruction: dis.Instruction) -> bool:
    return instruction.opname in ("LOAD_ATTR", "LOAD_METHOD") and instruction.argval in CHANGING_METHODS


def _start_of(instruction: dis.Instruction) -> object:
    return instruction.positions and (instruction.positions.lineno, instruction.positions.col_offset)


def described(value: Any, within: tuple[int, ...] = ()) -> object:
    """A plain value with all that it contains. Of other objects, such as a client, nothing counts."""
    if value is None or isinstance(value, SCALARS):
        return repr(value)
    if isinstance(value, re.Pattern):
        return value.pattern, value.flags
    if id(value) in within:
        return "..."
    inner = partial(described, within=(*within, id(value)))
    if isinstance(value, list | tuple):
        return list(map(inner, value))
    if isinstance(value, set | frozenset):
        return sorted([repr(inner(item)) for item in value])
    if isinstance(value, MAPPINGS):
        return [(inner(key), inner(item)) for key, item in value.items()]
    if isinstance(value, type):
        return inner(list(value)) if issubclass(value, Enum) else ""
    return inner(settings) if (settings := _fields_of(value)) else ""


def _fields_of(value: Any) -> Mapping[str, object]:
    """The fields of a dataclass, a pydantic model or a msgspec struct."""
    if is_dataclass(value):
        return {field.name: getattr(value, field.name, None) for field in fields(value)}
    names = getattr(type(value), "__struct_fields__", None) or getattr(type(value), "model_fields", None)
    return {name: getattr(value, name, None) for name in names} if isinstance(names, tuple | dict) else {}
