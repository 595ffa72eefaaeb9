"""`rainband top`: shows a topology live in the terminal. `top_screen` has the content; this module handles keys."""

from __future__ import annotations

import contextlib
import select
import sys
import termios
import tty
from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.errors import TopologyNotFound, UsageError

if TYPE_CHECKING:
    from rainband.client.client import Client

INTERVAL_S = 1.0
HISTORY_S = 600.0


@click.command("top")
@click.argument("name", required=False)
@options.cluster_options
def top_command(name: str | None, client: Client) -> None:
    """Show a live view of topology NAME until you press q. NAME is optional if only one topology is running."""
    from rich.console import Console
    from rich.live import Live

    from rainband.cli.text.top_screen import TopScreen

    console = Console()
    if not (console.is_terminal and sys.stdin.isatty()):
        raise UsageError("top needs a terminal", "Use: rainband monitor NAME")
    running = client.topology(name or only_topology(client))
    screen = TopScreen()
    for point in running.history(HISTORY_S):
        screen.rates.append((point.acked + point.untracked) / (point.seconds or 1.0))
        screen.latencies.append(point.latency.p99_s)
    with keys_at_once(), Live(console=console, screen=True, auto_refresh=False) as live:
        while True:
            live.update(screen.draw(running.statistics(), console.width, console.height), refresh=True)
            if select.select([sys.stdin], [], [], INTERVAL_S)[0] and sys.stdin.read(1) in ("q", "Q", "\x1b", ""):
                return


def only_topology(client: Client) -> str:
    names = [topology.name for topology in client.topologies()]
    if not names:
        raise TopologyNotFound("there is no topology", "Run one with: rainband submit FILE")
    if len(names) > 1:
        raise UsageError("there are several topologies", f"Name one: {', '.join(names)}")
    return names[0]


@contextlib.contextmanager
def keys_at_once() -> Iterator[None]:
    """Let the program read each key as soon as it is pressed, without Enter."""
    before = termios.tcgetattr(sys.stdin)
    try:
        tty.setcbreak(sys.stdin)
        yield
    finally:
        termios.tcsetattr(sys.stdin, termios.TCSADRAIN, before)
