"""Copies users' objects: when they are declared, for each task, and as pickles for other processes.

Classes of importable modules are pickled by reference, classes and functions of `__main__` by value. Tasks in this
process get a deep copy and not an unpickled one, so that they have the same classes as the program.

Tuples and state name the classes of their values. In a worker, `__main__` is not the user's script. So each pickle
carries the script's classes of values, and puts them there.
"""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import dis
import functools
import hashlib
import io
import pickle
import sys
from collections.abc import Iterator, Mapping
from types import CodeType, FunctionType, ModuleType
from typing import Any, NewType

import cloudpickle  # type: ignore[import-untyped]
import msgspec

from rainband.topology.components import Component
from rainband.topology.declared import Snapshot
from rainband.topology.struct_classes import with_fields

PROTOCOL = 5
CLASS_BYTES_MAX = 1 << 20  # a class is pickled with the globals that its methods use, which may be large
TRIES_MAX = 200
CACHED = type(functools.cache(len))


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Pickles a class by reference even if its `__module__` does not exist.

    Some classes that are written in C have a wrong one: that of `confluent_kafka.Producer` is `cimpl`. Pickled by
    value, they do not unpickle.
    """

    modules: set[str]
    imported: set[str]

    def reducer_override(self, value: object) -> Any:
        if value is dataclasses.MISSING:  # fields are compared with it by identity, so a copy would count as a default
            return getattr, (dataclasses, "MISSING")
        if isinstance(value, (type, FunctionType, ModuleType)):
            self.modules.add(value.__name__ if isinstance(value, ModuleType) else str(value.__module__))
        if isinstance(value, type) and "__msgspec_cache__" in vars(value):
            delattr(value, "__msgspec_cache__")  # left on a class that msgspec has decoded, and cannot be pickled
        if isinstance(value, type) and value.__module__ not in sys.modules:
            name = value.__name__
            for importable, module in sys.modules.copy().items():
                if importable != "__main__" and getattr(module, "__dict__", {}).get(name) is value:
                    return getattr, (module, name)
        if isinstance(value, CACHED | NewType) and value.__module__ == "__main__":  # it would be pickled by its name
            return _by_value(value)
        reduced = super().reducer_override(value)
        if isinstance(value, ModuleType):
            self.imported.add(value.__name__)
        elif reduced is NotImplemented and isinstance(value, (type, FunctionType, CACHED)):  # pickled by reference
            self.imported.add(str(value.__module__))
        if isinstance(value, type(msgspec.Struct)) and reduced is not NotImplemented:
            return with_fields(value, reduced)
        return reduced


def _by_value(value: Any) -> tuple[object, ...]:
    if isinstance(value, NewType):
        return NewType, (value.__name__, value.__supertype__), {"__module__": "__main__"}
    return with_cache, (value.__wrapped__, value.cache_parameters())


def with_cache(function: Any, parameters: Mapping[str, Any]) -> object:
    return functools.lru_cache(**parameters)(function)


def _dumps(value: object, modules: set[str] | None = None, imported: set[str] | None = None) -> bytes:
    """The pickle. The modules of its code are added to `modules`, and those that loading it imports to `imported`."""
    with io.BytesIO() as file:
        pickler = _Pickler(file, PROTOCOL)
        pickler.modules = set() if modules is None else modules
        pickler.imported = set() if imported is None else imported
        pickler.dump(value)
        return file.getvalue()


def take_snapshot(component: object) -> tuple[Snapshot | None, str]:
    """A snapshot, or None and the reason, which names the attribute that cannot be copied."""
    modules: set[str] = set()
    imported: set[str] = set()
    try:
        classes = _script_classes()
        data = _dumps(_WithClasses(classes, component) if classes else component, modules, imported)
    except Exception as error:
        return None, _cannot_pickle(component, error)
    try:
        original = copy_component(component, data)
        _check_unpickles(component)
    except Exception as error:
        return None, f"it can be pickled, but not unpickled ({_reason(error)})"
    return Snapshot(original, data, hashlib.sha256(data).hexdigest(), frozenset(modules), frozenset(imported)), ""


def _script_classes() -> dict[str, bytes]:
    """The pickles of the classes of `__main__` that values may have, without those that cannot be pickled."""
    found = {}
    for name, kind in list(vars(sys.modules["__main__"]).items()):
        if isinstance(kind, type) and kind.__module__ == "__main__" and not issubclass(kind, Component):
            with contextlib.suppress(Exception):
                data = _dumps(kind)
                if len(data) <= CLASS_BYTES_MAX:
                    found[name] = data
    return found


class _WithClasses:
    """Unpickles as the component, after `__main__` has got the classes."""

    def __init__(self, classes: dict[str, bytes], component: object) -> None:
        self.parts = classes, component

    def __reduce__(self) -> tuple[object, ...]:
        return with_classes, self.parts


def with_classes(classes: dict[str, bytes], component: object) -> object:
    for name, data in classes.items():
        # Not all that pickles can be unpickled. A class that no value needs must not stop the worker.
        with contextlib.suppress(Exception):
            setattr(sys.modules["__main__"], name, cloudpickle.loads(data))
    return component


def copy_component(component: object, data: bytes) -> object:
    """An independent copy of `component`, whose pickle is `data`."""
    try:
        return copy.deepcopy(component)
    except Exception:  # only cloudpickle can copy modules and the like
        return cloudpickle.loads(data)


def _check_unpickles(component: object) -> None:
    """Uses only plain pickle, because unpickling a class by value would change the program's own class."""
    try:
        data = pickle.dumps(component, protocol=PROTOCOL)
    except Exception:
        return
    pickle.loads(data)


def _cannot_pickle(component: object, error: Exception) -> str:
    for name, value in _globals_copied_with(component):
        try:
            _dumps(value)
        except Exception as own_error:
            return (
                f"it uses the global '{name}' ({_kind(value)}), which cannot be pickled ({_reason(own_error)}): create "
                "it in open or prepare, which an object with __call__ can also have, or import it from a module"
            )
    path, culprit, reason = _culprit(component, "", _reason(error), [TRIES_MAX])
    if not path:
        return f"it cannot be pickled ({reason}), but it must be sent to other processes"
    return f"its attribute '{path}' ({_kind(culprit)}) cannot be pickled ({reason}): create it in open or prepare"


def _globals_copied_with(component: object) -> Iterator[tuple[str, object]]:
    """The global values of the functions that are pickled by value, such as those of a script. Innermost first."""
    with io.BytesIO() as file, contextlib.suppress(Exception):
        pickler = _FunctionFinder(file, PROTOCOL)
        pickler.modules, pickler.imported, pickler.functions = set(), set(), []
        pickler.dump(component)
    for function in reversed(pickler.functions):
        codes = [function.__code__]
        for code in codes:  # which grows
            codes += [inner for inner in code.co_consts if isinstance(inner, CodeType)]
        instructions = [instruction for code in codes for instruction in dis.get_instructions(code)]
        names = [instruction.argval for instruction in instructions if instruction.opname == "LOAD_GLOBAL"]
        for name in dict.fromkeys(names):
            if not isinstance(value := function.__globals__.get(name), type | FunctionType):
                yield name, value


class _FunctionFinder(_Pickler):
    """Records the functions that it pickles by value."""

    functions: list[FunctionType]

    def reducer_override(self, value: object) -> Any:
        reduced = super().reducer_override(value)
        if isinstance(value, FunctionType) and reduced is not NotImplemented:
            self.functions.append(value)
        return reduced


def _culprit(value: object, path: str, reason: str, tries: list[int]) -> tuple[str, object, str]:
    """The innermost part of `value` that cannot be pickled: its path, the part, and the reason."""
    for name, part in _parts(value, path):
        if tries[0] == 0:
            break
        tries[0] -= 1
        try:
            _dumps(part)
        except Exception as error:
            return _culprit(part, name, _reason(error), tries)
    return path, value, reason


def _parts(value: object, path: str) -> Iterator[tuple[str, object]]:
    if isinstance(value, Mapping):
        yield from ((f"{path}[{key!r}]", part) for key, part in value.items())
    elif isinstance(value, (list, tuple)):
        yield from ((f"{path}[{index}]", part) for index, part in enumerate(value))
    else:
        state: dict[str, Any] = getattr(value, "__dict__", {}) if not isinstance(value, type) else {}
        yield from ((f"{path}.{name}" if path else name, part) for name, part in dict(state).items())


def _kind(value: object) -> str:
    kind = type(value)
    return kind.__name__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__name__}"


def _reason(error: Exception) -> str:
    text = " ".join(str(error).split())
    return f"{type(error).__name__}: {text:.160}" if text else type(error).__name__
