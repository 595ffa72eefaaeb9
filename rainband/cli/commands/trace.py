"""`rainband trace`: the rows that have been pending the longest, and what they wait for."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.text.output import one_line, print_json, print_text

if TYPE_CHECKING:
    from rainband.client.client import Client
    from rainband.records.questions import Trace


@click.command("trace")
@click.argument("name")
@click.option("--count", type=click.IntRange(1, 1000), default=10, show_default=True, help="Number of rows to show.")
@options.cluster_options
@options.json_option
@options.traceback_option
def trace_command(name: str, count: int, client: Client, as_json: bool) -> None:
    """Show the rows of topology NAME that have been pending the longest, where each is waiting, and why."""
    found = client.topology(name).trace(count)
    if as_json:
        print_json(found)
    else:
        print_text("\n".join(lines(found, name)))


def lines(found: Trace, name: str) -> Iterator[str]:
    """The lines of text for people."""
    for row in found.rows:
        where = row.worker.split(" ")[0]
        yield one_line(f"row {row.message_id} of {row.component} task {row.task}, on {where}: for {row.age_s:.1f} s")
        for place in row.waits_for:
            at = f"{place.component} task {place.task} on {place.worker.split(' ')[0]}: " if place.component else ""
            yield f"    {one_line(at + place.why)}"
        if not row.waits_for:
            yield "    not queued: in transit, or in a call on an unresponsive worker"
    if not found.rows:
        yield f"no row of {name} has been pending for long"
    for worker in found.silent:
        yield f"{worker} is not responding, probably because of a slow call; to see it: rainband stacks {name}"
