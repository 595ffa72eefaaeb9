"""Tells a thread that watches a topology when its statistics are worth a look, so that it need not poll them."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rainband.local.engine import Engine

LOOK_S = 0.05


class NewsWatcher:
    """News are errors, notices, workers that start or end, and the end of all input.

    `look` is called on the engine's thread, and `wait` on the other one.
    """

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.has_news = threading.Event()
        self.is_ending = False
        self.look_at = 0.0
        self.seen: object = None
        engine.watcher = self

    def look(self, now: float, idle_s: float) -> None:
        """After a pass, which the next one follows in `idle_s` seconds."""
        if now + max(0.0, idle_s) < self.look_at:
            return
        self.look_at = now + LOOK_S
        workers = self.engine.running_workers()
        spouts = [spout for worker in workers for spout in worker.wiring.local_spouts.values()]
        self.is_ending = all(spout.exhausted for spout in spouts)
        state = [(w.state, w.user_errors.failure, sum(w.errors.total.values()), len(w.errors.fresh)) for w in workers]
        if (self.is_ending, state) != self.seen:
            self.seen = self.is_ending, state
            self.has_news.set()

    def wait(self, seconds: float) -> None:
        """Wait for news, but at most that long. After the end of the input, the topology may drain at any moment."""
        self.has_news.wait(min(seconds, LOOK_S) if self.is_ending else seconds)
        self.has_news.clear()
