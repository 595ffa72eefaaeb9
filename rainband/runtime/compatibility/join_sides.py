"""Tells the sides of a stream's join in a plan. Each reads a `key_by` bolt or, directly, a source. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from rainband.messaging.codec.columns import wrappers
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.topology.plan import ComponentPlan
from rainband.topology.streams import DEFAULT

SIDE_STREAMS = ("left", "right")  # how the names of the streams from its `key_by` bolts begin


def is_direct(stream: str) -> bool:
    """Whether this input stream of a join is that of a source."""
    return stream == DEFAULT


def find_side(stream: str) -> int | None:
    """Return the index of the input to which a join's (key, element) on this stream belongs."""
    name = stream.partition("-")[0]
    return SIDE_STREAMS.index(name) if name in SIDE_STREAMS else None


def find_absorbing_join(mapping: StateMapping, name: str) -> ComponentPlan | None:
    """If `name` was a bolt that only ran `key_by`, return the new join that reads its source in its place."""
    old = mapping.old.components.get(name)
    if old is None or not old.only_runs_key_by or mapping.component(name) or (name, "") in mapping.dropped:
        return None
    wanted = mapping.component(old.inputs[0].component), old.inputs[0].stream
    for old_join in mapping.old.components.values():
        join = mapping.new.components.get(mapping.component(old_join.id))
        if join is None or not (old_join.is_stream_join and join.is_stream_join):
            continue
        for before, now in zip(old_join.inputs, join.inputs, strict=False):
            if before.component == name and (now.component, now.stream) == wanted:
                return join
    return None


def read_fields(element: Any, fields: Sequence[str], required: Collection[str]) -> list[Any]:
    """Return the values of these fields in a stream's element. Raises KeyError if it lacks one that is `required`."""
    if type(element) in wrappers and element[0] is False:  # a source's row that no step has opened
        values, names, *_ = element[1]
        element = dict(zip(names, values, strict=False))
    if not isinstance(element, Mapping):
        element = {name: getattr(element, name) for name in fields if hasattr(element, name)}
    return [element[name] if name in required else element.get(name) for name in fields]
