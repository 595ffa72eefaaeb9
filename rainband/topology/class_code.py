"""Inspects the bytecode of a user's class. It needs no source code, so a worker comes to the same result."""

from __future__ import annotations

import dis
import inspect
from contextlib import suppress
from itertools import pairwise
from types import CodeType, FunctionType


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


def reads_attribute(owner: object, name: str) -> bool:
    """Whether its methods, or the functions that they call, do more with an attribute of that name than to set it."""
    methods = methods_of(owner)
    helpers = [method.__globals__.get(called) for method in methods for called in method.__code__.co_names]
    return any(_reads(code, name) for code in codes_of(functions_in([*methods, *helpers])))


def _reads(code: CodeType, name: str) -> bool:
    is_generated = code.co_filename.startswith("<") and code.co_name.startswith("__")  # such as a dataclass's __eq__
    if is_generated or name not in (*code.co_names, *code.co_consts):
        return False
    stores = set()
    loads = set()
    for instruction in dis.get_instructions(code):
        line = instruction.positions and instruction.positions.lineno
        if (instruction.opname, instruction.argval) == ("STORE_ATTR", name):
            stores.add(line)
        elif instruction.opname == "LOAD_CONST":
            if instruction.argval == name and "getattr" in code.co_names:
                loads.add(line)
        # Since Python 3.13, one instruction may load two variables.
        elif instruction.opname.startswith("LOAD_") and name in instruction.argrepr.split(", "):
            loads.add(line)
    return bool(loads - stores)
