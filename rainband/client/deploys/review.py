"""The review of a deploy: what changes when a new plan follows an old one. Pure.

The command line, `Client.dry_run`, the web UI and the editor all show it. `previews.py` fetches its inputs.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import datetime
from typing import Any

from msgspec.structs import replace

from rainband.client.deploys.effects import describe_effect
from rainband.client.deploys.kept_settings import changed_settings, kept_settings
from rainband.client.deploys.unacked_rows import predict_repeats
from rainband.client.deploys.waiting_rows import predict_moved_functions, predict_stranded_rows
from rainband.client.savepoints import Adjustments
from rainband.core.config.masking import masked
from rainband.errors import Refused
from rainband.errors.kinds import STATE_MISMATCH
from rainband.records.checkpoints import Checkpoint
from rainband.records.deploys import KeptVersion, Outcome
from rainband.records.statistics import Statistics
from rainband.runtime.compatibility.change_warnings import (
    find_added_aggregates,
    find_doubts,
    find_steps_matched_by_order,
)
from rainband.runtime.compatibility.final_aggregates import find_removed_finals
from rainband.runtime.compatibility.final_queries import find_final_queries
from rainband.runtime.compatibility.finished_spouts import stays_finished
from rainband.runtime.compatibility.mapping import (
    OPTIONAL,
    Problem,
    StateMapping,
    how_to_fix,
    keeps_nothing,
    savepoint_of_positions,
)
from rainband.runtime.compatibility.new_columns import QUERY, NewColumns, notice_of
from rainband.runtime.compatibility.result_times import find_changed_result_times
from rainband.runtime.compatibility.rewinds import warn_of_calls_after, warn_of_dropped_calls, warn_of_lost_calls
from rainband.runtime.compatibility.source_changes import (
    describe_start,
    extras_warnings,
    field_notices,
    snapshot_notices,
    start_notices,
)
from rainband.runtime.compatibility.waivers import list_doubts
from rainband.topology.plan import ComponentPlan, Plan
from rainband.topology.rules.delivery import is_at_least_once
from rainband.topology.rules.dividing import is_divided
from rainband.topology.rules.scheduled_runs import rests_at_end
from rainband.topology.traits.final_aggregates import START_OVER

REQUIREMENTS_FIX = ". Pass --requirements FILE again, or --requirements none to confirm"


class Review(list[Outcome]):
    """What a deploy would do: a list with the `Outcome` of each component, and attributes for all other changes."""

    def __init__(self, outcomes: Iterable[Outcome] = ()) -> None:
        super().__init__(outcomes)
        self.warnings: list[str] = []
        self.notices: list[str] = []  # about options and columns that do not apply to the rows already read
        self.changed_settings: dict[str, dict[str, Any]] = {}
        self.kept_settings: dict[str, Any] = {}
        self.repeats: list[str] = []  # what a rollback with state does a second time
        self.labels: dict[str, str] = {}
        self.has_old_version = False
        self.effect = ""  # which rows the new version applies to

    def __repr__(self) -> str:
        shown = {name: value for name, value in vars(self).items() if name not in ("has_old_version", "effect")}
        changes = [f"{name}={value!r}" for name, value in shown.items() if value]
        return f"Review({', '.join([super().__repr__(), *changes])})"

    @property
    def refusals(self) -> list[Outcome]:
        """The outcomes that stand in the way of the deploy."""
        return [outcome for outcome in self if outcome.result == "refused"]

    @property
    def refused(self) -> bool:
        """Whether the cluster would reject the deploy."""
        return bool(self.refusals)


def review_deploy(
    running: Plan | None,
    new: Plan,
    savepoint: Checkpoint | None,
    adjustments: Adjustments,
    *,
    rollback_to: KeptVersion | None = None,
    with_state: bool = False,
    statistics: Statistics | None = None,
    killed: KeptVersion | None = None,
) -> Review:
    """Compare `new` with the `running` plan or, without one, with the plan of the `savepoint` that it starts from.

    A wrong name in `adjustments` leaves the review without outcomes, because only the deploy itself may refuse.
    `killed` is the version that had this name, unless the new one continues from it.
    """
    review = Review()
    with suppress(Refused):
        review += outcomes(savepoint, new, adjustments)
    review.labels = new.labels
    if running is None:
        review.warnings += warn_of_calls_after(savepoint, killed)
    old = running or (Plan.decode(savepoint.plan) if savepoint else None)
    if old is None:
        return review
    review.has_old_version = True
    kept = kept_settings(running.config, new.config) if running else {}
    review.kept_settings = masked(kept)
    review.changed_settings = changed_settings(old.settings, {**new.settings, **kept})
    review.warnings += find_lost_requirements(old, new, rollback_to, is_running=running is not None)
    review.warnings += extras_warnings(old, new)
    if running:
        review.warnings += find_lost_executors(running, new, adjustments, rollback_to)
    if rollback_to and with_state:  # the current state plays no part
        since = moment(rollback_to.version.ended_at or 0.0)
        review.repeats = repeated(new, since)
        review.warnings += warn_of_lost_calls(old, since)
        return review
    if running and savepoint and statistics:
        review.warnings += predict_repeats(savepoint, running, statistics)
    if adjustments.from_last_checkpoint and old.has_state:
        review.warnings.append(describe_last_checkpoint(old))
    if columns := sorted({column for added in NewColumns(new, old.components).added.values() for column in added}):
        review.notices.append(notice_of(columns))
    if adjustments.keep_state and not review.refused:
        review.notices += describe_waived_doubts(old, new, adjustments)
    if mapping := map_state(old, new, adjustments):
        add_changes_of_state(review, mapping, statistics)
    return review


def find_lost_requirements(old: Plan, new: Plan, rollback_to: KeptVersion | None, is_running: bool) -> Iterator[str]:
    """Yield a warning if only the old version has requirements."""
    if old.config.get("topology.requirements") and not new.config.get("topology.requirements"):
        successor = f"version {rollback_to.version.number}" if rollback_to else "the new one"
        yield (
            f"the {'running' if is_running else 'saved'} version of {new.name} has requirements, but {successor} has "
            f"none, so its workers will lack those packages{'' if rollback_to else REQUIREMENTS_FIX}"
        )


def describe_waived_doubts(old: Plan, new: Plan, adjustments: Adjustments) -> Iterator[str]:
    """Yield a notice for each doubt that `keep_state` waives."""
    if mapping := map_state(old, new, adjustments.without_keeping()):
        for name in filter(old.components.__contains__, adjustments.keep_state):
            yield from [f"--keep-state accepts that {doubt}" for doubt in list_doubts(mapping, name)]


def add_changes_of_state(review: Review, mapping: StateMapping, statistics: Statistics | None) -> None:
    """Add the warnings, notices, refusals and effect for the state that the new version takes over."""
    review.warnings += warn_of_dropped_calls(mapping)
    review.warnings += [warning for _, warning in find_changed_result_times(mapping)]
    review.warnings += [warning for _, warning in find_doubts(mapping)]
    if mapping.old.has_state and statistics:
        review.warnings += predict_stranded_rows(mapping, statistics)
        review.warnings += predict_moved_functions(mapping, statistics)
        review.notices += describe_finished_spouts(mapping, statistics)
    review.notices += find_added_aggregates(mapping)
    review.notices += find_steps_matched_by_order(mapping)
    review.notices += find_source_changes(mapping)
    review.notices += find_removed_finals(mapping)
    if statistics and statistics.drained:
        refuse_final_queries(review, mapping)
    review.effect = describe_effect(mapping, statistics)


def describe_finished_spouts(mapping: StateMapping, statistics: Statistics) -> Iterator[str]:
    """Yield a notice for each spout that will not read again, because an edit of its code or input has no effect."""
    tasks = [task for worker in statistics.workers for task in worker.tasks]
    finished = {task.component for task in tasks} - {task.component for task in tasks if not task.finished}
    spouts = {name: old for name, old in mapping.old.components.items() if old.kind == "spout"}
    for name in sorted(finished & spouts.keys()):
        if mapping.component(name) and stays_finished(mapping, spouts[name], has_job_ended=spouts.keys() <= finished):
            yield (
                f"the spout {name} stays finished, even if its code or input has changed. To read all its rows again, "
                f"deploy with --drop-state {name}"
            )


def refuse_final_queries(review: Review, mapping: StateMapping) -> None:
    """Add the refusals that a deploy would find only in the savepoint, when all spouts have finished."""
    old = mapping.old
    spouts = [spout for spout in old.components.values() if spout.kind == "spout" and not rests_at_end(old, spout.id)]
    for name, problem in find_final_queries(mapping, {mapping.component(spout.id): spout for spout in spouts}):
        review[:] = [outcome for outcome in review if outcome.component != name or outcome.result == "refused"]
        review.append(with_step(Outcome(name, "refused", problem, START_OVER, STATE_MISMATCH), old))


def map_state(old: Plan, new: Plan, adjustments: Adjustments) -> StateMapping | None:
    """Return where the state of `old` goes in `new`, or None if the adjustments do not fit it."""
    try:
        return StateMapping(savepoint_of_positions(old, {}, *adjustments.checked()), new)
    except Refused:  # they may name what an even earlier version had, and the deploy reports wrong names
        return None


def find_lost_executors(
    running: Plan, new: Plan, adjustments: Adjustments, rollback_to: KeptVersion | None
) -> Iterator[str]:
    """Yield a warning for each component that loses executors that a `rebalance` gave it.

    The plan of an earlier release does not say where its executors came from, so any loss counts.
    """
    mapping = map_state(running, new, adjustments)
    origin = f"version {rollback_to.version.number}" if rollback_to else "the code"
    for name, before in sorted(running.components.items()):
        if before.executors <= running.executors_in_code.get(name, 0):
            continue
        if is_divided(running, before):  # the changed settings show that
            continue
        after = new.components.get((mapping.component(name) if mapping else "") or name)
        if after is not None and after.kind != "system" and after.executors < before.executors:
            yield (
                f"{new.labels.get(after.id, after.id)} goes from {before.executors} executors to {after.executors}, "
                f"the number in {origin}. To get them back afterwards: "
                f"rainband rebalance {new.name} -e {shlex.quote(f'{after.id}={before.executors}')}"
            )


def describe_last_checkpoint(running: Plan) -> str:
    """Say what --from-last-checkpoint may repeat or lose in this topology."""
    effects = ["Later rows are processed again, so bolts may repeat their side effects"]
    effects += [f"sink {name} may write rows twice" for name in running.components if is_at_least_once(running, name)]
    _, without_position = running.without_return()
    effects += [
        f"spout {name} has no position, so those rows are lost unless its source repeats them"
        for name in without_position
    ]
    return f"if {running.name} cannot save its state in time, it resumes from its last checkpoint. {'; '.join(effects)}"


def find_source_changes(mapping: StateMapping) -> Iterator[str]:
    """Yield a notice for each option of a spout that does not apply to what it has already read."""
    for name, old in sorted(mapping.old.components.items()):
        yield from snapshot_notices(name, mapping)
        spout = mapping.new.components.get(mapping.component(name))
        if spout is None or not old.seeks:
            continue
        yield from start_notices(spout.id, old.start, spout.start)
        if spout.captures_changes and "default" in old.streams and "default" in spout.streams:
            yield from field_notices(spout.id, old.streams["default"].fields, spout.streams["default"].fields)


def repeated(plan: Plan, since: str) -> list[str]:
    """Say what happens a second time when a topology returns to its state of `since`."""
    lines = [f"spouts that have a position read the rows since {since} again, and bolts repeat their side effects"]
    failing, skipping = plan.without_return()
    lines += [
        f"spout {name} fails if it has read anything since {since}, because the database discards consumed changes. In "
        "that case, start over with a new snapshot: submit --replace --drop-state '*'"
        for name in failing
    ]
    lines += [f"spout {name} cannot read rows again, so the state lacks its rows since {since}" for name in skipping]
    for name, component in sorted(plan.components.items()):
        if component.sink_key is not None:
            key = ", ".join(component.sink_key)
            effect = f"they replace the rows with the same {key}" if key else "they are added to what it has written"
            lines.append(f"sink {name} will repeat any results since {since}: {effect}")
        elif component.stateful and not (component.states or component.waits or component.has_records):
            lines.append(f"{name} will repeat any results since {since}")  # earlier releases did not mark sinks
    return lines


def moment(wall: float) -> str:
    return f"{datetime.fromtimestamp(wall):%Y-%m-%d %H:%M:%S}"


def outcomes(savepoint: Checkpoint | None, plan: Plan, adjustments: Adjustments) -> list[Outcome]:
    """One for each new component, for what is dropped, and for each refusal. Raises Refused for wrong names."""
    components = [component for _, component in sorted(plan.components.items()) if component.kind != "system"]
    if savepoint is None:
        return [with_step(without_predecessor(component), plan) for component in components]
    mapping = StateMapping(adjustments.apply(savepoint), plan)
    problems = dict.fromkeys([*find_problems(mapping), *adjustments.find_problems(savepoint, mapping)])
    refused = [
        Outcome(name, "refused", why, fix, refusal_reason(name, mapping), rename_to=successor, state=state)
        for name, why, fix, successor, state, _ in problems
    ]
    refused_names = {outcome.component for outcome in refused}
    expected = [outcome_of(component, mapping) for component in components] + list(dropped(mapping))
    results = [outcome for outcome in expected if outcome.component not in refused_names] + refused
    return [with_step(outcome, plan if outcome.component in plan.components else mapping.old) for outcome in results]


def find_problems(mapping: StateMapping) -> list[Problem]:
    """The mapping's problems. Where all of a bolt's state has to go, they name the bolt, not its internal states."""
    problems = list(mapping.problems())
    fixes = {problem.fix for problem in problems}
    for name, old in mapping.old.components.items():
        states = {how_to_fix(name, state): f"'{name}.{state}'" for state in old.states}
        loses_all = states.keys() <= fixes or f"Use --drop-state {name}" in fixes
        if loses_all and any(is_internal(old, state) for state in old.states):
            problems = [
                Problem(name, problem.text.replace(states[problem.fix], f"'{name}'"), how_to_fix(name))
                if problem.fix in states
                else problem
                for problem in problems
            ]
    return list(dict.fromkeys(problems))


def is_internal(component: ComponentPlan, state: str) -> bool:
    """Whether a state's name means nothing to users. Of a built-in bolt, they know only the `value`."""
    is_built_in = component.is_step or component.type_name.startswith("rainband.")
    return state.startswith("_") or (is_built_in and state != "value")


def name_states(component: ComponentPlan, states: list[str]) -> list[str]:
    named = [f"the state {component.id}.{state}" for state in states if not is_internal(component, state)]
    return named if named or not states else [f"the state of {component.id}"]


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


def outcome_of(new: ComponentPlan, mapping: StateMapping) -> Outcome:
    """What a component of the new version takes over."""
    taken = []
    for name, old in sorted(mapping.old.components.items()):
        origin = f" of '{name}'" * (name != new.id)
        if mapping.component(name) == new.id and name in mapping.positioned:
            taken.append(f"the position{origin}")
        elif mapping.component(name) == new.id and old.stateful and not (old.states or keeps_nothing(old)):
            taken.append(f"the pending rows{origin}")
        taken += name_states(old, [state for state in old.states if mapping.state(name, state)[0] == new.id])
    if taken:
        return Outcome(new.id, "continues", f"with {', '.join(taken)}")
    if new.is_sql and new.has_records and not (new.states or new.waits):  # it only runs a statement
        return Outcome(new.id, "keeps nothing")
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
        lost = name_states(old, [state for state in old.states if not mapping.state(name, state)[0]])
        if not mapping.component(name) and name in mapping.positioned:
            lost.append("its position")
        if lost:
            yield Outcome(name, "dropped", f"it loses {', '.join(lost)}")
