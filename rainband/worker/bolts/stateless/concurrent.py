"""The processor of async, blocking and mailbox bolts that have no state of their own."""

from __future__ import annotations

from functools import partial
from math import inf
from typing import Any

from mypy_extensions import i64

from rainband.acker.pending import COUNTER_BITS, INCARNATION_BITS
from rainband.acker.tree import Tree, anchor_of_all, roots_behind
from rainband.errors import EmitRefused, FailTuple, RetryLater
from rainband.runtime.checkpoints.snapshot import Snapshot
from rainband.topology.plan import OWN_FAIL, REPLAYS, Plan
from rainband.topology.rules.row_release import choose_release
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.processor import Processor
from rainband.worker.bolts.stateful.retrying import RetryInPlace
from rainband.worker.bolts.stateless.inline import FailToSpout
from rainband.worker.bolts.status import TaskStatus
from rainband.worker.failures.outage import NO_KEY
from rainband.worker.failures.retries import EXECUTE, FailedWork
from rainband.worker.flow.emitters import BoltEmitter, ManualEmitter
from rainband.worker.letters.letter import Letter
from rainband.worker.offloop.call import CURRENT_CALL, OffLoopCall
from rainband.worker.offloop.emits import DelayedEmit

BLOCKING_AHEAD = 32  # single tuples that a thread has in its queue, so that it need not wait for the worker's loop
BATCHES_AHEAD = 2  # for `execute_batch`: one batch runs, and a full one may wait behind it


def replaying_ordinals(plan: Plan) -> frozenset[int]:
    """Return the indexes in `plan.root_tasks` of the tasks whose unfinished rows are read again or restored."""
    components = [plan.components[plan.component_of[task]] for task in plan.root_tasks]
    return frozenset(
        ordinal
        for ordinal, component in enumerate(components)
        if component.guarantee in (REPLAYS, OWN_FAIL)
        or choose_release(plan, component.id).acks_late
        or (plan.has_state and (component.seeks or component.kind != "spout"))
    )


class ConcurrentProcessor(Processor):
    """Runs calls off the loop, at most `ahead` at a time.

    A thread runs one call at a time. So while it is busy, a batch stays here, where it can still grow. Only a full
    batch may queue behind the running call.

    `execute_s` is the total time of all calls from start to end, whether they compute, block or await.

    If it `has_transactions`, the emits of a call that raises are dropped, and it is retried here. Otherwise the spouts
    replay what fails. Calls overtake each other, but with an `OutputOrder` their emits do not.
    """

    emits = True

    def __init__(self, retries: RetryInPlace, has_transactions: bool, has_batches: bool, on_thread: bool) -> None:
        task = retries.task
        Processor.__init__(self, task)
        assert isinstance(task.emitter, BoltEmitter | ManualEmitter)
        assert task.calls is not None
        self.emitter = task.emitter
        self.calls = task.calls
        self.runner = task.calls.runner
        self.has_transactions = has_transactions
        self.retries = retries
        self.retry_queue = retries.queue
        self.failures = FailToSpout(task)
        self.batch_size = task.input.batch_size if has_batches else 0
        self.on_thread = on_thread
        self.ahead = task.calls.concurrency
        if on_thread:
            self.ahead = BATCHES_AHEAD if has_batches else BLOCKING_AHEAD
        self.is_refused = False  # set by its thread, which then returns the calls in its queue without making them
        self.is_cancelled = False
        self.replaying_ordinals: frozenset[int] = frozenset()

    def cancel(self) -> None:
        """Skip the queued calls whose rows will be replayed, so that `cleanup` comes in time."""
        self.is_cancelled = True

    def will_be_replayed(self, tup: Tuple) -> bool:
        ordinals = {root >> (COUNTER_BITS + INCARNATION_BITS) for root in roots_behind(tup._anchor)}
        return bool(ordinals) and ordinals <= self.replaying_ordinals

    def note_slow_call(self, seconds: float) -> None:
        self.stats.slow_s = max(self.stats.slow_s, seconds)

    @property
    def held(self) -> int:
        return self.retries.held

    @property
    def idle(self) -> bool:
        return self.input.size() == 0 and self.retry_queue.is_empty

    def take_inbox(self) -> list[Tuple]:
        return self.retries.take_inbox()

    def report(self, now: float) -> dict[str, Any]:
        return self.retries.report()

    def status(self, status: TaskStatus) -> TaskStatus:
        return self.retries.status(status)

    def take_snapshot(self, snapshot: Snapshot) -> None:
        snapshot.save_unexecuted(self.task.task, self.retries.unexecuted())

    def end(self, instance: Any) -> None:
        self.calls.in_flight.calls += 1  # unlike a tick, it must return before the run is over
        Processor.end(self, instance)

    def call_unanchored(self, instance: Any, callback: str) -> None:
        if callback == "tick" and any(call.callback == "tick" for call in self.calls.unanchored):
            return  # its previous call is still running
        call = OffLoopCall(self, getattr(instance, callback), self.emitter.component, callback)
        self.calls.unanchored[call] = None
        self.runner.submit(call)

    @property
    def waiting(self) -> bool:
        """Whether it has to wait: for a call to return, or until `due_at` for a retry or a fuller batch."""
        if self.next_size() == 0:
            return True
        if self.task.due_at == inf:
            return not self.retries.takes_input()
        return self.task.due_at > self.task.run_queue.now

    def next_size(self) -> int:
        """How many tuples the next call may get, or 0 if no other call may start now."""
        in_flight = len(self.calls.open)
        if in_flight >= self.ahead or self.is_refused:
            return 0
        if (throttle := self.task.limiter.throttle) is not None:
            # A call that queues for a thread would begin later than the throttle thinks.
            window = 1 if self.on_thread and throttle.is_pacing else throttle.call_rate.window
            if in_flight + 1 > window or self.task.paused_until > self.task.run_queue.now:
                return 0
        if not self.batch_size or self.input.singles.left:
            return 1
        order = self.retries.order
        if self.retry_queue.blocked or (self.retry_queue.held and order is not None and order.is_per_key):
            return 1  # in a batch, the key that waits would hold up the others
        if self.on_thread and in_flight and self.input.size() < self.input.full_size:
            return 0
        return self.batch_size

    def waits_for_batch(self) -> bool:
        """A due retry never waits. While no call may start, the batch waits for one to return, not for a timeout."""
        if self.retry_queue.next_at() <= self.task.run_queue.now:
            return False
        if self.next_size():
            return Processor.waits_for_batch(self)
        self.input.since = min(self.input.since, self.task.run_queue.now)
        self.task.due_at = inf
        return True

    def process(self, limit: i64) -> i64:
        while self.next_size() and (entry := self.retry_queue.due(self.task.run_queue.now)) is not None:
            assert isinstance(entry.work, Tuple)
            if entry.rejection is None:
                self.start_call([entry.work], entry)
            elif self.count_failure(entry, entry.rejection, 0):
                self.stats.executed += 1
        queue = self.input
        start, is_full = queue.position, self.retries.is_full_of_results  # no call returns during this loop
        while queue.has_taken() and self.task.gate.blocked == 0 and (size := self.next_size()):
            if is_full and self.retries.lacks_room():
                break
            if queue.position > start and len(queue.batch) - queue.position < min(size, queue.full_size):
                break  # a batch that is not full may have to wait
            tups = self.retries.next_tuples(size)
            self.retries.reserve_places(tups)
            if not (self.retry_queue.blocked and self.waits_for_key(tups)):
                self.start_call(tups)
        # While calls run or input waits, the task gets further turns anyway.
        self.task.due_at = self.retry_queue.next_at() if self.next_size() and not self.retries.takes_input() else inf
        return 0  # calls are counted when they return

    def waits_for_key(self, tups: list[Tuple]) -> bool:
        """Set a tuple aside if its key is throttled, unless it is a retry, for which the key may be waiting."""
        key = self.retries.keys.key_of(tups[0])
        refusals = self.task.limiter.ensure_throttle().waiting.get(id(tups[0]))
        if len(tups) > 1 or key not in self.retry_queue.blocked or (refusals is not None and refusals.retry):
            return False
        self.input.singles.left = max(0, self.input.singles.left - 1)
        self.retry_queue.wait(key, tups[0])
        return True

    def start_call(self, tups: list[Tuple], retry: FailedWork | None = None) -> None:
        execute = self.execute_on_thread if self.on_thread else self.callbacks.execute
        callback, argument = ("execute_batch", tups) if self.batch_size else ("execute", tups[0])
        call = OffLoopCall(self, lambda: execute(argument), self.emitter.component, callback, tups)
        call.count_for(self.task, argument)
        call.retry = retry if call.refusals is None else call.refusals.retry
        if self.input.singles.left and retry is None:
            self.input.singles.left -= 1
            call.alone = True
        self.calls.add(call, self.task.run_queue.now)
        self.runner.submit(call)

    def execute_on_thread(self, argument: Any) -> Any:
        is_skipped = self.is_cancelled and all(map(self.will_be_replayed, argument if self.batch_size else [argument]))
        if self.is_refused or is_skipped:
            raise RetryLater.planned(0.0)
        try:
            return self.callbacks.execute(argument)
        except Exception as error:
            self.is_refused = RetryLater.of(error) is not None
            raise

    def is_put_back(self, call: OffLoopCall, error: BaseException) -> bool:
        """Whether the call has asked to wait. Then its emits are dropped, and its tuples are input again."""
        if self.retries.key_wait(self.retries.keys.key_of(call.tups[0]), error) is not None:
            return False
        refusals = self.task.limiter.must_wait(call.tups, error, call.refusals, call.number, len(self.calls.open))
        if refusals is None:
            return False
        self.calls.remove(call)
        self.is_refused = self.is_refused and bool(self.calls.open)
        self.input.singles.left += call.alone
        refusals.retry = call.retry
        self.task.put_back(refusals)
        return True

    def call_returned(self, call: OffLoopCall) -> None:
        """Deliver the emits of a call that has returned, and ack or fail its tuples."""
        tups = call.tups
        if tups and call.error is not None and self.is_put_back(call, call.error):
            return
        if self.has_transactions and call.error is not None:
            call.ops, call.notes = [], []
        if tups:
            self.calls.remove(call)
            self.is_refused = self.is_refused and bool(self.calls.open)
        else:
            self.calls.remove_unanchored(call)
        order = self.retries.order
        if order is not None and tups and call.error is None:
            if order.is_per_key:
                order.check_keys(tups, [(op.out.source.stream, op.row) for op in call.ops])
            held = order.finish(tups, partial(self.send_emits, call), self.task.run_queue.now)
            if held is not None:
                self.retries.weigh(held, [op.row for op in call.ops])
        else:
            self.send_emits(call)
        if tups:
            self.calls.count(call, len(tups) - self.settle(call, tups), self.stats, self.task.run_queue.now)
        else:
            self.stats.count_outcome(call.callback, call.error)
            if call.error is not None and not isinstance(call.error, FailTuple):
                self.task.report_error(call.error, None)
        if not self.idle:
            self.task.run_queue.mark_ready(self.task)

    def send_emits(self, call: OffLoopCall) -> None:
        """Deliver what a call has emitted. If it has not raised, ack its tuples."""
        tups = call.tups
        self.task.run_queue.emitted.reset()
        for note in call.notes:
            note()
        trees: list[Tree] = []
        if tups and tups[0]._source.timed:
            self.emitter.time = self.input.time_of(tups)
        if isinstance(self.emitter, ManualEmitter):
            self.manual_call_returned(call, self.emitter, tups)
        else:
            trees = [tree for tup in tups if isinstance(tree := tup._anchor, Tree)]
            anchor = anchor_of_all(trees)
            if anchor is not None:
                anchor.count += 1
            for op in call.ops:
                self.deliver(op, anchor)
            if anchor is not None:
                self.task.run_queue.release(anchor)
        self.task.check_emitted(len(tups))
        if call.error is None:
            self.stats.acked += len(tups)
            for tree in trees:
                self.task.run_queue.release(tree)

    def settle(self, call: OffLoopCall, tups: list[Tuple]) -> int:
        """Record the success of a call, or fail its tuples. Returns how many must be retried."""
        again = 0
        if call.error is None:
            self.retries.succeeded(EXECUTE, tups, call.start)
            if self.task.limiter.throttle is not None:
                self.task.limiter.throttle.succeeded(call.number, self.task.run_queue.now)
            if call.retry is not None:
                self.retry_queue.ended(call.retry)
                self.unblock(call.retry)
        elif not self.has_transactions:
            again = self.failures.reject_batch(tups, call.error)
        elif len(tups) > 1:
            self.retries.try_singly(tups, call.error)
            again = len(tups)
        else:
            entry = call.retry or self.retries.entry_for(tups[0], self.retries.keys.key_of(tups[0]))
            pauses_key = self.retries.key_wait(entry.key, call.error) is not None
            waits = pauses_key and self.retries.waits_for_limit(entry, call.error)
            again = 0 if not waits and self.count_failure(entry, call.error, call.start) else 1
        if call.alone and call.began is not None and not self.has_transactions:
            self.failures.tried_alone(call.error, call.began + call.took_s)
        return again

    def count_failure(self, entry: FailedWork, error: BaseException, start: int) -> bool:
        """Returns whether the tuple has become a dead letter."""
        reason = self.retries.count_failure(entry, EXECUTE, error, start)
        if reason is not None:
            assert isinstance(entry.work, Tuple)
            self.retries.give_up(entry.work, reason, entry.retries, self.send_letter)
            self.unblock(entry)
        return reason is not None

    def unblock(self, entry: FailedWork) -> None:
        tups: list[Any] = list(iter(partial(self.retry_queue.next_blocked, entry.blocked_key), NO_KEY))
        if tups:
            self.input.prepend(tups)

    def add_letter(self, letter: Letter) -> None:
        call = CURRENT_CALL.get()
        if call is None or not self.has_transactions:
            Processor.add_letter(self, letter)
            return
        letter.time = call.tups[0].time if call.tups else None
        call.notes.append(partial(self.send_letter_of_call, letter, call.tups))

    def send_letter_of_call(self, letter: Letter, tups: list[Tuple]) -> None:
        """Anchor the letter to all tuples of its call, because any of them may be the cause."""
        anchor = anchor_of_all([tree for tup in tups if isinstance(tree := tup._anchor, Tree)])
        if anchor is not None:
            anchor.count += 1
        self.send_letter(letter, anchor)
        if anchor is not None:
            self.task.run_queue.release(anchor)

    def send_letter(self, letter: Letter, tree: Tree | None) -> None:
        emitter = self.emitter
        assert isinstance(emitter, BoltEmitter)
        emitter.active, emitter.anchor = True, tree
        if letter.time is not None:
            emitter.time = letter.time
        self.retries.post(letter)
        emitter.active, emitter.anchor = False, None
        emitter.setup.letters.add(letter)
        if letter.late_by_s is None:
            self.task.run_queue.note_dead_letter(tree)

    def manual_call_returned(self, call: OffLoopCall, emitter: ManualEmitter, tups: list[Tuple]) -> None:
        for op in call.ops:
            if isinstance(op, DelayedEmit):
                try:
                    anchor = emitter.hold_anchor(emitter.anchor_of(op.subject))
                except EmitRefused as error:
                    self.task.report_error(error, tups[0] if tups else None)
                    continue
                self.deliver(op, anchor)
                if anchor is not None:
                    self.task.run_queue.release(anchor)
            else:
                name, tup = op
                if name == "ack":
                    emitter.ack(tup)
                elif name == "fail":
                    emitter.fail(tup)
                else:
                    emitter.reset_timeout(tup)

    def deliver(self, op: DelayedEmit, anchor: Tree | None) -> None:
        lacks_time = op.out.timed and len(op.row) == op.out.width + op.out.source.has_remainder
        row = self.emitter.dated(op.row, op.out) if lacks_time else op.row
        self.emitter.deliver(op.out, row, op.targets, anchor)
