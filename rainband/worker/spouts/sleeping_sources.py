"""The sources of one worker that sleep, and the file descriptors that wake them."""

from __future__ import annotations

import select
from collections.abc import Callable, Mapping

from rainband.topology.plan import Plan
from rainband.topology.rules.delivery import is_at_least_once
from rainband.worker.spouts.local_spout import LocalSpout
from rainband.worker.spouts.source_sleep import GATHER_S, SourceSleep

POLL_S = 0.001  # how often a worker that is too busy to wait polls the descriptors


def results_wait(plan: Plan) -> bool:
    """Whether all sinks write only after a checkpoint."""
    return not any(is_at_least_once(plan, name) for name in plan.components)


class SleepingSources:
    """Without `may_sleep`, all sources are polled as other spouts are. That is for a virtual clock, which would run
    on while a server sends. A schedule waits only for the clock, so it always sleeps.
    """

    def __init__(self, spouts: Mapping[int, LocalSpout], wake_loop: Callable[[], None], may_sleep: bool) -> None:
        self.spouts = spouts
        self.wake_loop = wake_loop
        self.may_sleep = may_sleep
        self.sleeps: list[SourceSleep] = []
        self.poll_at = 0.0

    def place(self) -> None:
        """Adapt to the spouts that are open now."""
        self.sleeps = []
        for spout in self.spouts.values():
            # With `topology.spout.wait.ms` at 0, the user wants no pause at all.
            may_sleep = self.may_sleep or spout.context.plan.components[spout.component].is_schedule
            if may_sleep and spout.feed is not None and spout.runner.wait_s > 0.0:
                sleep = spout.runner.sleep
                if sleep is None:
                    gather_s = max(GATHER_S, spout.runner.wait_s)
                    sleep = SourceSleep(self.wake_loop, gather_s, results_wait(spout.context.plan))
                    spout.runner.enable_sleep(sleep)
                self.sleeps.append(sleep)

    def descriptors(self) -> list[int]:
        """Those that must end the worker's wait, which follows this call."""
        if self.poll_at == 0.0:  # a worker that has halted does not poll, and would be woken again and again
            return []
        self.poll_at = 0.0
        return [descriptor for sleep in self.sleeps for descriptor in sleep.descriptors]

    def poll(self, now: float) -> None:
        """Wake the sources whose descriptor is readable, or has failed."""
        if now < self.poll_at:
            return
        self.poll_at = now + POLL_S
        for sleep in self.sleeps:
            if sleep.descriptors:
                poll = select.poll()
                for descriptor in sleep.descriptors:
                    poll.register(descriptor, select.POLLIN)
                if poll.poll(0):
                    sleep.descriptor_ready()
