"""Decides when a table without an explicit `batch_s` ends a batch, if its results are wanted soon.

    at least once        as soon as the cost of the last batches allows
    fast checkpoints     so that the results reach their sinks just before the next checkpoint
    otherwise            once a second, which the readers do by themselves

DuckDB takes milliseconds for a batch however small it is. So batches may take only a share of the time, and under a
backlog they grow until they are full.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from math import inf
from statistics import median
from typing import Any

from rainband import Feed, Wakeup
from rainband.sql.connectors import OWN_OPTIONS, traits_of
from rainband.sql.plan import Table

TIME_SHARE = 0.2
SHORTEST_S = 0.01
LONGEST_S = OWN_OPTIONS["batch_s"]
MARGIN_S = 0.002  # between the results and their checkpoint
SAMPLES = 5
KAFKA_COLLECTING = {"fetch.min.bytes", "fetch.wait.max.ms"}  # which `spout_of` sets


class BatchTimer:
    """Shared by the readers of a task, so that one call of DuckDB serves all partitions.

    `is_prompt`: batches may be shorter than a second, so the source must not hold rows back. Input that `ends` is
    read in full batches.
    """

    def __init__(self, feed: Feed, tables: Collection[Table], ends: bool) -> None:
        self.feed = feed
        feed.has_own_batches = True
        written = feed.results_written()
        is_free = not ends and not any("batch_s" in table.options for table in tables)
        self.is_at_least_once = written == "at once"
        self.is_prompt = is_free and written != "each interval"
        self.ended_at = -inf  # the last batch
        self._costs_s = deque([0.0], maxlen=SAMPLES)
        self._affordable_s: float = SHORTEST_S
        self._working_since: float | None = None

    def due_at(self) -> float | None:
        """When the rows that are read until then make a batch. None if `batch_s` decides that."""
        if not self.is_prompt:
            return None
        affordable_s = self._affordable_s
        if self.is_at_least_once:
            return self.ended_at + affordable_s
        if (pace := self.feed.checkpoint_pace) is None:
            return None
        checkpoint_at, pace_s = pace
        if checkpoint_at < self.ended_at:  # none has followed the last batch, which may have had no results
            return self.ended_at + max(pace_s, affordable_s)
        lead_s = max(self._costs_s) + MARGIN_S
        return max(checkpoint_at + pace_s - lead_s, self.ended_at + affordable_s)

    def end_batch(self) -> None:
        """A batch that is full early, or that follows those of other partitions, does not move the next one."""
        if self.feed.now() >= (self.due_at() or -inf):
            self.ended_at = self.feed.now()
        if self._working_since is None:
            self._working_since = self.feed.wall()  # because `now` stands still during a pass of the loop

    def note_results(self) -> None:
        """The bolts have executed all batches so far."""
        if self._working_since is not None:
            self._costs_s.append(max(0.0, self.feed.wall() - self._working_since))
            self._affordable_s = min(LONGEST_S, max(SHORTEST_S, median(self._costs_s) / TIME_SHARE))
            self._working_since = None


def stop_collecting(table: Table, source: Any) -> None:
    """Let the broker of a Kafka table send rows at once, because its batches are short. The user's settings stay."""
    if traits_of(table).collects_batches:
        for name in KAFKA_COLLECTING - {*table.options.get("settings", ())}:
            source.settings.pop(name, None)


def no_later_than(wakeup: Wakeup | None, at: float, poll_at: float) -> Wakeup | None:
    """The wake-up of a reader whose batch is due `at` that time. A reader that is polled continues at `poll_at`."""
    if at == inf:
        return wakeup
    return Wakeup(at=min(at, poll_at)) if wakeup is None else wakeup._replace(at=min(wakeup.at, at))
