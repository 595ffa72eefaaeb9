"""Fingerprints a class that is stored in state.

The *fingerprint* of a class covers all that decides what its stored instances become when they are loaded: its name,
its fields or members, and the code that pickle calls. Other methods are not part of it.
"""

from __future__ import annotations

import hashlib
import sys
from collections.abc import Iterator, Mapping
from decimal import Decimal
from enum import Enum
from types import CodeType, FunctionType, ModuleType
from typing import Any

import msgspec

from rainband.core.fingerprints.lazy_imports import load_lazy_imports
from rainband.models import FROZEN_DICTS, family_of, model_fields

CONSTRUCTORS = ("__new__", "__init__", "__post_init__", "__attrs_post_init__", "model_post_init", "_missing_")
CONSTANTS = (str, bytes, int, float, slice, Decimal, Enum)


def can_change(kind: type) -> bool:
    return not is_fixed_module(kind.__module__)


def is_fixed_module(name: str) -> bool:
    """Whether it belongs to Python or rainband, whose pickles keep their meaning."""
    package = name.partition(".")[0]
    return package == "rainband" or package in sys.stdlib_module_names


def name_of(kind: type) -> str:
    return f"{kind.__module__}:{kind.__qualname__}"


def fingerprint_class(kind: Any, hooks: frozenset[str]) -> str:
    """`hooks` are those of pickle's methods that the user has written."""
    fields = [(field.name, field.is_compared) for field in model_fields(kind)]
    named = kind.__members__ if issubclass(kind, Enum) else {}
    members = [(name, member.name, *described(member.value, kind, set())) for name, member in named.items()]
    methods = ["__eq__", "__hash__", *sorted(hooks)]
    if hooks - {"__getstate__", "__setstate__"} or issubclass(kind, msgspec.Struct):  # pickle calls the class
        methods += CONSTRUCTORS
    seen: set[int] = set()
    code = [list(described(getattr(kind, name, None), kind, seen)) for name in methods]
    facts = (name_of(kind), family_of(kind), fields, members, sorted(hooks), kind.__hash__ is None, code)
    return hashlib.sha256(ascii(facts).encode()).hexdigest()[:16]


def described(value: Any, kind: type, seen: set[int]) -> Iterator[object]:
    """A constant, or a function with the functions and constants that it names. Libraries are not looked into."""
    value = getattr(value, "__func__", value)
    if isinstance(value, set | frozenset):
        yield sorted(map(ascii, value))  # their order differs in each process
    elif isinstance(value, CONSTANTS):
        yield value
    elif isinstance(value, tuple):
        for item in value:
            yield from described(item, kind, seen)
    elif (isinstance(value, list | dict) or type(value) in FROZEN_DICTS) and id(value) not in seen:
        seen.add(id(value))
        yield from described(tuple(value if isinstance(value, list) else value.items()), kind, seen)
    elif isinstance(value, FunctionType) and id(value) not in seen and not is_fixed_module(value.__module__ or ""):
        seen.add(id(value))
        is_written = not value.__code__.co_filename.startswith("<attrs")  # attrs puts a hash of a text into its code
        if is_written and (value.__module__ == kind.__module__ or "site-packages" not in value.__code__.co_filename):
            load_lazy_imports(value)
            yield from described_code(value.__code__, value.__globals__, kind, seen)
            for default in value.__defaults__ or ():
                yield from described(default, kind, seen)
            yield from described(getattr(value, "__wrapped__", None), kind, seen)


def described_code(code: CodeType, names: Mapping[str, object], kind: type, seen: set[int]) -> Iterator[object]:
    yield code.co_code, code.co_names
    for constant in code.co_consts:
        is_code = isinstance(constant, CodeType)
        yield from described_code(constant, names, kind, seen) if is_code else described(constant, kind, seen)
    used = [names[name] for name in code.co_names if name in names]
    modules = [value for value in used if isinstance(value, ModuleType) and not is_fixed_module(value.__name__)]
    classes = [value for value in [*kind.__mro__, *used] if isinstance(value, type) and can_change(value)]
    used += [vars(owner)[name] for owner in [*modules, *classes] for name in code.co_names if name in vars(owner)]
    for value in used:
        yield from described(value, kind, seen)
