"""Reports a bolt that sets event times although the watermark below it follows the wall clock.

Only spouts move the watermark, so such rows are late as soon as there is a backlog. Virtual time begins in 1970, and
would hide that in a test.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from rainband.topology.plan import Plan
from rainband.topology.tuples import Tuple
from rainband.worker.offloop.call import CURRENT_CALL

START_SLACK_S = 60.0  # spouts in other workers may have started earlier
NOTICE = (
    "it sets event times with emit(time=...), but they cannot move the watermark, which follows the wall clock, so a "
    "backlog will arrive too late. Set the time on the spout instead, with a function: event_time=lambda row: ..."
)


def needs_time_check(plan: Plan, name: str) -> bool:
    """Whether a bolt feeds one that waits for a watermark, which neither it nor any `event_time` above it controls."""
    components = plan.components
    if components[name].waits or not any(components[below].waits for below in plan.downstream(name)):
        return False
    spouts = [spout for spout in components.values() if spout.kind == "spout" and name in plan.downstream(spout.id)]
    deciding = [spout for spout in spouts if not spout.is_schedule] or spouts
    return not any(spout.dated for spout in deciding)


class OwnTimeCheck:
    """Looks for the first emit of one task with a time that none of its inputs has."""

    def __init__(self, notify: Callable[[str], None], wall: Callable[[], float], has_state: bool) -> None:
        self.notify = notify
        self.wall = wall
        # A bolt with state may pass on the time of any earlier tuple.
        self.remembers_since = wall() - START_SLACK_S if has_state else float("inf")
        self.has_reported = False
        self.batch: Sequence[Tuple] = ()
        self.batch_times: set[float] = set()

    def execute_batch(self, execute: Callable[[Sequence[Tuple]], Any], tups: Sequence[Tuple]) -> Any:
        """Call `execute` with a batch that runs on the worker's loop, and mixes times."""
        self.batch_times = {round(tup.time, 6) for tup in tups}
        return execute(tups)

    def check(self, time: float) -> bool:
        """Check the time of an emit. Returns whether later ones need checking too."""
        call = CURRENT_CALL.get()
        if call is not None and call.tups is not self.batch:
            self.batch = call.tups
            self.batch_times = {round(tup.time, 6) for tup in call.tups}
        if round(time, 6) in self.batch_times or self.remembers_since <= time <= self.wall():
            return True
        self.has_reported = True
        self.notify(NOTICE)
        return False
