"""Whether upserts into a lake get slower: a day of commits, one a minute, with the manual's hourly maintenance."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from importlib import import_module
from itertools import count
from statistics import median
from typing import Any

from benchmarks.sinks import FIELDS, through
from benchmarks.stores.cpu import cpu_s
from rainband import Batch, Sink, Tuple

ROWS, CHANGED = 2000, 20
EARLY, LATE, HOUR = 20, 1440, 60
SAMPLE = 10  # commits up to each of these two


def scattered_keys(commit: int) -> range:
    return range(0, ROWS, ROWS // CHANGED)


def rising_keys(commit: int) -> range:
    return range(ROWS + (commit - 1) * CHANGED, ROWS + commit * CHANGED)


def measure(sink: Callable[..., Sink], maintain: Callable[[str], None], commits: int = LATE) -> dict[str, Any]:
    """Each function takes the name of a table."""
    return {keys.__name__: measure_with(keys, sink, maintain, commits) for keys in (scattered_keys, rising_keys)}


def measure_with(
    keys_of: Callable[[int], range], sink: Callable[..., Sink], maintain: Callable[[str], None], commits: int
) -> dict[str, float]:
    """The samples of a young and an old table take turns, to share noise."""

    def committer(name: str) -> Callable[[], float]:
        keyed, numbers = sink(name, key=["id"]), count(1)
        through(keyed, stack, [(key, "new", 0, 0.0) for key in range(ROWS)])()
        keyed.publish_staged()

        def commit() -> float:
            number = next(numbers)
            tups = [Tuple.of((key, "changed", number, 0.0), FIELDS) for key in keys_of(number)]
            batch = Batch(f"{name}-{number}")
            batch.previous = f"{name}-{number - 1}" if number > 1 else ""  # so that it checks for lost rows
            return cpu_s(lambda: (keyed.write(tups, batch), keyed.publish_staged()))

        return commit

    with ExitStack() as stack:
        old_name = f"old_{keys_of.__name__}"
        young, old = committer(f"young_{keys_of.__name__}"), committer(old_name)
        for _ in range(EARLY - SAMPLE):
            young()
        for number in range(1, commits - SAMPLE + 1):
            old()
            if number % HOUR == 0:
                maintain(old_name)
        early, late = map(median, zip(*[(young(), old()) for _ in range(SAMPLE)], strict=True))
    return {"early_s": round(early, 3), "late_s": round(late, 3), "ratio": round(late / early, 2)}


def compare(rounds: int) -> dict[str, Any]:
    """It ignores `rounds`, because one takes minutes, and each figure is already the median of several commits."""
    return {name: import_module(f"benchmarks.stores.{name}").measure_ageing() for name in ("iceberg", "delta")}
