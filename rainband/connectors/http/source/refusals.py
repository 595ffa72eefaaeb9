"""Tells the user about requests that did not get their 200. Most senders only log that, or drop the rows silently."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from rainband import TopologyContext

REPORT_S = 60.0  # between two notices of one kind, and until the topology is healthy again
UNREPORTED_MAX = 10_000


@dataclass(frozen=True)
class Refusal:
    """A request whose sender got `status` instead of 200, or None if it did not wait for a response."""

    status: int | None
    sender: str
    reason: str
    fix: str

    @property
    def is_back_pressure(self) -> bool:
        """Whether no row was read and the sender was asked to retry, which a healthy topology does too."""
        return self.status == 429

    def describe(self) -> str:
        if self.status is None:
            return f"the sender at {self.sender} gave up {self.reason}. {self.fix}"
        return f"a request from {self.sender} was refused with {self.status}, because {self.reason}. {self.fix}"


class RefusalReports:
    """Turns refusals into counters, notices and a degraded health. Only `add` may be called from another thread.

    They are no errors, because a sender's mistake must neither fail a test nor be blamed on a deploy.
    """

    def __init__(self, task: TopologyContext, now: Callable[[], float]) -> None:
        self.task = task
        self.now = now
        self.unreported: deque[Refusal] = deque(maxlen=UNREPORTED_MAX)
        self.noticed_at: dict[int | None, float] = {}  # by status
        self.degraded_until: float | None = None

    def add(self, refusal: Refusal) -> None:
        self.unreported.append(refusal)

    def report(self) -> None:
        now = self.now()
        if self.degraded_until is not None and now >= self.degraded_until:
            self.degraded_until = None
            self.task.report_degraded(None)
        for _ in range(len(self.unreported)):
            self._report_refusal(self.unreported.popleft(), now)

    def _report_refusal(self, refusal: Refusal, now: float) -> None:
        self.task.counter("requests_abandoned" if refusal.status is None else "requests_refused").inc()
        noticed_at = self.noticed_at.get(refusal.status)
        if noticed_at is None or now >= noticed_at + REPORT_S:
            self.noticed_at[refusal.status] = now
            self.task.report_notice(refusal.describe())
        if not refusal.is_back_pressure:
            self.degraded_until = now + REPORT_S
            self.task.report_degraded(refusal.describe())
