"""Keeps trees from timing out while their tuples only wait for their turn. A replay would wait behind them.

A worker checks its bolt tasks CHECKS times per message timeout. It skips those that keep up, so they pay nothing. At
any other task, it restarts the timeouts of

- the tuples that have arrived, or whose call has begun, since the last check;
- all queued tuples, if the queue has moved since then, or if back-pressure holds the task;
- the tuples of open calls, if an older call of their bolt has returned since then, as in a pool or a server;
- the tuples of open calls and those behind them, if the bolt has a `call_timeout_s`.

So a forgotten tuple, a call that hangs and the tuples behind that call still time out.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from math import inf
from typing import NamedTuple

from rainband.acker.tree import Tree, TreeGroup
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.task import BoltTask
from rainband.worker.offloop.call import OffLoopCall
from rainband.worker.trees.tracker import TreeTracker

CHECKS = 10
QUICK_CALLS = 100  # a call is quick if this many fit into the message timeout


class Counts(NamedTuple):
    """The tuples of one task so far."""

    executed: int = 0
    received: int = 0


class QueueWaits:
    """`counts` has those of each task at the last check."""

    def __init__(self, tracker: TreeTracker, timeout_s: float) -> None:
        self.tracker = tracker
        self.timeout_s = timeout_s
        self.checked_at = -inf
        self.counts: dict[BoltTask, Counts] = {}
        self.open_calls: dict[BoltTask, list[OffLoopCall]] = {}  # at the last check

    def is_due(self, now: float) -> bool:
        return now >= self.checked_at + self.timeout_s / CHECKS

    def restart_timeouts(self, bolts: Collection[BoltTask], stalled_peers: Collection[str], now: float) -> bool:
        """Returns whether there were any."""
        anchors = [tup._anchor for tup in self.waiting_tuples(bolts)]
        anchors += self.unsent_anchors(stalled_peers)
        trees: dict[int, Tree] = {}
        for anchor in dict.fromkeys(anchors):
            if isinstance(anchor, Tree):
                leaves = anchor.leaves() if isinstance(anchor, TreeGroup) else [anchor]
                trees.update({tree.root: tree for tree in leaves if not tree.failed})
        for tree in trees.values():
            self.tracker.reset_timeout(tree)
        self.checked_at = now
        return bool(trees)

    def waiting_tuples(self, bolts: Collection[BoltTask]) -> Iterator[Tuple]:
        before = {bolt: self.counts.get(bolt, Counts()) for bolt in bolts}
        self.counts = {bolt: Counts(bolt.stats.executed, bolt.begun + bolt.unbegun) for bolt in bolts}
        advanced = {bolt for bolt in bolts if bolt.stats.executed > before[bolt].executed}
        advanced_runners = {bolt.calls.runner for bolt in advanced if bolt.calls is not None}
        oldest_returned = self.oldest_returned()
        self.open_calls = {bolt: list(bolt.calls.open) for bolt in bolts if bolt.calls is not None}
        for bolt in bolts:
            if self.keeps_up(bolt, before[bolt]):
                continue
            returned_start = oldest_returned.get(bolt.emitter.component, inf)
            queued: list[Tuple] = []
            for call in bolt.calls.open if bolt.calls is not None else ():
                if call.began is None:
                    queued += call.tups
                elif call.start > returned_start or (bolt.calls is not None and bolt.calls.are_timed):
                    advanced.add(bolt)  # its input waits for these calls
                    yield from call.tups
                elif call.began >= self.checked_at:
                    yield from call.tups
            queued += bolt.input.unexecuted()
            if bolt in advanced or bolt.gate.blocked > 0 or waits_for_other_tasks(bolt, advanced_runners):
                yield from queued
            elif (arrived := self.counts[bolt].received - before[bolt].received) > 0:
                yield from queued[-arrived:]

    def oldest_returned(self) -> dict[str, float]:
        """By component, the `start` of the oldest call that was open at the last check and has succeeded since."""
        starts: dict[str, float] = {}
        for bolt, calls in self.open_calls.items():
            still_open = bolt.calls.open if bolt.calls is not None else ()
            for call in calls:
                if call not in still_open and call.began is not None and call.error is None:
                    starts[bolt.emitter.component] = min(call.start, starts.get(bolt.emitter.component, inf))
        return starts

    def keeps_up(self, bolt: BoltTask, before: Counts) -> bool:
        """Whether it has executed all that it had at the last check, and will soon have executed what it has now."""
        executed = bolt.stats.executed
        is_quick = bolt.stats.call_s < self.timeout_s / QUICK_CALLS
        return is_quick and executed >= before.received and executed - before.executed > bolt.unbegun

    def unsent_anchors(self, stalled_peers: Collection[str]) -> Iterator[Tree | None]:
        """Those of the tuples that wait for credit. If a shuffle bypasses their worker, a replay does help them."""
        for target in self.tracker.run_queue.overflowing.values():
            is_reached = target.outbox is not None and target.outbox.address not in stalled_peers
            if is_reached or any(edge.gate.blocked > 0 for edge in target.edges):
                yield from (anchor for _, _, anchor in target.overflow)


def waits_for_other_tasks(bolt: BoltTask, advanced_runners: Collection[object]) -> bool:
    """Whether it only waits for its turn on the worker's loop, or on a thread whose calls return."""
    if bolt.calls is None:
        return bolt.ready
    return bolt.calls.runner in advanced_runners and bolt.calls.count_tuples(have_begun=True) == 0
