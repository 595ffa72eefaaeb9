"""Commands about the state of a topology: `checkpoints` and `savepoint`."""

from __future__ import annotations

from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.text.output import format_table, print_json, print_result, print_text
from rainband.core.clock import SystemClock

if TYPE_CHECKING:
    from rainband.client.client import Client


@click.command("savepoint")
@click.argument("name")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@options.wait_option
@options.cluster_options
@options.json_option
@options.traceback_option
def savepoint_command(name: str, file: Path, wait_s: float | None, client: Client, as_json: bool) -> None:
    """Write a snapshot of topology NAME to FILE: state, timers, open windows and positions. It keeps running.

    Its spouts pause until no tuple is in flight and everything is copied. To resume from FILE, on this cluster or
    another one: rainband submit TOPOLOGY.py --from FILE
    """
    clock = SystemClock()
    began = clock.now()
    client.topology(name).savepoint(file, wait_s)
    seconds, size = round(clock.now() - began, 2), file.stat().st_size
    document = {"name": name, "done": "saved", "file": str(file), "bytes": size, "seconds": seconds}
    print_result(as_json, document, f"{name} saved after {seconds:.1f} s: {file}, {size / 1e3:,.0f} kB")


@click.command("checkpoints")
@click.argument("name")
@options.cluster_options
@options.json_option
@options.traceback_option
def checkpoints_command(name: str, client: Client, as_json: bool) -> None:
    """Show the latest checkpoints of topology NAME: time, duration, size, and how many tuples were in flight.

    If a checkpoint failed, the last column shows the reason. Its changes are included in the next one.
    """
    found = client.topology(name).checkpoints()
    if as_json:
        print_json({"name": name, "checkpoints": found})
        return
    if not found:
        print_text(f"{name} does not have any checkpoints yet")
        return
    rows = [
        (
            one.number, f"{datetime.fromtimestamp(one.at):%H:%M:%S}",
            *(("", "", "") if one.dropped else (f"{one.took_s * 1000:.0f} ms", f"{one.bytes:,}", one.under_way)),
            one.dropped,
        )
        for one in found
    ]  # fmt: skip
    print_text(format_table(rows, ("number", "at", "took", "bytes", "in flight", "failed because")))
