"""Decides once per class what its instances consist of, so that `copy` and `pickle` need not ask each of them."""

from __future__ import annotations

import copyreg
from collections import Counter, OrderedDict, defaultdict, deque
from contextlib import suppress
from enum import Enum
from types import MemberDescriptorType
from typing import Any, Final

import msgspec

from rainband.models import NAMED_TUPLE, family_of, field_names
from rainband.state.pickles import CLASSES_KEPT, HOOKS, dumps, own_hooks

OPAQUE: Final = 0  # left to `copy` and `pickle`
OBJECT: Final = 1  # nothing but a `__dict__` and slots
STRUCT: Final = 2
RECORD: Final = 3  # a named tuple
MEMBER: Final = 4  # of an enum
DEQUE: Final = 5
COUNTER: Final = 6
DEFAULT_DICT: Final = 7
ORDERED_DICT: Final = 8
ARRAY: Final = 9
NUMBER: Final = 10  # a NumPy scalar

COLLECTIONS: Final[dict[type, int]] = {
    deque: DEQUE, Counter: COUNTER, defaultdict: DEFAULT_DICT, OrderedDict: ORDERED_DICT,
}  # fmt: skip
COPY_HOOKS: Final = (*HOOKS, "__new__", "__deepcopy__", "__getattr__", "__getattribute__", "__del__")
MODEL_LIBRARIES: Final = frozenset(("dataclasses", "attr", "pydantic"))  # their hooks only copy the fields


class Form:
    """`is_importable`: pickle finds the class by its name."""

    def __init__(self, kind: Any) -> None:
        self.shape: int = OPAQUE
        self.is_importable = False
        with suppress(Exception):
            self.shape = shape_of(kind)
        with suppress(Exception):
            self.is_importable = bool(dumps(kind))
        self.has_attributes = self.shape in (OBJECT, STRUCT)
        self.has_dict = bool(kind.__dictoffset__)
        self.slots = slots_of(kind) if self.has_attributes else []
        self.has_only_dict = self.shape == OBJECT and self.has_dict and not self.slots
        self.has_plain_setattr = kind.__setattr__ is object.__setattr__
        # For copies of inputs, which bypass the hooks of a model.
        self.is_struct = msgspec.Struct in kind.__mro__
        self.is_plain_model = self.is_frozen = False
        self.model_slots: list[str] = []
        with suppress(Exception):
            if is_plain_model(kind):
                self.model_slots = slots_of(kind)
                self.is_plain_model = True
                options = kind.__struct_config__ if self.is_struct else kind.__dataclass_params__
                self.is_frozen = self.has_attributes and bool(options.frozen)

    def attributes(self, instance: object) -> dict[str, Any]:
        """The attributes of an instance, by name. Empty unless it consists of nothing else."""
        slots = {name: getattr(instance, name, None) for name in self.slots}
        return {**vars(instance), **slots} if self.has_attributes and self.has_dict else slots


FORMS: Final[dict[object, Form]] = {}


def form_of(kind: object) -> Form:
    form = FORMS.get(kind)
    if form is None:
        if len(FORMS) >= CLASSES_KEPT:
            FORMS.clear()
        form = FORMS[kind] = Form(kind)
    return form


def shape_of(kind: Any) -> int:
    """May raise for a class that is partly written in C."""
    if kind in copyreg.dispatch_table:
        return OPAQUE
    if kind in COLLECTIONS:
        return COLLECTIONS[kind]
    if kind.__module__ == "numpy":
        is_number = any(base.__name__ in ("number", "bool", "bool_") for base in kind.__mro__)
        return NUMBER if is_number else ARRAY if kind.__name__ == "ndarray" else OPAQUE
    if issubclass(kind, Enum):
        return OPAQUE if own_hooks(kind) else MEMBER
    if issubclass(kind, msgspec.Struct):
        return OPAQUE if has_hooks(kind, msgspec.Struct) else STRUCT
    family = family_of(kind)
    if family == NAMED_TUPLE:
        is_plain = kind.__bases__ == (tuple,) and not own_hooks(kind) and not hasattr(kind, "__deepcopy__")
        return RECORD if is_plain else OPAQUE
    if has_hooks(kind, object) or hasattr(kind, "_attrs_cached_hash"):
        return OPAQUE
    slots = slots_of(kind)
    if not all(isinstance(getattr(kind, name), MemberDescriptorType) for name in slots):
        return OPAQUE  # a subclass hides one
    if not family:
        if slots and kind.__setattr__ is not object.__setattr__:
            return OPAQUE  # pickle calls it
        kind.__new__(kind).__reduce_ex__(4)
    return OBJECT


def has_hooks(kind: Any, root: Any) -> bool:
    """Whether a subclass of `root` has its own code that runs when an instance is copied or pickled."""
    for name in COPY_HOOKS:
        hook = getattr(kind, name, None)
        # Not `__module__`, which attrs sets to that of the class.
        library = getattr(hook, "__globals__", {}).get("__name__", "").partition(".")[0]
        if hook is not getattr(root, name, None) and library not in MODEL_LIBRARIES:
            return True
    return False


def slots_of(kind: Any) -> list[str]:
    return list(kind.__struct_fields__ if issubclass(kind, msgspec.Struct) else vars(copyreg)["_slotnames"](kind))


def is_plain_model(kind: Any) -> bool:
    """Whether a copy can stand for an instance: it is compared by value, and no ORM or the like manages its fields.

    Raises TypeError if it has a base class in C, such as Exception.
    """
    if issubclass(kind, msgspec.Struct):
        return bool(kind.__struct_config__.eq)
    if not family_of(kind) or kind.__eq__ is object.__eq__ or hasattr(kind, "__del__"):
        return False
    if issubclass(kind, tuple):
        return not kind.__dictoffset__
    object.__new__(kind)
    fields = [vars(base).get(name) for base in kind.__mro__ for name in field_names(kind)]
    return all(isinstance(field, MemberDescriptorType | property) or not hasattr(field, "__set__") for field in fields)


def is_plain_mapping(value: Any, form: Form) -> bool:
    """Whether this is a mapping from `collections` with nothing to copy but its entries."""
    if form.shape == DEFAULT_DICT:
        factory = value.default_factory
        return factory is None or (isinstance(factory, type) and form_of(factory).is_importable)
    return form.shape == COUNTER or (form.shape == ORDERED_DICT and not value.__dict__)


def is_plain_array(value: Any, form: Form) -> bool:
    """Whether this is a NumPy array or scalar that refers to no objects."""
    return form.shape == NUMBER or (form.shape == ARRAY and not value.dtype.hasobject)
