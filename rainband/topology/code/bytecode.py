"""Inspects the bytecode of a user's class. It needs no source code, so a worker comes to the same result."""

from __future__ import annotations

import dis
import inspect
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import pairwise
from types import CodeType, FunctionType
from typing import Any, NamedTuple

from rainband.topology import components

EXITS = ("RETURN_", "RAISE_")


class Operation(NamedTuple):
    """An instruction, with its `effect` on the depth of the stack, and the `target` offset of a forward jump."""

    name: str
    argument: Any
    offset: int
    effect: int
    target: int = 0


def methods_of(component: object) -> list[FunctionType]:
    return functions_in([value for owner in type(component).__mro__ for value in vars(owner).values()])


def functions_in(members: list[object]) -> list[FunctionType]:
    """The functions among these members of classes, and every layer of their decorators."""
    members = members + [one.fget for one in members if isinstance(one, property)]
    members += [one.__func__ for one in members if isinstance(one, staticmethod | classmethod)]
    functions = [one for one in members if inspect.isfunction(one)]
    for function in functions:
        inner = [getattr(function, "__wrapped__", None)]
        for cell in function.__closure__ or ():
            with suppress(ValueError):  # an empty cell
                inner.append(cell.cell_contents)
        functions += [one for one in inner if inspect.isfunction(one) and one not in functions]
    return functions


def codes_of(functions: list[FunctionType]) -> list[CodeType]:
    """The code of these functions, and of those nested in them."""
    codes = [function.__code__ for function in functions]
    for code in codes:
        codes += [inner for inner in code.co_consts if isinstance(inner, CodeType)]
    return codes


def attributes_set_by(owner: object, callback: str, after_super: bool = False) -> set[str]:
    """The attributes of `self` that a method sets, or the methods that it calls.

    With `after_super`, only those that follow its call of the same method of its base class.
    """
    codes = [method.__code__ for method in methods_of(owner)]
    called = [code for code in codes if code.co_name == callback]
    names = set()
    for code in called:  # which grows
        is_counted = not (after_super and callback in code.co_names)
        for load, access in pairwise(dis.get_instructions(code)):
            is_counted = is_counted or load.argval == callback
            if is_counted and "LOAD_" in load.opname and load.argrepr.split(", ")[-1] in code.co_varnames[:1]:
                if access.opname == "STORE_ATTR":
                    names.add(access.argval)
                called += [other for other in codes if other.co_name == access.argval and other not in called]
    return names


def describe_read(owner: object, name: str) -> str:
    """Where and how its methods, or the functions that they call, do more with an attribute than set it, or ""."""
    methods = methods_of(owner)
    helpers = [method.__globals__.get(called) for method in methods for called in method.__code__.co_names]
    for code in codes_of(functions_in([*methods, *helpers])):
        is_generated = code.co_filename.startswith("<") and code.co_name.startswith("__")  # as a dataclass's __eq__
        if not is_generated and name in (*code.co_names, *code.co_consts) and (use := _describe_use(code, name)):
            return f"{code.co_qualname.partition('.<locals>.<')[0]}() {use}"
    return ""


def _describe_use(code: CodeType, name: str) -> str:
    """Code that stores the attribute may also test its value, replace it or reject it. Lines play no part."""
    operations = list(_operations_of(code))
    is_stored = any((operation.name, operation.argument) == ("STORE_ATTR", name) for operation in operations)
    variables = [name]
    for index, load in enumerate(operations):
        is_variable = load.name.startswith(("LOAD_FAST", "LOAD_DEREF", "LOAD_CLOSURE"))
        is_read = load.name.startswith("LOAD_") and (load.name != "LOAD_CONST" or "getattr" in code.co_names)
        is_named = type(load.argument) is str and load.argument in (variables if is_variable else [name])
        if not (is_read and is_named):
            continue
        if is_stored:
            consumer = _find_consumer(operations, index, name)
            if consumer.name in ("STORE_FAST", "STORE_DEREF"):
                variables.append(consumer.argument)
                continue
            is_store = (consumer.name, consumer.argument) == ("STORE_ATTR", name)
            if is_store or "JUMP" in consumer.name or consumer.name == "RAISE_VARARGS":
                continue
        return "also uses that value for something else" if is_variable else "reads an attribute of that name"
    return ""


def _find_consumer(operations: list[Operation], start: int, name: str) -> Operation:
    """Follow a loaded value, and what is computed from it, until it leaves the stack or the attribute is stored."""
    above = 0  # how many values lie on top of it
    previous = operations[start]
    for operation in operations[start + 1 :]:
        if operation.offset < previous.target:  # all branches of an expression have the same consumer
            continue
        if (operation.name, operation.argument) == ("STORE_ATTR", name) or operation.name.startswith(EXITS):
            return operation
        if operation.name == "SWAP":
            above = {0: operation.argument - 1, operation.argument - 1: 0}.get(above, above)
        above += operation.effect
        ends_loop = previous.name == "END_FOR"  # which leaves the result of a comprehension
        if above < 0 and operation.name.startswith(("STORE_", "POP_", "JUMP_IF")) and not ends_loop:
            return previous if operation.name == "POP_TOP" and "JUMP" in previous.name else operation
        above, previous = max(above, 0), operation
    return previous


def _operations_of(code: CodeType) -> Iterator[Operation]:
    """The instructions, without the traces of how their source was divided into lines."""
    for instruction in dis.get_instructions(code):
        name, argument, offset = instruction.opname, instruction.argval, instruction.offset
        if "_FAST" in name and isinstance(argument, tuple):  # since Python 3.13, two on one line are fused
            for verb, variable in zip(re.findall("LOAD|STORE", name), argument, strict=True):
                yield Operation(f"{verb}_FAST", variable, offset, effect=1 if verb == "LOAD" else -1)
        elif name not in ("NOP", "NOT_TAKEN", "EXTENDED_ARG"):
            jumps = instruction.opcode in dis.hasjrel and argument > offset
            effect = dis.stack_effect(instruction.opcode, instruction.arg, jump=jumps)
            yield Operation(name, argument, offset, effect, target=argument if jumps else 0)


def never_finishes(kind: type) -> bool:
    """Whether no method of a spout's class mentions `finish`."""
    owners = [owner for owner in kind.__mro__ if owner.__module__ != components.__name__]
    members = [inspect.unwrap(value) for owner in owners for value in vars(owner).values() if inspect.isfunction(value)]
    codes = codes_of([member for member in members if inspect.isfunction(member)])
    return not any("finish" in code.co_names for code in codes)
