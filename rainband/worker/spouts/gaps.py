"""Decides whether a topology holds at a gap in a source. Pure.

It holds by failing, so no checkpoint has a row from beyond the gap. `activate --accept-gaps` restarts it from the last
checkpoint, where its sources find the same gaps again.
"""

from __future__ import annotations

from math import inf

from rainband.errors.gaps import Gap
from rainband.topology.plan import Plan


class GapRule:
    """Holds a topology whose state would miss the rows, unless the user has accepted that."""

    def __init__(self, plan: Plan) -> None:
        self.plan = plan
        self.accepted_until = -inf

    def accept(self) -> None:
        """Pass the gaps that the sources find as this generation starts."""
        self.accepted_until = inf

    def begin(self, now: float, timeout_s: float) -> None:
        """The sources begin to read. They get one message timeout to find the accepted gaps."""
        self.accepted_until = min(self.accepted_until, now + timeout_s)

    def must_hold(self, gap: Gap, spout: str, now: float) -> bool:
        plan = self.plan
        if not gap.holds or plan.accepts_gaps or now <= self.accepted_until:
            return False
        if not plan.components[spout].seeks:  # it may keep no backlog, so that a hold would lose more rows
            return False
        below = [plan.components[name] for name in plan.downstream(spout)]
        return any(bolt.stateful and bolt.sink_key is None for bolt in below)
