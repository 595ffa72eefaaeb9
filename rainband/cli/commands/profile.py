"""`rainband profile`: the lines of user code on which the components of a topology spend their time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.text.output import one_line, parse_duration, print_json, print_text

if TYPE_CHECKING:
    from rainband.client.client import Client
    from rainband.records.questions import Profile, ProfiledStack

SHARE_MIN = 0.03  # lines that take less of a component's time are left out


@click.command("profile")
@click.argument("name")
@click.argument("component", required=False)
@click.option("--for", "duration", metavar="TIME", default="5s", show_default=True, help="How long to sample.")
@options.cluster_options
@options.json_option
@options.traceback_option
def profile_command(name: str, component: str | None, duration: str, client: Client, as_json: bool) -> None:
    """Show which lines of your code take the most time in topology NAME, or only in COMPONENT.

    While this runs, the workers sample their own stacks, which slows them down slightly.
    """
    found = client.topology(name).profile(parse_duration(duration))
    if as_json:
        print_json(found)
    else:
        print_text("\n".join(lines(found, name, component)))


def lines(found: Profile, name: str, wanted: str | None) -> Iterator[str]:
    """The text for people: each component, and below it the calls, those that take longest first."""
    totals: Counter[str] = Counter()
    for stack in found.stacks:
        totals[stack.component] += stack.count
    shown = [component for component, _ in totals.most_common() if wanted in (None, component)]
    for component in shown:
        yield f"{component}: in its code {100 * totals[component] / max(1, found.samples):.0f}% of the time"
        yield from calls([stack for stack in found.stacks if stack.component == component], totals[component], 0)
    if not shown:
        yield f"no code from {wanted or name} ran during sampling"


def calls(stacks: Sequence[ProfiledStack], total: int, depth: int) -> Iterator[str]:
    """The lines at one depth, each followed by what it calls."""
    counts: Counter[str] = Counter()
    for stack in stacks:
        if len(stack.frames) > depth:
            counts[stack.frames[depth]] += stack.count
    for frame, count in counts.most_common():
        if count >= SHARE_MIN * total:
            yield f"{100 * count / total:5.0f}%  {'  ' * depth}{one_line(frame)}"
            below = [stack for stack in stacks if len(stack.frames) > depth and stack.frames[depth] == frame]
            yield from calls(below, total, depth + 1)
