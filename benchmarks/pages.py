"""The generated parts of docs/benchmarks.md, and its charts. All other text of the page is written by hand."""

from __future__ import annotations

import re
import statistics
from collections.abc import Iterable, Mapping, Sequence
from functools import reduce
from operator import getitem
from typing import Any

from benchmarks.charts import Bar, bar_chart, short
from benchmarks.compare import FLOOR, PYTHON_BOLTS, RAINBAND, Score
from benchmarks.results import Result

GENERATED = re.compile(r"(<!-- generated: (\w+) -->\n).*?(<!-- end -->)", re.DOTALL)
LATENCY = {"latency_ms": "p50 / p99 / p99.9 ms"}
RATE = {"tuples_per_s": "per s", "cpu_s_per_million": "CPU-s/M", **LATENCY, "rss_mb_max": "MB"}
SIZED = {"bytes": "bytes", "mb_per_s": "MB/s", **RATE}
SLOWED = {"keys": "keys", "bytes_per_key": "bytes per key", "rate": "rate", "cpu": "CPU", "p999": "p99.9"}

# Benchmarks that vary one thing: the heading, the key of the list of steps, and the columns.
SERIES = {
    "latency": ("Latency at a given rate", "rates", {"rate_per_s": "per s", **LATENCY}),
    "checkpoints": ("A checkpoint per second, relative to none", "keys", SLOWED),
    "size": ("Large values", "sizes", SIZED),
    "columns": ("NumPy arrays", "sizes", SIZED),
    "pending": ("The pending limit", "pending", {"pending_max": "limit", **RATE}),
    "tasks": ("Many tasks", "tasks", {"tasks": "tasks", **RATE}),
    "workers": ("Many workers", "workers_tried", {"workers": "workers", **RATE}),
}
# Single figures: the benchmark, the path into its result, the unit, and what it is.
FIGURES = (
    ("start, 2 workers", "first_ack_s.median", "s", "from submit to the first ack, with 2 workers"),
    ("windows, 1 worker", "closed_ms.p50", "ms", "from the end of a window to its result"),
    ("idle", "rss_mb_max", "MB", "memory of an idle worker"),
    ("trees", "bytes_per_tree", "bytes", "memory per pending row"),
    ("overload", "rss_mb_max", "MB", "most memory of a worker whose bolt cannot keep up"),
    ("test", "complete_topology_ms.median", "ms", "a test with `complete_topology`"),
    ("cli", "command_ms.list.median", "ms", "`rainband list`"),
    ("page", "frames_per_s", "frames/s", "the web page with 1,000 tasks"),
    ("scheduler", "placed_s", "s", "placing 10,000 executors on 1,000 supervisors"),
    ("nimbus", "answer_ms.p99", "ms", "p99 of Nimbus's answers to 1,000 supervisors"),
)


def page(text: str, own: Mapping[str, Any], peers: Mapping[str, Any], scores: Sequence[Score]) -> str:
    """`text` with new content between each `<!-- generated: NAME -->` and its `<!-- end -->`."""
    parts = {
        "summary": summary(scores),
        "peers": compared(peers, scores),
        "alone": measured(own.get("results", {})),
        "machines": machines({**peers.get("runs", {}), **own.get("runs", {})}),
    }
    return GENERATED.sub(lambda found: "\n".join([found[1], *parts[found[2]], found[3]]), text)


def charts(scores: Sequence[Score]) -> dict[str, str]:
    """File name and SVG."""
    found = {}
    for contest, entered in contests(scores).items():
        bars = [Bar(name_of(s), s.rate, min(s.rates), max(s.rates), s.engine == RAINBAND) for s in entered]
        found[file_of(contest)] = bar_chart(contest, "tuples per second, median and range", bars)
    return found


def contests(scores: Sequence[Score]) -> dict[str, list[Score]]:
    """The entries of each contest, fastest first. Of a peer's profiles, only the fastest is entered."""
    found: dict[str, list[Score]] = {}
    for score in sorted((score for score in scores if score.rates), key=lambda score: -score.rate):
        entered = found.setdefault(score.contest, [])
        # The entries of these two are different programs, not profiles.
        if score.engine in (RAINBAND, PYTHON_BOLTS) or score.engine not in [other.engine for other in entered]:
            entered.append(score)
    return found


def summary(scores: Sequence[Score]) -> list[str]:
    """Each peer against rainband's fastest entry that takes one tuple per call, and no more cores than the peer."""
    rows = []
    for contest, entered in contests(scores).items():
        plain = [s for s in entered if s.engine == RAINBAND and not s.title.startswith(("execute_batch", "uncompiled"))]
        for peer in (s for s in entered if s.engine not in (RAINBAND, FLOOR)):
            if ours := next((s for s in plain if cores(s) <= cores(peer)), None):
                ratios = [f"{cell(ratio)}×" for ratio in (ours.rate / peer.rate, peer.cpu / ours.cpu)]
                rows.append([contest, name_of(peer), f"{cores(ours)} / {cores(peer)}", *ratios])
    return table(["job", "peer", "cores: rainband / peer", "rainband's rate", "per CPU second"], rows)


def compared(peers: Mapping[str, Any], scores: Sequence[Score]) -> list[str]:
    parts = []
    for contest, entered in contests(scores).items():
        parts += [f"### {contest.capitalize()}\n", f"`{peers['runs'][contest]['command']}`\n"]
        parts += [f"![{contest}](benchmarks/{file_of(contest)})\n"]
        parts += table(["", "per s", "CPU-s/M", "p50 / p99 ms", "cores", "rounds"], map(score_row, entered))
    failed = sorted({f"- {s.contest}; {name_of(s)}: {problem}" for s in scores for problem in s.problems})
    return [*parts, *(["Rounds without a figure:\n", *failed, ""] if failed else [])]


def score_row(score: Score) -> list[str]:
    latency = [cell(statistics.median(values)) for values in (score.p50_ms, score.p99_ms) if values]
    return [
        f"**{name_of(score)}**" if score.engine == RAINBAND else name_of(score),
        short(score.rate),
        cell(score.cpu),
        " / ".join(latency) or "–",
        cell(statistics.median(score.cores)),
        str(len(score.rates)) + (f" of {len(score.rates) + len(score.problems)}" if score.problems else ""),
    ]


def measured(results: Mapping[str, Result]) -> list[str]:
    rates, series = [], []
    for title, each in results.items():
        if each["name"] in SERIES:
            heading, key, columns = SERIES[each["name"]]
            steps = [[cell(step[name]) for name in columns] for step in each[key]]
            series += [f"### {heading} (`{title}`)\n", *table(list(columns.values()), steps)]
        elif each["cpu_s_per_million"]:
            rates.append([f"`{title}`", *(cell(each[name]) for name in RATE)])
    figures = [
        [f"`{title}`", what, f"{cell(reduce(getitem, path.split('.'), results[title]))} {unit}"]
        for title, path, unit, what in FIGURES
        if title in results
    ]
    return [*table(["benchmark", *RATE.values()], rates), *table(["benchmark", "what", "result"], figures), *series]


def machines(runs: Mapping[str, Any]) -> list[str]:
    titles: dict[tuple[str, ...], list[str]] = {}
    for title, run in runs.items():
        where = tuple(run["machine"][name] for name in ("date", "cpu", "memory", "python", "build"))
        titles.setdefault(where, []).append(title)
    rows = [[*where, "; ".join(names)] for where, names in sorted(titles.items())]
    return table(["date", "processor", "memory", "Python", "build", "benchmarks"], rows)


def cores(score: Score) -> int:
    return max(1, round(statistics.median(score.cores)))


def file_of(contest: str) -> str:
    return contest.lower().replace(", ", "-").replace(" ", "-") + ".svg"


def name_of(score: Score) -> str:
    return f"{score.engine}, {score.title}"


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> list[str]:
    lines = [f"| {' | '.join(row)} |" for row in rows]
    return [f"| {' | '.join(head)} |", "|---" * len(head) + "|", *lines, ""] if lines else []


def cell(value: Any) -> str:
    if isinstance(value, Mapping):
        return " / ".join(map(cell, value.values()))
    return "–" if value is None else f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
