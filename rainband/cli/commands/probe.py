"""`rainband probe`: the latency of each path through a topology, or where it is stuck."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.text.output import one_line, print_json, print_text

if TYPE_CHECKING:
    from rainband.client.client import Client
    from rainband.records.probes import Probe


@click.command("probe")
@click.argument("name")
@options.cluster_options
@options.timeout_option(None, "How long to wait for the markers (default: topology.probe.timeout.secs, which is 15).")
@options.json_option
@options.traceback_option
def probe_command(name: str, client: Client, timeout_s: float | None, as_json: bool) -> int:
    """Send a marker from every spout of topology NAME through its queues, and print the latency of each path.

    Your code does not see the markers. If one is stuck, the command reports where and why, and exits with code 1.
    """
    found = client.topology(name).probe(timeout_s)
    if as_json:
        print_json(found)
    else:
        print_text("\n".join(lines(found)))
    return 0 if found.ok else 1


def lines(found: Probe) -> Iterator[str]:
    from rainband.runtime.health.diagnosis import milliseconds

    names = [" -> ".join(path.components) for path in found.paths]
    width = max(map(len, names))
    for name, path in zip(names, found.paths, strict=True):
        if (stuck := path.stuck) is not None:
            result = f"stuck at {stuck.component} task {stuck.task} on {stuck.worker}: {stuck.why}"
        else:
            hops = [f"{to} {milliseconds(s)}" for to, s in zip(path.components[1:], path.hops_s, strict=True)]
            result = milliseconds(path.latency_s or 0.0) + (f" ({', '.join(hops)})" if len(hops) > 1 else "")
        yield f"{name:{width}}  {one_line(result)}"
