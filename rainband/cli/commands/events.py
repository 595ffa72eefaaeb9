"""`rainband events`: the timeline of a topology name."""

from __future__ import annotations

import textwrap
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.text.output import parse_duration, print_json, print_text
from rainband.cli.text.timeline import describe_event, fold_old_errors, local_time

if TYPE_CHECKING:
    from rainband.client.client import Client


@click.command("events")
@click.argument("name")
@click.option("--since", metavar="TIME", help="Show only recent events, such as those of the last 12h.")
@click.option("--all", "shows_all", is_flag=True, help="List each error that an earlier version had too.")
@options.cluster_options
@options.json_option
@options.verbose("Show tracebacks and the ids of runs, too.")
def events_command(name: str, since: str | None, shows_all: bool, client: Client, as_json: bool, verbose: bool) -> None:
    """Show what has happened to topology NAME, oldest first.

    It lists deploys, rollbacks, rescalings, pauses, outages, workers' deaths, lost hosts, replays, discards, restarts
    of Nimbus, and the first occurrence of each new error. The errors that a version inherits share one line.
    Events are kept for up to 30 days, even after a kill.
    """
    events = client.topology(name, must_exist=False).timeline(None if since is None else parse_duration(since))
    if as_json:
        for event in events:
            print_json(event)
        return
    for event in events if shows_all else fold_old_errors(events):
        run = f" ({event.topology_id})" if verbose else ""
        print_text(f"{local_time(event.at)} version {event.version}{run}: {describe_event(event)}")
        if verbose and event.error is not None:
            details = [f"on {event.error.tuple}" if event.error.tuple else "", event.error.traceback.rstrip()]
            for detail in filter(None, details):
                print_text(textwrap.indent(detail, "    "))
    if not events:
        print_text(f"no events for {name}{' in that period' if since else ''}")
