"""Rebuilds a model's instance from the values that it has validated in a spout.

Rows carry only fields, so the code that sets other attributes runs again. What it does to the fields is undone.
"""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable, Mapping, Sequence
from copy import copy, deepcopy
from functools import lru_cache, partial
from typing import Any

from rainband.formats.fields import attempt
from rainband.formats.plain import SCALARS
from rainband.models import NAMED_TUPLE, PYDANTIC, TYPED_DICT, family_of, field_names, set_fields

Values = dict[str, Any]
PYDANTIC_SLOTS = ("__dict__", "__pydantic_fields_set__", "__pydantic_extra__", "__pydantic_private__")


class WorkingCopy:
    """A copy of validated values that a model's code may change. It is reset in place, so references stay valid."""

    def __init__(self, values: Values) -> None:
        self.contents: list[tuple[Any, Any]] = []  # each copied container or model, with what it must hold
        self.opaque: dict[int, Any] = {}  # the originals of copies that cannot be reset, by the copy's id
        self.models: dict[int, Any] = {}  # the copies by the original's id, because a child may refer to its parent
        self.values = self._copy_items(values)

    def _copy_items(self, items: Mapping[Any, Any]) -> Values:
        return {key: item if type(item) in SCALARS else self._copy(item) for key, item in items.items()}

    def _copy(self, value: Any) -> Any:
        kind = type(value)
        contents: Any
        if kind is list or kind is set:
            contents = [item if type(item) in SCALARS else self._copy(item) for item in value]
            duplicate = kind(contents)
        elif kind is dict:
            contents = self._copy_items(value)
            duplicate = dict(contents)
        elif id(value) in self.models:
            return self.models[id(value)]
        elif not isinstance(value, tuple) and (names := field_names(kind)):
            duplicate = self.models[id(value)] = copy(value)
            contents = self._copy_items({name: getattr(value, name) for name in names if hasattr(value, name)})
            set_fields(duplicate, contents)
        else:
            duplicate = deepcopy(value)
            self.opaque[id(duplicate)] = value
            return duplicate
        self.contents.append((duplicate, contents))
        return duplicate

    def is_changed(self, instance: Any) -> bool:
        """Whether the code of `instance` has changed a value."""
        for duplicate, contents in [*self.contents, (instance, self.values)]:
            if type(duplicate) not in (list, set, dict):
                duplicate = {name: getattr(duplicate, name, None) for name in contents}
            if not are_equal(duplicate, type(duplicate)(contents)):
                return True
        return False

    def reset(self, instance: Any) -> None:
        """Give the `instance` that was made from the copy its validated values again."""
        original = self.opaque.get
        for duplicate, contents in self.contents:
            if self.opaque and type(contents) is list:
                contents = [original(id(item), item) for item in contents]
            elif self.opaque:
                contents = {key: original(id(item), item) for key, item in contents.items()}
            if type(duplicate) is list:
                duplicate[:] = contents
            elif type(duplicate) in (dict, set):
                duplicate.clear()
                duplicate.update(contents)
            else:
                set_fields(duplicate, contents)
        for name, value in self.values.items():
            current = getattr(instance, name, None)
            value = original(id(value), value)
            if current is value:
                continue
            if type(current) not in SCALARS:
                if are_equal(current, value):  # such as a list that was sorted again
                    continue
                private = getattr(instance, "__pydantic_private__", None) or {}
                private.update({key: value for key in private if private[key] is current})
            set_fields(instance, {name: value})


def are_equal(first: Any, second: Any) -> bool:
    """Whether two values are certainly equal. Arrays and cycles do not tell."""
    return type(first) is type(second) and attempt(first.__eq__, second) is True


def rebuild_model(kind: Any, values: Mapping[str, Any]) -> Any:
    """Make an instance of any kind of model. `values` may have more than its fields."""
    values = {name: values[name] for name in field_names(kind) if name in values}
    if family_of(kind) == PYDANTIC:
        return pydantic_builder(kind, len(values))(values)
    if family_of(kind) in (TYPED_DICT, NAMED_TUPLE):
        return kind(**values)
    return call_model(kind, [name for name in _parameters(kind) if name in values], values)


def call_model(kind: Any, parameters: Sequence[str], values: Values) -> Any:
    """Make an instance by calling its class with those `values` that are its `parameters`."""
    if SCALARS.issuperset(map(type, values.values())):
        return set_fields(kind(**{name: values[name] for name in parameters}), values)
    working = WorkingCopy(values)
    instance = kind(**{name: working.values[name] for name in parameters})
    working.reset(instance)
    return instance


@lru_cache(256)
def pydantic_builder(kind: Any, width: int) -> Callable[[Values], Any]:
    """Return a function that makes an instance from a new dict with `width` of its fields, in their order."""
    hooks = []
    construct = _slot_filler(kind) if width == len(kind.model_fields) else None
    if construct is not None and getattr(kind, "__pydantic_post_init__", True):
        hooks.append(lambda instance: instance.model_post_init(None))
    if kind.__private_attributes__:
        validators = kind.__pydantic_decorators__.model_validators.values()
        hooks += [validator.func for validator in validators if validator.info.mode == "after"]
    if construct is not None and not hooks:
        return construct

    def build(values: Values) -> Any:
        working = WorkingCopy(values)
        instance = construct(dict(working.values)) if construct else kind.model_construct(**working.values)
        failed = [hook for hook in hooks if isinstance(attempt(hook, instance), Exception)]
        if kind.__private_attributes__ and (failed or working.is_changed(instance)):
            _warn_of_private_attributes(kind)
        working.reset(instance)
        return instance

    return build


def _slot_filler(kind: Any) -> Callable[[Values], Any] | None:
    """Return `model_construct` without its aliases and hooks, or None unless instances have the known layout."""
    base = next(base for base in kind.__mro__ if "model_construct" in vars(base))
    if vars(base).get("__slots__") != PYDANTIC_SLOTS:
        return None
    set_values, set_names, set_extra, set_private = [vars(base)[slot].__set__ for slot in PYDANTIC_SLOTS]
    names = set(kind.model_fields)
    has_extra = kind.model_config.get("extra") == "allow"
    new_instance = partial(kind.__new__, kind)

    def fill(values: Values) -> Any:
        instance = new_instance()
        set_values(instance, values)
        set_names(instance, names.copy())
        set_extra(instance, {} if has_extra else None)
        set_private(instance, None)
        return instance

    return fill


@lru_cache(256)  # once for each model
def _warn_of_private_attributes(kind: Any) -> None:
    logging.getLogger("rainband").warning(
        f"the private attributes of {kind.__name__} may be wrong: model_post_init and 'after' validators run again "
        "to set them, and they failed or changed a field again. Its fields are right. Change values in field validators"
    )


@lru_cache(256)
def _parameters(kind: Any) -> tuple[str, ...]:
    return tuple(inspect.signature(kind).parameters)
