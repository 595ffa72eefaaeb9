"""Decides which supervisors are alive. One is alive until it says goodbye or has been silent for a whole lease.

    lease 30 s      last heartbeat at 100 s: alive until 130 s
    pause(20)       this process was stopped for 20 s, and could not receive heartbeats: alive until 150 s

Pure: `now` is monotonic seconds of this process. A new Nimbus expects the supervisors of the stored assignments, and
gives each one full lease for its first heartbeat.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from itertools import takewhile


class Liveness:
    """The leases of all supervisors. Each lasts `lease_s` seconds."""

    def __init__(self, lease_s: float, expected: Iterable[str], now: float) -> None:
        self.began = now
        self.lease_s = lease_s
        self._heard = OrderedDict.fromkeys(expected, now)  # oldest first, so that no request has to look at all

    def hear(self, supervisor: str, now: float) -> bool:
        """Record a heartbeat. Returns whether the supervisor was not alive before."""
        new = supervisor not in self._heard
        self._heard[supervisor] = now
        self._heard.move_to_end(supervisor)
        return new

    def stop(self, supervisor: str) -> bool:
        """Record that the supervisor has said goodbye or was found dead. Returns whether it was alive before."""
        return self._heard.pop(supervisor, None) is not None

    def expire(self, now: float) -> list[str]:
        """The supervisors whose lease has just expired, sorted. They are dead until their next heartbeat."""
        dead = sorted(takewhile(lambda name: now >= self._heard[name] + self.lease_s, self._heard))
        for name in dead:
            del self._heard[name]
        return dead

    def pause(self, seconds: float) -> None:
        """Extend all leases, because this process was stopped for `seconds` and could not receive heartbeats."""
        self._heard = OrderedDict((name, heard + seconds) for name, heard in self._heard.items())

    def alive(self, supervisor: str) -> bool:
        return supervisor in self._heard

    def names(self) -> list[str]:
        """All supervisors that are alive, including those that are expected but not seen yet."""
        return list(self._heard)

    def silent_since(self, at: float) -> list[str]:
        """The living supervisors that have not been heard after this time."""
        return list(takewhile(lambda name: self._heard[name] <= at, self._heard))

    def longest_silent(self) -> str:
        """The living supervisor that was heard least recently, or '' if none is alive."""
        return next(iter(self._heard), "")

    def oldest(self) -> float:
        """When the supervisor that has been silent for longest was heard, or infinity if none is alive."""
        return next(iter(self._heard.values()), float("inf"))

    def deadline(self) -> float:
        """When the next lease expires without a heartbeat, or infinity if no supervisor is alive."""
        return self.oldest() + self.lease_s
