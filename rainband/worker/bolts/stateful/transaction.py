"""Runs each call of a bolt as a transaction, in stateful topologies.

The emits of a call take effect when it returns. If it raises, its emits and state changes are dropped, and its tuple
is retried here. Later tuples of the same key wait for it, others do not. Without a key, their emits may wait instead
(`failures/output_order.py`). So spouts replay nothing, and every tuple ends in one of two ways: its call has returned,
or it is in `dead_letters`.

    ann 1 ok | ann 2 raises | ben 1 ok | ann 3 waits | (10 ms later) ann 2 ok | ann 3 ok
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from rainband.acker.tree import Tree, anchor_of_all
from rainband.state.rows import ABSENT
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.stateful.retrying import RetryInPlace
from rainband.worker.failures.outage import NO_KEY
from rainband.worker.failures.retries import EXECUTE, FailedWork
from rainband.worker.flow.transaction_emitter import HeldCall, TransactionEmitter
from rainband.worker.letters.letter import Letter


class Transaction:
    """Ends the current call of a task: keeps or drops its state changes and emits, and finishes its tuples."""

    def __init__(self, emitter: TransactionEmitter, retries: RetryInPlace) -> None:
        self.emitter = emitter
        self.retries = retries
        self.retry_queue = retries.queue
        self.stats = retries.task.stats
        self.keys = retries.keys

    def abort(self) -> None:
        self.emitter.call.rollback()
        self.emitter.drop()

    def end(self, error: BaseException | None) -> BaseException | None:
        """Commit the state, or abort after an `error`. Returns the error of the call, or that of its commit."""
        call = self.emitter.call
        if error is None:
            try:
                call.commit()
            except BaseException as refused:
                error = refused
        if error is not None:
            self.abort()
        call.selected.clear()
        self.emitter.anchors_by_row = False
        self.emitter.origin = None
        return error

    def succeeded(self, tup: Tuple, again: FailedWork | None) -> None:
        """Send what the call emitted, and finish its tuple."""
        self.stats.acked += 1
        if self.retry_queue.is_watching or again is not None:
            key = self.keys.key_of(tup)
            self.retry_queue.succeeded(EXECUTE, key)
            self.note_success(key, again)
        self.finish_tuple(tup)

    def note_success(self, key: object, again: FailedWork | None) -> None:
        """The call for a tuple of `key` has returned, and its emits are about to be sent."""
        queue, overtaking = self.retry_queue, self.retries.overtaking
        if overtaking is not None and queue.blocked and not overtaking.has_reported and key is not NO_KEY:
            overtaking.see(key, self.emitter.rows_of_call(), key in queue.blocked)
        if again is not None:
            queue.ended(again)

    def finish_tuple(self, tup: Tuple) -> None:
        """Send the emits that were held back as part of the tree of `tup`, then release the tuple."""
        anchor = tup._anchor
        emitter = self.emitter
        # What a tick has emitted belongs to no tree.
        if anchor is None:
            emitter.send(None)
            return
        assert isinstance(anchor, Tree)
        if emitter.tally is not None or emitter.delivered > 0 or emitter.held > 0 or emitter.copies or emitter.notes:
            emitter.send(anchor)
        tup._anchor = None  # the bolt may keep the tuple in its state, but the tree must be freed
        # The same as RunQueue.release, without a call per tuple.
        anchor.count -= 1
        if anchor.count == 0:
            emitter.run_queue.empty_trees.append(anchor)

    def finish_in_order(self, tups: list[Tuple], trees: list[Tree]) -> None:
        """As `finish_tuples`, but only once the emits cannot overtake those of earlier tuples."""
        order, keys = self.retries.order, self.keys
        can_wait = [] if order is None or not order.places else [tup for tup in tups if keys.may_repeat(tup)]
        if order is None or not can_wait:
            self.finish_tuples(tups, trees)
            return
        call = self.emitter.take_held()
        if len(can_wait) < len(tups):
            self.finish_tuples([tup for tup in tups if not keys.may_repeat(tup)], [])
        held = order.finish(can_wait, partial(self.finish_held, can_wait, trees, call), self.emitter.run_queue.now)
        if held is not None:
            self.retries.weigh(held, [emit.row for emit in call.emits if emit.row is not None])

    def finish_held(self, tups: list[Tuple], trees: list[Tree], call: HeldCall) -> None:
        self.emitter.run_queue.emitted.reset()
        self.emitter.put_held(call)
        self.finish_tuples(tups, trees)
        self.retries.task.check_emitted(len(tups))

    def finish_tuples(self, tups: list[Tuple], trees: list[Tree]) -> None:
        """Send the emits of a call as part of `trees` and of the trees of `tups`, then release all of these."""
        emitter = self.emitter
        for tup in tups:
            tree = tup._anchor
            if tree is not None:
                assert isinstance(tree, Tree)
                if trees and trees[-1] is tree:  # as for most tuples, since a spout's turn has one tree
                    tree.count -= 1
                else:
                    trees.append(tree)
                tup._anchor = None
        # Any tuple of the batch may be the reason for an emit, so the emits belong to the trees of all of them.
        group = anchor_of_all(trees) if emitter.held > 0 or emitter.notes else None
        if group is not None:
            group.count += 1
        emitter.send(group)
        if group is not None:
            emitter.run_queue.release(group)
        for tree in trees:
            emitter.run_queue.release(tree)
        self.stats.acked += len(tups)

    def run_tick(self, tick: Callable[[], object]) -> object:
        """Call `tick`, and send its emits when it has returned, with the current time."""
        self.emitter.call.time = self.retries.task.limiter.wall()
        try:
            result = tick()
        except BaseException:
            self.emitter.drop()
            raise
        self.emitter.send(None)
        return result

    def add_letter(self, letter: Letter) -> None:
        """Emit a letter as part of the current call. It counts once the call has returned."""
        emitter, call = self.emitter, self.emitter.call
        letter.key = None if call.key is ABSENT else call.key
        if letter.time is None and emitter.output(letter.kind).timed:
            letter.time = call.time
        self.retries.post(letter)
        emitter.notes.append(partial(self.keep_letter, letter, emitter.origin))

    def keep_letter(self, letter: Letter, origin: Tree | None) -> None:
        self.emitter.setup.letters.add(letter)
        if letter.late_by_s is None:
            self.emitter.run_queue.note_dead_letter(self.emitter.anchor_of_notes if origin is None else origin)

    def send_letter(self, letter: Letter, tree: Tree | None) -> None:
        emitter = self.emitter
        was_active, emitter.active = emitter.active, True
        if letter.time is not None:
            emitter.call.time = letter.time
        self.add_letter(letter)
        emitter.send(tree)
        emitter.active = was_active
