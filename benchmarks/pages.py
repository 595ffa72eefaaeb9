"""docs/reference/benchmarks.md and its charts, made from page.md and the results of one run.

In page.md, `{scaling.cpu_2}` stands for that figure of that benchmark, and `{a.b / c.d}` for the ratio of two. The
lines between `<!-- if a -->` and `<!-- end -->` appear only once that benchmark has been measured.
`{runs}` stands for the table of when and how they were measured.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import reduce
from operator import getitem
from pathlib import Path
from statistics import median
from typing import Any

from benchmarks.charts import Bar, bar_chart, short
from benchmarks.scaling import WORKERS

TEMPLATE = Path(__file__).with_name("page.md")
OPTIONAL = re.compile(r"<!-- if (\S+) -->\n(.*?)<!-- end -->\n", re.DOTALL)
PLACEHOLDER = re.compile(r"\{([^{}]+)\}")
README_VERSION = re.compile(r"(?<=Measured with rainband )\S+")
README_STEADY = re.compile(r"(\| median delay, share of a core \|.*\n\|-.*\n)(?:\|.*\n)+")
README_STEADY_FORMS = {
    "stream": "**rainband**, exactly once",
    "quix-exactly-once": "Quix Streams, exactly once",
    "stream-at-least-once": "**rainband**, at least once",
    "quix": "Quix Streams, at least once",
    "bytewax": "bytewax, at least once",
    "pathway": "Pathway, at least once",
}


def page(template: str, results: Mapping[str, Any]) -> str:
    """Raises KeyError for a figure that was not measured."""

    def figure(found: re.Match[str]) -> str:
        if found[1] == "runs":
            return table_of_runs(results["runs"])
        value, *divisors = (look_up(results, path.split(".")) for path in found[1].split(" / "))
        return value if isinstance(value, str) else number(value / divisors[0] if divisors else value)

    def if_measured(found: re.Match[str]) -> str:
        try:
            reduce(getitem, found[1].split("."), results)
        except KeyError:
            return ""
        return found[2]

    return PLACEHOLDER.sub(figure, OPTIONAL.sub(if_measured, template))


def readme(text: str, results: Mapping[str, Any]) -> str:
    """The README, with the table of steady rates and the version that it was measured with."""
    if "steady" not in results:
        return text
    text = README_STEADY.sub(lambda table: table[1] + steady_rows(results["steady"]["forms"]), text)
    return README_VERSION.sub(results["runs"]["steady"]["rainband"], text)


def steady_rows(forms: Mapping[str, Any]) -> str:
    rows = []
    for form, label in README_STEADY_FORMS.items():
        idle, *rates = forms[form]["by_rate"].values()
        cells = [f"{rate['p50_ms']:,.0f} ms, {rate['cpu_percent']:.0f}%" for rate in rates]
        rows.append(f"| {label} | {idle['cpu_percent']:.1f}% | {' | '.join(cells)} |\n")
    return "".join(rows)


def table_of_runs(runs: Mapping[str, Any]) -> str:
    """One row for the benchmarks that were measured in the same way."""
    commands: dict[str, list[str]] = {}
    for run in runs.values():
        machine = f"{run['cpu']}, {run['memory']}, {'otherwise idle' if run['was_idle'] else 'busy with other work'}"
        how = f"{run['date']} | {run['rainband']}, {run['build']} | {run['python']} | {machine} | {run['rounds']}"
        commands.setdefault(how, []).append(f"`{run['command']}`")
    rows = [f"| {', '.join(names)} | {how} |" for how, names in commands.items()]
    return "\n".join(["| benchmarks | date | rainband | Python | machine | rounds |", "|---" * 6 + "|", *rows])


def look_up(found: Any, path: list[str]) -> Any:
    """A list holds rounds, and gives their median, unless the path names an index."""
    if isinstance(found, list) and not (path and path[0].isdigit()):
        return median(look_up(one, path) for one in found)
    if not path:
        return found
    return look_up(found[int(path[0]) if isinstance(found, list) else path[0]], path[1:])


def number(value: float) -> str:
    return short(value) if value >= 10_000 else f"{value:,.0f}" if value >= 100 else f"{value:.{2 + (value >= 1)}g}"


def charts(results: Mapping[str, Any]) -> dict[str, str]:
    """File name and SVG."""
    costs = {f"{n} worker{'s' * (n > 1)}": results["scaling"]["rounds"][f"ns_per_word_{n}"] for n in WORKERS}
    bars = [Bar(label, median(rounds), min(rounds), max(rounds), True) for label, rounds in costs.items()]
    return {
        "cost-by-workers.svg": bar_chart("Cost against workers", "CPU nanoseconds per word, median and range", bars)
    }
