"""Prepares keys and their states for a client: masked, and in a form that it can decode. Pure."""

from __future__ import annotations

import json
import math
from collections import deque
from collections.abc import Collection, Mapping
from typing import Any

import msgspec

from rainband.errors import ValueRefused
from rainband.groupings.specs import FIELDS
from rainband.messaging.codec.values import check_value, encode_rows
from rainband.models import family_of, field_names
from rainband.state.key_text import to_json_form
from rainband.topology.plan import Plan
from rainband.topology.tuples import Tuple
from rainband.worker.reporting.mask import DEPTH_MAX, MASKED, Mask

Pair = tuple[tuple[Any, ...], dict[str, Any]]


class StateShower:
    """For one component. `hidden_parts` are the positions in its key that hold one of the `masked` fields."""

    def __init__(self, plan: Plan, name: str, masked: Collection[str], as_json: bool) -> None:
        self.mask = mask = Mask(masked, plan)
        self.as_json = as_json
        component = plan.components[name]
        self.hidden_parts = {
            at
            for source in component.inputs
            for at, field in enumerate(source.fields if source.kind == FIELDS else ())
            if field in mask.covers(plan.components[source.component].streams[source.stream].fields)
        }
        # The key of a stream counts as masked, unless `key_by` shows that it comes from another field.
        fields = {field for key in component.keyed_by for field in key.field.split(", ")}
        if fields and fields.isdisjoint(["", *masked]) and "key" not in masked:
            self.hidden_parts = set()

    def encoded(self, pairs: list[Pair]) -> bytes:
        """JSON, or else encoded rows, in which objects that cannot be sent are text."""
        if self.mask.names:
            pairs = [(self._masked_key(key), self.mask.value(state)) for key, state in pairs]
        if self.as_json:
            return msgspec.json.encode(as_json([(to_json_form(key), state) for key, state in pairs]))
        try:  # a scan calls this for each key, and `suppress` is slow
            return encode_rows(pairs)
        except ValueRefused:
            return encode_rows([(tuple(map(_sendable, key)), _sendable_state(state)) for key, state in pairs])

    def _masked_key(self, key: tuple[Any, ...]) -> tuple[Any, ...]:
        return tuple([MASKED if at in self.hidden_parts else self.mask.value(part) for at, part in enumerate(key)])


def _sendable(value: object) -> object:
    return value if check_value(value) is None else repr(value)


def _sendable_state(state: dict[str, Any]) -> dict[str, Any]:
    return {name: _sendable(value) for name, value in state.items()}


def as_json(value: Any, depth: int = 0) -> Any:
    """The value in the types of JSON. Models become objects, and what JSON has no form for becomes text."""
    kind = type(value)
    if value is None or kind in (int, bool):
        return value
    if kind is float:
        return value if math.isfinite(value) else json.dumps(value)
    if kind is str:
        return value if value.isascii() else value.encode(errors="backslashreplace").decode()  # half a surrogate pair
    if depth > DEPTH_MAX:
        return repr(value)
    if isinstance(value, Tuple):
        value = dict(zip(value.fields, value.values, strict=True))
    elif family_of(kind) and not isinstance(value, tuple):
        value = {name: getattr(value, name, None) for name in field_names(kind)}
    elif kind.__module__ == "numpy":
        return as_json(value.tolist(), depth + 1)
    if isinstance(value, Mapping):
        return {_name_of(as_json(name, depth + 1)): as_json(part, depth + 1) for name, part in value.items()}
    if isinstance(value, list | tuple | set | frozenset | deque):
        return [as_json(part, depth + 1) for part in value]
    return msgspec.to_builtins(value, enc_hook=repr)


def _name_of(plain: object) -> str:
    return plain if isinstance(plain, str) else msgspec.json.encode(plain).decode()
