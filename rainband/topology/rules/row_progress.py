"""Tells an ending or a move whether the rows that it waits for still move."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from rainband.core.config.settings import Config
from rainband.records.heartbeats import WorkerHeartbeat
from rainband.topology.plan import Plan
from rainband.topology.rules.confirmed_rows import (
    confirmed_bolts,
    confirming_spouts,
    count_unfinished,
    list_unrepeatable_spouts,
)


class Progress:
    """Watches the rows that an ending waits for. They were last seen to move at `moved_at`. Pure."""

    def __init__(self, plan: Plan, now: float) -> None:
        self.plan = plan
        self.spouts = confirming_spouts(plan)
        self.bolts = sorted(confirmed_bolts(plan), key=lambda name: (-plan.components[name].level, name))  # sinks last
        self.timeout_s = float(Config(plan.config)["topology.message.timeout.secs"])
        self.unfinished: Counter[str] = Counter()
        self.least: list[int] | None = None
        self.reporters: set[tuple[int, int]] = set()
        self.cut_off: set[str] = set()
        self.moved_at = now

    def update(self, heartbeats: Sequence[WorkerHeartbeat], now: float) -> None:
        """A bolt may emit many rows for one. So rows have moved if an earlier bolt has fewer, whatever follows it.

        A sink shows nothing until its write returns, and the batch of a slow one may take many minutes.
        """
        self.unfinished = count_unfinished(self.plan, heartbeats)
        tasks = [task for heartbeat in heartbeats for task in heartbeat.tasks]
        read = sum([task.tracked for task in tasks if task.component in self.spouts])  # the pause takes a moment
        cut_off = self._find_cut_off({task.component for task in tasks if task.retrying})
        rows = [-read, *[self.unfinished[name] for name in self.bolts if name not in cut_off]]
        reporters = {(heartbeat.incarnation, heartbeat.generation) for heartbeat in heartbeats if heartbeat.tasks}
        # Counts start over after a crash, a change of leader, and when an outage begins or ends.
        if self.least is None or reporters != self.reporters or cut_off != self.cut_off:
            self.least = rows
            self.reporters = reporters
            self.cut_off = cut_off
        elif rows < self.least:
            self.least = rows
            self.moved_at = now
        writes_s = [task.call_s for task in tasks if task.component in self.bolts and not task.retrying]
        if 2 * max(writes_s, default=0.0) > self.timeout_s:
            self.moved_at = now

    def _find_cut_off(self, failing: set[str]) -> set[str]:
        """Return the bolts whose sinks are all `failing`, so that their work finishes no row."""
        cut_off = set()
        for name in self.bolts:
            sinks = {below for below in self.plan.downstream(name) if self.plan.components[below].sink_key is not None}
            if sinks and sinks <= failing:
                cut_off.add(name)
        return cut_off


class StatelessProgress:
    """Watches the rows that a move of a stateless topology waits for. They last moved at `moved_at`. Pure."""

    def __init__(self, plan: Plan, now: float) -> None:
        self.spouts = list_unrepeatable_spouts(plan)
        self.timeout_s = float(Config(plan.config)["topology.message.timeout.secs"])
        self.least: tuple[int, int] | None = None
        self.reporters: set[int] = set()
        self.moved_at = now

    def update(self, heartbeats: Sequence[WorkerHeartbeat], now: float) -> None:
        """Rows have moved if more have ended, or fewer tuples are in flight. Retries may go on forever."""
        tasks = [task for heartbeat in heartbeats for task in heartbeat.tasks if task.component in self.spouts]
        ended = sum([task.acked + task.dead_letters for task in tasks])
        rows = -ended, sum([heartbeat.in_flight for heartbeat in heartbeats])
        reporters = {heartbeat.incarnation for heartbeat in heartbeats if heartbeat.tasks}
        if self.least is None or reporters != self.reporters:  # counts start over after a crash
            self.least = rows
            self.reporters = reporters
        elif rows < self.least:
            self.least = rows
            self.moved_at = now
