"""What a ManualBolt in a stateful topology emits, acks and fails in one call. None of it counts before the call ends.

Nothing can roll back the bolt's attributes. So after a timeout or a raise, it may have two copies of a tuple, and emit
for both. The first copy for which a call emits and acks finishes the tuple, and emits for the other one are dropped.
A summary of both copies cannot be dropped alone, so after a raise its whole call is taken back: see `must_be_redone`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from mypy_extensions import i64

from rainband.acker.tree import Tree, TreeGroup, anchor_of_all
from rainband.topology.tuples import CLOSED, Tuple
from rainband.worker.bolts.manual.held_tuples import (
    NEVER,
    NOBODY,
    Delivery,
    DeliveryStack,
    HeldTuple,
    HeldTuples,
    anchor_tree,
)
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
        self.anchors = DeliveryStack()  # of the current emit
        self.anchored = DeliveryStack()
        self.acked = DeliveryStack()
        self.failed: list[Delivery] = []
        self.acked_retries: list[Delivery] = []  # those of `acked` whose tuples may have several copies
        self.repeats: list[Delivery] = []  # anchors of emits, although another copy or a dead letter stands for them
        self.has_dropped_emit = False
        self.groups: list[TreeGroup] = []  # held until the emits are sent
        self.has_unanchored_emit = False
        self.has_timed_anchor = False  # the current emit
        self.is_repeat = False  # likewise: all its anchors are repeats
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
            self.acked.push(delivery)
            if delivery.held.number > 0:
                self.acked_retries.append(delivery)

    def fail(self, tup: object) -> None:
        delivery = self.close(tup)
        if delivery is not None:
            self.failed.append(delivery)

    def reset_timeout(self, tup: object) -> None:
        """An earlier copy works too, because it shows that the bolt still has the tuple."""
        delivery = self.checked_tuple(tup)._anchor
        if isinstance(delivery, Delivery) and delivery.held.deadline != NEVER:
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
        emitter.call.time = self.time
        emitter.origin = None
        self.has_timed_anchor = False
        self.is_repeat = False
        if isinstance(anchors, Tuple):
            self.add_anchor(checked_anchor(emitter.component, anchors))
        else:
            for tup in checked_anchors(emitter.component, anchors):
                self.add_anchor(tup)
        if self.keeps_trees:
            if self.anchors.size > 1:
                emitter.origin = self.join_trees(self.anchors.list_trees())
            if emitter.origin is not None and emitter.origin is not self.tree:
                emitter.at_once = False  # which would use the tree of the call
        if self.is_repeat:
            self.has_dropped_emit = True
        return not self.is_repeat

    def add_anchor(self, tup: Tuple) -> None:
        delivery = tup._anchor
        if not isinstance(delivery, Delivery):
            return
        original, call = delivery.held.tup, self.emitter.call
        if original._source.timed:
            call.time = max(call.time, original.time) if self.has_timed_anchor else original.time
            self.has_timed_anchor = True
        if self.keeps_trees:
            self.emitter.origin = anchor_tree(original)
        self.is_repeat = delivery.is_repeat and (self.is_repeat or self.anchors.size == 0)
        self.anchors.push(delivery)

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
        if self.anchors.size == 0:
            self.has_unanchored_emit = True
        while self.anchors.size > 0:
            delivery = self.anchors.pop()
            held = delivery.held
            if held.is_finished or delivery.is_repeat:
                self.repeats.append(delivery)
            if held.emitted_by == NOBODY:
                held.emitted_by = delivery.number
                self.anchored.push(delivery)

    # The end of the call

    def list_surplus_copies(self) -> list[Delivery]:
        """The acked copies of tuples for which another copy counts, in this call or an earlier one."""
        surplus: list[Delivery] = []
        seen: set[HeldTuple] = set()
        for delivery in self.acked_retries:
            if delivery.held in seen or delivery.is_repeat:
                surplus.append(delivery)
            seen.add(delivery.held)
        return surplus

    def must_be_redone(self) -> bool:
        """Whether the emits count a tuple twice, because the bolt has kept a copy of it in a call that raised.

        It has now acked that copy, so it gets the other tuples right if they come again. Timeouts would leave new
        copies each time, so these only get a notice.
        """
        if not self.acked_retries:
            return False
        if self.has_unanchored_emit:
            counted_twice = self.list_surplus_copies()
        elif self.has_dropped_emit and self.anchored.size == 0:  # its only emit may be the result of other tuples too
            return bool(self.list_surplus_copies())
        else:
            counted_twice = [delivery for delivery in self.repeats if delivery.acked is not None and delivery.is_repeat]
        return any(not delivery.held.has_timed_out for delivery in counted_twice)

    def may_hide_a_copy(self) -> bool:
        """Whether it has acked a surplus copy that may be in a summary, although that is not anchored to it."""
        if not self.acked_retries or self.anchored.size == 0:
            return False
        is_each_tuple_anchored = all(delivery.held.emitted_by != NOBODY for delivery in self.acked.to_list())
        return not is_each_tuple_anchored and bool(self.list_surplus_copies())

    def commit(self, holds_tuples: bool) -> None:
        """Send the emits. The caller finishes the `acked` tuples, which hold their trees until then."""
        emitter = self.emitter
        emitter.at_once = False
        if self.has_unanchored_emit:
            if holds_tuples and self.acked.size == 0:
                self.notify(EMITS_APART)
            if self.tree is None:
                self.tree = self.join_trees(self.acked.list_trees())
        if self.repeats or self.may_hide_a_copy():
            self.notify(HAS_COPIES)
        emitter.send(self.tree)
        while self.anchored.size > 0:
            delivery = self.anchored.pop()
            if delivery.acked is None:
                delivery.held.emitted_by = NOBODY
                self.notify(EMITS_APART)
        self.end()

    def abort(self) -> None:
        """Take back the emits and acks. What the bolt has `failed` stays so, because it no longer holds that."""
        self.emitter.drop()
        while self.anchored.size > 0:
            self.anchored.pop().held.emitted_by = NOBODY
        while self.acked.size > 0:
            delivery = self.acked.pop()
            assert delivery.acked is not None
            delivery.acked._anchor = delivery
            delivery.acked = None
        self.end()

    def end(self) -> None:
        self.has_unanchored_emit = False
        self.has_dropped_emit = False
        if self.acked_retries or self.repeats:
            self.acked_retries = []
            self.repeats = []
        self.tree = None
        self.emitter.origin = None
        while self.groups:
            self.emitter.run_queue.release(self.groups.pop())
