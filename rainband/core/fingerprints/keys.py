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
from bisect import bisect_left
from collections.abc import Callable, Iterator
from datetime import timedelta, timezone
from decimal import Decimal
from enum import Enum
from functools import partial
from operator import attrgetter, itemgetter, methodcaller
from types import CodeType, FunctionType
from typing import Any
from zoneinfo import ZoneInfo

from rainband.core.fingerprints.lazy_imports import load_lazy_imports, read_unloaded
from rainband.models import FROZEN_DICTS

CONSTANT_TYPES = (type(None), bool, int, float, str, bytes, slice, Decimal, timedelta, re.Pattern)
STANDARD_LIBRARY = os.path.dirname(inspect.__file__) + os.sep


class Seen(list[FunctionType]):
    """The functions that were described so far, the key function first."""

    as_before = False


def fingerprint_function(function: object, as_before: bool = False) -> str:
    """Return a digest that is comparable within one minor version of Python.

    With `as_before` it is that of 0.18.0, which depends on line breaks, and misses time zones, frozen dicts
    and lazy imports.
    """
    seen = Seen()
    seen.as_before = as_before
    return hashlib.sha256(ascii(describe(function, seen)).encode()).hexdigest()[:16]


def describe(value: Any, seen: Seen) -> object:
    """Return plain data that stands for `value`, adding its functions to those `seen`, the key function first."""
    if type(value) in CONSTANT_TYPES:
        return value
    # No date or UUID, because that of today or of this run would refuse each scheduled run.
    if isinstance(value, ZoneInfo | timezone) and not seen.as_before:
        return str(value)
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, tuple):
        return [describe(item, seen) for item in value]
    if isinstance(value, frozenset):
        return sorted([ascii(describe(item, seen)) for item in value])
    if isinstance(value, FROZEN_DICTS) and not seen.as_before:
        return sorted([ascii(describe(pair, seen)) for pair in value.items()])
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


def describe_function(function: Any, seen: Seen, owner: object = None) -> object:
    """Describe a function, and those attributes of the `owner` of a method that it names."""
    if not inspect.isfunction(function) or function in seen or is_in_library(function, seen):
        return getattr(function, "__qualname__", "")
    seen.append(function)
    if not seen.as_before:
        load_lazy_imports(function)
    read_global: Callable[[dict[str, Any], str], Any] = read_unloaded if seen.as_before else dict.get
    code = function.__code__
    instructions = list(read_instructions(code) if seen.as_before else read_operations(code))
    assigned = {name for operation, name in instructions if operation in ("STORE_GLOBAL", "STORE_DEREF")}
    used = [function.__defaults__, tuple(sorted((function.__kwdefaults__ or {}).items()))]
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        try:
            used.append(None if name in assigned else cell.cell_contents)
        except ValueError:  # the variable has no value yet
            used.append(None)
    for operation, name in instructions:
        if operation == "LOAD_GLOBAL" and name not in assigned:
            used.append(read_global(function.__globals__, name))
        elif operation in ("LOAD_ATTR", "LOAD_METHOD"):
            if inspect.ismodule(used[-1]) and inspect.isfunction(helper := read_global(vars(used[-1]), name)):
                used.append(helper)  # as in `keys.normalize(row)`
            elif owner is not None:
                used.append(inspect.getattr_static(owner, name, None))
    return describe(tuple(instructions), seen), describe(tuple(used), seen)


def read_operations(code: CodeType) -> Iterator[tuple[str, Any]]:
    """As `read_instructions`, but without the traces of how the source was divided into lines."""
    operations: list[tuple[str, Any]] = []
    offsets: list[int] = []
    for instruction in dis.get_instructions(code):
        parts = split_instruction(instruction)
        operations += parts
        offsets += [instruction.offset] * len(parts)
    remove_swaps(operations, offsets)
    for name, argument in operations:
        if isinstance(argument, CodeType):
            yield from read_operations(argument)
        elif isinstance(argument, dis.Instruction):
            yield name, bisect_left(offsets, argument.argval)
        else:
            yield name, argument


def split_instruction(instruction: dis.Instruction) -> list[tuple[str, Any]]:
    """Return the operations that an instruction stands for. The argument of a jump is its instruction."""
    name, argument = instruction.opname, instruction.argval
    if "_FAST" in name and isinstance(argument, tuple):  # two on one line are fused
        numbers = divmod(instruction.arg or 0, 16)
        return list(zip([f"{verb}_FAST" for verb in re.findall("LOAD|STORE", name)], numbers, strict=True))
    if instruction.jump_target is not None:
        return [(name, instruction)]
    if instruction.opcode in dis.hasconst or instruction.opcode in dis.hasname or name == "STORE_DEREF":
        return [(name, argument)]
    if name in ("NOP", "NOT_TAKEN", "EXTENDED_ARG"):
        return []
    return [(name.removesuffix("_BORROW"), instruction.arg)]


def remove_swaps(operations: list[tuple[str, Any]], offsets: list[int]) -> None:
    """Replace each SWAP before stores by swapping those stores, as Python itself does only within one line."""
    for at in reversed(range(len(operations))):
        name, depth = operations[at]
        stores = operations[at + 1 : at + 1 + depth] if name == "SWAP" else []
        if stores and can_reorder(stores):
            operations[at : at + 1 + depth] = [stores[-1], *stores[1:-1], stores[0]]
            del offsets[at + 1]


def can_reorder(operations: list[tuple[str, Any]]) -> bool:
    """Whether they only discard values, or store them in different variables."""
    if any(name not in ("STORE_FAST", "POP_TOP") for name, _ in operations):
        return False
    variables = [number for _, number in operations if number is not None]
    return len(set(variables)) == len(variables)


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
