"""Finds how fast a task may call a service whose limit is unknown. Pure: the caller passes `now`.

    the first refusal     the calls in flight fall to the number that the service has accepted
    another in a minute   the answers between the two show roughly what it allows, and calls are spaced out at that rate
    until the third       the rate grows quickly, in case the measure was too low
    from then on          each refusal lowers the rate a little, and it grows slowly, but faster the longer none comes

Limiting calls in flight is not enough: a service that answers in 5 ms gets 200 calls a second from a single one.
"""

from __future__ import annotations

from math import inf

CUT, DEEP_CUT = 0.88, 0.7
FEW_ANSWERS = 10  # if a refusal comes again after so few, the rate is far too high
FLOOR = 0.8  # of the best measured rate, so that refusals that come at any rate do not lower it without end
UNLIMITED = 10_000.0
APART_S_MAX = 60.0


class CallRate:
    """`window` calls may be in flight, and `rate` may start per second. `answers` have come `since` the last cut."""

    def __init__(self) -> None:
        self.window = self.rate = inf
        self.quick_until = self.best = self.paused_s = 0.0
        self.answers = 0
        self.since: float | None = None
        self.is_searching = False

    def slow_down(self, in_flight: int, pause_s: float, now: float) -> None:
        """The first of the calls in flight was refused, and a pause begins."""
        if self.answers or self.since is None:
            self.window = min(self.window, in_flight)
            self.quick_until = self.window / 2
            if self.since is not None and now > self.since and not self._is_isolated(now - self.since):
                self._cut(now - self.since)
            self.since, self.answers, self.paused_s = now, 0, 0.0
        self.paused_s += pause_s

    def _is_isolated(self, elapsed_s: float) -> bool:
        """Whether refusals are so rare that the answers between them measure the input, and not a limit."""
        return self.rate == inf and elapsed_s - self.paused_s > APART_S_MAX

    def _cut(self, elapsed_s: float) -> None:
        measured = self.answers / elapsed_s
        self.best = max(self.best, measured)
        while_calling = self.answers / max(elapsed_s - self.paused_s, 1e-6)
        factor = DEEP_CUT if self.is_searching or self.answers < FEW_ANSWERS else CUT
        self.is_searching = self.rate == inf
        lower = 0.0 if self.is_searching else factor * min(self.rate, 1.5 * while_calling)
        self.rate = max(lower, CUT * measured, FLOOR * self.best)

    def refused(self) -> None:
        self.window = max(1.0, self.window - 1)

    def succeeded(self, now: float) -> None:
        self.answers += 1
        self.window += 1 if self.window < self.quick_until else 1 / self.window
        if self.rate == inf or self.since is None:
            return
        if self.is_searching:
            growth = min(0.5 / self.rate, 0.08)
        else:  # by time at high rates, and by answers at low ones, so that few of all calls are refused
            growth = min(0.012 * (1 + (now - self.since) / 10) / self.rate, 0.003 * (1 + self.answers / 30))
        self.rate *= 1 + growth
        if self.rate > UNLIMITED:
            self.rate, self.best, self.since = inf, 0.0, None
