"""Decides which line of state a new run continues, and whether it starts on hold. Pure.

    submit                           a new lineage
    submit --from, --start-over      a new lineage, whose parent is that of the file
    deploy, rollback, rebalance      the same lineage
    restore                          the lineage of the backup

A copy of older state that starts inactive is *on hold*: its workers replace the sinks with ones that do nothing, and it
gets no checkpoints and no scheduled savepoints. Its activation starts a new generation from the same state.
"""

from __future__ import annotations

from msgspec.structs import replace

from rainband.nimbus.entries import TopologyEntry, TopologyRow
from rainband.records.lineage import Lineage, lineage_id, lineage_or_implied
from rainband.records.requests import Restore, Submit
from rainband.topology.plan import Plan


def started(row: TopologyRow, plan: Plan, request: Submit, old: TopologyEntry | None, cluster_id: str) -> TopologyRow:
    """`row` with its lineage. `old` is the topology that it replaces."""
    new_id = lineage_id(cluster_id, row.topology_id, row.token)
    if old is not None:
        lineage, is_copy = old.lineage, old.row.on_hold or request.with_state
    elif isinstance(request, Restore):
        lineage, is_copy = request.lineage or Lineage(new_id), True
        if request.starts_over:
            lineage = Lineage(new_id, parent=lineage.id)
    elif row.start is not None:
        lineage, is_copy = Lineage(new_id, parent=lineage_or_implied(row.start.lineage, row.start.taken_from).id), True
    else:
        lineage, is_copy = Lineage(new_id), False
    on_hold = is_copy and plan.has_state and not request.active
    return replace(row, lineage=next_run(lineage, row.submitted_at), on_hold=on_hold)


def next_run(lineage: Lineage, wall: float) -> Lineage:
    """The time puts it after runs that a restore could not see, and the increment guards against a slow clock."""
    return replace(lineage, run=max(lineage.run + 1, int(wall)))
