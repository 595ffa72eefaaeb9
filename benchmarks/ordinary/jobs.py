"""The input, the state and the meter that the jobs of all engines share."""

import json
import os
import random
import time
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any, NamedTuple
from uuid import UUID

import pydantic

START = datetime(2026, 3, 1, tzinfo=UTC)
KEYS, VALUES, ROWS_PER_S = 10, 997, 100  # the last in event time
WARM_UP_S = 0.5
HOLD_FILE = "hold"
HOLD_POLL_S = 0.05


class Meter:
    """Writes the CPU time and the rows of this process to a file, for the given seconds after a warm-up.

    The warm-up begins after `first_row`, when each key has its state. A `.started` file marks the start of the
    measurement, which continues for as long as HOLD_FILE exists.
    """

    def __init__(self, folder: str, seconds: float, first_row: int = 0) -> None:
        self.first_row = first_row
        self.folder, self.waits_s = Path(folder), [WARM_UP_S, seconds]
        self.due = 0.0
        self.readings: list[tuple[float, int]] = []

    def note(self, rows: int) -> None:
        if rows < self.first_row or time.monotonic() < self.due:
            return
        if not self.waits_s and (self.folder / HOLD_FILE).exists():
            self.due = time.monotonic() + HOLD_POLL_S
            return
        self.readings.append((time.process_time(), rows))
        if len(self.readings) == 2:
            (self.folder / f"{os.getpid()}.started").touch()
        if self.waits_s:
            self.due = time.monotonic() + self.waits_s.pop(0)
            return
        self.due = float("inf")
        _, first, last = self.readings
        draft = self.folder / str(os.getpid())
        draft.write_text(json.dumps({"cpu_s": last[0] - first[0], "rows": last[1] - first[1]}))
        draft.rename(draft.with_suffix(".json"))


@dataclass
class Stats:
    count: int = 0
    total: Decimal = Decimal(0)
    seen: datetime = START
    recent: list[int] = field(default_factory=list)


class StatsModel(pydantic.BaseModel):
    count: int = 0
    total: Decimal = Decimal(0)
    seen: datetime = START
    recent: list[int] = []


def count_field(stats: Any, value: int) -> None:
    stats.count += 1


def count_entry(counts: Counter[int], value: int) -> None:
    counts[value] += 1


def keep_recent(events: list[Any], value: int) -> None:
    events.append({"value": value, "page": "home"})
    del events[:-100]


# How to make each state, and how a row changes it. Collections start nearly full, so slow jobs get no less work.
STATES: dict[str, tuple[Callable[[], Any], Callable[[Any, int], None]]] = {
    "dataclass": (Stats, count_field),
    "pydantic": (StatsModel, count_field),
    "deque": (lambda: deque(range(100), maxlen=100), deque.append),
    "list": (lambda: [{"value": n, "page": "home"} for n in range(100)], keep_recent),
    "set": (lambda: set(range(100, VALUES)), set.add),
    "counter": (lambda: Counter(range(VALUES)), count_entry),
    "large-set": (lambda: set(range(VALUES, 100_000)), set.add),
}


class Status(Enum):
    PAID = "paid"


def typed_order(n: int) -> dict[str, Any]:
    items = [{"sku": f"s{n + i}", "price": Decimal(n + i) / 100} for i in range(2)]
    return {"id": UUID(int=n), "at": START + timedelta(seconds=n), "status": Status.PAID, "items": items}


def user(n: int) -> str:
    return f"user{n}"


# Counts on two processes: how many keys there are, and how to make a key and a value.
SHUFFLES: dict[str, tuple[int, Callable[[int], Any], Callable[[int], Any]]] = {
    "str-key": (100_000, user, int),
    "uuid-key": (100_000, lambda n: UUID(int=n), int),
    "pair-key": (100_000, lambda n: (user(n), START.date()), int),
    "json-row": (1000, user, lambda n: json.loads(json.dumps(typed_order(n), default=str))),
    "typed-row": (1000, user, typed_order),
}


# State under more keys, as STATE/KEYS. A skewed job draws its keys from a Zipf distribution.
KEY_COUNTS = (10, 1000, 10_000, 100_000, "100000/skewed")
MANY_KEYS = [f"{state}/{keys}" for state in ("int", "dataclass") for keys in KEY_COUNTS]


class Ranges(NamedTuple):
    """A job that gives each row these `aggregates` of its key's last `rows`."""

    keys: int
    rows: int
    aggregates: dict[str, Any]

    @property
    def range_s(self) -> float:
        return self.keys * self.rows / ROWS_PER_S


COUNT_AND_SUM = {"n": "count", "sum": ("value", "sum")}
SIX_FEATURES = COUNT_AND_SUM | {name: ("value", name) for name in ("mean", "min", "max", "distinct")}
# Each time is a new distinct value, and stays a candidate for the minimum.
LARGEST_STATE = COUNT_AND_SUM | {name: ("at", name) for name in ("min", "distinct")}
ROLLING = {
    "rolling": Ranges(1000, 30, SIX_FEATURES),
    "rolling-sum-30": Ranges(KEYS, 30, COUNT_AND_SUM),
    "rolling-sum-1000": Ranges(KEYS, 1000, COUNT_AND_SUM),
    "rolling-hot-1000": Ranges(1, 1000, LARGEST_STATE),
    "rolling-hot-400000": Ranges(1, 400_000, LARGEST_STATE),
}


def count_keys(job: str) -> int:
    return int(job.split("/")[1]) if job in MANY_KEYS else KEYS


def count_first_rows(job: str) -> int:
    """Return the number of rows after which the state has its full size."""
    return ROLLING[job].keys * ROLLING[job].rows if job in ROLLING else count_keys(job)


def draw_keys(job: str) -> list[str]:
    """Each key once, and then a hundred times as many random ones."""
    keys = [user(n) for n in range(count_keys(job))]
    weights = [1 / rank for rank in range(1, len(keys) + 1)] if job.endswith("skewed") else None
    return keys + 20 * random.Random(1).choices(keys, weights, k=5 * len(keys))


def keys_and_values(job: str) -> tuple[list[Any], list[Any]]:
    """The rows of a job go round both lists."""
    if job in MANY_KEYS:
        return draw_keys(job), list(range(VALUES))
    if job in ROLLING:
        amounts = random.Random(1).choices(range(100, 50_000), k=VALUES)
        return [user(n) for n in range(ROLLING[job].keys)], [cents / 100 for cents in amounts]
    count, key, value = SHUFFLES.get(job, (KEYS, user, int))
    return [key(n) for n in range(count)], [value(n) for n in range(VALUES)]
