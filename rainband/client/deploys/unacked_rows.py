"""Warnings about the rows that a deploy or rebalance repeats if `topology.spout.ack` is "processed".

A savepoint keeps the tuples of such a spout's unacked rows, and its source delivers the same rows to the new version.
Neither copy can be dropped, because other bolts may have counted the first, and only the second can be acked.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from rainband.records.checkpoints import Checkpoint
from rainband.records.statistics import Statistics
from rainband.topology.plan import Plan
from rainband.topology.rules.spout_acks import spouts_awaiting_processing


def count_unacked(savepoint: Checkpoint, plan: Plan, get_statistics: Callable[[], Statistics]) -> dict[str, int]:
    """Count the unacked rows of each spout in `plan` whose acks wait for processing."""
    spouts = spouts_awaiting_processing(plan)
    counts: Counter[str] = Counter()
    if any(part.unacked is not None for part in savepoint.parts):
        for part in savepoint.parts:
            counts.update(part.unacked or {})
    elif spouts and not (savepoint.parts and savepoint.is_still):  # an old savepoint has no such counts
        for task in get_statistics().tasks:
            counts[task.component] += task.pending
    return {spout: counts[spout] for spout in spouts if spout in counts}


def predict_repeats(savepoint: Checkpoint, running: Plan, statistics: Statistics) -> list[str]:
    """Return a warning for each such spout that has rows waiting for a retry, which a deploy may not wait for."""
    warnings = []
    for spout in count_unacked(savepoint, running, lambda: statistics):
        below = running.downstream(spout)
        bolts = [name for name, component in statistics.components.items() if name in below and component.retrying]
        if bolts:
            warnings.append(
                f"rows of spout {spout} are waiting for a retry in {', '.join(bolts)}. A deploy loses none of them, "
                "but those that are still unacked may be processed twice. To avoid that, deploy once they have passed"
            )
    return warnings


def describe_repeats(savepoint: Checkpoint, get_statistics: Callable[[], Statistics]) -> list[str]:
    """Return a warning for each such spout that has unacked rows in a savepoint."""
    plan = Plan.decode(savepoint.plan)
    warnings = []
    for spout, count in count_unacked(savepoint, plan, get_statistics).items():
        if count:
            rows = "1 unacked row" if count == 1 else f"{count:,} unacked rows"
            later = ", with any later rows" if plan.components[spout].seeks else ""
            warnings.append(
                f"spout {spout} stopped with {rows}, which may come again{later}. No row is lost, but results may be "
                "counted or written twice. Check them for duplicates"
            )
    return warnings
