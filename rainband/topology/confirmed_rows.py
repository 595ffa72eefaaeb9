"""Finds the spouts whose source forgets a row once a checkpoint has it, and the bolts in which such rows wait.

A *confirmed* row exists only in the topology and its checkpoints. So these spouts read only a little ahead, and an
ending that deletes the checkpoints first finishes their rows, or else states how many it has dropped.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Any

from rainband.config.settings import Config
from rainband.records.heartbeats import WorkerHeartbeat
from rainband.topology.components import can_seek
from rainband.topology.plan import ComponentPlan, Plan
from rainband.topology.spout_acks import BATCH_SIZE, ack_mode_of, spouts_awaiting_processing

BY_ACKS = "acks"
BY_POSITIONS = "positions"
# How plans from before 0.13.0 name the sources that confirm by acks.
PUSHING_SYSTEMS = {("MQTT broker",), ("webhook",)}
QUEUE_SYSTEMS = {("RabbitMQ",), *PUSHING_SYSTEMS}


def describe_confirming(spout: Any) -> str:
    """Return how the spout makes its source forget rows: BY_ACKS, BY_POSITIONS that it commits, or "" for never."""
    users_classes = [kind for kind in type(spout).__mro__ if kind.__module__.partition(".")[0] != "rainband"]
    if any("ack" in vars(kind) for kind in users_classes) or getattr(spout, "_forwards_acks", False):
        return BY_ACKS
    if hasattr(spout, "_confirms_rows") and spout._confirms_rows():
        return BY_POSITIONS if can_seek(spout) else BY_ACKS
    return ""


def confirming_spouts(plan: Plan) -> list[str]:
    """Return the spouts whose source forgets a row once a checkpoint has it, although it may still be queued."""
    if not plan.has_state:
        return []
    waiting = spouts_awaiting_processing(plan)
    names = []
    for name, component in plan.components.items():
        confirms = _infer_confirming(plan, component) if component.confirms is None else component.confirms
        if confirms == BY_POSITIONS or (confirms == BY_ACKS and name not in waiting):
            names.append(name)
    return names


def _infer_confirming(plan: Plan, component: ComponentPlan) -> str:
    """What `describe_confirming` would say, as far as a plan from before 0.13.0 shows it."""
    if component.kind != "spout":
        return ""
    if component.forgets_committed or component.start == "committed":
        return BY_POSITIONS
    has_chosen_acks = ack_mode_of(plan, component.id) is not None and not component.seeks
    return BY_ACKS if has_chosen_acks or component.reads.get("system") in QUEUE_SYSTEMS else ""


def confirmed_bolts(plan: Plan) -> frozenset[str]:
    """Return the bolts and sinks in which confirmed rows may wait."""
    return frozenset(bolt for spout in confirming_spouts(plan) for bolt in plan.downstream(spout))


def limited_components(plan: Plan) -> frozenset[str]:
    """Return the spouts that read only a little ahead, and the components below them, of which sinks do the same.

    Senders that cannot wait must not be held back. A SQL table sends thousands of rows as one tuple.
    """
    limited: set[str] = set()
    exempt: set[str] = set()
    for name in confirming_spouts(plan):
        spout = plan.components[name]
        is_exempt = spout.has_no_backlog or spout.reads.get("system") in PUSHING_SYSTEMS or spout.is_sql
        (exempt if is_exempt else limited).update([name, *plan.downstream(name)])
    return frozenset(limited - exempt)


def find_largest_batch(plan: Plan, spout: str) -> int:
    """Return the most rows that a bolt below the spout takes in one `execute_batch`, or 0 if none has that.

    It is also 0 if a blocking or async bolt takes single rows. Its calls empty the queues as a batch does, so the spout
    would read a whole batch ahead of a bolt that may need minutes for it.
    """
    bolts = [plan.components[name] for name in plan.downstream(spout)]
    if any(bolt.runs_off_loop and not bolt.emits_batches and bolt.sink_key is None for bolt in bolts):
        return 0
    sizes = [Config({**plan.config, **bolt.config})[BATCH_SIZE] for bolt in bolts if bolt.emits_batches]
    return int(max(sizes, default=0))


def count_unfinished(plan: Plan, heartbeats: Iterable[WorkerHeartbeat]) -> Counter[str]:
    """Count the rows that wait for each of the `confirmed_bolts`, or are in its calls."""
    bolts = confirmed_bolts(plan)
    rows: Counter[str] = Counter()
    for heartbeat in heartbeats:
        if heartbeat.unfinished_rows is not None:
            rows.update(heartbeat.unfinished_rows)
            continue
        for task in heartbeat.tasks:  # its worker or supervisor is older than 0.13.0
            if task.component in bolts:
                rows[task.component] += task.queued + task.calls_in_flight
    return rows


def describe_dropped(rows: int) -> str:
    """The count includes the newest rows, which may not have been confirmed yet. So it is an upper bound."""
    dropped = "1 confirmed row was" if rows == 1 else f"{rows:,} confirmed rows were"
    return f"up to {dropped} dropped unfinished, and sources send again only rows that were not yet confirmed"
