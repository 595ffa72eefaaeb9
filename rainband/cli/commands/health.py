"""`rainband health`: the verdict on a topology, as text and as an exit code."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.text.failures import labelled, side_notes
from rainband.cli.text.monitor_text import explanations
from rainband.cli.text.output import print_json, print_text

if TYPE_CHECKING:
    from rainband.client.client import Client

EXIT_CODES = {"healthy": 0, "degraded": 1, "failing": 2}  # as monitoring plugins have them


@click.command("health")
@click.argument("name")
@options.cluster_options
@options.json_option
@options.traceback_option
def health_command(name: str, client: Client, as_json: bool) -> int:
    """Report whether topology NAME is healthy and, if not, why.

    The exit code is 0 for healthy, 1 for degraded and 2 for failing. It is 3 if there is no such topology, and 4 if
    Nimbus does not respond.
    """
    now = client.topology(name).statistics()
    verdict = now.health.verdict
    if as_json:
        document = {"name": now.name, "verdict": verdict, "findings": now.health.findings}
        document["warnings"] = [*filter(None, [labelled(now.standstill, now)]), *side_notes(now)]
        print_json(document | ({"labels": now.labels} if now.labels else {}))
    else:
        print_text("\n".join([f"{now.name} is {verdict}", *explanations(now)]))
    return EXIT_CODES[verdict]
