"""Chooses the spouts whose rows carry the fields that they have not declared: see `messaging/codec/other_fields.py`.
Pure.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any

from rainband import Sink
from rainband.sources import SourceSpout
from rainband.streams.graph.steps import Address, Read, Step, Write
from rainband.streams.planning.final_builder import list_inputs, with_spout
from rainband.topology.streams import DEFAULT, RECORD_MODEL
from rainband.topology.traits.component_streams import streams_of


def keep_whole_records(steps: Sequence[Step], components: Sequence[Any]) -> list[Any]:
    """Return the declared components. Spouts of JSON without a schema keep whole records if a stream reads those."""
    read = {step.shape.like for step in steps if isinstance(step, Read)}
    subscribed = {address for declared in components for address in list_inputs(declared)}
    changed = []
    for declared in components:
        spout = declared.snapshot.original
        if (declared.id, DEFAULT) in read and isinstance(spout, SourceSpout) and spout._can_keep_records:
            spout = spout._keeping_records(_has_fixed_reader(declared.id, steps, subscribed))
            declared = replace(with_spout(declared, {declared.id: spout}), streams=streams_of(spout)[0])
        changed.append(declared)
    return changed


def list_record_streams(components: Sequence[Any]) -> set[Address]:
    """Return the streams whose rows may have other fields."""
    streams = [((each.id, name), stream) for each in components for name, stream in each.streams.items()]
    return {address for address, stream in streams if stream.model == RECORD_MODEL}


def _has_fixed_reader(spout: str, steps: Sequence[Step], subscribed: Collection[Address]) -> bool:
    """Whether a bolt or a model gets only the declared fields of a spout. Classes read the streams `subscribed`."""
    address = spout, DEFAULT
    if address in subscribed:
        return True
    if any(isinstance(step, Read) and step.address == address and step.shape.like is None for step in steps):
        return True
    addressed = {name for name, _ in [*subscribed, *[step.address for step in steps if isinstance(step, Read)]]}
    if any(step.shape.like == address and step.label in addressed for step in steps if not isinstance(step, Read)):
        return True
    writes = [step for step in steps if isinstance(step, Write) and not step.fields]
    fixed = [write for write in writes if write.is_keyed or not isinstance(write.bolt, Sink)]
    return any(source.shape.like == address for write in fixed for source in write.inputs)
