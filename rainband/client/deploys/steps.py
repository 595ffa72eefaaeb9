"""The steps of a deploy whose code has been uploaded. Until the last one, the old version can simply continue.

    load the new code on the cluster        the old version runs
    start spare workers                     only with topology.spare.workers
    copy its state, and load that           only if it is large: see nimbus/deploys/early_copies.py
    take a savepoint of the old version     its spouts pause
    load the rest with the new code         in the process that has stayed since the first step
    submit                                  Nimbus ends the old version, keeps it for a rollback, and starts the new one
"""

from __future__ import annotations

import contextlib
import logging
import secrets
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from msgspec.structs import replace

from rainband.client.blobs import Control, expect, is_uploaded
from rainband.client.deploys.dropped_rows import count_running_drops, count_saved_drops
from rainband.client.deploys.kept_settings import with_kept_settings, with_settings_of, with_state_changes_of
from rainband.client.deploys.review import map_state, moment
from rainband.client.deploys.rollback_renames import with_reversed_renames
from rainband.client.deploys.unacked_rows import describe_repeats
from rainband.client.ending_progress import pause_with_progress
from rainband.client.killed import fetch_state, find_abandoned, find_killed
from rainband.client.savepoints import POLL_MAX_S, Adjustments, poll_intervals, take_over_state
from rainband.errors import (
    ClusterUnavailable,
    NotUploaded,
    RainbandError,
    Refused,
    SavepointOutdated,
    TopologyNotFound,
    TopologyUnreadable,
)
from rainband.records.checkpoints import Checkpoint
from rainband.records.deploys import CheckLoad, CopiedEarly, CopyEarly, GetVersions, KeptVersion, LoadChecked, Versions
from rainband.records.requests import Done, GetStatistics, GetTopology, Submit, TakeSavepoint
from rainband.records.spares import AbandonDeploy, StartSpares
from rainband.records.statistics import Statistics, TopologySummary
from rainband.runtime.compatibility.mapping import savepoint_of_positions
from rainband.runtime.compatibility.rewinds import warn_of_calls_after, warn_of_dropped_calls, warn_of_lost_calls
from rainband.runtime.compatibility.source_changes import extras_warnings
from rainband.topology.plan import Plan
from rainband.topology.rules.ending_messages import describe_dropped

SAVEPOINT_TRIES = 3
R = TypeVar("R")
log = logging.getLogger("rainband.deploy")  # the command line prints its records as warnings


def with_fresh_savepoint(attempt: Callable[[], R]) -> R:
    """Repeat an attempt to end a topology with a savepoint, if a new leader has spoilt that savepoint.

    It does not know which checkpoint was chosen, so it lets others follow. And it may lack the files.
    """
    for _ in range(SAVEPOINT_TRIES - 1):
        with contextlib.suppress(SavepointOutdated, NotUploaded):
            return attempt()
    return attempt()


def deploy(control: Control, request: Submit, adjustments: Adjustments, pause: Callable[[float], None]) -> Done:
    """Complete `request` with the state that it starts from, and send it. Raises Refused."""
    if request.replace:
        killed = find_killed(control, request.name)
        if killed is not None and (request.rollback_to or killed.only_copy_of):
            return _resume(control, request, killed, adjustments, pause)
        _log_warnings(control, request)
        if adjustments.drop_state:
            with contextlib.suppress(TopologyNotFound, TopologyUnreadable):
                running = expect(control.call(GetTopology(request.name)), TopologySummary)
                _log_dropped_calls(running.plan, request, adjustments)
        request = with_kept_settings(control, request)
    elif request.start_from is not None and request.start_from.plan:
        _log_dropped_calls(request.start_from.plan, request, adjustments)
        request = with_state_changes_of(Plan.decode(request.start_from.plan), request)
    plan = Plan.decode(request.plan)
    savepoint = request.start_from if request.start_from is not None and request.start_from.plan else None
    for warning in warn_of_calls_after(savepoint, find_abandoned(control, plan, savepoint)):
        log.warning(warning)
    wait = partial(pause, POLL_MAX_S)
    if not request.replace:
        if plan.config.get("topology.requirements"):
            check_load(control, request.plan, None, wait)
        return _hand_over(control, request, adjustments, pause)
    token = secrets.token_hex(16)
    try:
        first_check = CheckLoad(token, request.plan, begins_deploy=True, stays=not request.with_state)
        only_restores_state = request.with_state and plan.is_outdated  # for the next submit --replace
        if only_restores_state:
            log.warning(
                f"{plan.name} returns to a version of rainband {plan.release}, and so stops until you submit it again: "
                f"{plan.resubmit_command}"
            )
        elif warning := await_load(control, first_check, wait).memory_warning:
            log.warning(warning)
        if request.with_state:
            _check_earlier_state(control, request, adjustments, wait)
            request = replace(request, skips_unloadable=bool(adjustments.skip_unloadable))
        if plan.wants_spares and not only_restores_state:
            _, renamed = _complete_renames(control, request, adjustments).checked()
            await_load(control, StartSpares(request.name, token, renamed), wait)
        return with_fresh_savepoint(partial(_hand_over, control, request, adjustments, pause))
    except BaseException as error:
        if not isinstance(error, ClusterUnavailable):
            with contextlib.suppress(RainbandError):  # it must not hide the first error
                control.call(AbandonDeploy(token))
        raise


def _complete_renames(
    control: Control, request: Submit, adjustments: Adjustments, savepoint: Checkpoint | None = None
) -> Adjustments:
    """Add the renames that a rollback needs. The earlier state already has the earlier names."""
    target = 0 if request.with_state else request.rollback_to
    return with_reversed_renames(control, request.name, target, adjustments, savepoint)


def _resume(
    control: Control, request: Submit, killed: Versions, adjustments: Adjustments, pause: Callable[[float], None]
) -> Done:
    """Deploy in place of a killed topology, from the state that Nimbus has kept."""
    last = killed.earlier[-1]
    undoes_kill = request.rollback_to == last.version.number
    request = with_settings_of(Plan.decode(last.plan), request)
    request = replace(request, resumes=last.version.topology_id, with_state=request.with_state and not undoes_kill)
    source = rollback_target(control, request.name, request.rollback_to, True) if request.with_state else last
    if request.with_state:
        _log_lost_calls(last.plan, source)
    else:
        _log_dropped_calls(last.plan, request, adjustments)
    wait = partial(pause, POLL_MAX_S)
    savepoint = fetch_state(control, request.name, source, wait)
    dropped, renamed = adjustments.checked()
    if Plan.decode(request.plan).is_outdated:  # it only holds the state for the next submit --replace
        return expect(control.call(replace(request, start_from=savepoint)), Done)
    if savepoint is None:
        check_load(control, request.plan, None, wait)
        dropped, renamed = _complete_renames(control, request, adjustments).checked()
        return expect(control.call(replace(request, dropped=dropped, renamed=renamed)), Done)
    if (undoes_kill or request.with_state) and not (dropped or renamed):
        savepoint = with_consent(savepoint, adjustments)  # it may still need the renames with which it started
    else:
        adjustments = _complete_renames(control, request, adjustments, savepoint)
        savepoint = settle_mapping(savepoint, Plan.decode(request.plan), adjustments)
    unloadable = check_load(control, request.plan, savepoint, wait)
    savepoint = replace(savepoint, has_bad_values=bool(unloadable))
    return expect(control.call(replace(request, start_from=savepoint)), Done)


def with_consent(savepoint: Checkpoint, adjustments: Adjustments) -> Checkpoint:
    """Return the savepoint, marked if the user has agreed to lose the values that do not load."""
    return replace(savepoint, skips_unloadable=savepoint.skips_unloadable or bool(adjustments.skip_unloadable))


def _check_earlier_state(control: Control, request: Submit, adjustments: Adjustments, wait: Callable[[], None]) -> None:
    """Load the state to which a rollback returns, while the running version goes on. Raises Refused."""
    kept = rollback_target(control, request.name, request.rollback_to, with_state=True)
    savepoint = fetch_state(control, request.name, kept, wait)
    if savepoint is not None and not Plan.decode(request.plan).is_outdated:
        check_load(control, request.plan, with_consent(savepoint, adjustments), wait)
    with contextlib.suppress(TopologyNotFound, TopologyUnreadable):
        _log_lost_calls(expect(control.call(GetTopology(request.name)), TopologySummary).plan, kept)


def _log_lost_calls(plan: bytes, target: KeptVersion) -> None:
    """Warn if served functions of `plan` may have changed the state since `target` ended."""
    for warning in warn_of_lost_calls(Plan.decode(plan), moment(target.version.ended_at or 0.0)):
        log.warning(warning)


def _log_dropped_calls(plan: bytes, request: Submit, adjustments: Adjustments) -> None:
    """Warn if the deploy drops state that served functions of `plan` may have changed."""
    if adjustments.drop_state and (mapping := map_state(Plan.decode(plan), Plan.decode(request.plan), adjustments)):
        for warning in warn_of_dropped_calls(mapping):
            log.warning(warning)


def await_load(control: Control, request: CheckLoad | StartSpares, wait: Callable[[], None]) -> LoadChecked:
    while not (answer := expect(control.call(request), LoadChecked)).done:
        wait()
    return answer


def _log_warnings(control: Control, request: Submit) -> None:
    """Warn a program that deploys of new extras. The command line has printed its review instead."""
    if (plan := Plan.decode(request.plan)).submission:
        return
    with contextlib.suppress(TopologyNotFound, TopologyUnreadable):
        running = Plan.decode(expect(control.call(GetTopology(request.name)), TopologySummary).plan)
        for warning in extras_warnings(running, plan):
            logging.getLogger("rainband.topology").warning(warning)


def _hand_over(control: Control, request: Submit, adjustments: Adjustments, pause: Callable[[float], None]) -> Done:
    savepoint, token = request.start_from, ""
    intervals = poll_intervals()

    def stay_paused(seconds: float) -> None:
        pause(seconds)
        if token:
            control.call(TakeSavepoint(request.name, token))  # keeps the spouts paused

    def wait() -> None:
        stay_paused(next(intervals))

    def describe_drops(adjusted: Checkpoint) -> list[str]:
        plan = Plan.decode(request.plan)
        if request.replace:
            rows = count_running_drops(adjusted, plan, get_statistics, stay_paused, request.wait_s)
        else:
            rows = count_saved_drops(adjusted, plan)
        fix = "To keep such rows, let the topology finish them before you drop its state"
        return [f"{describe_dropped(rows)}. {fix}"] if rows else []

    def get_statistics() -> Statistics:
        if not request.replace:
            return Statistics(request.name)
        return expect(control.call(GetStatistics(request.name)), Statistics)

    warnings: list[str] = []
    checked = _copy_early(control, request, adjustments, pause) if request.replace else ()
    with contextlib.ExitStack() as stack:
        if request.replace:
            # A return to earlier state must also work when the present state is beyond saving.
            with contextlib.suppress(Refused) if request.with_state else contextlib.nullcontext():
                from_last = bool(adjustments.from_last_checkpoint)
                dropped, _ = adjustments.checked()
                waiting = pause_with_progress(control, request.name, dropped, pause)
                handover = take_over_state(control, request.name, request.wait_s, waiting, from_last, dropped)
                savepoint, token = stack.enter_context(handover)
        if savepoint is not None and not request.with_state:
            warnings = describe_repeats(savepoint, get_statistics) if savepoint.plan else []
            adjustments = _complete_renames(control, request, adjustments, savepoint)
            savepoint = settle_mapping(savepoint, Plan.decode(request.plan), adjustments)
            unloadable = check_load(control, request.plan, savepoint, wait, checked)
            savepoint = replace(savepoint, has_bad_values=bool(unloadable))
            warnings += describe_drops(savepoint)
        elif request.replace and not request.with_state:
            if adjustments.keep_state:
                _check_running_plan(control, request, adjustments)
            dropped, renamed = _complete_renames(control, request, adjustments).checked()
            request = replace(request, dropped=dropped, renamed=renamed)
        done = expect(control.call(replace(request, start_from=savepoint, savepoint=token)), Done)
    for warning in warnings:
        log.warning(warning)
    return done


def _check_running_plan(control: Control, request: Submit, adjustments: Adjustments) -> None:
    """Raises Refused for a doubt or a misplaced `keep_state`, where there is no savepoint to check."""
    with contextlib.suppress(TopologyNotFound, TopologyUnreadable):
        running = Plan.decode(expect(control.call(GetTopology(request.name)), TopologySummary).plan)
        adjustments.map(savepoint_of_positions(running, {}), Plan.decode(request.plan))


def settle_mapping(savepoint: Checkpoint, plan: Plan, adjustments: Adjustments) -> Checkpoint:
    """Return it adjusted, and with a rename for each step that has moved. Raises Refused if `plan` does not fit it."""
    mapping = adjustments.map(savepoint, plan)
    mapping.check_start()
    savepoint = adjustments.apply(savepoint)
    return replace(savepoint, renamed={**savepoint.renamed, **mapping.moves})


def _copy_early(
    control: Control, submit: Submit, adjustments: Adjustments, pause: Callable[[float], None]
) -> tuple[str, ...]:
    """Returns the files that the new code has loaded."""
    state_of = submit.rollback_to if submit.with_state else 0
    adjustments = _complete_renames(control, submit, adjustments)
    request = CopyEarly(submit.name, secrets.token_hex(16), submit.plan, *adjustments.checked(), state_of)
    request = replace(request, skips_unloadable=bool(adjustments.skip_unloadable))
    with contextlib.suppress(TopologyNotFound, TopologyUnreadable):  # there may be nothing to replace
        try:
            while not (answer := expect(control.call(request), CopiedEarly)).done:
                pause(POLL_MAX_S)
        except Refused as refusal:
            if "--keep-state" in refusal.fix and not state_of:  # Nimbus names only the first doubt
                _check_running_plan(control, submit, adjustments)
            raise
        return answer.checked
    return ()


def check_load(
    control: Control, plan: bytes, savepoint: Checkpoint | None, wait: Callable[[], None], checked: tuple[str, ...] = ()
) -> str:
    """Returns a description of the savepoint's values that the code cannot load, or "". Raises Refused."""
    answer = await_load(control, CheckLoad(secrets.token_hex(16), plan, savepoint, checked), wait)
    if not answer.has_bad_values:
        return ""
    return answer.unloadable or "the new code cannot load some stored values"


def rollback_target(control: Control, name: str, number: int | None, with_state: bool) -> KeptVersion:
    """The version `number`, by default the last one that has ended. Raises Refused if it is not kept."""
    earlier = expect(control.call(GetVersions(name)), Versions).earlier
    if not earlier:
        raise Refused(f"{name} has no earlier version", "Each submit --replace keeps the version that it replaces")
    found = [kept for kept in earlier if number in (None, kept.version.number)]
    if not found:
        known = ", ".join([str(kept.version.number) for kept in earlier])
        raise Refused(f"{name} has no earlier version {number!r:.40}", f"These are kept: {known}")
    kept = found[-1]
    if (bundle := Plan.decode(kept.plan).bundle) and not is_uploaded(control, bundle):
        what = f"Nimbus has lost the code of version {kept.version.number} of {name}"
        raise Refused(what, "Choose another version, or deploy that code from its source with: submit --replace")
    if with_state and kept.checkpoint is None and Plan.decode(kept.plan).has_state:
        what = f"the state of version {kept.version.number} of {name} could not be saved when it ended"
        raise Refused(what, "Choose another version, or leave out --with-state")
    # Nimbus checks each file that it is asked for.
    if with_state and kept.savepoint and not all(is_uploaded(control, digest) for digest in kept.savepoint.blobs):
        what = f"a file with the state of version {kept.version.number} of {name} is damaged or missing at Nimbus"
        raise Refused(what, "Choose another version, or leave out --with-state")
    return kept
