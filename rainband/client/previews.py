"""Says what a submit would do with each component, and changes nothing. The running version is not paused."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

from msgspec.structs import replace

from rainband.checkpoints.mapping import OPTIONAL, StateMapping, keeps_nothing, savepoint_of_positions
from rainband.checkpoints.new_columns import QUERY
from rainband.checkpoints.source_changes import describe_start, snapshot_notices
from rainband.client.blobs import Control
from rainband.client.deploys import rollback_target
from rainband.client.running import Running
from rainband.client.savepoints import Adjustments
from rainband.error_kinds import STATE_MISMATCH
from rainband.errors import Refused, TopologyNotFound
from rainband.records.checkpoints import Checkpoint
from rainband.records.deploys import Outcome
from rainband.topology.graph import Topology
from rainband.topology.plan import ComponentPlan, Plan


def expected_savepoint(control: Control, name: str) -> Checkpoint | None:
    """What the topology `name` would hand over now, without the files. None if there is no such topology."""
    with contextlib.suppress(TopologyNotFound):
        running = Running(name, control)
        summary, workers = running.summary(), running.statistics().workers
        plan, assignment = Plan.decode(summary.plan), summary.assignment
        # Workers that cannot start report nothing, but what they were given is handed on.
        if not plan.has_state:
            reported = {task: position for worker in workers for task, position in worker.positions.items()}
            return savepoint_of_positions(plan, {**(assignment.positions if assignment else {}), **reported})
        parts = tuple([worker.part for worker in workers if worker.part is not None])
        start = assignment.checkpoint if assignment is not None else None
        if parts or start is None:
            return Checkpoint(0, 0, parts, plan=summary.plan)
        return replace(start, plan=start.plan or summary.plan)
    return None


def fitting_form(topology: Topology, find: Callable[[], Checkpoint | None], adjustments: Adjustments) -> Topology:
    """The topology, or the form that an earlier release gave it if only that can take the state that `find` returns."""
    earlier = topology._earlier_form()
    if earlier is None or (savepoint := find()) is None:
        return topology
    for candidate in (topology, earlier):
        with contextlib.suppress(Refused):
            StateMapping(adjustments.apply(savepoint), candidate.plan).check()
            return candidate
    return topology


def outcomes(savepoint: Checkpoint | None, plan: Plan, adjustments: Adjustments) -> list[Outcome]:
    """One for each new component, for what is dropped, and for each refusal. Raises Refused for wrong names."""
    components = [one for _, one in sorted(plan.components.items()) if one.kind != "system"]
    if savepoint is None:
        return [with_step(without_predecessor(component), plan) for component in components]
    mapping = StateMapping(adjustments.apply(savepoint), plan)
    refused = [
        Outcome(name, "refused", why, fix, refusal_reason(name, mapping)) for name, why, fix in mapping.problems()
    ]
    refused_names = {outcome.component for outcome in refused}
    expected = [outcome_of(component, mapping) for component in components] + list(dropped(mapping))
    results = [outcome for outcome in expected if outcome.component not in refused_names] + refused
    return [with_step(outcome, plan if outcome.component in plan.components else mapping.old) for outcome in results]


def with_step(outcome: Outcome, plan: Plan) -> Outcome:
    """Add the SQL step of its component. Of several fused steps, that is the last one."""
    steps = [step.name for step in plan.steps if outcome.component in step.components]
    if not steps:
        return outcome
    component = plan.components[outcome.component]
    keeps_state = bool(component.states) and OPTIONAL not in component.layout
    return replace(outcome, step=steps[-1], keeps_step_state=keeps_state)


def refusal_reason(name: str, mapping: StateMapping) -> str:
    if not name:
        return "no_state"
    follower = mapping.component(name)
    if not follower:
        return STATE_MISMATCH
    was, now = mapping.old.components[name].layout.get(QUERY), mapping.new.components[follower].layout.get(QUERY)
    if was and now and was != now and not mapping.new_columns.explain(follower, QUERY, was):
        return "changed_expressions"
    return STATE_MISMATCH


def rollback_outcomes(
    control: Control, name: str, to: int | None, adjustments: Adjustments
) -> tuple[list[Outcome], Plan]:
    """The same for a rollback that continues with the current state, and the plan of that version. Raises Refused."""
    plan = Plan.decode(rollback_target(control, name, to, with_state=False).plan)
    return outcomes(expected_savepoint(control, name), plan, adjustments), plan


def outcome_of(new: ComponentPlan, mapping: StateMapping) -> Outcome:
    """What a component of the new version takes over."""
    taken = []
    for name, old in sorted(mapping.old.components.items()):
        origin = f" of '{name}'" * (name != new.id)
        if mapping.component(name) == new.id and name in mapping.positioned:
            taken.append(f"the position{origin}")
        elif mapping.component(name) == new.id and old.stateful and not (old.states or keeps_nothing(old)):
            taken.append(f"what waits{origin}")
        taken += [f"the state {name}.{state}" for state in old.states if mapping.state(name, state)[0] == new.id]
    if taken:
        return Outcome(new.id, "continues", f"with {', '.join(taken)}")
    outcome = without_predecessor(new)
    return replace(outcome, why="; ".join([outcome.why, *snapshot_notices(new.id, mapping)]))


def without_predecessor(new: ComponentPlan) -> Outcome:
    if new.kind == "spout" and not new.seeks:
        why = "it has no position(), so its source decides where it begins"
        return Outcome(new.id, "keeps nothing", why, reason="no_position")
    if new.kind == "spout":
        return Outcome(new.id, "starts over", f"it reads {describe_start(new.start)}", reason="from_beginning")
    if new.stateful and not keeps_nothing(new):
        return Outcome(new.id, "starts over", "it starts without state", reason="without_state")
    return Outcome(new.id, "keeps nothing")


def dropped(mapping: StateMapping) -> Iterator[Outcome]:
    for name, old in sorted(mapping.old.components.items()):
        lost = [f"the state {name}.{state}" for state in old.states if not mapping.state(name, state)[0]]
        if not mapping.component(name) and name in mapping.positioned:
            lost.append("its position")
        if lost:
            yield Outcome(name, "dropped", f"it loses {', '.join(lost)}")
