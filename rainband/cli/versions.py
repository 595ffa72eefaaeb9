"""Commands that show and undo deploys: `versions` and `rollback`."""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.deploy_checks import warn_of_key_changes, warn_of_last_checkpoint
from rainband.cli.loading import TIMEOUT_HELP
from rainband.cli.output import format_table, keeping_warnings, print_json, print_note, print_text
from rainband.cli.shutdowns import ShutdownWatch
from rainband.cli.submit import (
    announce_status,
    from_last_checkpoint_option,
    inactive_option,
    parse_renames,
    print_nothing,
    state_options,
    wait_for_workers,
)

if TYPE_CHECKING:
    from rainband.client.client import Client
    from rainband.topology.plan import Plan


@click.command("versions")
@click.argument("name")
@options.cluster_options
@options.json_option
@options.verbose_option
def versions_command(name: str, client: Client, as_json: bool, verbose: bool) -> None:
    """Show the running version of topology NAME, and the earlier ones that rollback can return to."""
    running = client.topology(name)
    found, lineage = running.versions(), running.lineage()
    if as_json:
        ids = {"lineage": lineage.id, "parent_lineage": lineage.parent} if lineage is not None else {}
        print_json({"name": name, "versions": found, **ids})
        return
    rows = [
        (
            one.number, moment(one.started_at), "running" if one.ended_at is None else moment(one.ended_at),
            one.code[:12], "kept" * one.has_savepoint, f"rollback to {one.rollback_to}" * bool(one.rollback_to),
        )
        for one in found
    ]  # fmt: skip
    print_text(format_table(rows, ("version", "started", "ended", "code", "savepoint", "note")))
    if lineage is not None:
        print_note(f"lineage {lineage.id}" + (f", branched from {lineage.parent}" if lineage.parent else ""))


@click.command("rollback")
@click.argument("name")
@click.option("--to", type=int, metavar="VERSION", help="The version to roll back to (default: the previous one).")
@click.option("--with-state", is_flag=True, help="Also restore the state and positions that it ended with.")
@inactive_option
@state_options
@from_last_checkpoint_option
@options.wait_option
@options.cluster_options
@options.timeout_option(None, TIMEOUT_HELP)
@options.json_option
@options.verbose_option
def rollback_command(
    name: str,
    to: int | None,
    with_state: bool,
    inactive: bool,
    drop_state: tuple[str, ...],
    rename_state: tuple[str, ...],
    from_last_checkpoint: bool,
    wait_s: float | None,
    client: Client,
    timeout_s: float | None,
    as_json: bool,
    verbose: bool,
) -> None:
    """Roll topology NAME back to the code and settings of an earlier version, keeping the current state.

    With --with-state, all rows since that version ended are read again, and sinks repeat their results. A rollback
    creates a new version, so a second rollback undoes it. It also resumes a paused topology, unless you add --inactive.
    """
    from rainband.topology.plan import Plan

    running = client.topology(name)
    summary = running.summary()
    was, old_plan = summary.status, Plan.decode(summary.plan)
    renamed = parse_renames(rename_state)
    warnings: list[str] = []
    warn = warnings.append if as_json else print_note
    if from_last_checkpoint and not with_state:
        warn_of_last_checkpoint(old_plan, warn)
    shutdowns = ShutdownWatch(running)
    version = running.rollback(
        to, with_state=with_state, wait_s=wait_s, drop_state=drop_state, rename_state=renamed, active=not inactive,
        from_last_checkpoint=from_last_checkpoint,
    )  # fmt: skip
    since = moment(version.ended_at or 0.0)
    plan = Plan.decode(running.summary().plan)
    warn_of_key_changes(None if with_state else old_plan, plan, drop_state, renamed, warn)
    repeats = repeated(plan, since) if with_state else []
    tables = running.table_notes() if with_state else []
    if not as_json:
        state = f"the state and positions of {since}" if with_state else "the current state and positions"
        print_text("\n".join([f"{name} is running the code of version {version.number} again, with {state}", *repeats]))
        for line in tables:
            print_note(line)
        announce_status(was, inactive, name, print_text)
    note = print_nothing if as_json else print_note
    with keeping_warnings(warnings):
        wait_for_workers(running, timeout_s, warn, progress=note)
    warnings += shutdowns.report(None if as_json else print_note, timeout_s)
    if as_json:
        if not inactive:
            announce_status(was, inactive, name, warnings.append)
        done = {"name": name, "done": "rolled back", "rollback_to": version.number, "with_state": with_state}
        done |= {"version": running.versions()[-1].number, "repeats": repeats, "tables": tables}
        print_json({**done, "warnings": warnings})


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
            lines.append(f"sink {name} will repeat the results since {since}: {effect}")
        elif component.stateful and not (component.states or component.waits or component.has_records):
            lines.append(f"{name} will repeat the results since {since}")  # earlier releases did not mark sinks
    return lines


def moment(wall: float) -> str:
    return f"{datetime.fromtimestamp(wall):%Y-%m-%d %H:%M:%S}"
