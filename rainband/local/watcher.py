"""Tells a thread that watches a topology when its statistics are worth a look, so that it need not poll them."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rainband.local.engine import Engine

LOOK_S = 0.05
ERRORS_S = 0.5  # further errors are news at most this often, because a file may have thousands of bad rows
SETTLED_S = 3.0  # after the last tuple or news. By then acks and outages have reached the statistics


class NewsWatcher:
    """News are errors, notices, workers that start or end, and the end of all input.

    The engine's driver calls `look`, and lets time pass in its `wait_for`. `wait` may be called on another thread.
    """

    def __init__(self, engine: Engine, wait_for: Callable[[threading.Event, float], None]) -> None:
        self.engine = engine
        self.wait_for = wait_for
        self.has_news = threading.Event()
        self.is_ending = False
        self.look_at = 0.0
        self.next_pass_at = 0.0
        self.seen: object = None
        self.error_count = 0
        self.count_errors_at = 0.0
        self.changed_at = 0.0
        self.is_settled = False
        engine.watcher = self

    def look(self, now: float, idle_s: float) -> None:
        """After a pass, which the next one follows in `idle_s` seconds."""
        self.next_pass_at = now + max(0.0, idle_s)
        if self.next_pass_at < self.look_at:
            return
        self.look_at = now + LOOK_S
        workers = self.engine.running_workers()
        spouts = [spout for worker in workers for spout in worker.wiring.local_spouts.values()]
        self.is_ending = all(spout.exhausted for spout in spouts)
        error_count = sum([sum(worker.errors.total.values()) for worker in workers])
        if error_count != self.error_count and now >= self.count_errors_at:
            self.error_count = error_count
            self.count_errors_at = now + ERRORS_S
        state = [(worker.state, worker.user_errors.failure, worker.errors.notices) for worker in workers]
        if (self.is_ending, self.error_count, state) != self.seen:
            self.seen = self.is_ending, self.error_count, state
            self.changed_at, self.is_settled = now, False
            self.has_news.set()
        if not all(worker.loop.quiet_until for worker in workers) or any(spout.awaits_checkpoint for spout in spouts):
            self.changed_at = now
        self.is_settled = now >= self.changed_at + SETTLED_S and not self.is_ending

    def wait(self, seconds: float) -> bool:
        """Wait for news, but at most that long. Returns whether the statistics may have changed.

        After the end of the input, the topology may drain at any moment.
        """
        self.wait_for(self.has_news, min(seconds, LOOK_S) if self.is_ending else seconds)
        self.has_news.clear()
        # If a call blocks the engine, asking for statistics lets the driver report it.
        return not self.is_settled or self.engine.clock.now() > self.next_pass_at + SETTLED_S
