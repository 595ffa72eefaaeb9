"""Decides whether a call behind a batch step is repeated after a network error.

Failing its tuple would replay the step's whole batch in ever smaller parts: see failures/suspects.py. So it goes back
into the task's input, as after a rate limit. In an outage, the task pauses between tries, and they do not count.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rainband.error_kinds import SERVICE
from rainband.errors import describe_error
from rainband.worker.failures.outage import OUTAGE_ROWS, Outages
from rainband.worker.rate_limits.throttle import REPEATS, Refusals, Throttle

if TYPE_CHECKING:
    from rainband.worker.bolts.task import BoltTask

TRIES = 5  # before the last one, `Throttle.put_back` has let more than OUTAGE_ROWS other calls go first
OUTAGE_PAUSE_S = 0.5
OUTAGE_WAIT_S = 60.0  # ten dead addresses at the end of the input look like an outage, and hold up their batch


class NetworkRetries:
    """The network errors of one task. It reports those that are retried."""

    def __init__(self, task: BoltTask, outages: Outages) -> None:
        self.task = task
        self.outages = outages
        self.failed_calls: list[int] = []  # the numbers of the newest first tries that have failed
        self.waits_until = 0.0
        self.reason = ""

    def is_out(self, throttle: Throttle) -> bool:
        return len(self.failed_calls) == OUTAGE_ROWS and self.failed_calls[0] > throttle.succeeded_number

    def repeats(self, throttle: Throttle, refusals: Refusals, error: BaseException, number: int, now: float) -> bool:
        """Count the failure of the call `number`, and return whether it is repeated."""
        was_out = self.is_out(throttle)
        self.reason = describe_error(error).partition("\n")[0]
        refusals.count += 1
        if refusals.count == 1:
            self.failed_calls = sorted([*self.failed_calls, number])[-OUTAGE_ROWS:]
        if self.is_out(throttle):
            if not was_out and throttle.patience_s and not self.outages.every_try_counts:
                self.waits_until = now + min(OUTAGE_WAIT_S, throttle.patience_s)
                self.outages.on_outage(self.task.task, f"'{self.task.emitter.component}': {self.reason}")
            if now >= self.waits_until:
                return False
            if refusals.is_suspect:
                refusals.count = REPEATS + 1
                throttle.delay_until(now + OUTAGE_PAUSE_S)
        if refusals.count < TRIES:
            self.task.report_error(error, refusals.tups[0])
        return refusals.count < TRIES

    def report(self, throttle: Throttle, queued: int, now: float) -> dict[str, Any]:
        """Return its fields of a TaskCount."""
        if queued and now < self.waits_until and self.is_out(throttle):
            return {"outage": self.reason, "retrying": queued, "outage_kind": SERVICE}
        return {}
