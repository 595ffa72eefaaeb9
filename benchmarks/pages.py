"""The pages that show the stored results, each made from a template in this folder.

`page.md` gives docs/reference/benchmarks.md, and `speed.md` a section of the README.

In each, `{scaling.frames_per_s}` stands for that figure of that benchmark, and `{a.b / c.d}` for the ratio of two.
With `~` in front, the range of the rounds follows the median. Such a ratio is taken round by round.
The lines between `<!-- if a -->` and `<!-- end -->` appear only once that benchmark has been measured.
`{runs}` stands for the table of when and how they were measured, and `{release}` for the release behind its figures.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import reduce
from operator import getitem
from pathlib import Path
from statistics import median
from typing import Any

TEMPLATE = Path(__file__).with_name("page.md")
OPTIONAL = re.compile(r"<!-- if (\S+) -->\n(.*?)<!-- end -->\n", re.DOTALL)
PLACEHOLDER = re.compile(r"\{([^{}]+)\}")
README_TEMPLATE = Path(__file__).with_name("speed.md")
README_SECTION = re.compile(r"^## Speed\n.*?(?=\n^## )", re.DOTALL | re.MULTILINE)


def page(template: str, results: Mapping[str, Any]) -> str:
    """Raises KeyError for a figure that was not measured."""

    def figure(found: re.Match[str]) -> str:
        if found[1] == "runs":
            return table_of_runs(results["runs"])
        if found[1] == "release":
            return " and ".join(list_releases(template, results))
        if found[1].startswith("~"):
            return format_spread(results, found[1][1:])
        value, *divisors = (look_up(results, path.split(".")) for path in found[1].split(" / "))
        return value if isinstance(value, str) else number(value / divisors[0] if divisors else value)

    def if_measured(found: re.Match[str]) -> str:
        try:
            reduce(getitem, [int(key) if key.isdigit() else key for key in found[1].split(".")], results)
        except KeyError:
            return ""
        return found[2]

    return PLACEHOLDER.sub(figure, OPTIONAL.sub(if_measured, template))


def readme(text: str, results: Mapping[str, Any]) -> str:
    """The README, with the stored figures in its section on speed."""
    return README_SECTION.sub(lambda _: page(README_TEMPLATE.read_text(), results), text)


def list_releases(template: str, results: Mapping[str, Any]) -> list[str]:
    """The releases with which the template's figures were measured."""
    names = {figure.lstrip("~").partition(".")[0] for figure in PLACEHOLDER.findall(template)}
    return sorted({run["rainband"] for name, run in results["runs"].items() if name in names})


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


def list_rounds(results: Any, path: list[str]) -> list[float]:
    """A figure's value in each round. Raises KeyError if only its median was stored."""
    if isinstance(results, list):
        return [look_up(result, path) for result in results]
    if not path:
        raise KeyError("the rounds of a figure")
    return list_rounds(results[path[0]], path[1:])


def format_spread(results: Mapping[str, Any], expression: str) -> str:
    """The median and the range of a figure or a ratio, such as "1.2 (0.9–1.4) M"."""
    values, *divisors = (list_rounds(results, path.split(".")) for path in expression.split(" / "))
    if divisors:
        values = [value / divisor for value, divisor in zip(values, divisors[0], strict=True)]
    scale, unit = (1e6, " M") if median(values) >= 100_000 else (1, "")
    figures = [pick(values) / scale for pick in (median, min, max)]
    middle, low, high = (f"{figure:,.0f}" if figure >= 100 else number(figure) for figure in figures)
    return f"{middle} ({low}–{high}){unit}"


def number(value: float) -> str:
    return short(value) if value >= 10_000 else f"{value:,.0f}" if value >= 100 else f"{value:.{2 + (value >= 1)}g}"


def short(value: float) -> str:
    """1.23 M, 45.6 k, 789, 0.12."""
    for unit, size in (("M", 1e6), ("k", 1e3)):
        if value >= 0.9995 * size:  # which three digits round up to it
            return f"{value / size:.3g} {unit}"
    return f"{value:.3g}"
