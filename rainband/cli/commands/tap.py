"""`rainband tap`: show the tuples of a component while it runs."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.text.output import one_line, print_json, print_note, print_text

if TYPE_CHECKING:
    from rainband.client.client import Client
    from rainband.client.monitoring.tap import Tap
    from rainband.records.questions import TappedTuple


@click.command("tap")
@click.argument("name")
@click.argument("component")
@click.option("--where", metavar="CONDITION", default="", help="A filter, such as 'word == \"rain\" and count > 3'.")
@click.option("--emitted", is_flag=True, help="Show the tuples that it emits (always on for a spout).")
@click.option("--count", type=click.IntRange(1), help="Stop after this many tuples (default: at Ctrl-C).")
@options.cluster_options
@options.timeout_option(None, "Stop after this time (default: at Ctrl-C).")
@options.json_option
@options.traceback_option
def tap_command(
    name: str,
    component: str,
    where: str,
    emitted: bool,
    count: int | None,
    client: Client,
    timeout_s: float | None,
    as_json: bool,
) -> None:
    """Show the tuples that COMPONENT of topology NAME receives, live.

    Each worker sends at most 100 tuples per second. The number of omitted tuples is printed at the end. Fields that are
    listed in topology.tap.mask are shown as ***.
    """
    tap = client.topology(name).tap(component, where, emitted=emitted, count=count, timeout_s=timeout_s)
    try:
        for tup in tap:
            if as_json:
                print_json(tup)
            else:
                print_text(describe(tup))
    finally:
        if count is None and (note := describe_omitted(tap)):
            print_note(note)


def describe(tup: TappedTuple) -> str:
    """Format a tuple as one line."""
    at = datetime.fromtimestamp(tup.at, UTC).astimezone().strftime("%H:%M:%S.%f")[:-3]
    stream = tup.source if tup.stream == "default" else f"{tup.source}/{tup.stream}"
    values = " ".join(f"{name}={json.dumps(value, ensure_ascii=False)}" for name, value in tup.values.items())
    return one_line(f"{at} task {tup.task} from {stream}: {values}")


def describe_omitted(tap: Tap) -> str:
    """Say how many tuples were not shown, '' if none."""
    parts = []
    if tap.left_out:
        parts.append(f"omitted {tap.left_out:,} more: each worker sends at most 100 per second")
    if tap.unread:
        parts.append(f"did not check {tap.unread:,}, so that the tap does not slow down the workers")
    return "; ".join(parts)
