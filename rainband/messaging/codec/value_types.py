"""Encodes values whose type is not built in: classes of the bundle, NumPy arrays and scalars, Arrow buffers.

A class is sent as its name, "module:qualname". The receiver looks it up among the modules already imported, and in the
directories given to `trust_code`. So a peer can name a class, but cannot send one or import an arbitrary module.
"""

from __future__ import annotations

import contextlib
import importlib
import re
import sys
from collections.abc import Sequence
from enum import Enum, Flag
from importlib.machinery import PathFinder
from operator import itemgetter
from typing import Any, Final

from rainband.core.migrations.pickles import current_module
from rainband.errors import ValueRefused
from rainband.messaging.codec.columns import columns_of, shapes
from rainband.models import (
    ATTRS,
    DATACLASS,
    NAMED_TUPLE,
    PYDANTIC,
    STRUCT,
    TYPED_DICT,
    blank,
    family_of,
    field_names,
    layout_of,
    other_attributes,
    set_fields,
)

KNOWN_MAX = 4096
NAME_CHARS_MAX = 512
COPY_BYTES_MAX = 65_536
DIMENSIONS_MAX = 32
DTYPE = re.compile(r"[<>|=](?:[biufcSUV][0-9]{1,9}|[mM]8(?:\[[0-9A-Za-z/]{1,16}\])?)")
# These have classes of values, and a worker with only sinks has not imported them.
OWN_MODULES = ("rainband.streams.elements", "rainband.patterns.match")

# mypyc compiles direct calls of these as if they were about the class that makes them.
new_object: Final[Any] = object.__new__
new_tuple: Final[Any] = tuple.__new__
set_attribute: Final[Any] = object.__setattr__

ENUM: Final = "enum"
FLAG: Final = "flag"

_code_directories: list[str] = []


def trust_code(directory: str) -> None:
    """Allow classes to be looked up in modules below `directory`, which must also be on sys.path."""
    if directory not in _code_directories:
        _code_directories.append(directory)


def type_name(kind: type) -> str:
    """The name that is sent for a class."""
    return f"{kind.__module__}:{kind.__qualname__}"


def find_class(name: str) -> type:
    """The class called "module:qualname". Raises LookupError, and any error of importing a module of the bundle."""
    found = find_named(name)
    if not isinstance(found, type):
        raise LookupError(f"there is no class '{name[:80]}'")
    return found


def find_named(name: str) -> object:
    """Return the value called "module:qualname", or None. Raises the same errors as `find_class`."""
    module_name, _, path = name.partition(":")
    if not path or len(name) > NAME_CHARS_MAX:
        raise LookupError(f"bad class name {name[:80]!r}")
    module_name = current_module(module_name)
    module: Any = sys.modules.get(module_name)
    if module is None:
        package = module_name.partition(".")[0]
        if module_name not in OWN_MODULES and PathFinder.find_spec(package, _code_directories) is None:
            raise LookupError(f"module '{module_name[:80]}' is not in the bundle")
        module = importlib.import_module(module_name)
    found = module
    for part in path.split("."):
        found = vars(found).get(part)
        if found is None:
            break
    return found


class KnownClass:
    """Takes instances of one class of the bundle apart, and rebuilds them."""

    def __init__(self, kind: type, form: str, fields: tuple[str, ...]) -> None:
        self.kind: Any = kind
        self.name = type_name(kind)
        self.form = form
        self.fields = fields
        self.names = set(fields)
        self.members: Any = getattr(kind, "__members__", None)  # of an enum
        slotted = any("__slots__" in vars(base) for base in kind.__mro__)
        self.plain_dict = form == DATACLASS and not slotted
        self.has_other_slots = bool(fields and layout_of(kind)[1])
        self.needs_blank = hasattr(kind, "__post_init__" if form == STRUCT else "_sa_class_manager")

    def parts(self, value: Any) -> list[object]:
        """The data from which `build` makes `value` again. Raises ValueRefused if some would be lost."""
        if self.form == ENUM:
            if self.members.get(value._name_) is not value:
                raise ValueRefused(f"{value!r} is not a named member of {self.name}", "Emit its value")
            return [value._name_]
        if self.form == FLAG:
            return [value.value]
        parts = self.field_parts(value)
        attributes = getattr(value, "__dict__", None)
        if self.has_other_slots or (attributes and attributes.keys() != self.names):
            if others := other_attributes(value):
                parts.append(others)
        return parts

    def field_parts(self, value: Any) -> list[object]:
        if self.form == NAMED_TUPLE:
            return list(value)
        try:
            return [getattr(value, name) for name in self.fields]
        except AttributeError as error:
            raise ValueRefused(f"a {self.name} has a field without a value: {error}", "Give it one") from None

    def columns(self, values: list[Any]) -> list[list[object]]:
        """The `parts` of many values, as one column for each part."""
        if self.plain_dict and set(map(len, map(vars, values))) == {len(self.fields)}:
            with contextlib.suppress(KeyError):  # `parts` says what is wrong
                return [list(map(itemgetter(name), map(vars, values))) for name in self.fields]
        rows = [tuple(self.parts(value)) for value in values]
        width = max(map(len, rows))  # perhaps only some have other attributes
        return columns_of([row if len(row) == width else (*row, {}) for row in rows])

    def with_others(self, made: object, others: Any) -> object:
        if type(others) is not dict or any(name.startswith("__") for name in others):
            raise ValueError(f"a {self.name} has {len(self.fields)} fields, not {len(self.fields) + 1}")
        return set_fields(made, others)

    def build(self, parts: Sequence[Any]) -> object:
        """Rebuild a value from its `parts`. No code of its class runs."""
        if self.form == ENUM:
            (name,) = parts
            return self.members[name]
        if self.form == FLAG:
            (number,) = parts
            return self.kind(number)
        if len(parts) == len(self.fields) + 1:
            return self.with_others(self.build(parts[:-1]), parts[-1])
        if len(parts) != len(self.fields):
            raise ValueError(f"a {self.name} has {len(self.fields)} fields, not {len(parts)}")
        if self.form == NAMED_TUPLE:
            return new_tuple(self.kind, parts)
        if self.needs_blank:
            return set_fields(blank(self.kind), dict(zip(self.fields, parts, strict=True)))
        if self.form == STRUCT:
            return self.kind(**dict(zip(self.fields, parts, strict=True)))
        made: object = new_object(self.kind)
        if self.plain_dict:
            attributes = made.__dict__
            for index, name in enumerate(self.fields):
                attributes[name] = parts[index]
        else:
            for name, part in zip(self.fields, parts, strict=True):
                set_attribute(made, name, part)
        return made


class PydanticClass(KnownClass):
    """Is not validated again, because validators may change a value each time. It keeps which fields were set."""

    def field_parts(self, value: Any) -> list[object]:
        given = value.__pydantic_fields_set__
        extra, private = value.__pydantic_extra__, value.__pydantic_private__
        unset = [] if given == self.names else sorted(self.names.symmetric_difference(given))
        return [*super().field_parts(value), unset, extra, private]

    def build(self, parts: Sequence[Any]) -> object:
        if len(parts) == len(self.fields) + 4:
            return self.with_others(self.build(parts[:-1]), parts[-1])
        unset, extra, private = parts[len(self.fields) :]
        made = blank(self.kind) if self.needs_blank else new_object(self.kind)
        values = {name: parts[index] for index, name in enumerate(self.fields)}
        made.__setstate__({
            "__dict__": vars(made) | values if self.needs_blank else values,
            "__pydantic_fields_set__": self.names.symmetric_difference(unset) if unset else self.names.copy(),
            "__pydantic_extra__": extra,
            "__pydantic_private__": private,
        })  # fmt: skip
        return made


_known: dict[type, KnownClass | str] = {}


def known_class(kind: type) -> KnownClass | str:
    """How to send values of the class `kind`, or the reason why they cannot be sent ('' if it has no known form)."""
    found = _known.get(kind)
    if found is None:
        found = _inspect(kind)
        if isinstance(found, KnownClass) or not found:
            if len(_known) >= KNOWN_MAX:
                _known.clear()
                shapes.clear()
            _known[kind] = found
            if isinstance(found, KnownClass):
                shapes[kind] = found.fields
    return found


def _inspect(kind: type) -> KnownClass | str:
    form, fields = _form(kind)
    if not form:
        return ""
    name = type_name(kind)
    if "<locals>" in name:
        return f"the class {kind.__qualname__} is defined inside a function; define it at the top of a module"
    try:
        found = find_class(name)
    except Exception:
        found = None
    if found is not kind:
        return f"the class {name} cannot be imported by name; define it in a module that the topology imports"
    if form == DATACLASS:
        try:
            new_object(kind)
        except TypeError:
            return f"the dataclass {name} inherits from a built-in type"
    return (PydanticClass if form == PYDANTIC else KnownClass)(kind, form, fields)


def _form(kind: type) -> tuple[str, tuple[str, ...]]:
    if issubclass(kind, Enum):
        return (FLAG if issubclass(kind, Flag) else ENUM), ()
    family = family_of(kind)
    if issubclass(kind, tuple) != (family == NAMED_TUPLE) or family in ("", TYPED_DICT):
        return "", ()
    return DATACLASS if family == ATTRS else family, field_names(kind)


def named_class(name: str) -> KnownClass:
    """How to rebuild values of the class `name`. Raises LookupError."""
    known = known_class(find_class(name))
    if isinstance(known, str):
        raise LookupError(f"values of {name[:80]} cannot be sent")
    return known


def is_numpy(value: object) -> bool:
    """Whether this is a NumPy array or scalar that can be sent. Does not import NumPy."""
    kind = type(value)
    if kind.__module__ != "numpy":
        return False
    numpy: Any = sys.modules.get("numpy")
    if numpy is None:
        return False
    array: Any = value
    if kind is not numpy.ndarray and not isinstance(value, numpy.generic):
        return False
    dtype = array.dtype
    if dtype.names is not None or dtype.subdtype is not None or DTYPE.fullmatch(dtype.str) is None:
        return False
    return kind is numpy.ndarray or numpy.dtype(dtype.str).type is kind


def numpy_parts(array: Any) -> tuple[str, str, Sequence[int], bytes | memoryview]:
    """The dtype, the order ("C", "F", or "" for a scalar), the shape, and the bytes in that order."""
    scalar = type(array).__name__ != "ndarray"
    order = "F" if array.flags.f_contiguous and not array.flags.c_contiguous else "C"
    is_large = not scalar and array.nbytes > COPY_BYTES_MAX
    data = array.ravel(order).view("u1").data if is_large else array.tobytes(order)
    return array.dtype.str, "" if scalar else order, array.shape, data if array.dtype.itemsize else b""


def numpy_value(dtype: str, order: str, shape: list[Any], data: memoryview) -> object:
    """The read-only array, or the scalar. A large array is a view of `data`, if that is aligned.

    Raises ValueError if header and data differ.
    """
    numpy: Any = importlib.import_module("numpy")
    if DTYPE.fullmatch(dtype) is None or order not in ("", "C", "F") or len(shape) > DIMENSIONS_MAX:
        raise ValueError("bad array header")
    kind = numpy.dtype(dtype)
    items = 1
    for size in shape:
        if type(size) is not int or size < 0:
            raise ValueError("bad array shape")
        items *= size
    if items * kind.itemsize != len(data) or (not order and shape):
        raise ValueError("an array's shape does not fit its bytes")
    source = data if len(data) > COPY_BYTES_MAX else bytes(data)
    array = numpy.ndarray(tuple(shape), kind, source, order=order or "C")
    if not array.flags.aligned:
        array = numpy.ndarray(tuple(shape), kind, bytes(data), order=order or "C")
    return array if order else array[()]


def is_arrow_buffer(value: object) -> bool:
    """Whether this is a pyarrow.Buffer. Does not import Arrow."""
    arrow: Any = sys.modules.get("pyarrow")
    return arrow is not None and type(value) is arrow.Buffer


def arrow_buffer(data: memoryview) -> object:
    """A pyarrow.Buffer over `data`."""
    made: object = importlib.import_module("pyarrow").py_buffer(data)
    return made
