"""What state costs: beside a topology without it, with many keys, by checkpoints, and how soon windows close."""

from __future__ import annotations

from statistics import median

from benchmarks.harness import Cluster, Outcome, Wish
from benchmarks.peers.corpus import lines_file
from benchmarks.results import Result, WrongCount, percentiles
from benchmarks.throughput import middle, row, word_count, words_of

ROUNDS = 5
KEYS = (100_000, 1_000_000)
FEW_KEYS = 1_000
SELDOM_S = 30.0  # longer than warm-up and window together


def state(cluster: Cluster, wish: Wish) -> Result:
    """The word count with its counts as state and a checkpoint each second, in turns with the plain one.

    `times`: its CPU seconds per million words over those of the plain one, and its rate over that, as medians.
    """
    pairs = [(word_count(cluster, wish), with_state(cluster, wish)) for _ in range(ROUNDS)]
    return middle([kept for _, kept in pairs]) | {"times": ratios(pairs)}


def with_state(cluster: Cluster, wish: Wish) -> Result:
    """Counts are in the checkpoints, so what is compared with the truth is how many words were counted."""
    outcome = cluster.run("words.py", [wish.flag, str(lines_file()), "state"], wish)
    return counted("state", outcome, wish, words_of(outcome.sum("lines", "emitted")))


def combined(cluster: Cluster, wish: Wish) -> Result:
    """The word count with `Count`. Lines are acked when a checkpoint has them, so the rate is that of words counted."""
    outcome = cluster.run("words.py", [wish.flag, str(lines_file()), "combined"], wish)
    found = counted("word-count-combined", outcome, wish, words_of(outcome.sum("lines", "emitted")))
    if outcome.sum("lines", "acked") != outcome.sum("lines", "emitted"):
        raise WrongCount("word-count-combined: not all lines were acked")
    return found | {"acked_per_s": None}


def hot_key(cluster: Cluster, wish: Wish) -> Result:
    """A running sum with half of all rows on one key. `times` compares it with even keys, as in `state`."""
    pair = []
    for share in ("0", "0.5"):
        outcome = cluster.run("everyday.py", [share], wish, function="hot_key")
        pair.append(counted("hot-key", outcome, wish, outcome.sum("orders", "emitted")))
    return pair[1] | {"acked_per_s": None, "times": ratios([(pair[0], pair[1])])}


def checkpoints(cluster: Cluster, wish: Wish) -> Result:
    """Keys that all change within each checkpoint's second, in turns with a run that takes no checkpoints.

    `keys` has for each number of keys the ratios of both, and the memory per key, with what checkpoints need. Latencies
    are from the emit to the call of the bolt, since rows of topologies with state are acked when a checkpoint has them.
    """
    few = with_keys(cluster, wish, FEW_KEYS, 1.0)
    found, runs = few, []
    for keys in KEYS:
        pairs = [(with_keys(cluster, wish, keys, SELDOM_S), with_keys(cluster, wish, keys, 1.0)) for _ in range(ROUNDS)]
        found = middle([kept for _, kept in pairs])
        each_b = (found["rss_mb_max"] - few["rss_mb_max"]) * 1e6 / keys
        p999 = [kept["latency_ms"]["p999"] / without["latency_ms"]["p999"] for without, kept in pairs]
        runs.append({"keys": keys, "bytes_per_key": round(each_b), **ratios(pairs), "p999": round(median(p999), 2)})
    return found | {"name": "checkpoints", "keys": runs}


def with_keys(cluster: Cluster, wish: Wish, keys: int, interval_s: float) -> Result:
    settings = {"topology.checkpoint.interval.secs": interval_s}
    outcome = cluster.run("keys.py", [str(keys), "state"], wish, config=settings)
    found = counted("keys", outcome, wish, outcome.sum("numbers", "emitted"))
    under_way = {int(at): count for totals in outcome.of("count") for at, count in totals["way_us"].items()}
    return found | {"latency_ms": percentiles(under_way)}


def windows(cluster: Cluster, wish: Wish) -> Result:
    """Counts by key and second. `closed_ms`: how long after its end a second closed, as median and worst."""
    outcome = cluster.run("keys.py", [str(FEW_KEYS), "window"], wish)
    closed = [seconds for totals in outcome.of("count") for seconds in totals["closed_s"][1:]]
    if not closed:
        raise WrongCount("no window has closed")
    found = counted("windows", outcome, wish, outcome.sum("numbers", "emitted"))
    return found | {"closed_ms": {"p50": round(median(closed) * 1e3, 1), "max": round(max(closed) * 1e3, 1)}}


def window_count(cluster: Cluster, wish: Wish) -> Result:
    """Words counted by word and second. The sum over all windows is compared with the truth.

    Rows are acked when a checkpoint has them, all at once, so the rate is that of the words counted.
    """
    outcome = cluster.run("words.py", [str(lines_file())], wish, function="by_second")
    missing = words_of(outcome.sum("lines", "emitted")) - outcome.sum("total", "reached")
    found = row("window-count", outcome, "count", wish, lost=max(0, missing), duplicated=max(0, -missing))
    return found | {"acked_per_s": None, "latency_ms": None}


def counted(name: str, outcome: Outcome, wish: Wish, emitted: int) -> Result:
    """The result of a run, if `count` was given as many tuples as were emitted."""
    missing = emitted - outcome.last.components["count"].executed
    return row(name, outcome, "count", wish, lost=max(0, missing), duplicated=max(0, -missing))


def ratios(pairs: list[tuple[Result, Result]]) -> dict[str, float]:
    """CPU and rate of the second of each pair over those of the first, as medians."""
    cpu = [kept["cpu_s_per_million"] / plain["cpu_s_per_million"] for plain, kept in pairs]
    rate = [kept["tuples_per_s"] / plain["tuples_per_s"] for plain, kept in pairs]
    return {"cpu": round(median(cpu), 2), "rate": round(median(rate), 2)}
