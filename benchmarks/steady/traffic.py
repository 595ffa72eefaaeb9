"""Sends rows at a steady rate through a job, and times each one until its result can be read."""

from __future__ import annotations

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from statistics import median

from benchmarks.results import WrongCount

RATES = (0, 100, 1000, 10_000)  # rows per second
WARM_UP_S, START_S, CATCH_UP_S = 1.0, 90.0, 60.0
TICK_S = 0.002

Figures = dict[str, dict[str, float]]
"""By rate: `cpu_percent` of one core, and `p50_ms` and `p99_ms` unless the job was idle.

`sending_p50_ms` is how long the rows took to reach the job's source, which is not part of their delay.
"""


class Traffic(ABC):
    """Rows are numbered from 0. A subclass sends them, and says which have arrived.

    Times are those of the wall clock, so that they can be compared with a server's.
    """

    rates: tuple[int, ...] = RATES
    warm_up_s = WARM_UP_S

    def __init__(self) -> None:
        self.sent_at: list[float] = []
        self.arrived_at: dict[int, float] = {}

    @abstractmethod
    def send(self, rows: range) -> None: ...

    @abstractmethod
    def receive(self) -> list[int]:
        """The rows whose results have become visible, after a short wait if there are none."""

    def stored_at(self, rows: range) -> list[float]:
        """When the job could first have read each of these rows."""
        return self.sent_at[rows.start : rows.stop]

    @contextmanager
    def receiving(self) -> Iterator[None]:
        is_over = threading.Event()

        def note_arrivals() -> None:
            while not is_over.is_set():
                rows, now = self.receive(), time.time()
                for row in rows:
                    self.arrived_at.setdefault(row, now)

        thread = threading.Thread(target=note_arrivals, daemon=True)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()

    def send_now(self, count: int) -> None:
        first = len(self.sent_at)
        self.sent_at += [time.time()] * count
        self.send(range(first, first + count))

    def keep_sending(self, rate: int, seconds: float) -> range:
        """Returns the rows that were sent."""
        first, began = len(self.sent_at), time.monotonic()
        while (now := time.monotonic()) < began + seconds:
            if due := first + int((now - began) * rate) - len(self.sent_at):
                self.send_now(due)
            time.sleep(TICK_S)
        return range(first, len(self.sent_at))

    def wait_for_all(self, timeout_s: float) -> None:
        """Raises WrongCount."""
        until = time.monotonic() + timeout_s
        while len(self.arrived_at) < len(self.sent_at):
            if time.monotonic() > until:
                raise WrongCount(f"only {len(self.arrived_at):,} of {len(self.sent_at):,} rows have a result")
            time.sleep(0.05)

    def measure(self, cpu_s: Callable[[], float], seconds: float) -> Figures:
        """Run each of the rates for `seconds`. `cpu_s` is the CPU time of the job so far. Raises WrongCount."""
        figures: Figures = {}
        with self.receiving():
            self.keep_sending(100, 0.5)
            self.wait_for_all(START_S)
            for rate in self.rates:
                self.keep_sending(rate, self.warm_up_s)
                began, cpu_before_s = time.monotonic(), cpu_s()
                rows = self.keep_sending(rate, seconds)
                cores = (cpu_s() - cpu_before_s) / (time.monotonic() - began)
                self.wait_for_all(CATCH_UP_S)
                figures[str(rate)] = {"cpu_percent": 100 * cores, **(self.delays_of(rows) if rows else {})}
        return figures

    def delays_of(self, rows: range) -> dict[str, float]:
        stored_at = dict(zip(rows, self.stored_at(rows), strict=True))
        delays = sorted([self.arrived_at[row] - stored_at[row] for row in rows])
        return {
            "p50_ms": 1000 * delays[len(delays) // 2],
            "p99_ms": 1000 * delays[len(delays) * 99 // 100],
            "sending_p50_ms": 1000 * median([stored_at[row] - self.sent_at[row] for row in rows]),
        }
