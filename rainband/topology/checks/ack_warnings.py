"""Warnings about the moments at which a spout's `ack` and `fail` are called."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.topology.components import ManualBolt, Spout, StatefulBolt, operator_of
from rainband.topology.declared import Declaration
from rainband.topology.plan import Plan
from rainband.topology.rules.spout_acks import (
    PROCESSED,
    SPOUT_ACK,
    ack_mode_of,
    acks_when_processed,
)

BATCH_SIZE = "topology.batch.size"


def early_ack_warnings(declaration: Declaration, plan: Plan, spout: str) -> Iterator[str]:
    """Name the bolts, other than windows and joins, that buffer the spout's rows as state before they execute them."""
    reached = {spout, *plan.downstream(spout)}
    for declared in declaration.components:
        bolt = declared.snapshot.original
        inputs = plan.components[declared.id].inputs
        sorts = isinstance(bolt, StatefulBolt) and bolt.in_order and operator_of(bolt) is None
        sorts = sorts or plan.components[declared.id].sorts_input
        gets_rows = any(source.component in reached and not source.is_side for source in inputs)
        if gets_rows and (sorts or any(source.is_side for source in inputs)):
            yield (
                f"ack() does not wait for rows that '{declared.id}' buffers for "
                f"{'in_order' if sorts else 'its side input'}. Read what ack() removes in an earlier bolt"
            )


def find_batch_steps(declaration: Declaration, plan: Plan, spout: str) -> list[str]:
    """Return the first bolts below a spout at which one dead letter fails all rows of its batch."""
    bolts = {declared.id: declared.snapshot.original for declared in declaration.components}
    steps = []
    reached = [spout]
    for sender in reached:
        for name, component in plan.components.items():
            gets_rows = any(source.component == sender and not source.is_side for source in component.inputs)
            if name in reached or name in steps or not gets_rows:
                continue
            # Without a bolt below, a batch that raises is split until the bad row is alone.
            emits_batches = hasattr(bolts[name], "execute_batch") and bool(plan.downstream(name))
            size = component.config.get(BATCH_SIZE) or plan.config.get(BATCH_SIZE)
            if component.is_sql or (emits_batches and size != 1 and not isinstance(bolts[name], ManualBolt)):
                steps.append(name)
            elif not (component.waits and "window" in component.layout):  # a row is processed once a window has it
                reached.append(name)
    return steps


def batch_fail_warnings(declaration: Declaration, plan: Plan, spout: str) -> Iterator[str]:
    """Warn that `fail` also comes for the good rows in the batch of a bad one."""
    if steps := find_batch_steps(declaration, plan, spout):
        yield (
            f"one bad row at or after {', '.join(map(repr, steps))} calls fail() for its whole batch. The other rows "
            "have been processed, so do not requeue or discard rows in fail(), and rely on the dead letter instead"
        )


def ack_warnings(plan: Plan, name: str, component: object, defines_ack: bool) -> Iterator[str]:
    """Ask the author of an `ack` to choose when it comes, and point out a choice that has no effect."""
    setting = plan.components[name].config.get(SPOUT_ACK)
    if not isinstance(component, Spout):
        if setting is not None:
            yield f"bolt '{name}': {SPOUT_ACK} has no effect on a bolt. Pass it to set_spout()"
    elif not plan.has_state:
        return
    elif ack_mode_of(plan, name) is None and defines_ack:
        yield (
            f"spout '{name}': with state or a sink, ack() may come before the bolts have run, so set {SPOUT_ACK} to "
            '"processed" in its config if ack() removes something that they read, such as a file. If the row carries '
            'all its data, as from a queue, "saved" repeats fewer rows'
        )
    elif setting == PROCESSED and not acks_when_processed(plan, name, component):
        yield f"spout '{name}': {SPOUT_ACK} has no effect on a spout that can seek and has no ack or fail. Remove it"
