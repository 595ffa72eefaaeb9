"""Replaces a spout by one that reads up to where its input ends now, and leaves no trace there."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from rainband.errors import InvalidTopology, UsageError
from rainband.topology.code import snapshot
from rainband.topology.code.bytecode import never_finishes
from rainband.topology.components import overrides
from rainband.topology.declared import DeclaredComponent
from rainband.topology.traits.spout_abilities import describe_source

OWN_COPY = "Give it a method bounded(self, rows_max) that returns a spout for such a run"
NOT_RESUMED = "Use --for instead of --bounded, or give a lake table catch_up instead of follow"


def bound_for_schedule(spout: DeclaredComponent) -> DeclaredComponent:
    """Return the spout for a bounded run that the next one continues. Raises InvalidTopology."""
    traits = describe_source(spout.snapshot.original)
    if traits.catches_up:
        return spout
    if not traits.resumes_bounded_runs:
        raise InvalidTopology(f"spout {spout.id!r} cannot continue where a bounded run has ended", NOT_RESUMED)
    return bounded_spout(spout, rows_max=None)


def bounded_spout(spout: DeclaredComponent, rows_max: int | None) -> DeclaredComponent:
    """Raises InvalidTopology if the spout cannot be read so."""
    original: Any = spout.snapshot.original
    who = f"spout {spout.id!r} cannot be read in a bounded run"
    if not callable(getattr(original, "bounded", None)):
        if never_finishes(type(original)):
            raise InvalidTopology(f"{who}: it never calls finish(), so it has no end", OWN_COPY)
        if overrides(original, "ack"):
            raise InvalidTopology(f"{who}: its ack() may acknowledge what it has read", OWN_COPY)
        return spout
    try:
        taken, problem = snapshot.take_snapshot(original.bounded(rows_max))
    except UsageError as error:
        raise InvalidTopology(f"{who}: {error.message}", error.fix) from None
    if taken is None:
        raise InvalidTopology(f"{who}: {problem}")
    return replace(spout, snapshot=taken)
