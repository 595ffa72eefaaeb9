"""Rebuilds a model's instance from the values that it has validated in a spout.

Rows carry only fields, so the code that sets other attributes runs again. The fields then get their values back.
"""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable, Mapping
from copy import deepcopy
from functools import lru_cache, partial
from typing import Any

from rainband.formats.fields import attempt
from rainband.formats.plain import SCALARS
from rainband.models import NAMED_TUPLE, PYDANTIC, TYPED_DICT, family_of, field_names, set_fields

Values = dict[str, Any]
Parts = tuple[Any, ...]
PYDANTIC_SLOTS = ("__dict__", "__pydantic_fields_set__", "__pydantic_extra__", "__pydantic_private__")
CHANGING_MODELS: set[type] = set()  # their code gets a copy, because other threads may read the same row


class Snapshot:
    """Records what validated values hold, to undo changes in place. References to them thus stay valid.

    `values` are those for the code of the model `kind`. Where a change could not be undone, they have a copy.
    """

    def __init__(self, kind: type, values: Values) -> None:
        self.kind = kind
        self.validated = deepcopy(values) if kind in CHANGING_MODELS else values
        self.values = dict(self.validated)
        self.saved: dict[int, tuple[Any, Callable[[Any], Parts], Parts]] = {}
        for name, value in self.validated.items():
            if type(value) not in SCALARS and not self._save(value):
                self.values[name] = deepcopy(value)

    def _save(self, value: Any) -> bool:
        """Record the parts of `value`. Returns False if it has a mutable one of an unknown type, such as an array."""
        parts_of = _parts_getter(value.__class__)
        if parts_of is None or id(value) in self.saved:
            return parts_of is not None or value.__hash__ is not None
        parts = parts_of(value)
        self.saved[id(value)] = value, parts_of, parts
        for part in parts:
            if type(part) not in SCALARS and not self._save(part):
                return False
        return True

    def undo(self, instance: Any) -> bool:
        """Give `instance` its validated values again. Returns whether its code had changed any."""
        is_changed = False
        for value, parts_of, parts in self.saved.values():
            if attempt(parts.__eq__, parts_of(value)) is not True:
                is_changed = True
                CHANGING_MODELS.add(self.kind)
                _set_parts(value, parts)
        for name, value in self.validated.items():
            if instance is None or (current := getattr(instance, name, None)) is value:
                continue
            is_equal = attempt(value.__eq__, current) if type(current) is type(value) else False
            is_changed = is_changed or is_equal is False  # arrays do not tell
            if type(current) not in SCALARS:
                if is_equal is True:  # such as a list that was sorted again
                    continue
                private = getattr(instance, "__pydantic_private__", None) or {}
                private.update({key: value for key in private if private[key] is current})
            set_fields(instance, {name: value})
        return is_changed


@lru_cache(1024)
def _parts_getter(kind: Any) -> Callable[[Any], Parts] | None:
    if issubclass(kind, dict):
        return lambda items: (*items, *items.values())
    if issubclass(kind, (list, tuple, set)):
        return tuple
    names = field_names(kind)
    return (lambda model: tuple([getattr(model, name, None) for name in names])) if names else None


def _set_parts(value: Any, parts: Parts) -> None:
    if isinstance(value, list):
        value[:] = parts
    elif isinstance(value, (dict, set)):
        value.clear()
        value.update(dict(zip(parts, parts[len(parts) // 2 :], strict=False)) if isinstance(value, dict) else parts)
    else:
        set_fields(value, dict(zip(field_names(type(value)), parts, strict=True)))


def rebuild_model(kind: Any, values: Mapping[str, Any]) -> Any:
    """Make an instance of any kind of model. `values` may have more than its fields."""
    values = {name: values[name] for name in field_names(kind) if name in values}
    if family_of(kind) == PYDANTIC:
        return pydantic_builder(kind, len(values))(values)
    if family_of(kind) in (TYPED_DICT, NAMED_TUPLE):
        return kind(**values)
    return set_fields(kind(**{name: values[name] for name in _parameters(kind) if name in values}), values)


@lru_cache(256)
def pydantic_builder(kind: Any, width: int, repeats_validators: bool = False) -> Callable[[Values], Any]:
    """Return a function that makes an instance from a new dict with `width` of its fields, in their order."""
    hooks = []
    construct = _slot_filler(kind) if width == len(kind.model_fields) else None
    if construct is not None and _has_custom_post_init(kind):
        hooks.append(lambda instance: instance.model_post_init(None))
    if repeats_validators and kind.__private_attributes__:
        validators = kind.__pydantic_decorators__.model_validators.values()
        hooks += [validator.func for validator in validators if validator.info.mode == "after"]
    if construct is not None and not hooks:
        return construct

    def build(values: Values) -> Any:
        snapshot = Snapshot(kind, values)
        instance = None
        try:
            instance = construct(snapshot.values) if construct else kind.model_construct(**snapshot.values)
            failed = [hook for hook in hooks if isinstance(attempt(hook, instance), Exception)]
        finally:
            is_changed = snapshot.undo(instance)
        if kind.__private_attributes__ and (failed or is_changed):
            _warn_of_private_attributes(kind)
        return instance

    return build


def _has_custom_post_init(kind: Any) -> bool:
    """Whether `model_post_init` is the user's. Pydantic's own only gives private attributes their defaults."""
    name = getattr(kind.model_post_init, "__qualname__", "")
    return name != "init_private_attributes" and bool(getattr(kind, "__pydantic_post_init__", True))


def _slot_filler(kind: Any) -> Callable[[Values], Any] | None:
    """Return `model_construct` without its aliases and hooks, or None unless instances have the known layout."""
    base = next(base for base in kind.__mro__ if "model_construct" in vars(base))
    if vars(base).get("__slots__") != PYDANTIC_SLOTS:
        return None
    set_values, set_names, set_extra, set_private = [vars(base)[slot].__set__ for slot in PYDANTIC_SLOTS]
    names = set(kind.model_fields)
    has_extra = kind.model_config.get("extra") == "allow"
    needs_defaults = bool(kind.__private_attributes__) and not _has_custom_post_init(kind)
    new_instance = partial(kind.__new__, kind)

    def fill(values: Values) -> Any:
        instance = new_instance()
        set_values(instance, values)
        set_names(instance, names.copy())
        set_extra(instance, {} if has_extra else None)
        set_private(instance, None)
        if needs_defaults:
            instance.model_post_init(None)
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
