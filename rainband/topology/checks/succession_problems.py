"""Checks `after`: a spout must not wait forever, or lose rows while it waits. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.errors import UsageError, did_you_mean
from rainband.topology.declared import Declaration
from rainband.topology.plan import Plan
from rainband.topology.rules.succession import find_held_bolts, is_history, list_histories
from rainband.topology.traits.source_traits import CHANGES_ONLY
from rainband.topology.traits.spout_abilities import SourceAbility, describe_source


def find_unknown_histories(plan: Plan) -> Iterator[str]:
    """Yield a problem for each `after` that names no spout, or closes a cycle."""
    spouts = {name: component for name, component in plan.components.items() if component.kind == "spout"}
    for name, spout in spouts.items():
        if not spout.after:
            continue
        if spout.after not in spouts:
            fix = did_you_mean(spout.after, spouts) or f"Choose from {sorted(spouts.keys() - {name})}"
            yield f"spout '{name}' has after={spout.after!r:.80}, but no spout has that name. {fix}"
        elif name in list_histories(plan, name):
            yield f"spout '{name}' has after='{spout.after}', so it would wait for itself. Remove one after"


def find_succession_problems(declaration: Declaration, plan: Plan) -> Iterator[str]:
    """Yield a problem for each spout that cannot wait for its history."""
    for declared in declaration.components:
        spout = plan.components[declared.id]
        if not spout.after:
            continue
        subject = f"'{spout.id}' has after='{spout.after}'"
        if plan.components[spout.after].is_endless:
            yield f"{subject}, which never finishes. Give that source an end, or read its files without follow"
        elif not plan.has_state:
            yield f"{subject}, but the topology has no checkpoints. Add a sink or a step with state"
        elif not describe_source(declared.snapshot.original).keeps_backlog:
            yield f"{subject}, but its source keeps no rows while it waits. Send them through a queue, or remove after"
        elif spout.start == "latest":
            fix = "Set start to 'earliest', or to a time if the source takes one"
            yield f"{subject}, so it would skip the rows that arrive while it waits. {fix}"
        elif spout.start == CHANGES_ONLY and "slot" not in spout.reads:
            fix = "Take a snapshot, or in PostgreSQL name a slot that exists"
            yield f"{subject}, so it would skip the changes that are made while it waits. {fix}"


def find_missing_inputs(declaration: Declaration, plan: Plan) -> Iterator[str]:
    """Yield a problem for each spout that has nothing to read. A history may have finished, and lost its archive."""
    for declared in declaration.components:
        spout = declared.snapshot.original
        if isinstance(spout, SourceAbility) and not is_history(plan, declared.id):
            try:
                spout._check_input()
            except UsageError as error:
                yield f"spout '{declared.id}': {error.message}. {error.fix}"


def warn_of_held_windows(plan: Plan) -> Iterator[str]:
    """Yield the cost in state of each spout whose first rows may have any time."""
    for spout in plan.components.values():
        if spout.after and spout.first_watermark is None and (bolts := find_held_bolts(plan, spout.id)):
            names = ", ".join([f"'{plan.labels.get(name, name)}'" for name in bolts])
            yield (
                f"'{spout.id}' may begin with rows of any time, so the state of {names} keeps all windows, timers and "
                f"sorted rows of '{spout.after}' until that has been read. They close earlier if the later source is "
                "Kafka, with a time as its start, and message timestamps as its event time"
            )
