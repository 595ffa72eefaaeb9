"""Reads the streams that a component declares. The builder plans them, and a worker checks what it has loaded."""

from __future__ import annotations

from rainband.core.fingerprints.callees import fingerprint_model
from rainband.topology import streams
from rainband.topology.components import ReliableSpout
from rainband.topology.plan import StreamPlan
from rainband.topology.traits.abilities import RecordAbility, ability
from rainband.topology.traits.spout_abilities import RowAbility


def streams_of(component: object) -> tuple[dict[str, StreamPlan], list[str]]:
    """The streams of a component, including those that the runtime adds, and what is wrong with them."""
    declared, problems = streams.normalise(getattr(component, "outputs", ()))
    if isinstance(component, ReliableSpout):
        if streams.DEAD_LETTERS in declared:
            problems.append(f"outputs has the stream '{streams.DEAD_LETTERS}', which every ReliableSpout already has")
        declared[streams.DEAD_LETTERS] = StreamPlan(streams.DEAD_LETTER_FIELDS)
        if (model := ability(component, RowAbility)._carried_model) and (default := declared.get(streams.DEFAULT)):
            declared[streams.DEFAULT] = StreamPlan(default.fields, default.direct, fingerprint_model(model))
    for name in ability(component, RecordAbility)._record_streams:
        declared[name] = StreamPlan(declared[name].fields, model=streams.RECORD_MODEL)
    return dict(sorted(declared.items())), problems
