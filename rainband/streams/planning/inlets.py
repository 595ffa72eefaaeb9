"""Chooses how the tuples of a spout or bolt become the elements of a stream, by the first of the `RULES` that fits."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from inspect import Parameter
from typing import is_typeddict

from rainband import InvalidTopology, Tuple
from rainband.formats import Fields
from rainband.streams.converting import RecordModel, remade, validated
from rainband.streams.elements import fields_of
from rainband.streams.graph.functions import name_of, signature_of
from rainband.streams.graph.steps import Read
from rainband.streams.running.program import Inlet

MODEL_HOOKS = ("__post_init__", "__attrs_post_init__", "__pydantic_validator__")

Rule = Callable[[Read, tuple[str, ...]], Inlet | None]
"""Returns the inlet for tuples with these fields, or None if the rule does not apply."""


def choose_inlet(read: Read, fields: tuple[str, ...]) -> Inlet:
    """Return the inlet for the tuples of `read`, which have these `fields`. Raises InvalidTopology if they lack one."""
    for rule in RULES:
        inlet = rule(read, fields)
        if inlet is not None:
            return inlet
    return call_constructor(read, fields)


def take_whole_element(read: Read, fields: tuple[str, ...]) -> Inlet | None:
    return Inlet() if read.is_whole else None


def take_all_fields(read: Read, fields: tuple[str, ...]) -> Inlet | None:
    of = read.shape.of
    return Inlet(of, fields) if of is Tuple or of is dict else None


def convert_only_field(read: Read, fields: tuple[str, ...]) -> Inlet | None:
    """For a type without fields, such as `int`."""
    if len(fields) != 1 or fields_of(read.shape.of):
        return None
    return Inlet(read.shape.of, fields, is_positional=True)


def pick_declared_keys(read: Read, fields: tuple[str, ...]) -> Inlet | None:
    return Inlet(dict, list_shared_fields(read, fields)) if is_typeddict(read.shape.of) else None


def restore_validated_model(read: Read, fields: tuple[str, ...]) -> Inlet | None:
    """For a pydantic model that the spout has validated. Its validators must not change the values again."""
    of = read.shape.of
    if not read.is_validated or not hasattr(of, "model_construct"):
        return None
    wanted = fields_of(of)
    return Inlet(RecordModel(of).restore, wanted) if set(wanted) <= set(fields) else None


def validate_model(read: Read, fields: tuple[str, ...]) -> Inlet | None:
    """For a pydantic model that the spout has not validated. It gets the whole record, or else its own fields."""
    of = read.shape.of
    if not read.has_unchecked_model or not hasattr(of, "model_validate"):
        return None
    model = Fields(of=of)
    required = [{field.name, field.key, *field.other_keys} for field in model.read if field.is_required]
    if model.record_use.reads_records and all(names.intersection(fields) for names in required):
        return Inlet(RecordModel(of).validate, fields)
    keys = {field.name: field.key for field in model.read if field.name in fields or field.default is None}
    if keys and keys.keys() <= set(fields):
        return Inlet(partial(validated, of, keys), tuple(keys))
    return None


def rebuild_hooked_model(read: Read, fields: tuple[str, ...]) -> Inlet | None:
    """For a class whose own code has run in the spout, and would change the values again in its constructor."""
    of = read.shape.of
    if not read.is_validated or not any(hasattr(of, hook) for hook in MODEL_HOOKS):
        return None
    given = match_parameters(read, fields)
    if not set(given) <= set(fields_of(of)):
        return None
    return Inlet(partial(remade, of, given), list_shared_fields(read, fields))


RULES: tuple[Rule, ...] = (
    take_whole_element,
    take_all_fields,
    convert_only_field,
    pick_declared_keys,
    restore_validated_model,
    validate_model,
    rebuild_hooked_model,
)


def call_constructor(read: Read, fields: tuple[str, ...]) -> Inlet:
    """For everything else. The values are passed by position if the fields are in the order of the parameters."""
    parameters = signature_of(read.shape.of).parameters.values()
    positional = [parameter.name for parameter in parameters if parameter.kind is Parameter.POSITIONAL_OR_KEYWORD]
    return Inlet(read.shape.of, match_parameters(read, fields), is_positional=positional[: len(fields)] == list(fields))


def list_shared_fields(read: Read, fields: tuple[str, ...]) -> tuple[str, ...]:
    """Return the fields of the elements that the tuples have too."""
    return tuple([name for name in fields_of(read.shape.of) if name in fields])


def match_parameters(read: Read, fields: tuple[str, ...]) -> tuple[str, ...]:
    """Return the constructor's parameters that are among `fields`. Raises InvalidTopology if it needs others."""
    of = read.shape.of
    kinds = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
    named = [parameter for parameter in signature_of(of).parameters.values() if parameter.kind in kinds]
    required = [parameter.name for parameter in named if parameter.default is Parameter.empty]
    missing = [name for name in required if name not in fields]
    given = tuple([parameter.name for parameter in named if parameter.name in fields])
    if missing or not given:
        raise InvalidTopology(
            f"'{read.address[0]}' emits {list(fields)}, but {name_of(of)} needs {missing or 'others'} ({read.site})",
            "Set of= to a dataclass whose field names match the stream's",
        )
    return given
