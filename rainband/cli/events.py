"""`rainband events`: the timeline of a topology name."""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import click
from msgspec.structs import replace

from rainband.cli import options
from rainband.cli.output import parse_duration, print_json, print_text

if TYPE_CHECKING:
    from rainband.client.client import Client
    from rainband.records.events import Event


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


def fold_old_errors(events: Sequence[Event]) -> list[Event]:
    """Return the events with one line in place of all errors that a version has in common with earlier ones."""
    counts = Counter(event.submitted_at for event in events if event.is_old_error)
    folded = []
    for event in events:
        if not event.is_old_error:
            folded.append(event)
        elif count := counts.pop(event.submitted_at, 0):
            errors = "1 earlier error continues" if count == 1 else f"{count} earlier errors continue"
            folded.append(replace(event, text=f"{errors} (see events --all)", error=None))
    return folded


def describe_event(event: Event) -> str:
    """Return the text of an event, with the size of a crash loop."""
    if event.count == 1:
        return event.text
    workers = f" on {len(event.workers)} workers" if len(event.workers) > 1 else ""
    return f"{event.text} ({event.count:,} times{workers} until {local_time(event.last_at)})"


def local_time(at: float) -> str:
    return datetime.fromtimestamp(at, UTC).astimezone().isoformat(" ", "seconds")
