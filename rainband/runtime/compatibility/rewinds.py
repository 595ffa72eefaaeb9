"""Decides what becomes of the tables of a topology that starts from an older state than its sinks have seen. Pure.

A table that the topology owns is rewritten if SQL steps hold every row of it. Until the first checkpoint, each start of
the sink empties it, and each start of those steps asks them for all their rows. From then on, the requests or the rows
are part of the checkpoints. So a crash at any moment leaves nothing half done.

Any other table is left alone, and is *suspect* unless a replay of the sources makes it right, or its sink has written
nothing since that state.
"""

from __future__ import annotations

from collections.abc import Sequence

from rainband.errors.passwords import without_passwords
from rainband.records.checkpoints import EVERYTHING, Checkpoint
from rainband.records.deploys import KeptVersion
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.state.keys import ANSWERS
from rainband.topology.plan import ComponentPlan, Plan

ALL_CHANGES = "all changes that calls have made"


def incomplete_steps(start: Checkpoint | None, plan: Plan) -> tuple[str, ...]:
    """The steps that do not know all rows which were written to their table, if `plan` starts from `start`."""
    steps = {step for sink in _sinks(plan) if sink.table is not None for step in sink.table.steps}
    if start is None or not steps or EVERYTHING in start.dropped:
        return ()
    mapping = StateMapping(start, plan)
    spoilt = {name for name, _ in mapping.dropped} | {*(start.lineage.incomplete if start.lineage else ())}
    return tuple(sorted(steps - {mapping.component(name) for name in mapping.old.components if name not in spoilt}))


def rewritten_sinks(start: Checkpoint | None, plan: Plan) -> dict[str, tuple[str, ...]]:
    """The sinks whose tables are rewritten, each with the steps that hold its rows."""
    if start is None or not start.goes_back or EVERYTHING in start.dropped:
        return {}
    incomplete = set(incomplete_steps(start, plan))
    return {
        sink.id: sink.table.steps
        for sink in _sinks(plan)
        if sink.table is not None and sink.table.steps and incomplete.isdisjoint(sink.table.steps)
        # Such a spout refuses to go back, so the table would stay at the older state.
        if not any(spout.forgets_committed for spout in _spouts_of(sink, plan))
    }


def suspect_sinks(start: Checkpoint | None, plan: Plan, has_other_code: bool) -> set[str]:
    """The sinks whose tables may stay wrong. `has_other_code`: the results since `start` came from another version."""
    rewritten, found = rewritten_sinks(start, plan), set()
    for sink in _sinks(plan):
        table = sink.table
        replays = not has_other_code and all(spout.seeks for spout in _spouts_of(sink, plan))
        catches_up = table is not None and table.only_replaces and replays
        if sink.id not in rewritten and not catches_up and (table is None or table.name):
            found.add(sink.id)
    return found


def find_idle_sinks(start: Checkpoint, later: Sequence[Checkpoint | None]) -> set[str]:
    """Return the sinks that have written nothing since the savepoint `start`.

    `later` has the last savepoint of each version since then, or None for a version that has left none.
    """
    batches = _collect_last_batches(start)
    idle = set(batches) if later else set()
    for savepoint in later:
        reached = {} if savepoint is None else _collect_last_batches(savepoint)
        idle = {sink for sink in idle if reached.get(sink) == batches[sink]}
    return idle


def _collect_last_batches(savepoint: Checkpoint) -> dict[str, set[str]]:
    """Return the names of the last batches of each sink whose tasks had all written their rows."""
    names = {task: name for part in savepoint.parts for task, name in part.last_batches.items()}
    if not (names and savepoint.plan):
        return {}
    plan = Plan.decode(savepoint.plan)
    settled = [sink.id for sink in _sinks(plan) if all(task in names for task in plan.tasks[sink.id])]
    return {sink: {names[task] for task in plan.tasks[sink]} for sink in settled}


def table_of(sink: ComponentPlan) -> str:
    """What users call the destination of a sink."""
    if sink.table is None:
        return f"the output of `{sink.id}`"
    return f"the table '{without_passwords(sink.table.name)}' of `{sink.id}`"


def why_suspect(sink: ComponentPlan) -> str:
    harm = "may keep rows that the topology no longer knows about" if sink.sink_key else "may contain duplicates"
    return f"{table_of(sink)} {harm}, because the topology has gone back to an older state"


def warn_of_lost_calls(plan: Plan, since: str) -> list[str]:
    """Return a warning for each bolt whose functions have changed its state, because no source repeats those calls."""
    bolts = [bolt for bolt in plan.components.values() if bolt.is_changed_by_calls]
    return [_describe_lost_calls(plan, bolt, f"any changes that calls have made since {since}") for bolt in bolts]


def warn_of_deleted_calls(plan: Plan) -> list[str]:
    """The same for a topology that loses all its state."""
    bolts = [bolt for bolt in plan.components.values() if bolt.is_changed_by_calls]
    return [_describe_lost_calls(plan, bolt, ALL_CHANGES) for bolt in bolts]


def warn_of_dropped_calls(mapping: StateMapping) -> list[str]:
    """Return a warning for each bolt that calls have changed, and whose state a deploy drops, wholly or in part."""
    old, warnings = mapping.old, []
    for bolt in old.components.values():
        dropped = {state for name, state in mapping.dropped if name == bolt.id}
        if not (bolt.is_changed_by_calls and dropped):
            continue
        successor = mapping.new.components.get(mapping.component(bolt.id))
        if "" in dropped:
            warnings.append(_describe_lost_calls(old, bolt, ALL_CHANGES))
        elif states := sorted(state for state in dropped if not state.startswith(ANSWERS)):
            warnings.append(_describe_lost_calls(old, bolt, f"{ALL_CHANGES} to {', '.join(states)}", repeats=False))
        elif successor is not None and not dropped.isdisjoint(successor.states):  # the function is still served
            label = old.labels.get(bolt.id, bolt.id)
            warnings.append(f"{label} loses the answers of calls, so a caller that repeats one makes its change twice")
    return warnings


def _describe_lost_calls(plan: Plan, bolt: ComponentPlan, changes: str, repeats: bool = True) -> str:
    loss = f"{plan.labels.get(bolt.id, bolt.id)} loses {changes}, although they were answered"
    return f"{loss}. A caller that repeats one of them gets a new answer" if repeats else loss


def warn_of_calls_after(savepoint: Checkpoint | None, killed: KeptVersion | None) -> list[str]:
    """Return the warnings for a submit from a savepoint or from nothing, whose name a `killed` version may have had.

    No call can have followed the savepoint that ended a topology, unless another one has run since.
    """
    if savepoint is None:
        return [] if killed is None else warn_of_deleted_calls(Plan.decode(killed.plan))
    if killed is not None and killed.version.started_at > savepoint.at:
        return warn_of_lost_calls(Plan.decode(killed.plan), "the savepoint")
    return [] if savepoint.is_final else warn_of_lost_calls(Plan.decode(savepoint.plan), "the savepoint")


def how_to_mend(topology: str) -> str:
    return f"Repair or refill it, and then run: rainband activate {topology} --accept-tables"


def _sinks(plan: Plan) -> list[ComponentPlan]:
    return [one for one in plan.components.values() if one.sink_key is not None]


def _spouts_of(sink: ComponentPlan, plan: Plan) -> list[ComponentPlan]:
    return [one for one in plan.components.values() if one.kind == "spout" and sink.id in plan.downstream(one.id)]
