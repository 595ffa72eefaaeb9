"""Grants topologies a faster pace of checkpoints, within what the store can take. Pure.

Each checkpoint is one write to the store, during which Nimbus does nothing else. So the topologies that are taking
checkpoints at a fast pace share one rate. That never slows a topology down beyond its usual interval.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from statistics import median
from typing import NamedTuple

from rainband.records.checkpoints import Checkpoint

TIME_SHARE = 0.3  # of Nimbus's time that fast checkpoints may take
ACTIVE_S = 2.0  # for so long after a checkpoint, a topology has a share of the rate
SAMPLES = 15


def offered_s(checkpoint: Checkpoint) -> float:
    """The fastest pace that all its workers can afford, or 0 if one of them offers none."""
    offers = [part.pace_s for part in checkpoint.parts]
    return max(offers) if offers and min(offers) > 0 else 0.0


class Consensus(NamedTuple):
    """What the parts of a checkpoint say together. Each reply to one of its supervisors needs it."""

    offered_s: float = 0.0
    slow_interval_s: float = 0.0  # the longest that a worker needs, because any worker may start the next checkpoint
    waiting_since: dict[str, int] | None = None


def find_consensus(checkpoint: Checkpoint) -> Consensus:
    slow_interval_s = max([part.slow_interval_s for part in checkpoint.parts], default=0.0)
    return Consensus(offered_s(checkpoint), slow_interval_s, checkpoint.waiting_since)


class ClusterPace:
    """`rate_max` is in checkpoints per second, for all topologies together."""

    def __init__(self, rate_max: float) -> None:
        self.rate_max = rate_max
        self._rate = rate_max
        self._active: OrderedDict[str, float] = OrderedDict()  # when each completed its last checkpoint, oldest first
        self._costs_s = deque([0.0] * SAMPLES, maxlen=SAMPLES)
        self._spent_s = 0.0  # on parts, since the last sample
        self._has_completed = False

    def completed(self, topology_id: str, offer_s: float, now: float) -> None:
        if offer_s:
            self._active[topology_id] = now
            self._active.move_to_end(topology_id)
            self._has_completed = True

    def spent(self, seconds: float) -> None:
        """Record how long one part has taken, including the write if it has completed a checkpoint."""
        self._spent_s += seconds
        if self._has_completed:
            self._costs_s.append(self._spent_s)
            self._spent_s, self._has_completed = 0.0, False
            cost_s = median(self._costs_s)
            self._rate = min(self.rate_max, TIME_SHARE / cost_s) if cost_s > 0 else self.rate_max

    def grant(self, offer_s: float, now: float) -> float:
        """The shortest time from a checkpoint with this offer to the next one, or 0 for the usual interval."""
        while self._active and next(iter(self._active.values())) < now - ACTIVE_S:
            self._active.popitem(last=False)
        return max(offer_s, len(self._active) / self._rate) if offer_s else 0.0
