"""Runs a StatefulBolt with `blocking = True`: its callbacks run on a thread, and everything else on the worker's loop.

A call changes nothing before it is committed, and the loop commits it. So a checkpoint need not wait for a call: it
saves the call's tuples as not executed, and the state as it was before. While a call is open, the rows of the task are
*pinned*, so that none that the thread has found or added disappears, and its watermark stands still.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Any

from rainband.acker.tree import Tree
from rainband.core.durations import double_delay
from rainband.errors import Refused, RetryLater, describe_error
from rainband.state.disk.cached_rows import CachedRows
from rainband.state.rows import ABSENT
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.open_calls import OpenCalls
from rainband.worker.bolts.stateful.stateful_calls import StatefulCalls
from rainband.worker.bolts.timers.event_time import FiredTimer
from rainband.worker.bolts.timers.timer_calls import ON_TIMER
from rainband.worker.failures.outage import NO_KEY
from rainband.worker.failures.retries import EXECUTE, FailedWork
from rainband.worker.offloop.call import CURRENT_CALL, OffLoopCall
from rainband.worker.offloop.virtual import VirtualCallRunner

if TYPE_CHECKING:
    from rainband.worker.bolts.stateful.processor import TransactionProcessor

CANCEL_POLL_S = 0.1
PAUSE_MIN_S, PAUSE_MAX_S = 0.1, 2.0


class ThreadCalls(StatefulCalls):
    """Makes one call at a time, which is `open`. It is for the tuples of that call, or else for `timer`.

    During an `outage`, which is one of the errors `waits_out`, the task pauses.
    """

    def __init__(self, processor: TransactionProcessor, calls: OpenCalls) -> None:
        super().__init__(processor, calls)
        processor.time.waits_for_calls = True
        self.open: OffLoopCall | None = None
        self.timer: FiredTimer | None = None
        self.own_trees: list[Tree] = []
        self.reads: list[tuple[Callable[[], Any], Future[Any]]] = []
        self.is_cancelled = False
        self.pause_s = 0.0

    @property
    def may_call(self) -> bool:
        return self.open is None

    def process(self, limit: int) -> int:
        done = self.processor.run_next(1)
        self.task.due_at = self.processor.retry_queue.next_at()
        if self.open is None:
            return done
        self.submit()
        return 0  # it is counted when the call has returned

    def end_turn(self) -> None:
        if not self.processor.may_call:
            self.task.due_at = self.task.paused_until if self.open is None else inf

    def call_tuples(self, tups: list[Tuple], again: FailedWork | None) -> None:
        callbacks = self.task.callbacks
        self.own_trees = self.processor.time.begin_own_trees()
        if len(tups) == 1:
            self.processor.emitter.call.begin(ABSENT, 0.0)
            self.processor.select(tups[0])
            self.begin_call(partial(callbacks.execute, tups[0]), EXECUTE, tups, again, tups[0])
        else:
            assert callbacks.execute_batch is not None
            self.begin_call(partial(callbacks.execute_batch, tups), "receive_batch", tups, again, tups)

    def call_timer(self, timer: FiredTimer, again: FailedWork | None) -> None:
        timer.tree.count += 1
        if not self.processor.timers.begin(timer, again):
            self.unblock(timer.key if again is not None else NO_KEY, timer.tree)
            return
        timer.tree.count -= 1
        self.timer = timer
        self.begin_call(partial(self.processor.timers.invoke, timer), ON_TIMER, [], again, None)

    def begin_call(
        self, function: Callable[[], Any], name: str, tups: list[Tuple], again: FailedWork | None, argument: object
    ) -> None:
        self.open = OffLoopCall(self, function, self.task.emitter.component, name, tups)
        self.open.retry = again
        self.open.count_for(self.task, argument)
        self.calls.add(self.open, self.task.run_queue.now)

    def cancel(self) -> None:
        self.is_cancelled = True

    def submit(self) -> None:
        assert self.open is not None
        for part in self.processor.state.parts.values():
            part.rows.pin()
            if isinstance(part.rows, CachedRows):
                part.rows.on_loop = self.on_loop
        self.task.emitter.active = True
        self.calls.runner.submit(self.open)

    def call_returned(self, call: OffLoopCall) -> None:
        processor, task, time = self.processor, self.task, self.processor.time
        timer, tups, again = self.timer, call.tups, call.retry
        tree = tups[0]._anchor if timer is None else timer.tree
        assert tree is None or isinstance(tree, Tree)
        if tree is not None:
            tree.count += 1
        task.run_queue.emitted.reset()
        error = self.end_transaction(call)
        if error is None:
            self.outage, self.pause_s = "", 0.0
            if task.limiter.throttle is not None:
                task.limiter.throttle.succeeded(call.number, task.run_queue.now)
        is_out = error is not None and processor.retry_queue.waits_out(error) and not isinstance(error, RetryLater)
        is_out = is_out and timer is None and not time.in_order
        if timer is not None:
            is_settled = processor.settle_timer(timer, again, error)
        elif error is not None and is_out:
            is_settled = True
            self.pause(error, again)
        else:
            is_settled = processor.settle(tups, self.own_trees, again, error, call.refusals)
        task.check_emitted(len(tups))
        self.unblock(again.key if again is not None and is_settled else NO_KEY, tree)
        if is_out:
            task.input.prepend(tups)
        is_input_again = is_out or (error is not None and len(tups) > 1)
        self.calls.count(call, 0 if is_input_again else len(tups) or 1, task.stats, task.run_queue.now)
        time.catch_up()
        time.end_due()
        task.due_at = task.paused_until if is_out else processor.retry_queue.next_at()
        if not processor.idle:
            task.run_queue.mark_ready(task)

    def pause(self, error: BaseException, again: FailedWork | None) -> None:
        task = self.task
        self.processor.state.take_callback(EXECUTE)
        for own in self.own_trees:
            task.run_queue.release(own)
        if again is not None:  # its tuple becomes input again
            self.processor.retry_queue.ended(again)
        if not self.outage:
            task.report_error(error, None)
        else:
            self.processor.retries.report_failed_try(error, None, is_first=False, is_last=False)
        self.outage = describe_error(error)
        self.pause_s = double_delay(self.pause_s, PAUSE_MAX_S, min_s=PAUSE_MIN_S)
        task.paused_until = max(task.paused_until, task.run_queue.now + self.pause_s)

    def end_transaction(self, call: OffLoopCall) -> BaseException | None:
        """Returns the error of the call, or that of its commit."""
        processor, timer = self.processor, self.timer
        self.calls.remove(call)
        self.last_start = call.start
        self.open, self.timer, processor.emitter.active = None, None, False
        for part in processor.state.parts.values():
            part.rows.adopt_added()
        error = processor.transaction.end(call.error) if timer is None else processor.timers.end(timer, call.error)
        for part in processor.state.parts.values():
            part.rows.unpin()
        return error

    def unblock(self, key: object, tree: Tree | None) -> None:
        """Put back the work that has waited behind a retry of `key`. Takes over the caller's hold on `tree`."""
        if key is not NO_KEY:
            works = list(iter(partial(self.processor.retry_queue.next_blocked, key), NO_KEY))
            self.put_back(works, [] if tree is None else [tree])
            return
        self.put_back((), [])
        if tree is not None:
            self.task.run_queue.release(tree)

    # State on disk, which only the loop may read

    def on_loop(self, read: Callable[[], Any]) -> Any:
        """The result of `read`. The thread of the open call waits for the loop to run it."""
        call = self.open
        if call is None or CURRENT_CALL.get() is not call or isinstance(self.calls.runner, VirtualCallRunner):
            return read()
        result: Future[Any] = Future()
        self.reads.append((read, result))
        self.calls.runner.results.put_partial(call)
        while not self.is_cancelled:
            with suppress(TimeoutError):
                return result.result(CANCEL_POLL_S)
        raise Refused("the task has ended, so its state cannot be read any more")

    def apply_emits(self, call: OffLoopCall) -> None:
        """The open call has asked for the loop. Its emits wait until it returns."""
        read, result = self.reads.pop()
        try:
            result.set_result(read())
        except Exception as error:
            result.set_exception(error)
