"""Tells the modules that only import, define and build from those that may set something up, which workers would miss.

It reads the code that has run, and traces each call to an *origin*, such as "rainband().set_bolt" or "os.getenv".
Whatever is not known to be harmless counts as a side effect.
"""

from __future__ import annotations

import ast
import builtins
import inspect
import re
import sys
import warnings
from collections.abc import Iterator
from dataclasses import is_dataclass
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any

from rainband.packaging.unimported_modules import NEVER_TRUE

NEW_VALUE = r"(literal|(rainband[.\w]*|component|builtins\.(dict|list|set))\(\)).*"
HARMLESS = re.compile(
    rf"(?!.*register)({NEW_VALUE}|component|logging\.getLogger|os\.(getenv|environ\.get)|decimal\.Decimal"
    r"|(rainband|abc|collections|dataclasses|datetime|enum|functools|itertools|json|math|msgspec|_?operator|os\.path"
    r"|pathlib|pydantic|re|typing|zoneinfo)\b.*|builtins\.(?!exec|eval|[gs]etattr|delattr|map|__)\w+"
    r"|.*\.(split|strip|lower|upper|format|join|items|create_topology))"
)
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
LITERALS = (ast.Constant, ast.JoinedStr, ast.List, ast.Dict, ast.Set, ast.ListComp, ast.DictComp)


def has_side_effects(module: str) -> bool:
    """Whether an imported module, or a function that it has called, may have changed something outside itself."""
    try:
        names = vars(sys.modules[module])
        with warnings.catch_warnings(action="ignore"):
            return _changes_something(ast.parse(Path(names["__file__"]).read_bytes()), names, callers=())
    except Exception:  # it looks at users' objects and files, which must not fail a deploy
        return True


def _changes_something(tree: Any, names: dict[str, Any], callers: tuple[object, ...]) -> bool:
    assigned: dict[str, str] = {}
    for node in _walk(tree.body):
        if isinstance(node, ast.Global):
            return True
        if isinstance(node, ast.Assign | ast.AnnAssign) and node.value:
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            assigned |= dict.fromkeys(map(ast.unparse, targets), _trace(node.value, names, assigned))
        is_store = isinstance(node, ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load)
        changed = node.value if is_store else node.target if isinstance(node, ast.AugAssign) else None
        if changed and not re.fullmatch(NEW_VALUE, _trace(changed, names, assigned)):
            return True
        # A decorator, a base class or a metaclass may register what is being defined.
        called = [node.func] if isinstance(node, ast.Call) else getattr(node, "decorator_list", [])
        for callee in [*called, *node.bases, *node.keywords] if isinstance(node, ast.ClassDef) else called:
            function = names.get(ast.unparse(callee))
            if HARMLESS.fullmatch(_trace(callee, names, assigned)):
                continue
            if not isinstance(function, FunctionType) or function in callers:
                return True
            definition = ast.parse(inspect.getsource(function)).body[0]
            if _changes_something(definition, function.__globals__, (*callers, function)):
                return True
    return False


def _walk(nodes: list[Any]) -> Iterator[Any]:
    """Yield the nodes that run when a topology is loaded. Of the functions, that is one that builds it."""
    for node in nodes:
        yield node
        if isinstance(node, ast.If) and ast.unparse(node.test) in NEVER_TRUE:
            yield from _walk(node.orelse)
        elif not isinstance(node, FUNCTIONS) or "topology(" in ast.unparse(node):
            yield from _walk(list(ast.iter_child_nodes(node)))


def _is_built_in(kind: type) -> bool:
    return kind.__module__.startswith("rainband.")


def _trace(node: ast.AST, names: dict[str, Any], assigned: dict[str, str]) -> str:
    """Return the origin of an expression, given the module's `names` and the origins `assigned` to variables."""
    match node:
        case ast.Attribute(value=value, attr=attribute):
            return f"{_trace(value, names, assigned)}.{attribute}"
        case ast.Call(func=function):
            return f"{_trace(function, names, assigned)}()"
        case ast.Subscript(value=value) | ast.BinOp(left=value) | ast.keyword(value=value):
            return _trace(value, names, assigned)
        case ast.Name(id=name) if _is_built_in(type(names.get(name))) and not callable(names[name]):
            return "rainband()"
        case ast.Name(id=name) if name in assigned:
            return assigned[name]
        case ast.Name(id=name):
            named = names.get(name, vars(builtins).get(name))
            if isinstance(named, ModuleType):
                return named.__name__
            bases = named.__mro__ if inspect.isclass(named) and not _is_built_in(named) else ()
            if any(_is_built_in(base) or is_dataclass(base) for base in bases):
                return "component"
            return f"{getattr(named, '__module__', '')}.{getattr(named, '__name__', '')}" if callable(named) else ""
    return "literal" if isinstance(node, LITERALS) else ""
