"""What a ManualBolt in a stateful topology emits, acks and fails in one call. None of it counts before the call ends.

Nothing can roll back the bolt's attributes. So after a timeout or a raise, it may have two copies of a tuple, and emit
for both. The first copy for which a call emits and acks finishes the tuple, and emits for the other one are dropped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from math import inf
from typing import Final

from mypy_extensions import i64

from rainband.acker.tree import Tree, TreeGroup, anchor_of_all
from rainband.topology.tuples import CLOSED, Tuple
from rainband.worker.bolts.held_tuples import NOBODY, Delivery, HeldTuples
from rainband.worker.flow.emitters import Anchors, checked_anchor, checked_anchors, not_a_tuple
from rainband.worker.flow.transaction_emitter import TransactionEmitter

EMITS_APART: Final = (
    "it has emitted without acking in the same callback, so a retry, a crash or a deploy can repeat that emit. "
    "To count each row once, emit and ack together"
)
HAS_COPIES: Final = (
    "it gets a tuple again after a timeout, or after execute has raised. If it has kept the earlier copy, an emit can "
    "be repeated, or count that tuple twice. Call reset_timeout for tuples that it needs for longer, and do not keep a "
    "tuple whose call raises"
)


def anchor_tree(tup: Tuple) -> Tree | None:
    tree = tup._anchor
    assert tree is None or isinstance(tree, Tree)
    return tree


def trees_of(deliveries: list[Delivery]) -> list[Tree]:
    trees: list[Tree] = []
    for delivery in deliveries:
        tree = anchor_tree(delivery.held.tup)
        if tree is not None and (not trees or trees[-1] is not tree):
            trees.append(tree)
    return trees


class ManualCall:
    """The methods that are bound to the bolt, and what they have collected in the current call.

    `time` and `tree` are those of an emit without anchors. With `keeps_trees`, other emits join those of their anchors.
    """

    def __init__(
        self, emitter: TransactionEmitter, tuples: HeldTuples, keeps_trees: bool, notify: Callable[[str], object]
    ) -> None:
        self.emitter = emitter
        self.tuples = tuples
        self.keeps_trees = keeps_trees
        self.notify = notify
        self.time = 0.0
        self.tree: Tree | None = None
        self.anchors: list[Delivery] = []  # of the current emit
        self.anchored: list[Delivery] = []
        self.acked: list[Delivery] = []
        self.failed: list[Delivery] = []
        self.groups: list[TreeGroup] = []  # held until the emits are sent
        self.has_unanchored_emit = False
        self.has_dropped_emit = False  # the latest one
        self.second_acks: i64 = 0

    # What the bolt calls

    def emit(self, values: Sequence[object], *, anchors: Anchors = None, stream: str = "default") -> tuple[int, ...]:
        if not self.begin_emit(anchors):
            return ()
        tasks = self.emitter.emit(values, stream=stream)
        self.end_emit()
        return tasks

    def emit_many(self, rows: Iterable[Sequence[object]], *, anchors: Anchors = None, stream: str = "default") -> int:
        rows = list(rows)  # a generator may emit or ack
        if not self.begin_emit(anchors) or not rows:
            return 0
        try:
            return self.emitter.emit_many(rows, stream=stream)
        finally:
            self.end_emit()  # the rows before a refused one stay emitted

    def emit_direct(
        self, task: object, values: Sequence[object], *, anchors: Anchors = None, stream: str = "default"
    ) -> tuple[int, ...]:
        if not self.begin_emit(anchors):
            return ()
        tasks = self.emitter.emit_direct(task, values, stream=stream)
        self.end_emit()
        return tasks

    def ack(self, tup: object) -> None:
        delivery = self.close(tup)
        if delivery is not None:
            assert isinstance(tup, Tuple)
            delivery.acked = tup
            self.acked.append(delivery)

    def fail(self, tup: object) -> None:
        delivery = self.close(tup)
        if delivery is not None:
            self.failed.append(delivery)

    def reset_timeout(self, tup: object) -> None:
        """An earlier copy works too, because it shows that the bolt still has the tuple."""
        delivery = self.checked_tuple(tup)._anchor
        if isinstance(delivery, Delivery) and delivery.held.deadline != inf:
            self.tuples.restart_timeout(delivery.held, self.emitter.run_queue.now)

    def checked_tuple(self, tup: object) -> Tuple:
        emitter = self.emitter
        if emitter.check_thread is not None:
            emitter.check_thread()
        if not isinstance(tup, Tuple):
            raise not_a_tuple(emitter.component, tup)
        return tup

    def close(self, given: object) -> Delivery | None:
        """Take the delivery of a tuple that is acked or failed. Returns None if that has happened before."""
        tup = self.checked_tuple(given)
        delivery = tup._anchor
        if delivery is CLOSED:
            self.second_acks += 1
        tup._anchor = CLOSED
        return delivery if isinstance(delivery, Delivery) else None

    # One emit

    def begin_emit(self, anchors: object) -> bool:
        """Give the emit the time of its newest anchor, and their trees. Returns False if it must be dropped."""
        emitter = self.emitter
        if not emitter.active or emitter.check_thread is not None:
            emitter.check_caller()
        self.anchors.clear()
        if isinstance(anchors, Tuple):
            self.add_anchor(checked_anchor(emitter.component, anchors))
        else:
            for tup in checked_anchors(emitter.component, anchors):
                self.add_anchor(tup)
        newest = -inf
        repeats: i64 = 0
        for delivery in self.anchors:
            if delivery.held.tup._source.timed:
                newest = max(newest, delivery.held.tup.time)
            if delivery.is_repeat:
                repeats += 1
        self.has_dropped_emit = repeats > 0 and repeats == len(self.anchors)
        emitter.call.time = self.time if newest == -inf else newest
        if self.keeps_trees:
            emitter.origin = self.join_trees(trees_of(self.anchors))
            if emitter.origin is not None and emitter.origin is not self.tree:
                emitter.at_once = False  # which would use the tree of the call
        return not self.has_dropped_emit

    def add_anchor(self, tup: Tuple) -> None:
        delivery = tup._anchor
        if isinstance(delivery, Delivery):
            self.anchors.append(delivery)

    def join_trees(self, trees: list[Tree]) -> Tree | None:
        # Emits of a join or a batch often have the same anchors, and each new group is sent with all its roots.
        if self.groups and self.groups[-1].parents == trees:
            return self.groups[-1]
        anchor = anchor_of_all(trees)
        if isinstance(anchor, TreeGroup):
            anchor.count += 1
            self.groups.append(anchor)
        return anchor

    def end_emit(self) -> None:
        if not self.anchors:
            self.has_unanchored_emit = True
        for delivery in self.anchors:
            held = delivery.held
            if held.is_finished or delivery.is_repeat:
                self.notify(HAS_COPIES)
            if held.emitted_by == NOBODY:
                held.emitted_by = delivery.number
                self.anchored.append(delivery)

    # The end of the call

    def commit(self, holds_tuples: bool) -> None:
        """Send the emits. The caller finishes the `acked` tuples, which hold their trees until then."""
        emitter = self.emitter
        emitter.at_once = False
        emitter.origin = None
        if self.has_unanchored_emit:
            if holds_tuples and not self.acked:
                self.notify(EMITS_APART)
            if self.tree is None:
                self.tree = self.join_trees(trees_of(self.acked))
        emitter.send(self.tree)
        for delivery in self.anchored:
            if delivery.acked is None:
                delivery.held.emitted_by = NOBODY
                self.notify(EMITS_APART)
        self.clear_emits()

    def abort(self) -> None:
        """Take back the emits and acks. What the bolt has `failed` stays so, because it no longer holds that."""
        self.emitter.drop()
        self.emitter.origin = None
        for delivery in self.anchored:
            delivery.held.emitted_by = NOBODY
        for delivery in self.acked:
            assert delivery.acked is not None
            delivery.acked._anchor = delivery
            delivery.acked = None
        self.acked.clear()
        self.clear_emits()

    def clear_emits(self) -> None:
        self.anchored.clear()
        self.has_unanchored_emit = False
        self.tree = None
        while self.groups:
            self.emitter.run_queue.release(self.groups.pop())
