"""The processor of a ManualBolt in a stateful topology. It has three rules.

1. A tuple is in flight until the bolt acks it. So checkpoints save it, and a restore refills the bolt's buffer.
2. A tuple that the bolt fails, or that times out, is retried in place.
3. Each call is a transaction: see manual_call.py.

No snapshot falls within a call, so what the bolt emits and acks in one call counts exactly once.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from mypy_extensions import i64

from rainband.acker.tree import Tree
from rainband.core.native.prefetching import prefetch
from rainband.errors import FailTopology, FailTuple, RetryLater
from rainband.errors.kinds import BUG, FAILED_TUPLES, is_worth_waiting
from rainband.runtime.checkpoints.snapshot import Snapshot
from rainband.state.copying.hash_tables import is_flat_row
from rainband.state.copying.input_copies import CopyingCall
from rainband.state.copying.values import SCALAR_TYPES
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.input_queue import TAKEN
from rainband.worker.bolts.manual.held_tuples import NEVER, Delivery, HeldTuple, anchor_tree
from rainband.worker.bolts.manual.manual_call import HAS_COPIES, ManualCall
from rainband.worker.bolts.processor import Processor
from rainband.worker.bolts.stateful.transaction import Transaction
from rainband.worker.bolts.status import TaskStatus
from rainband.worker.failures.retries import EXECUTE, FailedWork
from rainband.worker.letters.letter import Letter
from rainband.worker.tasks.return_check import check_returned

EXPIRED_AT_ONCE: Final = 2000  # more would stall the worker
SAVED_AT_ONCE: Final = 4 << 20  # bytes of held tuples in one record
FAILED: Final = "the bolt has called fail() for a tuple"
TIMED_OUT: Final = "a tuple was neither acked nor failed within {:g} s"
TIMED_OUT_FIX: Final = (
    "Ack what is left in tick() or on_end(). To hold tuples for longer, call reset_timeout, or raise "
    "topology.message.timeout.secs"
)
IS_FULL: Final = (
    "it takes no more input, because the tuples that it has not acked fill its limit of {:.4g} MB. Ack every tuple. "
    "If it needs that many, raise topology.executor.held.bytes"
)
IS_HELD_BACK: Final = (
    "it takes no more input, because the tuples that it has failed fill its retry buffer. If it needs later tuples to "
    "finish them, as a join does, subscribe to each side separately, or ack what has expired instead of failing it"
)
OVERTAKEN: Final = (
    "a tuple that it gets again comes after newer ones, so a stateful bolt or a sink with a key below it may get an "
    "older row last. If the order matters, use a Bolt or a StatefulBolt, whose retries keep it"
)


class HoldingProcessor(Processor):
    """`waiting_tuples` are in the retry queue. That queue also counts those that the bolt holds during an outage,
    so that the task stops taking input. But a bolt that `may_join` may need more input to finish its tuples, so the
    queue counts only those whose own call has raised, and only until their next call.

    With `keeps_trees`, a held tuple holds back the watermark and the ack of its spout. Otherwise its tree is released,
    because it is that of a spout's whole turn, and a few unmatched tuples would use up the pending limit.
    """

    def __init__(
        self, transaction: Transaction, call: ManualCall, has_batches: bool, needs_order: bool, may_join: bool
    ) -> None:
        Processor.__init__(self, transaction.retries.task)
        self.transaction = transaction
        self.emitter = transaction.emitter
        self.retries = transaction.retries
        self.retry_queue = transaction.retries.queue
        self.call = call
        self.tuples = call.tuples
        self.has_batches = has_batches
        self.needs_order = needs_order
        self.waiting_tuples: dict[FailedWork, HeldTuple] = {}
        self.may_join = may_join
        self.service_error: BaseException | None = None  # the last one that a call has raised
        self.excused_until = 0.0  # the latest deadline among the tuples that were held during that call
        self.failure_kind = BUG  # of the last failure that was no plain timeout

    # When it has work

    @property
    def idle(self) -> bool:
        return self.input.size() == 0 and not self.waiting_tuples

    @property
    def waiting(self) -> bool:
        if self.input.is_saturated:
            return True
        fills_batch = self.input.timeout_s > 0.0 and self.input.since != NEVER
        return self.task.due_at > self.task.run_queue.now and (fills_batch or not self.takes_input())

    @property
    def can_continue(self) -> bool:
        """A join may have thousands of retries that are due, so they share a turn even without new input."""
        if self.input.is_saturated:
            return False
        return self.input.has_taken() or self.retry_queue.next_at() <= self.task.run_queue.now

    def takes_input(self) -> bool:
        return self.retries.takes_input() and (not self.tuples.is_full or self.input.has_taken())

    def take_inbox(self) -> list[Tuple]:
        return [] if self.tuples.is_full else self.retries.take_inbox()

    def waits_for_batch(self) -> bool:
        """A retry that is due does not wait."""
        retry_at = self.retry_queue.next_at()
        if retry_at <= self.task.run_queue.now or not self.takes_input():
            self.input.since = NEVER
            return False
        waits = Processor.waits_for_batch(self)
        self.task.due_at = min(self.task.due_at, retry_at)
        return waits

    # Making a call

    def process(self, limit: i64) -> i64:
        task, queue = self.task, self.input
        done: i64 = 0
        self.emitter.active = True
        while done < limit and task.gate.blocked == 0 and not queue.is_saturated:
            entry = self.retry_queue.due(task.run_queue.now) if len(self.waiting_tuples) > 0 else None
            if entry is not None:
                done += self.retry(entry)
            elif not queue.has_taken():
                break
            elif self.has_batches:
                tups = queue.next_tuples(queue.batch_size, task.limiter.throttle)
                self.execute_batch([HeldTuple(tup) for tup in tups])
                done += len(tups)
            else:
                prefetch(queue.batch, queue.position)
                tup = queue.batch[queue.position]
                queue.batch[queue.position] = TAKEN
                queue.position += 1
                self.execute(HeldTuple(tup))
                done += 1
        self.emitter.active = False
        task.due_at = self.retry_queue.next_at()
        if self.tuples.is_full:
            self.call.notify(IS_FULL.format(int(self.tuples.bytes_max) / 2**20))
        return done

    def retry(self, entry: FailedWork) -> i64:
        """Deliver a tuple again. Returns the number of calls."""
        held = self.waiting_tuples.pop(entry)
        if entry.rejection is not None and not held.is_finished:
            self.count_failure(held, entry.rejection)
            return 0
        if held.is_finished or self.may_join or not entry.is_in_outage:
            self.retry_queue.release(entry)
        if held.is_finished:  # through an earlier copy
            return 0
        if self.needs_order and entry.tries.failed > 0:
            self.call.notify(OVERTAKEN)
        if self.has_batches:
            self.execute_batch([held])
        else:
            self.execute(held)
        return 1

    def execute(self, held: HeldTuple) -> None:
        tup, call = held.tup, self.call
        call.time = tup.time if tup._source.timed else 0.0
        call.tree = anchor_tree(tup)
        self.emitter.begin(tup)
        execute = self.callbacks.execute
        if isinstance(execute, CopyingCall) and is_flat_row(tup._values, SCALAR_TYPES):
            execute = execute.callback
        try:
            result = execute(held.make_copy())
            if result is not None:
                check_returned(self.emitter.component, EXECUTE, result)
        except BaseException as error:
            self.abort([held], error)
            return
        self.commit(True)
        self.keep_if_open(held)

    def execute_batch(self, batch: list[HeldTuple]) -> None:
        call = self.call
        tups = [held.tup for held in batch]
        call.time = self.input.time_of(tups) if tups[0]._source.timed else 0.0
        call.tree = call.join_trees([tup._anchor for tup in tups if isinstance(tup._anchor, Tree)])
        try:
            result = self.callbacks.execute([held.make_copy() for held in batch])
            if result is not None:
                check_returned(self.emitter.component, "execute_batch", result)
        except BaseException as error:
            self.abort(batch, error)
            return
        self.commit(True)
        for held in batch:
            self.keep_if_open(held)

    def run_call(self, function: Callable[..., object], arguments: tuple[object, ...]) -> object:
        self.call.time = self.task.limiter.wall()
        try:
            result = function(*arguments)
        except BaseException as error:
            self.call.abort()
            self.note_error(error)
            self.settle_failed(error)
            raise
        self.commit(len(self.tuples.unfinished) > 0)
        return result

    def add_letter(self, letter: Letter) -> None:
        self.call.begin_emit(())
        self.transaction.add_letter(letter)

    # The end of a call

    def commit(self, holds_tuples: bool) -> None:
        call = self.call
        if call.must_be_redone():
            self.redo()
            return
        has_unanchored_emit = call.has_unanchored_emit
        call.commit(holds_tuples)
        while call.acked.size > 0:
            delivery = call.acked.pop()
            delivery.acked = None
            if delivery.is_current or self.is_finished_by(delivery):
                self.finish(delivery.held)
            elif has_unanchored_emit:  # which may include this copy
                call.notify(HAS_COPIES)
        if call.failed:
            self.settle_failed(None)

    def is_finished_by(self, earlier: Delivery) -> bool:
        """Whether the ack of an earlier copy counts. A bolt that replaces it with a newer one still needs the tuple."""
        held = earlier.held
        if held.is_finished:
            return False
        return held.emitted_by == earlier.number or held.retry in self.waiting_tuples

    def redo(self) -> None:
        """Take back the emits and acks of the call, and deliver the tuples that it has acked again. No retry counts."""
        call = self.call
        acked = [delivery.held for delivery in call.acked.to_list() if delivery.is_current]
        call.abort()
        for held in acked:
            self.deliver_again(held)
        self.settle_failed(None)

    def abort(self, batch: list[HeldTuple], error: BaseException) -> None:
        """Retry the tuples of a call that has raised. Those of a batch are tried one by one."""
        self.call.abort()
        self.note_error(error)
        if len(batch) > 1 and isinstance(error, FailTopology):  # it may not be raised again for any single tuple
            self.task.report_error(error, None)
        for held in batch:
            if len(batch) > 1:
                self.deliver_again(held)
                continue
            entry = self.recall(held)
            if self.retries.waits_for_limit(entry, error):
                self.waiting_tuples[entry] = held
            else:
                self.count_failure(held, error)
        self.settle_failed(error)

    def finish(self, held: HeldTuple) -> None:
        self.forget(held)
        self.stats.acked += 1
        entry = held.retry
        if self.retry_queue.is_watching or entry is not None:
            self.retry_queue.succeeded(EXECUTE, self.retries.keys.key_of(held.tup))
        if entry is not None and entry not in self.waiting_tuples:
            self.retry_queue.ended(entry)
        self.release_tree(held.tup)

    def forget(self, held: HeldTuple) -> None:
        if self.tuples.is_full:  # its input may have waited for this
            self.task.run_queue.mark_ready(self.task)
        self.tuples.finish(held)

    def keep_if_open(self, held: HeldTuple) -> None:
        """Start the timeout of a tuple that its call has neither acked nor failed."""
        if held.is_finished or held.retry in self.waiting_tuples:
            return
        now = self.task.run_queue.now
        self.tuples.add(held, now)
        self.tuples.restart_timeout(held, now)
        self.task.ended = False  # it may need another `on_end`
        if not self.call.keeps_trees:
            self.release_tree(held.tup)

    def release_tree(self, tup: Tuple) -> None:
        tree = anchor_tree(tup)
        if tree is not None:
            tup._anchor = None
            self.task.run_queue.release(tree)

    # Failures and timeouts

    def note_error(self, error: BaseException) -> None:
        """Remember an error that waiting may cure, because the call may have dropped tuples that will time out."""
        policy = self.retry_queue.policy
        if is_worth_waiting(error, policy.gives_up_on, policy.waits_out, RetryLater.of(error) is not None):
            self.service_error = error
            self.excused_until = self.tuples.deadline_from(self.task.run_queue.now)

    def settle_failed(self, error: BaseException | None) -> None:
        """Retry the tuples that the call has failed. If it has also raised, its `error` is their reason."""
        deliveries, self.call.failed = self.call.failed, []
        failed = [delivery.held for delivery in deliveries if delivery.is_current]
        if not failed:
            return
        reason = FailTuple(FAILED) if error is None else error
        if error is None:  # the retry queue does not report a FailTuple
            self.task.report_error(reason, failed[0].tup)
        for held in failed:
            self.take_back(held, reason)
        if error is None:
            self.failure_kind = FAILED_TUPLES
            if self.retries.is_full and not self.may_join:
                self.call.notify(IS_HELD_BACK)

    def expire(self, now: float, is_active: bool) -> None:
        """Retry the tuples that have timed out. No time counts while the topology is paused or the task held back."""
        task = self.task
        is_running = is_active and task.gate.blocked == 0 and task.paused_until <= now
        self.tuples.advance(now, is_running)
        expired = self.tuples.find_expired(EXPIRED_AT_ONCE) if is_running else []
        if not expired:
            return
        error = FailTuple(TIMED_OUT.format(self.tuples.timeout_s), TIMED_OUT_FIX)
        task.report_error(error, expired[0].tup)
        self.call.notify(HAS_COPIES)
        for held in expired:
            held.has_timed_out = True
            if self.service_error is not None and held.deadline <= self.excused_until:
                self.take_back(held, self.service_error)
            else:
                self.take_back(held, error, is_timeout=True)

    def take_back(self, held: HeldTuple, error: BaseException, is_timeout: bool = False) -> None:
        """Retry a tuple that has failed or timed out, although its own call has not raised."""
        entry = self.recall(held)
        self.count_failure(held, error, is_timeout)
        if self.may_join:
            self.retry_queue.release(entry)

    def recall(self, held: HeldTuple) -> FailedWork:
        """End the current delivery of a tuple. Returns its entry for the retry queue."""
        held.number += 1
        held.deadline = NEVER
        self.tuples.add(held, self.task.run_queue.now)
        self.task.run_queue.mark_ready(self.task)
        if held.retry is None:
            held.retry = self.retries.entry_for(held.tup, self.retries.keys.key_of(held.tup))
        return held.retry

    def deliver_again(self, held: HeldTuple) -> None:
        """Do so at once, without using up a retry."""
        entry = self.recall(held)
        self.retry_queue.schedule(entry, self.task.run_queue.now)
        self.waiting_tuples[entry] = held

    def count_failure(self, held: HeldTuple, error: BaseException, is_timeout: bool = False) -> None:
        """Schedule the next try, or send a dead letter. Many timeouts are no outage, so each uses up a retry."""
        entry = held.retry
        assert entry is not None
        reason = self.retries.count_failure(entry, EXECUTE, error, 0, must_count=is_timeout)
        if not is_timeout:
            self.failure_kind = entry.tries.outage_kind
        if reason is None:
            self.waiting_tuples[entry] = held
        else:
            self.forget(held)
            if not held.has_timed_out:
                held.emitted_by = held.number  # the dead letter is its result, so all its copies are repeats
            held.retry = None  # its error may refer to a copy of the tuple, and that cycle would never be collected
            self.retries.give_up(held.tup, reason, entry.retries, self.transaction.send_letter)

    # Reports and checkpoints

    @property
    def held(self) -> int:
        return len(self.waiting_tuples)

    def list_held(self) -> list[HeldTuple]:
        """The tuples that the bolt itself holds, oldest first."""
        return [held for held in self.tuples.unfinished if held.retry not in self.waiting_tuples]

    def count_held(self) -> int:
        retrying = [held for held in self.waiting_tuples.values() if not held.is_finished]
        return len(self.tuples.unfinished) - len(retrying)

    @property
    def is_complete(self) -> bool:
        return not self.tuples.unfinished

    def status(self, status: TaskStatus) -> TaskStatus:
        return self.retries.status(status)._replace(held=self.count_held())

    def report(self, now: float) -> dict[str, Any]:
        counts = {**self.retries.report(), "held": self.count_held(), "second_acks": int(self.call.second_acks)}
        counts["retrying"] = max(counts["retrying"], len(self.waiting_tuples))
        if counts["outage_kind"] == BUG:  # the queue does not know the failures of tuples that the bolt holds again
            counts["outage_kind"] = self.failure_kind
        return counts

    def work_done(self) -> int:
        return int(self.stats.acked + self.stats.failed + self.tuples.added)

    def take_snapshot(self, snapshot: Snapshot) -> None:
        for tups in self.tuples.split(SAVED_AT_ONCE):
            snapshot.save_held(self.task.task, tups)
        snapshot.save_unexecuted(self.task.task, self.input.unexecuted())
        snapshot.held_count += self.count_held()
