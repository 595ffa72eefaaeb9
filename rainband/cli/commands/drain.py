"""`rainband drain`: empty a supervisor before its host leaves."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.text.output import print_json, print_note, print_result, print_text
from rainband.client.drains import TIMEOUT_S
from rainband.errors import UsageError

if TYPE_CHECKING:
    from rainband.client.client import Client


@click.command("drain")
@click.argument("supervisor")
@click.option("--undo", is_flag=True, help="Let the supervisor receive tasks again.")
@click.option("--stopping", is_flag=True, help="For stop hooks: move what fits, and undo on the next start.")
@options.cluster_options
@options.timeout_option(TIMEOUT_S, "How long to wait; the drain continues regardless.")
@options.json_option
@options.traceback_option
def drain_command(supervisor: str, undo: bool, stopping: bool, client: Client, timeout_s: float, as_json: bool) -> None:
    """Move all tasks and their state off SUPERVISOR, which is an id or a host from `rainband list -v`.

    Once this succeeds, the host and its disk are no longer needed. It receives no tasks until you run --undo.
    """
    if undo and stopping:
        raise UsageError("--undo and --stopping are mutually exclusive")
    if undo:
        client.undrain(supervisor)
        done = {"supervisor": supervisor, "done": "undrained"}
        print_result(as_json, done, f"{supervisor} can receive tasks again")
        return
    moved = client.drain(supervisor, stopping=stopping, timeout_s=timeout_s)
    names, short = [one.name for one in moved], {one.name: one.slots_missing for one in moved if one.slots_missing}
    warnings = [f"{name} is running on fewer workers until {n} more slot(s) are free" for name, n in short.items()]
    for one in moved:
        if one.workers_running < one.workers - one.slots_missing:
            hint = f"see: rainband errors {one.name}"
            warnings.append(f"{one.name} has moved, but not all its workers are up yet; {hint}")
    if as_json:
        drained = {"supervisor": supervisor, "done": "drained", "moved": names, "slots_missing": short}
        print_json({**drained, "warnings": warnings})
        return
    print_text(f"{supervisor} is drained and can be removed; moved: {', '.join(names) or 'nothing'}")
    for warning in warnings:
        print_note(warning)
