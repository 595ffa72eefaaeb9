"""Fingerprints the user's functions that a function calls, directly or through others."""

from __future__ import annotations

import hashlib
import inspect
from collections.abc import Iterator
from functools import partial
from types import FunctionType, MethodType, ModuleType
from typing import Any

from rainband.core.fingerprints.classes import is_fixed_module
from rainband.core.fingerprints.constants import described, makings_of, variables_of
from rainband.core.fingerprints.keys import is_in_library, read_instructions, read_operations
from rainband.models import after_validators, field_names

NAMED_LOADS = ("LOAD_GLOBAL", "LOAD_ATTR", "LOAD_METHOD", "LOAD_SUPER_ATTR")


def fingerprint_callees(function: Any, has_line_breaks: bool = True) -> dict[str, str]:
    """A digest of the code and constants of each, by its name. Docstrings do not count."""
    digests: dict[str, str] = {}
    read = read_instructions if has_line_breaks else read_operations
    for callee in _find_functions(function):
        code = [(operation, described(argument)) for operation, argument in read(callee.__code__)]
        *_, constants = makings_of(callee)
        name = callee.__qualname__  # which lambdas share
        digests[name] = hashlib.sha256(ascii([digests.get(name), code, constants]).encode()).hexdigest()[:16]
    return digests


def fingerprint_model(model: Any) -> str:
    """A digest of a model's fields, and of the hooks that may set its other attributes."""
    hooks = [getattr(model, name, None) for name in ("__post_init__", "__attrs_post_init__", "model_post_init")]
    hooks = [inspect.unwrap(hook) for hook in hooks + after_validators(model) if hook]
    digests = [sorted(fingerprint_callees([hook, model]).items()) for hook in hooks]
    return hashlib.sha256(ascii([field_names(model), digests]).encode()).hexdigest()[:16]


def _find_functions(start: Any) -> list[FunctionType]:
    """Follow variables, and any attribute whose name occurs in the code that was found so far."""
    functions: list[FunctionType] = []
    values = {id(start): start}
    names = {"__call__", "__wrapped__"}
    count = None
    while count != (len(values), len(names)):
        count = len(values), len(names)
        for value in list(values.values()):
            if type(value) is FunctionType and value not in functions and not is_in_library(value, functions):
                functions.append(value)
                own_names = [name for operation, name in read_instructions(value.__code__) if operation in NAMED_LOADS]
                names.update(own_names)
                values |= {id(variable): variable for _, variable in variables_of(value, own_names)}
            values |= {id(part): part for part in _parts_of(value, names)}
    return functions


def _parts_of(value: Any, names: set[str]) -> Iterator[object]:
    kind = type(value)
    if kind is partial:
        yield from (value.func, *value.args, *value.keywords.values())
    elif kind is MethodType:
        yield from (value.__func__, value.__self__)
    elif kind in (staticmethod, classmethod, property):
        yield value.fget if kind is property else value.__func__
    elif kind in (dict, list, tuple):
        yield from filter(callable, value.values() if kind is dict else value)
    elif not is_fixed_module(str(value.__name__ if kind is ModuleType else kind.__module__)) or callable(value):
        yield from [inspect.getattr_static(value, name, None) for name in sorted(names)]
