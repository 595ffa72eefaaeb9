"""Copies users' objects: when they are declared, for each task, and as pickles for other processes.

Classes of importable modules are pickled by reference, classes and functions of `__main__` by value. Tasks in this
process get a deep copy and not an unpickled one, so that they have the same classes as the program. They also share
its globals, so one that cannot be pickled is refused only when the topology is sent to a cluster.

Tuples and state name the classes of their values. In a worker, `__main__` is not the user's script. So each pickle
carries the script's classes of values, and puts them there.
"""

from __future__ import annotations

import contextlib
import copy
import copyreg
import dataclasses
import dis
import functools
import hashlib
import io
import pickle
import sys
from annotationlib import ForwardRef
from collections.abc import Iterable, Iterator, Mapping
from types import FunctionType, ModuleType
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
import msgspec

from rainband.core.fingerprints.lazy_imports import LAZY_IMPORT, load_lazy_imports, reduce_lazy_import
from rainband.core.hints import describe_annotations, evaluate_annotations, read_annotations
from rainband.core.migrations.pickles import unpickle_component
from rainband.errors import InvalidTopology
from rainband.models import SENTINELS, blank, family_of, other_attributes, set_fields, struct_of
from rainband.topology.code.bytecode import codes_of
from rainband.topology.code.script_names import reduce_named
from rainband.topology.code.struct_classes import with_fields
from rainband.topology.components import Component
from rainband.topology.declared import Snapshot

STRUCT_MARK = struct_of.__name__.encode()
PROTOCOL = 5
CLASS_BYTES_MAX = 1 << 20  # a class is pickled with the globals that its methods use, which may be large
TRIES_MAX = 200
CACHED = type(functools.cache(len))
SHIPPING_FIX = "Use rainband submit FILE, or import it from a module, together with the code that uses it"


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Pickles a class by reference even if its `__module__` does not exist.

    Some classes that are written in C have a wrong one: that of `confluent_kafka.Producer` is `cimpl`. Pickled by
    value, they do not unpickle.

    With `by_name`, it treats the classes and functions of `__main__` like those of an imported module.
    """

    modules: set[str]
    imported: set[str]
    by_name = False
    structs: list[Any] | None = None  # collects those with a `__post_init__`

    def reducer_override(self, value: object) -> Any:
        if value is dataclasses.MISSING:  # fields are compared with it by identity, so a copy would count as a default
            return getattr, (dataclasses, "MISSING")
        if isinstance(value, ForwardRef):  # it holds all globals of its module
            return functools.partial(ForwardRef, module=value.__forward_module__), (value.__forward_arg__,)
        if isinstance(value, (type, FunctionType, ModuleType)):
            self.modules.add(value.__name__ if isinstance(value, ModuleType) else str(value.__module__))
        if self.by_name and _is_named_in_script(value):
            return NotImplemented
        if isinstance(value, type) and type(value) in copyreg.dispatch_table:  # which cloudpickle ignores for classes
            return NotImplemented
        if isinstance(value, type) and "__msgspec_cache__" in vars(value):
            delattr(value, "__msgspec_cache__")  # left on a class that msgspec has decoded, and cannot be pickled
        if isinstance(value, type) and (module := _find_exporting_module(value)) is not None:
            return getattr, (module, value.__name__)
        if isinstance(value, CACHED) and value.__module__ == "__main__":  # it would be pickled by its name
            return with_cache, (value.__wrapped__, value.cache_parameters())
        if named := reduce_lazy_import(value) if type(value) is LAZY_IMPORT else reduce_named(value):
            return named
        if isinstance(value, msgspec.Struct) and _would_run_post_init(value):
            if self.structs is not None:
                self.structs.append(value)
            return struct_of, (type(value), _parts_of_struct(value))
        return self._reduce_with_cloudpickle(value)

    def _reduce_with_cloudpickle(self, value: object) -> Any:
        """Add the annotations and fields that it drops, and note the modules that loading will import."""
        if isinstance(value, FunctionType) and _is_in_script(value):
            load_lazy_imports(value)
            value.__annotations__ = read_annotations(value)  # cloudpickle fails at those that cannot be evaluated
        reduced = super().reducer_override(value)
        if isinstance(value, ModuleType):
            self.imported.add(value.__name__)
        elif reduced is NotImplemented and isinstance(value, (type, FunctionType, CACHED)):  # pickled by reference
            self.imported.add(str(value.__module__))
        if isinstance(value, type) and reduced is not NotImplemented:
            reduced = _with_annotations(value, reduced)
            return with_fields(value, reduced) if issubclass(value, msgspec.Struct) else reduced
        return reduced


def _find_exporting_module(kind: type) -> object | None:
    """If the module that a class names is not loaded, return one that has the class."""
    if kind.__module__ not in sys.modules:
        for name, module in sys.modules.copy().items():
            if name != "__main__" and getattr(module, "__dict__", {}).get(kind.__name__) is kind:
                return module
    return None


def _would_run_post_init(struct: msgspec.Struct) -> bool:
    """Whether loading its own pickle would."""
    return hasattr(struct, "__post_init__") and type(struct).__reduce__ is msgspec.Struct.__reduce__


def _with_annotations(kind: type, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
    """Return cloudpickle's `reduced` form of a class with its annotations, which that drops.

    A worker lacks the script's globals, so those of a model are evaluated here. A component's travel as text, because
    nothing evaluates them, and they may name what cannot be sent.
    """
    if len(reduced) < 3:  # a built-in type without a name, which has no members
        return reduced
    make_class, arguments, (members, slots), *rest = reduced
    members = {name: member for name, member in members.items() if not name.startswith("__annotat")}
    if issubclass(kind, Component):
        annotations: dict[str, Any] = describe_annotations(kind)
    else:
        annotations = evaluate_annotations(kind) if family_of(kind) else read_annotations(kind)
    return make_class, arguments, (members | {"__annotations__": annotations} if annotations else members, slots), *rest


def _is_in_script(value: Any) -> bool:
    return value.__module__ == "__main__" or "<" in value.__qualname__


def _is_named_in_script(value: Any) -> bool:
    if not isinstance(value, (type, FunctionType, CACHED)) or value.__module__ != "__main__":
        return False
    holder: object = sys.modules["__main__"]
    for name in getattr(value, "__qualname__", "").split("."):
        holder = getattr(holder, name, None)
    return holder is value


def with_cache(function: Any, parameters: Mapping[str, Any]) -> object:
    return functools.lru_cache(**parameters)(function)


def _dumps(
    value: object, modules: set[str] | None = None, imported: set[str] | None = None, *, by_name: bool = False
) -> bytes:
    """The pickle. The modules of its code are added to `modules`, and those that loading it imports to `imported`."""
    with io.BytesIO() as file:
        pickler = _Pickler(file, PROTOCOL)
        pickler.modules = set() if modules is None else modules
        pickler.imported = set() if imported is None else imported
        pickler.by_name = by_name
        pickler.dump(value)
        return file.getvalue()


def take_snapshot(component: object) -> tuple[Snapshot | None, str]:
    """A snapshot, or None and the reason, which names the attribute that cannot be copied."""
    modules: set[str] = set()
    imported: set[str] = set()
    shipping_error = ""
    try:
        classes = _script_classes()
        data = _dumps(_WithClasses(classes, component) if classes else component, modules, imported)
    except Exception as error:
        shipping_error = _reason(error)
        try:
            data = _dumps(component, modules, imported, by_name=True)
        except Exception as local_error:
            return None, _cannot_pickle(component, local_error)
    try:
        original = copy_component(component, data)
        if STRUCT_MARK not in data:
            _check_unpickles(component)
    except Exception as error:
        return None, f"it can be pickled, but not unpickled ({_reason(error)})"
    digest = hashlib.sha256(data).hexdigest()
    return Snapshot(original, data, digest, frozenset(modules), frozenset(imported), shipping_error), ""


def check_shippable(snapshots: Iterable[tuple[str, Snapshot]]) -> None:
    """Raises InvalidTopology, which names the object in the way, if a snapshot is valid only in this process."""
    problems = [
        f"'{name}' cannot be sent to a worker: it uses {_find_unshippable(taken.original)} of the running script, "
        f"which cannot be pickled ({taken.shipping_error})"
        for name, taken in snapshots
        if taken.shipping_error
    ]
    if problems:
        raise InvalidTopology(problems, SHIPPING_FIX)


def _find_unshippable(component: object) -> str:
    """Describe the innermost part of the script that the component needs, and that cannot be pickled by value."""
    code = _code_copied_with(component, by_name=False)
    own_functions = [part for part in code if getattr(part, "__globals__", {}).get("__name__") == "__main__"]
    classes = [part for part in code if isinstance(part, type) and part.__module__ == "__main__"]
    used = [(f"the global '{name}'", value) for name, value in _globals_of(own_functions)]
    attributes = [(f"'{kind.__name__}.{name}'", value) for kind in classes for name, value in vars(kind).items()]
    attributes = [(text, value) for text, value in attributes if not text.endswith(("__'", "._abc_impl'"))]
    # A value that fails even by name is the cause. A class or function may only lead to it.
    for by_name, candidates in ((True, used), (False, used), (True, attributes)):
        for text, value in candidates:
            try:
                _dumps(value, by_name=by_name)
            except Exception:
                return f"{text} ({_kind(value)})"
    names = [part.__qualname__ for part in reversed(code) if _is_named_in_script(part)]
    return f"'{names[0]}'" if names else "an object"


def _script_classes() -> dict[str, bytes]:
    """The pickles of the sentinels and classes of `__main__` that values may have, unless they cannot be pickled."""
    found = {}
    for name, kind in list(vars(sys.modules["__main__"]).items()):
        is_value = isinstance(kind, SENTINELS) or (isinstance(kind, type) and not issubclass(kind, Component))
        if is_value and kind.__module__ == "__main__":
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
            setattr(sys.modules["__main__"], name, unpickle_component(data))
    return component


def copy_component(component: object, data: bytes) -> object:
    """An independent copy of `component`, whose pickle is `data`."""
    try:
        return copy.deepcopy(component, _copies_of_structs(component) if STRUCT_MARK in data else {})
    except Exception:  # only cloudpickle can copy modules and the like
        return cloudpickle.loads(data)


def _copies_of_structs(component: object) -> dict[int, Any]:
    """A memo for `deepcopy`, which would run their `__post_init__`."""
    pickler = _Pickler(io.BytesIO(), PROTOCOL)
    pickler.modules, pickler.imported, pickler.structs, pickler.by_name = set(), set(), [], True
    pickler.dump(component)
    memo = {id(struct): blank(type(struct)) for struct in pickler.structs}
    for struct in reversed(pickler.structs):
        set_fields(memo[id(struct)], copy.deepcopy(_parts_of_struct(struct), memo))
    return memo


def _parts_of_struct(struct: Any) -> dict[str, Any]:
    return msgspec.structs.asdict(struct) | other_attributes(struct)


def _check_unpickles(component: object) -> None:
    """Uses only plain pickle, because unpickling a class by value would change the program's own class."""
    try:
        data = pickle.dumps(component, protocol=PROTOCOL)
    except Exception:
        return
    pickle.loads(data)


def _cannot_pickle(component: object, error: Exception) -> str:
    for name, value in _globals_of(_code_copied_with(component, by_name=True)):
        try:
            _dumps(value, by_name=True)
        except Exception as own_error:
            return (
                f"it uses the global '{name}' ({_kind(value)}), which cannot be pickled ({_reason(own_error)}): import "
                "the function that uses it from a module, or define that with def at the top level of the file"
            )
    path, culprit, reason = _culprit(component, "", _reason(error), [TRIES_MAX])
    if not path:
        return f"it cannot be pickled ({reason}), but it must be sent to other processes"
    return f"its attribute '{path}' ({_kind(culprit)}) cannot be pickled ({reason}): create it in open or prepare"


def _code_copied_with(component: object, by_name: bool) -> list[Any]:
    """The classes and functions that are pickled by value, such as those of a script. Innermost first."""
    with io.BytesIO() as file, contextlib.suppress(Exception):
        pickler = _CodeFinder(file, PROTOCOL)
        pickler.modules, pickler.imported, pickler.code = set(), set(), []
        pickler.by_name = by_name
        pickler.dump(component)
    return pickler.code[::-1]


def _globals_of(parts: Iterable[object]) -> Iterator[tuple[str, object]]:
    """The names and values of the globals that the functions among `parts` read."""
    for function in [part for part in parts if isinstance(part, FunctionType)]:
        instructions = [instruction for code in codes_of([function]) for instruction in dis.get_instructions(code)]
        names = [instruction.argval for instruction in instructions if instruction.opname == "LOAD_GLOBAL"]
        for name in dict.fromkeys(names):
            yield name, function.__globals__.get(name)


class _CodeFinder(_Pickler):
    """Records the classes and functions that it pickles by value."""

    code: list[Any]

    def reducer_override(self, value: object) -> Any:
        reduced = super().reducer_override(value)
        if isinstance(value, type | FunctionType) and reduced is not NotImplemented:
            self.code.append(value)
        return reduced


def _culprit(value: object, path: str, reason: str, tries: list[int]) -> tuple[str, object, str]:
    """The innermost part of `value` that cannot be pickled: its path, the part, and the reason."""
    for name, part in _parts(value, path):
        if tries[0] == 0:
            break
        tries[0] -= 1
        try:
            _dumps(part, by_name=True)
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
