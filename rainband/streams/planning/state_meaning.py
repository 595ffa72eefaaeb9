"""Describes the `Basis` of a stream's bolt."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from rainband.core.fingerprints.keys import fingerprint_function
from rainband.streams.graph.functions import field_read_by
from rainband.streams.graph.stages import Stage, has_state
from rainband.streams.graph.steps import Head, Step
from rainband.streams.running.aggregation.multi_aggregate import Several
from rainband.streams.running.aggregation.rolling import RollingSteps
from rainband.streams.running.stateful import KeepWindow
from rainband.topology.traits.basis import Basis, make_digest

APPLYING_METHODS = ("map", "flat_map", "filter", "map_batches")
KINDS_OF_START = {int: "number", float: "number", str: "str", list: "list", tuple: "tuple", set: "set", dict: "dict"}


def describe_stage(stage: Stage, fields_of: Callable[[Step], tuple[str, ...]]) -> Basis | None:
    """Return the basis of the bolt that runs these steps, or None if its class says all there is to know."""
    basis = describe_step(stage.first, fields_of)
    applying = [step for step in stage.steps if step.method in APPLYING_METHODS]
    functions = tuple([fingerprint_function(step.function, as_before=True) for step in applying])
    return replace(basis or Basis(), functions=functions) if functions else basis


def describe_step(step: Step, fields_of: Callable[[Step], tuple[str, ...]]) -> Basis | None:
    """Return the basis of the bolt that begins with `step`, or None if its class says all there is to know."""
    if not (isinstance(step, Head) and has_state(step)):
        return None
    if len(step.inputs) == 2:
        return Basis(sides=tuple([_digest_path(side) for side in step.inputs]))
    if isinstance(step.bolt, RollingSteps):
        return step.bolt.describe_basis()
    aggregate = getattr(step.bolt, "aggregate", None)
    if aggregate is None or isinstance(step.bolt, KeepWindow):  # which keeps whole elements
        return Basis()
    if isinstance(aggregate, Several):
        return Basis(slots=tuple(aggregate.parts))
    field = field_read_by(aggregate.function)
    if not field:
        return Basis(start=KINDS_OF_START.get(type(aggregate.start), ""))
    return Basis(made_from={aggregate.name: (field,)}, among=fields_of(step.inputs[0]))


def _digest_path(last: Step) -> str:
    """Return a digest of a step and of all steps above it."""
    steps = [last]
    for step in steps:  # which grows
        steps += [source for source in step.inputs if source not in steps]
    return make_digest([(step.method, fingerprint_function(step.function, as_before=True)) for step in steps])
