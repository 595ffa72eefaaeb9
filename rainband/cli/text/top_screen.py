"""The content of `rainband top`: the diagnosis, the components and the last minutes, fitted to the terminal."""

from __future__ import annotations

import textwrap
from collections import deque
from collections.abc import Sequence
from typing import TYPE_CHECKING

from rich.text import Text

from rainband.cli.text.monitor_text import has_earlier_totals, in_order, latency, name_counts, number
from rainband.cli.text.output import escape_controls, one_line
from rainband.core.durations import describe_duration
from rainband.runtime.health.diagnosis import percent

if TYPE_CHECKING:
    from rainband.records.statistics import Statistics

SPARKS = "▁▂▃▄▅▆▇█"
BAR_WIDTH = 12
SAMPLES_MAX = 240
NAME_WIDTH = 28

# Everybody can tell blue from orange, and the characters in the bars show the same without colour.
BUSY, BLOCKED, QUIET, BAD = "blue", "dark_orange", "bright_black", "bold red"


class TopScreen:
    """Draws one topology. It keeps the last rates and latencies for the small charts."""

    def __init__(self) -> None:
        self.rates: deque[float] = deque(maxlen=SAMPLES_MAX)
        self.latencies: deque[float] = deque(maxlen=SAMPLES_MAX)

    def draw(self, now: Statistics, width: int, height: int) -> Text:
        """The whole screen. If some components do not fit, the last line says how many."""
        self.rates.append(now.acked_per_s + now.untracked_per_s)
        self.latencies.append(now.latency.p99_s)
        lines = [*headline(now, width), Text(), *self._charts(now, width), *ledger(now, width), Text()]
        rows = components(now)
        room = max(height - len(lines) - 1, 1)
        if len(rows) > room + 1:
            rows = [*rows[:room], Text(f"... and {len(rows) - room} more: use the web UI or a larger window", QUIET)]
        return Text("\n").join([*lines, *rows])

    def _charts(self, now: Statistics, width: int) -> list[Text]:
        """The charts of rates and latencies."""
        wide = max(min(width - 60, 60), 8)
        acked, pending = name_counts(now)
        waiting = f"{number(now.pending)} {pending}" + (f", {number(now.lag)} lag" if now.lag is not None else "")
        rates, latencies = f"{number(self.rates[-1])}/s", f"{latency(now.latency.p99_s)}"
        title = "rows acked" if acked == "acked" else acked
        if now.untracked:
            title = "throughput"
        charts = [
            (f"{title:13}", rates, self.rates, waiting),
            ("latency, p99 ", latencies, self.latencies, f"p50 {latency(now.latency.p50_s)}"),
        ]
        return [
            Text.assemble(name, (f"{value:>10} ", "bold"), (f"{sparkline(past, wide):{wide}}", BUSY), f"  {beside}")
            for name, value, past, beside in charts
        ]


def headline(now: Statistics, width: int) -> list[Text]:
    """The name and status, then what limits the topology, and what to do about it."""
    from rainband.client.running import status_text

    workers = f"{now.workers_running} of {now.workers_wanted} workers"
    status = f"{status_text(now)}  {workers}  up {describe_duration(now.uptime_s)}"
    verdict = str(now.health.verdict), "" if now.health.verdict == "healthy" else BAD
    lines = [Text.assemble((now.name, "bold"), "  ", (status, QUIET), "  ", verdict)]
    wrong = [found.text for found in now.health.findings[:1] if found.text != now.diagnosis.text]
    lines += [Text(line, BAD) for text in wrong for line in textwrap.wrap(plain(text), width)]
    lines += [Text(line, "bold") for line in textwrap.wrap(plain(now.diagnosis.text), width)]
    lines += [Text(line) for line in textwrap.wrap(plain(now.diagnosis.cure), width)]
    return lines + [Text(line, "bold") for line in textwrap.wrap(plain(now.standstill), width)]


def ledger(now: Statistics, width: int) -> list[Text]:
    """Where all rows are, on one line if they fit."""
    acked, pending = name_counts(now)
    if pending == "pending":
        pending = "in flight"
    emitted = Text.assemble(
        f"{now.emitted + now.untracked:,} emitted = {now.acked:,} {acked} + {now.pending:,} {pending} + ",
        (f"{now.failed:,} failed", BAD if now.failed else ""),
        " + ",
        (f"{now.lost:,} lost", BAD if now.lost else ""),
        f" + {now.untracked:,} untracked" if now.untracked else "",
    )
    others = Text.assemble(
        f"{now.replayed:,} replayed",
        "; in all versions: " if has_earlier_totals(now) else ", ",
        f"{now.dead_letters:,} dead-lettered",
        (f", {now.late:,} late" if now.late else "", BAD),
    )
    line = Text.assemble(emitted, "   ", others)
    return [line] if len(line) <= width else [emitted, others]


def components(now: Statistics) -> list[Text]:
    """A line for each component, in the order of the flow, and indented by its distance from the spouts."""
    depths = depth_of(now)
    numbers = "".join([f"{name:>8}" for name in ("IN/S", "OUT/S", "QUEUED", "P50", "P99", "ERRORS")])
    header = f"{'COMPONENT':{NAME_WIDTH}} {'BUSY, WAITS':{BAR_WIDTH + 5}}{numbers}"
    lines = [Text(header, QUIET)]
    for name in in_order(now):
        found = now.components[name]
        label = ("  " * min(depths[name], 6) + plain(name))[:NAME_WIDTH]
        style = "bold reverse" if name == now.diagnosis.component else "bold" if found.kind == "spout" else ""
        label_text = Text.assemble((label, style), " " * (NAME_WIDTH + 1 - len(label)))
        is_spout = found.kind == "spout"
        cells = (
            "" if is_spout else number(found.executed_per_s),
            number(found.emitted_per_s),
            "" if is_spout else number(found.queued),
            latency(found.latency.p50_s),
            latency(found.latency.p99_s),
        )
        numbers = "".join([f"{cell:>8}" for cell in cells])
        errors = Text(f"{number(found.errors) if found.errors else '':>8}", BAD)
        lines.append(Text.assemble(label_text, bar(*busiest(now, name)), numbers, errors))
    return lines


def busiest(now: Statistics, component: str) -> tuple[float, float]:
    """How much of its time the busiest task works and waits. An average would hide a hot key."""
    shares = [(task.busy, task.blocked) for task in now.tasks if task.component == component]
    return max(shares, key=sum, default=(0.0, 0.0))


def bar(busy: float, blocked: float) -> Text:
    """Draw the time at work (=) and the time held back (w), followed by the larger of the two as a number."""
    working = min(round(busy * BAR_WIDTH), BAR_WIDTH)
    waiting = min(round(blocked * BAR_WIDTH), BAR_WIDTH - working)
    rest = BAR_WIDTH - working - waiting
    return Text.assemble(
        ("=" * working, BUSY), ("w" * waiting, BLOCKED), ("." * rest, QUIET), f"{percent(max(busy, blocked)):>6}"
    )  # fmt: skip


def depth_of(now: Statistics) -> dict[str, int]:
    """The most components that a tuple passes on its way to each component. Cycles are counted once."""
    depths = dict.fromkeys(now.components, 0)
    for name in in_order(now):
        for edge in now.edges:
            if edge.source == name and edge.target in depths and edge.target != name:
                depths[edge.target] = min(max(depths[edge.target], depths[name] + 1), len(depths))
    return depths


def sparkline(values: Sequence[float], width: int) -> str:
    """The last `width` values as blocks. The highest value gets a full block."""
    shown = list(values)[-width:]
    top = max(shown, default=0.0) or 1.0
    return "".join([SPARKS[round(value / top * (len(SPARKS) - 1))] for value in shown])


def plain(text: str) -> str:
    return escape_controls(one_line(text))
