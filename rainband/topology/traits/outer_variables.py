"""Finds a variable outside a user's function that the function seems to change. `-p` leaves it one task."""

from __future__ import annotations

import dis
import inspect
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from types import CodeType, FunctionType

from rainband.core.fingerprints.keys import is_in_library
from rainband.core.fingerprints.lazy_imports import load_lazy_imports
from rainband.topology.traits.divisions import is_marked_divisible, is_users

COLLECTIONS = (set, dict, list, deque)
CHANGING_METHODS = {"add", "append", "appendleft", "clear", "discard", "extend", "insert", "pop", "popleft", "remove"}
CHANGING_METHODS |= {"popitem", "setdefault", "update"}
STORES = ("STORE_ATTR", "STORE_SUBSCR", "STORE_SLICE", "DELETE_ATTR", "DELETE_SUBSCR")
LOADS = ("LOAD_GLOBAL", "LOAD_DEREF", "LOAD_FAST")  # the prefixes of these instructions' names

Subject = tuple[str, object]


def find_changed_variable(functions: Iterable[object]) -> str:
    """Return the name of an outer variable that one of the functions changes, or "".

    The helpers that a function calls in its own module count too, and so do the methods of the user's objects.
    """
    todo = [(function, _bind_partial(function)) for function in functions]
    seen: set[int] = set()
    for function, arguments in todo:  # which grows
        while type(function) is partial:
            function = function.func
        if type(function) is not FunctionType or id(function) in seen or is_marked_divisible(function):
            continue
        seen.add(id(function))
        if (function.__module__ or "").partition(".")[0] == "rainband":
            continue
        variables = _list_outer_variables(function) | arguments
        for code in _walk_code(function.__code__):
            if name := _find_change(code, variables, function.__code__.co_freevars):
                return name
        for name, value in variables.items():
            if type(value) is FunctionType and value.__module__ == function.__module__:
                todo.append((value, {}))
            elif _changes_itself(value, function):
                return name
    return ""


def _changes_itself(value: object, caller: FunctionType) -> bool:
    """Whether it is a user's object, and a method that the caller names changes its attributes."""
    if not is_users(value) or is_marked_divisible(value):
        return False
    names = ["__call__", *[name for code in _walk_code(caller.__code__) for name in code.co_names]]
    for name in names:  # which grows
        method = inspect.getattr_static(type(value), name, None)
        if type(method) is not FunctionType or is_in_library(method, [caller]):
            continue
        code = method.__code__
        if code.co_argcount and _find_change(code, {code.co_varnames[0]: value}, closure=()):
            return True
        names += [other for other in code.co_names if other not in names]
    return False


def _bind_partial(function: object) -> dict[str, object]:
    """Return the arguments that a `partial` passes to every call, by name."""
    if type(function) is not partial or type(function.func) is not FunctionType:
        return {}
    return dict(zip(function.func.__code__.co_varnames, function.args, strict=False)) | function.keywords


def _walk_code(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if inspect.iscode(constant):
            yield from _walk_code(constant)


def _list_outer_variables(function: FunctionType) -> dict[str, object]:
    """Return the globals that it uses, its closure and its default arguments, by name."""
    load_lazy_imports(function)
    code = function.__code__
    steps = [step for inner in _walk_code(code) for step in dis.get_instructions(inner)]
    variables = {step.argval: function.__globals__.get(step.argval) for step in steps if step.opname == "LOAD_GLOBAL"}
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # it has no value yet
            variables[name] = cell.cell_contents
    parameters = code.co_varnames[: code.co_argcount]
    variables.update(zip(reversed(parameters), reversed(function.__defaults__ or ()), strict=False))
    return variables | (function.__kwdefaults__ or {})


class Subjects:
    """The outer variables on which the instructions of a function act, each with its name and value.

    An expression such as `counts[key]` begins where the name of its variable does.
    """

    def __init__(self, variables: dict[str, object]) -> None:
        self._variables = variables
        self._by_start: dict[tuple[int | None, int | None], Subject | None] = {}
        self._unplaced: Subject | None = None  # since Python 3.13, the second of two loads has no position

    def get(self, step: dis.Instruction) -> Subject | None:
        return self._by_start.get(_get_start(step), self._unplaced)

    def note_load(self, step: dis.Instruction) -> list[Subject]:
        """Return the outer variables among those that an instruction loads."""
        names = step.argval if isinstance(step.argval, tuple) else (step.argval,)
        loaded = [(name, self._variables[name]) if name in self._variables else None for name in names]
        self._by_start[_get_start(step)] = loaded[0]
        if len(loaded) > 1:
            self._unplaced = loaded[1]
        return list(filter(None, loaded))

    def follow_attribute(self, step: dis.Instruction, name: str, value: object) -> None:
        """Make an attribute the subject of what follows, as in `self.seen.add(key)`."""
        if step.opname == "LOAD_ATTR" and not issubclass(type(value), COLLECTIONS):
            self._by_start[_get_start(step)] = (name, inspect.getattr_static(value, step.argval, None))


def _get_start(step: dis.Instruction) -> tuple[int | None, int | None]:
    return (step.positions.lineno, step.positions.col_offset) if step.positions else (None, None)


def _find_change(code: CodeType, variables: dict[str, object], closure: tuple[str, ...]) -> str:
    subjects = Subjects(variables)
    for step in dis.get_instructions(code):
        if step.opname == "STORE_GLOBAL" or (step.opname == "STORE_DEREF" and step.argval in closure):
            return str(step.argval)
        if name := _find_changed_subject(step, subjects):
            return name
    return ""


def _find_changed_subject(step: dis.Instruction, subjects: Subjects) -> str:
    if step.opname.startswith(LOADS):
        return next((name for name, value in subjects.note_load(step) if _is_made_to_change(value)), "")
    subject = subjects.get(step)
    if subject is None:
        return ""
    name, value = subject
    if _changes(step, value):
        return name
    subjects.follow_attribute(step, name, value)
    return ""


def _changes(step: dis.Instruction, value: object) -> bool:
    """Whether an instruction that acts on the value, or on a part of it, changes that."""
    if step.opname in ("LOAD_ATTR", "LOAD_METHOD"):
        return step.argval in CHANGING_METHODS and issubclass(type(value), COLLECTIONS)
    return step.opname in STORES


def _is_made_to_change(value: object) -> bool:
    """Whether it is an iterator or an empty collection. `isinstance` would make a lazy proxy load its object."""
    return issubclass(type(value), Iterator) or (issubclass(type(value), COLLECTIONS) and not value)
