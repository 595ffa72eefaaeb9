"""When the rows behind a tuple were read, from which sinks measure their delay. Compiled.

In a stateful topology, all rows of a spout's turn share one tree, so the time is kept per tree and not per row. A
result of several trees counts from the oldest, and one of a timer or window from the moment at which it fired.
"""

from __future__ import annotations

from math import inf
from typing import Final

from rainband.acker.tree import Tree, TreeGroup
from rainband.core.clock import Clock
from rainband.worker.flow.spout_turns import Turn

TICK_S: Final = 0.0001
TICKS: Final = 1 << 31  # a stamp starts over after two and a half days


def read_at(tree: Tree) -> float:
    """When the first row of the tree was read, on this worker's clock. Infinity if that is unknown."""
    if not isinstance(tree, TreeGroup):
        return read_at_root(tree)
    if tree.started == 0.0:  # a group has no start of its own, so the result is kept there
        oldest = inf
        for parent in tree.parents:
            if isinstance(parent, TreeGroup):
                for leaf in parent.leaves():
                    oldest = min(oldest, read_at_root(leaf))
            else:
                oldest = min(oldest, read_at_root(parent))
        tree.started = oldest
    return tree.started


def read_at_root(tree: Tree) -> float:
    turn = tree.message_id
    if isinstance(turn, Turn):
        return tree.started - turn.collected_s
    return tree.started  # for a proxy, `Inbound` has set it


class ReadStamps:
    """Carries read times to other workers as wall-clock stamps, because their monotonic clocks are unrelated."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock

    def stamp_of(self, at: float) -> int:
        wall: float = self.clock.wall() - (self.clock.now() - at)
        return int(wall / TICK_S) % TICKS

    def time_of(self, stamp: int) -> float:
        """A stamp from the future, of a host whose clock is ahead, counts as now."""
        ticks = (int(self.clock.wall() / TICK_S) - stamp) % TICKS
        now: float = self.clock.now()
        return now - ticks * TICK_S if ticks < TICKS // 2 else now
