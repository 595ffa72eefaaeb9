"""`rainband submit`: upload and start a topology, then wait until all workers run and the first tuple is acked."""

from __future__ import annotations

import contextlib
import logging
import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from rainband.cli import options
from rainband.cli.deploy_checks import (
    map_state,
    point_to_rollback,
    print_dry_run,
    report_passed,
    report_settings,
    report_source_changes,
    roll_back,
    warn_of_key_changes,
    warn_of_last_checkpoint,
)
from rainband.cli.failures import FirstErrors, describe_error
from rainband.cli.from_storm import StormTarget, storm_options
from rainband.cli.if_changed import find_running_plan, make_fingerprint
from rainband.cli.loading import TIMEOUT_HELP, wait_through_loading
from rainband.cli.output import keeping_warnings, one_line, print_error, print_json, print_note, print_text
from rainband.cli.progress import replace_progress
from rainband.cli.requirements import NONE, install_listed, list_requirements, requirements_options, with_requirements
from rainband.cli.shutdowns import ShutdownWatch
from rainband.cli.sql_files import is_sql_file, load_sql_topology
from rainband.cli.upload import (
    choose_project,
    describe_upload,
    environment_warnings,
    print_left_behind,
    print_upload_size,
)
from rainband.clock import SystemClock
from rainband.errors import NotReached, TopologyNotFound, UsageError
from rainband.topology.streams import DEAD_LETTERS

if TYPE_CHECKING:
    from rainband.client.client import Client, Running
    from rainband.records.statistics import Statistics
    from rainband.topology.components import Sink
    from rainband.topology.graph import Topology
    from rainband.topology.plan import ComponentPlan, Plan

FIRST_ACK_S = 5.0
WAITING_S = 5.0
GUARANTEES = {
    "replays": "failed rows are replayed",
    "own fail()": "its fail() handles failed rows",
    "reports only": "failed rows are counted, but not replayed",
    "untracked": "it emits without message ids, so failed rows go unnoticed",
}
WITH_STATE = {
    "replays": "rows count exactly once until its own process dies; then it starts over",
    "own fail()": "rows count exactly once until its own process dies; then it depends on the source",
    "reports only": "rows since the last checkpoint are lost when a process dies",
    "untracked": "rows since the last checkpoint are lost when a process dies",
}
REPEATS = "without position() it starts over whenever autoscaling changes the size"
WRITES_EARLY = "each row is written at least once, without waiting for a checkpoint; rows may repeat after a crash"
UNREAD = "a row that keeps failing becomes a dead letter, and is reported as an error"


def load_target(
    target: str,
    arguments: tuple[str, ...],
    settings: dict[str, Any],
    name: str | None,
    storm: StormTarget | None = None,
) -> Topology:
    """Load the topology that FILE[:NAME], MODULE[:NAME] or FILE.sql names, and apply `settings` to it.

    The caller must print its `warnings`. Raises what `load_topology` raises.
    """
    from rainband.packaging.bundle import load_topology

    file, attribute = options.split_target(target)
    if not file:
        raise UsageError(f"there is no file name in {target!r}", "Write FILE, FILE:NAME or MODULE:NAME")
    with without_log("rainband.topology"):  # it would log the warnings, too
        if storm is not None:
            topology = storm.load(file, arguments, settings)
        elif is_sql_file(file):
            topology = load_sql_topology(file)
        else:
            topology = load_topology(file, attribute, list(arguments))
    if name is not None:
        settings = {**settings, "topology.name": name}
    return topology.with_config(settings) if settings else topology


@contextlib.contextmanager
def without_log(name: str) -> Iterator[None]:
    """Turn off the logger `name` inside this block."""
    logger = logging.getLogger(name)
    before, logger.disabled = logger.disabled, True
    try:
        yield
    finally:
        logger.disabled = before


def print_warnings(topology: Topology) -> None:
    """Print each warning as one line on stderr."""
    for warning in topology.warnings:
        print_note(one_line(f"warning: {warning}"))


def silence_user_code(as_json: bool) -> contextlib.AbstractContextManager[object]:
    """With --json, only the result may go to stdout. So send to stderr what user code prints."""
    return contextlib.redirect_stdout(sys.stderr) if as_json else contextlib.nullcontext()


def topology_settings(config_file: str | None, settings: tuple[str, ...], workers: int | None) -> dict[str, Any]:
    """The settings of topologies and components among those that were given, without those of daemons."""
    from rainband.config.options import COMPONENT, TOPOLOGY
    from rainband.config.settings import select_scopes

    return select_scopes(options.load_settings(config_file, settings, topology_workers=workers), TOPOLOGY, COMPONENT)


inactive_option = click.option("--inactive", is_flag=True, help="Leave the spouts paused until rainband activate.")
skip_unloadable_option = click.option(
    "--skip-unloadable", is_flag=True, help="Discard the stored values that the new code cannot load."
)
from_last_checkpoint_option = click.option(
    "--from-last-checkpoint",
    is_flag=True,
    help="If the old version cannot save its state within --wait, resume from its last checkpoint. Later rows are "
    "processed again, or lost if their source cannot repeat them.",
)


def announce_status(was: object, inactive: bool, name: str, report: Callable[[str], None]) -> None:
    """Say so if a deploy ends a pause, or begins with one. `was` is the status before."""
    if inactive:
        report(f"its spouts are paused; to start them: rainband activate {name}")
    elif was == "INACTIVE":
        report(f"{name} was deactivated, and is active again now; --inactive would have kept it paused")


def state_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """The options that say what a new version does with the state of the old one."""
    option = partial(click.option, multiple=True)
    command = option("--rename-state", metavar="OLD=NEW", help="State to rename (repeatable).")(command)
    dropped = "State to discard (repeatable). With '*', start over like a new topology."
    return option("--drop-state", metavar="COMPONENT[.NAME]", help=dropped)(command)


@click.command("submit")
@click.argument("target", metavar="FILE[:NAME]")
@click.argument("arguments", metavar="[-- ARGS]", nargs=-1, type=click.UNPROCESSED)
@click.option("--name", help="Name to run it under (default: the topology's own).")
@click.option("--project", type=click.Path(exists=True, file_okay=False), metavar="DIR",
              help="Directory to upload. It must contain the code, and workers run in a copy of it.")
@click.option("--replace", is_flag=True, help="Replace the running topology; keep its state and positions.")
@click.option("--if-changed", is_flag=True, help="With --replace: do nothing if the same was submitted last.")
@click.option("--revision", default="", metavar="TEXT", help="Any other input for --if-changed to compare.")
@click.option("--from", "start_from", metavar="FILE", help="Resume from this savepoint.")
@click.option("--dry-run", is_flag=True, help="Show what would resume, start over or be rejected; change nothing.")
@click.option("--verify", "verify_s", type=options.Duration(click.FloatRange(0, 86_400, min_open=True)),
              metavar="SECONDS", help="Watch the new version for this long. If it fails, roll back and exit with 1.")
@click.option("--verify-strict", is_flag=True, help="With --verify: exit with 6 if no row has reached the new bolts.")
@inactive_option
@state_options
@skip_unloadable_option
@from_last_checkpoint_option
@click.option("--once", metavar="NAME", help="Drop, rename or skip state only in the first deploy with this name.")
@requirements_options
@options.wait_option
@options.workers_option
@options.settings_options
@options.nimbus_option
@options.timeout_option(None, TIMEOUT_HELP)
@options.json_option
@options.verbose_option
@storm_options
def submit_command(
    target: str,
    arguments: tuple[str, ...],
    name: str | None,
    project: str | None,
    replace: bool,
    if_changed: bool,
    revision: str,
    start_from: str | None,
    dry_run: bool,
    verify_s: float | None,
    verify_strict: bool,
    inactive: bool,
    drop_state: tuple[str, ...],
    rename_state: tuple[str, ...],
    skip_unloadable: bool,
    from_last_checkpoint: bool,
    once: str | None,
    requirements: tuple[str, ...],
    wheels: str | None,
    wait_s: float | None,
    workers: int | None,
    config_file: str | None,
    settings: tuple[str, ...],
    seeds: tuple[str, ...],
    timeout_s: float | None,
    as_json: bool,
    verbose: bool,
    storm: StormTarget | None,
) -> int:
    """Run the topology NAME (default: topology) from FILE on the cluster.

    NAME is a Topology, or a function of ARGS that returns one. FILE may be a module, such as myapp.web. The directory
    that it is imported from is uploaded, without the files that .gitignore and .rainbandignore exclude. That is the
    file's own directory or the one above its package, such as src; --project chooses another. The command returns once
    all workers are running and every open and prepare call has returned, or exits with code 6 if that takes too long.

    FILE may also be a topology in a streamparse project, or a Flux file (.yaml).

    With --replace, the running topology of the same name keeps running until the new code has been loaded on the
    cluster. Then its spouts pause until nothing is pending, for at most --wait seconds. The new spouts resume from
    there if they define position and seek. The new bolts inherit the state of the old ones. `rainband rollback` undoes
    the replacement. The new version is active even if the old one was deactivated, unless you add --inactive. It keeps
    topology.state.url and the topology.savepoint.* settings, unless you override them or set them to none.

    State belongs to a component and an attribute. If the new topology lacks either, it is rejected until you drop or
    rename that state. It is also rejected if it cannot load a stored value, unless you add --skip-unloadable.

    --if-changed compares the project's files, the arguments, the settings, the requirements as they are written and the
    release of rainband with those of the last submit. If they are the same, the topology stays as operators left it.
    If that version has never run, the command waits for its workers again, and fails if they do not start.
    """
    from rainband.client.running import crash_loop
    from rainband.client.savepoints import read_savepoint, spouts_of
    from rainband.client.verification import watch
    from rainband.packaging.bundle import project_of
    from rainband.packaging.environment import recording_variables
    from rainband.packaging.left_behind import modules_left_behind, recording_imports
    from rainband.records.checkpoints import EVERYTHING
    from rainband.records.deploys import Submission
    from rainband.topology.plan import Plan

    if verify_s is not None and inactive:
        raise UsageError("--verify cannot check a topology whose spouts are paused", "Leave out --inactive")
    if verify_strict and verify_s is None:
        raise UsageError("--verify-strict needs --verify", "Add --verify SECONDS")
    if if_changed and not replace:
        raise UsageError("--if-changed needs --replace", "Add --replace")
    if from_last_checkpoint and not replace:
        raise UsageError("--from-last-checkpoint needs --replace", "Add --replace")
    if if_changed and not once and (drop_state or rename_state or skip_unloadable):
        what = "with --if-changed, each later change would drop, rename or skip that state again"
        raise UsageError(what, "Name this version with --once NAME")
    renamed = parse_renames(rename_state)
    package_warnings: list[str] = []
    with silence_user_code(as_json):
        listed = list_requirements(target, requirements, wheels, package_warnings, submitting=True)
        pinned = install_listed(listed)
        with recording_variables(target) as variables, recording_imports() as imports:
            topology = load_target(target, arguments, topology_settings(config_file, settings, workers), name, storm)
        if project is not None:
            topology.project = choose_project(project, topology.project)
        topology = with_requirements(topology, pinned)
    client = options.connect(seeds, config_file, settings)
    report, note = (print_nothing, print_nothing) if as_json else (print_text, print_note)
    warnings = environment_warnings(variables, client.cluster().supervisors) if variables else []
    uploaded = project_of(topology)
    for warning in warnings:
        note(f"warning: {warning}")
    warnings = [*package_warnings, *topology.warnings, *warnings]
    warn: Callable[[str], None] = warnings.append if as_json else print_note
    caution = warn if as_json else report  # for warnings that belong to the report on stdout
    left_behind = modules_left_behind(topology, uploaded, imports) if uploaded else []
    sent: dict[str, object]
    sent = {"project": uploaded and str(uploaded), "warnings": warnings, "not_imported_by_workers": left_behind}
    running_plan = find_running_plan(client, topology.name) if replace else None
    last_submission = running_plan.submitted if running_plan else Submission()
    if once in last_submission.state_changes:
        report(f"the state changes of {once} were applied by an earlier deploy, and are not repeated")
        drop_state = ()
        renamed = {}
        skip_unloadable = False
        once = None
    fingerprint = make_fingerprint(
        topology, target=target, arguments=arguments, project=uploaded, requirements=listed, revision=revision
    )
    if if_changed:
        sent["unchanged"] = not once and fingerprint == last_submission.fingerprint
        if sent["unchanged"]:
            report(f"{topology.name} is unchanged since its last submit, and was left as it is")
            code = 0 if dry_run else wait_for_first_run(client.topology(topology.name), timeout_s, warn, as_json)
            if as_json:
                print_json({"name": topology.name, **sent})
            return code
    had_requirements = running_plan is not None and running_plan.config.get("topology.requirements")
    if had_requirements and not topology.plan.config.get("topology.requirements") and NONE not in requirements:
        warn(
            f"warning: the running version of {topology.name} has requirements, but the new one has none, so its "
            f"workers will lack those packages. Pass --requirements FILE again, or --requirements {NONE} to confirm"
        )
    if from_last_checkpoint and running_plan is not None:
        warn_of_last_checkpoint(running_plan, warn)
    savepoint = None if start_from is None else read_savepoint(start_from)
    saved_plan = running_plan if savepoint is None else Plan.decode(savepoint.plan)
    warn_of_key_changes(saved_plan, topology.plan, drop_state, renamed, warn)
    if dry_run:
        found = client.dry_run(
            topology, replace=replace, start_from=start_from, drop_state=drop_state, rename_state=renamed,
            skip_unloadable=skip_unloadable,
        )  # fmt: skip
        report(f"would upload {describe_upload(uploaded)}")
        print_left_behind(left_behind, report)
        changes = report_settings(running_plan, topology.plan, report, caution)
        report_source_changes(running_plan, topology.plan, drop_state, renamed, caution, is_dry_run=True)
        return print_dry_run(topology.name, found, as_json, topology.plan.labels, changes | sent)
    if uploaded is not None:
        print_upload_size(uploaded, warn)
    clock = SystemClock()
    began = clock.now()

    def elapsed_s() -> float:
        return clock.now() - began

    saved_spouts = None if savepoint is None else spouts_of(savepoint)
    before = stopped_at(client, topology.name) if replace else saved_spouts
    old = client.topology(topology.name).summary() if replace and before is not None else None
    shutdowns = ShutdownWatch(client.topology(topology.name)) if old else None
    progress = replace_progress(client.topology(topology.name), elapsed_s, note) if old else contextlib.nullcontext()
    with progress, keeping_warnings(warnings):
        running = client.submit(
            topology, replace=replace, wait_s=wait_s, start_from=start_from, drop_state=drop_state,
            rename_state=renamed, skip_unloadable=skip_unloadable, active=not inactive,
            submission=Submission(fingerprint, (once,) if once else ()), from_last_checkpoint=from_last_checkpoint,
        )  # fmt: skip
    verb = "accepted" if before is None or not replace else "replaced"
    report(f"{running.name} {verb} after {elapsed_s():.1f} s")
    report(f"uploaded {describe_upload(uploaded)}")
    print_left_behind(left_behind, report)
    announce_status(old and old.status, inactive, running.name, report if inactive else caution)
    old_plan = None if old is None else Plan.decode(old.plan)
    if old_plan is not None:
        renamed = followers(old_plan, topology.plan, drop_state, renamed)
    if before is not None and EVERYTHING in drop_state:
        before = ()
    elif before is not None:
        before = tuple(sorted({renamed.get(spout, spout) for spout in before if spout not in drop_state}))
    document = {"name": running.name, **report_guarantee(topology, before, report), **sent}
    spouts = {name for name, component in topology.plan.components.items() if component.kind == "spout"}
    for removed in sorted(set(before or ()) - spouts):
        caution(f"the spout {removed} no longer exists, so its position is deleted")
    document |= report_settings(old_plan, topology.plan, report, caution)
    report_source_changes(old_plan, topology.plan, drop_state, renamed, caution)
    if start_from is not None:
        document["tables"] = tables = running.table_notes()
        for line in tables:
            note(line)
    if not as_json:
        print_warnings(topology)
    code, why = 0, ""
    try:
        document |= follow_start(running, topology.plan, timeout_s, elapsed_s, report, warn, caution)
    except NotReached as error:
        why = error.message
        code = print_error(error, as_json) if verify_s is None else 0
    if verify_s is not None and (why := why or watch(running, verify_s)):
        failure, fields = roll_back(running, why, old_plan, renamed, bool(drop_state) or skip_unloadable)
        code, document = print_error(failure, as_json), document | fields
    elif verify_s is not None:
        document |= report_passed(running.statistics(), verify_s, report)
        code = NotReached.exit_code if verify_strict and not document["verified"] else 0
    elif old is not None and not code:
        point_to_rollback(running, warn, with_state=skip_unloadable)
    if shutdowns is not None:
        warnings.extend(shutdowns.report(note, timeout_s))
    if not code:
        report(f"next: rainband monitor {running.name}")
    statistics = running.statistics()
    document["crashing"] = crash_loop(statistics)
    for key in ("topology_id", "status", "workers_wanted", "workers_running", "slots_missing"):
        document[key] = getattr(statistics, key)
    if as_json:
        print_json(document)
    return code


def wait_for_first_run(running: Running, timeout_s: float | None, note: Callable[[str], None], as_json: bool) -> int:
    """Wait for the workers of a version that has never run, so that a retried pipeline fails too. Returns the code."""
    try:
        if running.summary().awaits_first_run:
            wait_for_workers(running, timeout_s, note)
    except NotReached as error:
        return print_error(NotReached(f"this version has never run: {error.message}", error.fix), as_json)
    return 0


def follow_start(
    running: Running,
    plan: Plan,
    timeout_s: float | None,
    elapsed_s: Callable[[], float],
    report: Callable[[str], None],
    note: Callable[[str], None],
    caution: Callable[[str], None],
) -> dict[str, object]:
    """Wait until all workers run, then for the first ack. Returns how long both took, for --json. Raises NotReached."""
    from rainband.client.verification import only_failures

    try:
        statistics = wait_for_workers(running, timeout_s, note, report)
    except KeyboardInterrupt:
        print_note(f"{running.name} is still on the cluster. To stop it: rainband kill {running.name}")
        raise
    times: dict[str, object] = {"workers_running_s": round(elapsed_s(), 3)}
    report(f"{statistics.workers_running} of {statistics.workers_wanted} workers started in {elapsed_s():.1f} s")
    if any(component.guarantee not in ("", "untracked") for component in plan.components.values()):
        times["first_ack_s"] = seconds = first_ack(running, elapsed_s)
        # In a topology with state, a tuple is also acked while it waits for a retry.
        failures = only_failures(now := running.statistics())
        waiting = "rows are in flight, but none has been acked yet" if now.emitted else "waiting for new rows"
        if failures:
            caution(failures)
        else:
            report(f"first tuple acked after {seconds} s" if seconds else waiting)
    return times


def report_guarantee(
    topology: Topology, before: tuple[str, ...] | None, report: Callable[[str], None]
) -> dict[str, object]:
    """Say what happens to rows when something fails, and where the spouts start. Returns the same for --json.

    `before` has the spouts from whose positions they can continue, or is None if there was no topology before.
    """
    from rainband.topology.delivery import AT_LEAST_ONCE, delivery_of

    spouts = [c for _, c in sorted(topology.plan.components.items()) if c.kind == "spout"]
    starts = {spout.id: start_of(topology.components[spout.id], spout, before) for spout in spouts}
    unread = unread_dead_letters(topology.plan)
    deliveries = {name: mode for name in topology.plan.components if (mode := delivery_of(topology.plan, name))}
    has_early_sink = AT_LEAST_ONCE in deliveries.values()
    guarantee = "exactly once" if topology.plan.has_state and not has_early_sink else "at least once"
    of_state = "; state stays exactly once" if has_early_sink else ""
    report(f"guarantee: {guarantee}, as far as the spouts and sinks allow it{of_state}")
    for line in promises(topology, spouts, starts, unread):
        report(line)
    return {
        "guarantee": guarantee,
        "spouts": {spout.id: spout.guarantee for spout in spouts},
        "delivery": deliveries,
        "starts": starts,
        "unread_dead_letters": unread,
    }


def unread_dead_letters(plan: Plan) -> list[str]:
    """The spouts that have a stream of dead letters to which no bolt subscribes."""
    read = {source.component for c in plan.components.values() for source in c.inputs if source.stream == DEAD_LETTERS}
    return [
        name
        for name, component in sorted(plan.components.items())
        if component.kind == "spout" and DEAD_LETTERS in component.streams and name not in read
    ]


def promises(
    topology: Topology, spouts: Sequence[ComponentPlan], starts: Mapping[str, str], unread: Collection[str]
) -> list[str]:
    """Say what each spout and each sink contributes to the guarantee."""
    from rainband.topology.components import Sink, can_seek
    from rainband.topology.delivery import is_at_least_once

    lines = []
    is_scaled = topology.plan.config.get("topology.autoscale.workers.max") is not None
    for spout in spouts:
        code = topology.components[spout.id]
        repeats = is_scaled and not can_seek(code) and not getattr(code, "delivery_guarantee", None)
        parts = [guarantee_of(topology, spout), starts[spout.id], REPEATS if repeats else ""]
        parts.append(UNREAD if spout.id in unread else "")
        lines.append(f"spout {spout.id}: {'; '.join(filter(None, parts))}")
    for name, component in sorted(topology.components.items()):
        if is_at_least_once(topology.plan, name):
            lines.append(f"sink {name}: {WRITES_EARLY}")
        elif isinstance(component, Sink):
            lines.append(f"sink {name}: {promise_of(component)}")
    return lines


def guarantee_of(topology: Topology, spout: ComponentPlan) -> str:
    """Say what happens to the rows of a spout if something fails."""
    from rainband.topology.components import can_seek

    code = topology.components[spout.id]
    own, seeks = str(getattr(code, "delivery_guarantee", "")), can_seek(code)
    if not topology.plan.has_state:  # a source without a position has its limits there too
        return "; ".join(filter(None, [GUARANTEES[spout.guarantee], "" if seeks else own]))
    if own:
        return own
    return "each row counts exactly once" if seeks else WITH_STATE[spout.guarantee]


def promise_of(sink: Sink) -> str:
    """Say how often a sink writes a row if something fails."""
    if sink.delivery_guarantee:
        return sink.delivery_guarantee
    if type(sink).write.__module__.startswith("rainband.sinks."):
        return "each row is written once"
    return "each row is written once, if a repeated write of the same batch changes nothing"


def stopped_at(client: Client, name: str) -> tuple[str, ...] | None:
    """The spouts of the running topology `name` that have positions. None if there is no such topology."""
    from rainband.client.running import positioned
    from rainband.client.savepoints import spouts_of
    from rainband.topology.plan import Plan

    try:
        running = client.topology(name)
        summary, found = running.summary(), set(positioned(running.statistics()))
    except TopologyNotFound:
        return None
    # Workers that cannot start report nothing, but the positions that they were given are handed on.
    if (assignment := summary.assignment) is not None:
        component_of = Plan.decode(summary.plan).component_of
        found |= {component_of[task] for task in assignment.positions}
        if assignment.checkpoint is not None:
            found |= set(spouts_of(assignment.checkpoint, summary.plan))
    return tuple(sorted(found))


def followers(old: Plan, new: Plan, dropped: Sequence[str], renamed: dict[str, str]) -> dict[str, str]:
    """The renames, with those of the spouts whose positions have followed their sources from an automatic name."""
    if (mapping := map_state(old, new, dropped, renamed)) is None:
        return renamed
    return {name: now for (name, state), (now, _) in mapping.renamed.items() if not state} | renamed


def parse_renames(texts: tuple[str, ...]) -> dict[str, str]:
    """('count.total=count.sum',) -> {'count.total': 'count.sum'}. Raises UsageError."""
    found = {}
    for text in texts:
        old, equals, new = text.partition("=")
        if not (old and equals and new):
            fix = "Write --rename-state count.total=count.sum"
            raise UsageError(f"--rename-state {text!r:.80} is not OLD=NEW", fix)
        found[old] = new
    return found


def start_of(spout: object, plan: ComponentPlan, before: tuple[str, ...] | None) -> str:
    """Say where a spout starts to read. `before` has the spouts from which a new topology can continue."""
    from rainband.checkpoints.source_changes import describe_start
    from rainband.topology.components import can_seek

    if before is not None and plan.id in before:
        return "resumes where the old one stopped"
    if can_seek(spout):
        return f"starts {describe_start(plan.start)}"
    if before is None or getattr(spout, "delivery_guarantee", None):  # a queue knows where to go on
        return ""
    return "starts over, because it has no position()"


def wait_for_workers(
    running: Running,
    timeout_s: float | None,
    report: Callable[[str], None],
    progress: Callable[[str], None] | None = None,
) -> Statistics:
    """Wait until all workers run. Reports the first errors of `open` and `prepare` immediately.

    Raises NotReached after `timeout_s`, and earlier if there are too few slots, or if a worker keeps crashing.
    """
    from rainband.client.running import crash_loop
    from rainband.metrics.diagnosis import how_to_add_slots

    first_errors = FirstErrors(report)

    def placed(statistics: Statistics) -> bool:
        return statistics.slots_missing == 0 and statistics.status != "WAITING"

    def running_all(statistics: Statistics) -> bool:
        first_errors.update(running, statistics)
        if crashes := crash_loop(statistics):
            errors = running.errors()
            why = describe_error(errors[-1], labels=statistics.labels) if errors else crashes
            undo = f". To undo the deploy: rainband rollback {running.name}" if running.versions()[1:] else ""
            raise NotReached(
                f"{running.name} keeps crashing: {why}",
                f"See: rainband errors {running.name} -v. Correct it, then use submit --replace{undo}",
            )
        return placed(statistics) and statistics.workers_running == statistics.workers_wanted

    try:
        running.wait_until(placed, WAITING_S if timeout_s is None else min(WAITING_S, timeout_s))
    except NotReached:
        missing = running.statistics().slots_missing
        raise NotReached(
            f"{running.name} is WAITING: it needs {missing} more {'slot' if missing == 1 else 'slots'}",
            f"It will start once they are available. {how_to_add_slots(missing)}",
        ) from None
    try:
        return wait_through_loading(running, running_all, timeout_s, progress or print_nothing)
    except NotReached as error:
        fix = error.fix or f"To see what open and prepare are waiting for: rainband stacks {running.name}"
        raise NotReached(error.message, fix) from None


def print_nothing(text: str) -> None:
    """With --json, only the result is printed."""


def first_ack(running: Running, elapsed_s: Callable[[], float]) -> float | None:
    """Wait for the first ack. Returns the time since the start of the command, or None if there is none soon."""
    try:
        found = running.wait_until(lambda s: s.acked > 0 or s.status == "INACTIVE", FIRST_ACK_S)
    except NotReached:
        return None
    return round(elapsed_s(), 3) if found.acked else None
