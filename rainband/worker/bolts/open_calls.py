"""The calls of one bolt task that run off the loop."""

from __future__ import annotations

from math import inf
from typing import Any

from rainband.topology.tuples import Tuple
from rainband.worker.bolts.key_queues import KeyQueues
from rainband.worker.bolts.stats import TaskStats
from rainband.worker.bolts.status import OpenCall, TaskStatus
from rainband.worker.offloop.call import CallsInFlight, OffLoopCall
from rainband.worker.offloop.runners import CallRunner


class OpenCalls:
    """`open` has the calls with tuples or timers, oldest first. `unanchored` has those of tick and on_end."""

    def __init__(
        self, runner: CallRunner, in_flight: CallsInFlight, concurrency: int, end_with_ack: bool = False
    ) -> None:
        self.runner = runner
        self.in_flight = in_flight
        self.concurrency = concurrency
        self.open: dict[OffLoopCall, None] = {}
        self.unanchored: dict[OffLoopCall, None] = {}
        self.queues: KeyQueues | None = None  # of an async StatefulBolt
        self.returned_at = 0.0
        self.longest_call_s: float | None = None
        self.end_with_ack = end_with_ack  # so they also last while the bolt only keeps the tuple
        self.are_timed = False  # `call_timeout_s` ends them, so their trees need no timeout

    def add(self, call: OffLoopCall, now: float) -> None:
        if not self.open:
            self.returned_at = now  # a long pause before a call is not a long call
        self.open[call] = None
        self.in_flight.calls += 1

    def remove(self, call: OffLoopCall) -> None:
        del self.open[call]
        self.in_flight.calls -= 1

    def count(self, call: OffLoopCall, done: int, stats: TaskStats, now: float) -> None:
        """Count a call that has returned, and has finished `done` tuples or timers."""
        self.returned_at = now
        self.longest_call_s = max(self.longest_call_s or 0.0, call.took_s)
        stats.count_call(len(call.tups), done, call.took_s)

    def remove_unanchored(self, call: OffLoopCall) -> None:
        self.unanchored.pop(call, None)
        self.longest_call_s = max(self.longest_call_s or 0.0, call.took_s)
        if call.callback == "on_end":
            self.in_flight.calls -= 1

    def tuples(self) -> list[Tuple]:
        """The tuples of the open calls, and those that wait behind them."""
        tups = [tup for call in self.open for tup in call.tups]
        return tups if self.queues is None else tups + self.queues.tuples()

    def count_queued(self) -> int:
        return 0 if self.queues is None else self.queues.size

    def stalled_since(self) -> float:
        return inf if self.queues is None else self.queues.stalled_since()

    def count_tuples(self, have_begun: bool) -> int:
        return sum([len(call.tups) for call in self.open if (call.began is not None) == have_begun])

    def status(self, status: TaskStatus) -> TaskStatus:
        calls = [OpenCall(call.tups, call.began) for call in self.open]
        waiting = status.waiting + self.count_queued()
        return status._replace(waiting=waiting, calls=calls, returned_at=self.returned_at)

    def report(self, now: float) -> dict[str, Any]:
        calls = [] if self.end_with_ack else [*self.open, *self.unanchored]
        age_s = max([0.0, *[now - call.began for call in calls if call.began is not None]])
        return {
            "concurrency": self.concurrency,
            "calls_in_flight": len([call for call in calls if call.began is not None]),
            "call_age_s": age_s,
            "longest_call_s": self.longest_call_s,
        }
