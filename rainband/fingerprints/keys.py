"""Fingerprints a key function, so that a deploy can tell that it has changed.

The fingerprint covers the bytecode, and the constants and helper functions that it uses. It leaves out what may differ
between two runs of the same program, or cannot change a key: paths, line numbers, the names of functions and their
variables, mutable objects, and the code of libraries.
"""

from __future__ import annotations

import dis
import hashlib
import inspect
import os
import re
from collections.abc import Iterator
from datetime import timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from operator import attrgetter, itemgetter, methodcaller
from types import CodeType, FunctionType
from typing import Any

CONSTANT_TYPES = (type(None), bool, int, float, str, bytes, slice, Decimal, timedelta, re.Pattern)
STANDARD_LIBRARY = os.path.dirname(inspect.__file__) + os.sep


def fingerprint_function(function: object) -> str:
    """Return a digest that is comparable within one minor version of Python."""
    return hashlib.sha256(ascii(describe(function, [])).encode()).hexdigest()[:16]


def describe(value: Any, seen: list[FunctionType]) -> object:
    """Return plain data that stands for `value`, adding its functions to those `seen`, the key function first."""
    if type(value) in CONSTANT_TYPES:
        return value
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, tuple):
        return [describe(item, seen) for item in value]
    if isinstance(value, frozenset):
        return sorted([ascii(describe(item, seen)) for item in value])
    if isinstance(value, partial):
        return describe((value.func, value.args, tuple(sorted(value.keywords.items()))), seen)
    if isinstance(value, attrgetter | itemgetter | methodcaller):
        return describe(value.__reduce__(), seen)
    if isinstance(value, staticmethod | classmethod):
        return describe(value.__func__, seen)
    if inspect.ismethod(value):
        return describe_function(value.__func__, seen, owner=value.__self__)
    if inspect.isfunction(value):
        return describe_function(value, seen)
    if callable(value) and not isinstance(value, type) and inspect.isfunction(type(value).__call__):
        return describe_function(type(value).__call__, seen, owner=value)
    # The wrapper of `functools.cache` is written in C.
    if inspect.isfunction(wrapped := inspect.getattr_static(value, "__wrapped__", None)):
        return describe_function(wrapped, seen)
    # A descriptor, such as a `cached_property`, counts as a routine, but has no name.
    is_named = isinstance(value, type) or (inspect.isroutine(value) and hasattr(value, "__qualname__"))
    return (value if is_named else type(value)).__qualname__


def describe_function(function: Any, seen: list[FunctionType], owner: object = None) -> object:
    """Describe a function, and those attributes of the `owner` of a method that it names."""
    if not inspect.isfunction(function) or function in seen or is_in_library(function, seen):
        return getattr(function, "__qualname__", "")
    seen.append(function)
    code = function.__code__
    instructions = list(read_instructions(code))
    assigned = {name for operation, name in instructions if operation in ("STORE_GLOBAL", "STORE_DEREF")}
    used = [function.__defaults__, tuple(sorted((function.__kwdefaults__ or {}).items()))]
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        try:
            used.append(None if name in assigned else cell.cell_contents)
        except ValueError:  # the variable has no value yet
            used.append(None)
    for operation, name in instructions:
        if operation == "LOAD_GLOBAL" and name not in assigned:
            used.append(function.__globals__.get(name))
        elif operation in ("LOAD_ATTR", "LOAD_METHOD"):
            if inspect.ismodule(used[-1]) and inspect.isfunction(helper := vars(used[-1]).get(name)):
                used.append(helper)  # as in `keys.normalize(row)`
            elif owner is not None:
                used.append(inspect.getattr_static(owner, name, None))
    return describe(tuple(instructions), seen), describe(tuple(used), seen)


def read_instructions(code: CodeType) -> Iterator[tuple[str, Any]]:
    """Yield each operation with its constant, name or number, including those of nested functions."""
    for instruction in dis.get_instructions(code):
        if instruction.opcode in dis.hasconst:
            constant = code.co_consts[instruction.arg or 0]
            if isinstance(constant, CodeType):
                yield from read_instructions(constant)
            else:
                yield instruction.opname, constant
        elif instruction.opcode in dis.hasname or instruction.opname == "STORE_DEREF":
            yield instruction.opname, instruction.argval
        else:
            yield instruction.opname, instruction.arg


def is_in_library(function: FunctionType, seen: list[FunctionType]) -> bool:
    """Whether an upgrade may change its code. The key function's own module counts as the user's, even if installed."""
    package = (function.__module__ or "").partition(".")[0]
    path = function.__code__.co_filename
    if package == "rainband":
        return True
    if "-packages" in path:
        return bool(seen) and function.__globals__ is not seen[0].__globals__
    return path.startswith((STANDARD_LIBRARY, "<frozen "))
