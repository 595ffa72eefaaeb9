"""What can be known about a user's function without calling it."""

from __future__ import annotations

import dis
import inspect
import re
from collections.abc import Callable
from functools import partial
from types import UnionType
from typing import Any, Union, get_args, get_origin

from rainband import InvalidTopology
from rainband.core.hints import evaluate_type, read_signature, remove_notes
from rainband.streams.elements import field_of, values_of


def function_of(given: object, method: str) -> Callable[..., Any]:
    """The function, or one that reads the field of that name. Raises InvalidTopology for anything else."""
    if isinstance(given, str):
        return partial(field_of, given)
    if isinstance(given, list | tuple) and method == "key_by":
        if not given or not all(isinstance(name, str) for name in given) or len(set(given)) < len(given):
            fix = "Pass one function, or the names of different fields"
            raise InvalidTopology(f"{method}() was given {given!r:.80}", fix)
        return partial(values_of, tuple(given)) if len(given) > 1 else partial(field_of, given[0])
    if not callable(given):
        fix = "Pass the name of one field, or a function" if isinstance(given, list | tuple) else "Pass it without ()"
        raise InvalidTopology(f"{method}() was given {given!r:.80}, which is not a function", fix)
    return given


def plain_function(f: object, method: str) -> Callable[..., Any]:
    function = function_of(f, method)
    if needs_loop(function):
        raise InvalidTopology(
            f"the function passed to {method}() is async, but aggregates cannot await",
            "Use map first, or map_with_state, whose function may be async",
        )
    return function


def field_read_by(function: object) -> str:
    """The name from which `function_of` has made this function, or ""."""
    return function.args[0] if isinstance(function, partial) and function.func is field_of else ""


def fields_read_by(function: object) -> tuple[str, ...]:
    """The names from which `function_of` has made this function, if any."""
    if isinstance(function, partial) and function.func is values_of:
        return tuple(function.args[0])
    return (field,) if (field := field_read_by(function)) else ()


def names_mentioned_by(function: Any) -> tuple[str, ...]:
    """The attributes and texts in the code of a function. The fields that it reads are probably among them."""
    code = getattr(body_of(function), "__code__", None)
    if code is None or fields_read_by(function):
        return ()
    return (*code.co_names, *[text for text in code.co_consts if isinstance(text, str) and text.isidentifier()])


def never_reads(function: Any, position: int) -> bool:
    """Whether its code shows that it ignores the argument at this position. False if there is no code to read."""
    body = body_of(function)
    body = body.__func__ if inspect.ismethod(body) else body
    code = body.__code__ if inspect.isfunction(body) else None  # that of a Cython function has no instructions
    parameters = [each for each in signature_of(function).parameters.values() if each.kind <= each.VAR_POSITIONAL]
    if code is None or not parameters:
        return False
    name = parameters[min(position, len(parameters) - 1)].name  # the last one may be *args
    if name not in code.co_varnames or name in code.co_cellvars:  # a decorator's code, or an inner function reads it
        return False
    for instruction in dis.get_instructions(code):
        # Since Python 3.13, one instruction can have two variables.
        variables = instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
        if "LOAD_FAST" in instruction.opname and name in variables:
            return False
    return True


def without_partial(function: Any) -> Any:
    while isinstance(function, partial):
        function = function.func
    return function


def body_of(function: Any) -> Any:
    """The plain function behind a partial or an object with `__call__`."""
    function = without_partial(function)
    return function if inspect.isroutine(function) or isinstance(function, type) else type(function).__call__


def name_of(function: Any) -> str:
    """Its name, as far as a component may have it. A lambda has none."""
    function = without_partial(function)
    name = getattr(function, "__name__", type(function).__name__)
    is_anonymous = function is None or function is field_of or function is values_of or name == "<lambda>"
    return "" if is_anonymous else re.sub(r"[^A-Za-z0-9_]", "", name).lstrip("_")


def is_async(function: Any) -> bool:
    body = body_of(function)
    return inspect.iscoroutinefunction(body) or inspect.isasyncgenfunction(body)


def hook_of(function: Any, name: str) -> Callable[..., Any] | None:
    """The `prepare` or `cleanup` of an object with `__call__`."""
    function = without_partial(function)
    return None if isinstance(function, type) else getattr(function, name, None)


def needs_loop(function: Any) -> bool:
    """Whether it is async, or one of its hooks is."""
    parts = (function, hook_of(function, "prepare"), hook_of(function, "cleanup"))
    return any(is_async(part) for part in parts if callable(part))


def signature_of(function: Any) -> inspect.Signature:
    """Its signature, which is empty for functions in C that have none."""
    try:
        return read_signature(function)
    except TypeError, ValueError:
        return inspect.Signature()


def resolved(annotation: Any, function: Any) -> Any:
    """The type that an annotation names. It stays text if the name exists only for type checkers."""
    if annotation is None or annotation is inspect.Signature.empty:
        return None
    try:
        return remove_notes(evaluate_type(annotation, body_of(function)))
    except Exception:
        return annotation


def argument_type(function: Any) -> Any:
    first = next(iter(signature_of(function).parameters.values()), None)
    return None if first is None else resolved(first.annotation, function)


def result_class(function: Any, has_many: bool = False, *, has_state: bool = False) -> type | None:
    """The class of what it returns, if the annotation says so. With `has_many` it is that of the items, and with
    `has_state` that of the second half of a pair (state, result).
    """
    found = function if isinstance(function, type) else resolved(signature_of(function).return_annotation, function)
    if has_many:
        found = next(iter(get_args(found)), None)
    elif has_state:
        found = get_args(found)[1] if len(get_args(found)) == 2 else None
    if type(None) in get_args(found) and get_origin(found) in (Union, UnionType) and len(get_args(found)) == 2:
        found = next(kind for kind in get_args(found) if kind is not type(None))  # a filter drops the Nones
    found = get_origin(found) or found
    return found if isinstance(found, type) else None
