"""Fetches what the review of a deploy compares, and changes nothing. The running version is not paused."""

from __future__ import annotations

import contextlib
import secrets

from msgspec.structs import replace

from rainband.client.blobs import Control
from rainband.client.deploys.forms import fitting_form
from rainband.client.deploys.review import Review, review_deploy
from rainband.client.deploys.rewind_checks import check_can_go_back
from rainband.client.deploys.rollback_renames import with_reversed_renames
from rainband.client.deploys.steps import await_load, rollback_target
from rainband.client.killed import describe_kept_state, find_abandoned, find_killed, find_only_copy, outline_state
from rainband.client.running import Running, sleep
from rainband.client.savepoints import POLL_MAX_S, Adjustments
from rainband.errors import Refused, TopologyNotFound
from rainband.records.checkpoints import FORMAT, Checkpoint, CheckpointPart
from rainband.records.deploys import CheckLoad, KeptVersion, Outcome
from rainband.records.heartbeats import WorkerState
from rainband.runtime.compatibility.mapping import StateMapping, savepoint_of_positions
from rainband.topology.graph import Topology
from rainband.topology.plan import Plan


def expected_savepoint(control: Control, name: str) -> Checkpoint | None:
    """What the topology `name` would hand over now, without the files. None if it has nothing to hand over."""
    with contextlib.suppress(TopologyNotFound):
        running = Running(name, control)
        summary, statistics = running.summary(), running.statistics()
        workers = statistics.workers
        plan, assignment = Plan.decode(summary.plan), summary.assignment
        # Workers that cannot start report nothing, but what they were given is handed on.
        if not plan.has_state:
            reported = {task: position for worker in workers for task, position in worker.positions.items()}
            return savepoint_of_positions(plan, {**(assignment.positions if assignment else {}), **reported})
        parts = tuple([worker.part for worker in workers if worker.part is not None])
        start = assignment.checkpoint if assignment is not None else None
        if parts or start is None:
            return Checkpoint(0, 0, parts, plan=summary.plan)
        has_crashed = any(worker.restarts or worker.state is WorkerState.CRASHED for worker in workers)
        if start.plan and not (has_crashed or statistics.failure or statistics.slots_missing):
            return outline_first_checkpoint(start, plan)
        return replace(start, plan=start.plan or summary.plan)
    kept = find_only_copy(control, name)
    return None if kept is None else outline_state(kept)


def outline_first_checkpoint(start: Checkpoint, plan: Plan) -> Checkpoint:
    """Return what workers that are starting from the savepoint `start` are about to save, without the files."""
    mapping = StateMapping(start, plan)
    positions = {
        task: is_by_partition
        for old_task, is_by_partition in mapping.by_partition.items()
        for task in plan.tasks.get(mapping.component(mapping.old.component_of[old_task]), ())
    }
    part = CheckpointPart(0, 0, (), (), paused=True, positions=positions, format=FORMAT)
    return Checkpoint(0, 0, (part,), plan=plan.encode())


def review_submit(
    control: Control, topology: Topology, replaces: bool, saved: Checkpoint | None, adjustments: Adjustments
) -> tuple[Review, Topology]:
    """Return the review and the fitting form of a submit, which may replace a version or start from a `saved` one."""
    running = None
    statistics = None
    if replaces:
        with contextlib.suppress(TopologyNotFound):
            running = Plan.decode(Running(topology.name, control).summary().plan)
            statistics = Running(topology.name, control).statistics()
        if kept := find_only_copy(control, topology.name):
            running = Plan.decode(kept.plan)
        saved = expected_savepoint(control, topology.name)
    topology = fitting_form(topology, lambda: saved, adjustments)
    killed = None if running else find_abandoned(control, topology.plan, saved)
    review = review_deploy(running, topology.plan, saved, adjustments, statistics=statistics, killed=killed)
    if running is None and saved is None and (notice := describe_kept_state(control, topology.name)):
        review.notices.append(notice)
    return review, topology


def review_rollback(
    control: Control,
    name: str,
    to: int | None,
    adjustments: Adjustments,
    *,
    with_state: bool,
    is_dry_run: bool,
    force: bool = False,
) -> tuple[Review, KeptVersion]:
    """Return a rollback's review and target. Raises Refused if that is not kept, or a dry run has wrong names."""
    adjustments.check_rollback(with_state)
    kept = rollback_target(control, name, to, with_state)
    plan = Plan.decode(kept.plan)
    savepoint: Checkpoint | None
    if killed := find_killed(control, name):
        last = killed.earlier[-1]
        running = Plan.decode(last.plan)
        savepoint = outline_state(last)
        statistics = None
        undoes_kill = kept.version == last.version
    else:
        running = Plan.decode(Running(name, control).summary().plan)
        savepoint = expected_savepoint(control, name)
        statistics = Running(name, control).statistics()
        undoes_kill = False
    if with_state or (undoes_kill and not any(adjustments.checked())):
        savepoint = outline_state(kept)
        adjustments = Adjustments(savepoint.dropped, savepoint.renamed, settled=tuple(savepoint.renamed))
    else:
        adjustments = with_reversed_renames(control, name, kept.version.number, adjustments, savepoint)
        if is_dry_run:
            check_names(savepoint, plan, adjustments)
    with_state = with_state and not undoes_kill
    review = review_deploy(
        running, plan, savepoint, adjustments, rollback_to=kept, with_state=with_state, statistics=statistics
    )
    if with_state and not force:
        try:
            check_can_go_back(control, name, kept)
        except Refused as error:
            review.append(Outcome("", "refused", error.message, error.fix, error.subcode))
    return review, kept


def check_names(savepoint: Checkpoint | None, plan: Plan, adjustments: Adjustments) -> None:
    """Raises Refused, as the deploy would, if the state to drop or rename does not exist."""
    if savepoint is not None:
        StateMapping(adjustments.apply(savepoint), plan)


def try_loading(control: Control, plan: bytes, savepoint: Checkpoint | None, review: Review) -> None:
    """Have supervisors load the code of `plan`. Add their refusal, or the warnings about them, to the `review`."""
    try:
        answer = await_load(control, CheckLoad(secrets.token_hex(16), plan, savepoint), lambda: sleep(POLL_MAX_S))
    except Refused as error:
        review.append(Outcome("", "refused", error.message, error.fix, error.subcode))
    else:
        review.warnings += answer.warnings
        if answer.memory_warning:
            review.warnings.append(answer.memory_warning)
