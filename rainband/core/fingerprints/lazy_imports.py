"""Since Python 3.15, a module's globals hold a stand-in for a `lazy import`, until some code uses the name."""

from __future__ import annotations

import gc
import sys
import types
from contextlib import suppress
from typing import Any

LAZY_IMPORT: Any = getattr(types, "LazyImportType", None)
_stand_ins: dict[tuple[object, str], Any] = {}  # those that were loaded here, by module and name


def load_lazy_imports(function: types.FunctionType) -> None:
    """Import what the function names, so that its globals are the same before and after its first call.

    That includes the attributes of its modules, as in `keys.normalize(row)`.
    """
    if LAZY_IMPORT is None:
        return
    codes = [function.__code__]
    for code in codes:  # which grows
        codes += [inner for inner in code.co_consts if isinstance(inner, types.CodeType)]
    names = dict.fromkeys([name for code in codes for name in code.co_names])
    namespaces = [function.__globals__]
    for namespace in namespaces:  # which grows
        for name in names:
            with suppress(Exception):  # only workers may be able to import it
                value = _load(namespace, name)
                if isinstance(value, types.ModuleType) and not any(vars(value) is known for known in namespaces):
                    namespaces.append(vars(value))


def read_unloaded(namespace: dict[str, Any], name: str) -> Any:
    """Return a global as it was before `load_lazy_imports`."""
    return _stand_ins.get((namespace.get("__name__"), name), namespace.get(name))


def reduce_lazy_import(stand_in: Any) -> tuple[Any, ...] | None:
    """Return how to pickle a stand-in whose module only workers have. None if its import is relative."""
    path = repr(stand_in).split("'")[1]  # a stand-in has no attributes
    if not all(map(str.isidentifier, path.split("."))):
        return None
    if any(type(part) is LAZY_IMPORT for part in gc.get_referents(stand_in)):  # it is a member of another import
        return make_lazy_import, ([_write_member_import(path)], "member")
    package = path.partition(".")[0]  # the variable of `lazy import a.b` also leads to `a.c`, if that was imported
    others = sorted([name for name in getattr(sys, "lazy_modules", ()) if name.startswith(f"{package}.")])
    return make_lazy_import, ([*map(_write_member_import, others), f"lazy import {path}"], package)


def _write_member_import(path: str) -> str:
    module, _, member = path.rpartition(".")
    return f"lazy from {module} import {member} as member"


def make_lazy_import(statements: list[str], variable: str) -> Any:
    """Return the stand-in that these statements assign to `variable`."""
    namespace: dict[str, Any] = {"__name__": "__main__"}
    exec("\n".join(statements), namespace)  # noqa: S102
    return namespace[variable]


def _load(namespace: dict[str, Any], name: str) -> Any:
    value: Any = namespace.get(name)
    module = namespace.get("__name__")
    if type(value) is LAZY_IMPORT:
        namespace[name] = value.resolve()
        _stand_ins[module, name] = value
    elif name not in namespace and "__path__" in namespace:  # after `lazy import a.b`, only the attribute loads `b`
        submodule = f"{module}.{name}."
        if any(f"{lazy}.".startswith(submodule) for lazy in getattr(sys, "lazy_modules", ())):
            getattr(sys.modules[str(module)], name)
    return namespace.get(name)
