"""The calls of a StatefulBolt that have no tuple: timers of every kind, and early results of windows."""

from __future__ import annotations

from collections.abc import Iterator
from inspect import iscoroutinefunction
from itertools import islice
from typing import Any, Final

from rainband.acker.tree import Tree
from rainband.errors import Refused, RetryLater
from rainband.errors.kinds import kind_of
from rainband.state.backend.timers import MarkedTimers, OtherTimers
from rainband.state.rows import ABSENT
from rainband.worker.bolts.stateful.transaction import Transaction
from rainband.worker.bolts.timers.event_time import EventTime, FiredTimer
from rainband.worker.failures.early_retries import SERVICE_ERRORS, EarlyRetries
from rainband.worker.failures.retries import FailedWork
from rainband.worker.letters.letter import Letter
from rainband.worker.tasks.other_timers import GivenUp
from rainband.worker.watermarks.progress import BEGINNING

ON_TIMER: Final = "on_timer"
EARLY_FROM_DISK: Final = 5000  # per interval, because all records at once would not fit into memory


class TimerCalls:
    """`ends_with_input`: timers that on_timer sets after the last input do not fire, or a series would never end.

    In a bolt that calls change, that applies only to a series that a row has started.
    """

    def __init__(self, time: EventTime, transaction: Transaction, ends_with_input: bool) -> None:
        self.task = time.task
        self.time = time
        self.state = time.state
        self.call = time.state.call
        self.transaction = transaction
        self.ends_with_input = ends_with_input
        self.unemitted: Iterator[Any] = iter(())  # the records whose early results a restart may have lost
        self.on_interval: Any = getattr(self.state.operator, "on_interval", None)
        self.early_due = self.state.scope._early_due
        self.early_retries = EarlyRetries(transaction.retry_queue.policy, self.state.scope._early_retries)
        self.missed_notice = ""  # for a tuple that arrives after a later timer has fired
        self.fired_at = BEGINNING  # the time of the latest timer in event time, while that notice is still to come

    def note_fired(self, timer: FiredTimer) -> None:
        if timer.timers is self.time.timers:
            self.fired_at = max(self.fired_at, timer.at)

    def report_missed(self) -> None:
        self.state.scope.context.report_notice(self.missed_notice)
        self.missed_notice = ""
        self.fired_at = BEGINNING

    def begin(self, timer: FiredTimer, again: FailedWork | None) -> bool:
        """Returns False if the timer has waited behind a retry that has moved or cancelled it."""
        if not timer.timers.is_current(timer.key, timer.name, timer.number):
            self.skip(timer, again)
            return False
        self.call.begin(timer.key, timer.time)
        self.call.due_at = timer.due_at
        if self.time.follows_calls and timer.timers is not self.time.timers:
            self.call.dated_from = self.time.expiry.hidden_until  # or a served call might find its changes expired
        # Remove it before the call, which may set a timer with the same name again.
        timer.timers.cancel(timer.name)
        return True

    def skip(self, timer: FiredTimer, again: FailedWork | None) -> None:
        """Finish a timer that was moved or cancelled while it waited."""
        self.task.stats.other_work += 1
        if again is not None:
            self.time.retries.ended(again)
        self.task.run_queue.release(timer.tree)

    def invoke(self, timer: FiredTimer) -> object:
        self.name_callback(timer)
        return self.call_back(timer)

    def name_callback(self, timer: FiredTimer) -> None:
        """Each kind of timer can be in an outage by itself."""
        timers = timer.timers
        if isinstance(timers, OtherTimers):
            self.state.scope.callback = timers.callback

    def call_back(self, timer: FiredTimer) -> object:
        timers, waits = timer.timers, self.state.waits
        if not isinstance(timers, OtherTimers):
            on_timer = self.task.callbacks.on_timer
            assert on_timer is not None
            return on_timer(timer.at, timer.name)
        callback = waits.callbacks[timers.callback]
        if timers is waits.checkpoints:
            assert isinstance(timer.name, tuple)
            return callback(timer.name[0])
        return callback(timer.at, timer.name)

    def end(self, timer: FiredTimer, error: BaseException | None) -> BaseException | None:
        """As `Transaction.end`."""
        time = self.time
        self.task.stats.other_work += 1
        timers = time.timers
        is_event_timer = timer.timers is timers
        if isinstance(timers, MarkedTimers) and (not is_event_timer or timers.is_lasting(timer.key, timer.name)):
            timers.mark_written()
        elif error is None and self.ends_with_input and is_event_timer and time.is_past_input:
            # Timers must not repeat for millennia for a tuple from the future.
            if timer.at >= time.last_input and (not time.ordered or time.ordered[0][0] > self.call.future_from):
                timers.only_cancel()
        if timer.due_at == timer.at and any(timer.timers.written.values()):  # a series that may have to catch up
            timer.keep_due_time()
        error = self.transaction.end(error)
        self.call.dated_from = BEGINNING
        return error

    def finish(self, tree: Tree) -> None:
        self.transaction.emitter.send(tree)
        self.task.run_queue.release(tree)

    def resume(self) -> None:
        operator = self.state.operator
        if operator is not None and operator.interval_s is not None:
            # The early results of open windows may have been lost. Each of these windows has a timer with its name.
            self.unemitted = self.state.timers.rows.pairs()

    def emit_early_results(self) -> None:
        """Queue each record that has changed, or whose retry is due. The next turns call `run_early` for them."""
        if self.early_due or self.time.timer_trees is None:
            return
        scope = self.state.scope
        scope.changed.update(islice(self.unemitted, EARLY_FROM_DISK if self.state.timers.rows.is_cache else None))
        due = self.early_retries.list_due(scope.changed, self.task.run_queue.now)
        scope.changed.clear()
        if due:
            self.early_due.update(dict.fromkeys(reversed(due)))
            self.task.run_queue.mark_ready(self.task)

    def run_early(self, limit: int) -> int:
        """Call the operator's `on_interval` for up to `limit` queued records. Returns how many are done."""
        call, retries, now = self.call, self.early_retries, self.task.run_queue.now
        tree = self.time.begin_tree()
        done = 0
        while self.early_due and done < limit and self.task.gate.blocked == 0:
            key, record = self.early_due.popitem()[0]
            done += 1
            self.task.stats.other_work += 1
            if retries.defer_if_paused((key, record), now):
                continue
            call.begin(key, self.time.input_watermark)
            call.enter(record)
            try:
                self.on_interval(record)
                call.commit()
                retries.waiting.pop((key, record), None)
                self.task.stats.count_outcome("early", None)
            except BaseException as error:
                self.transaction.abort()
                self.task.stats.count_outcome("early", error)
                self.retry_early_result(key, record, error)
            self.transaction.emitter.send(tree)
        self.task.run_queue.release(tree)
        return done

    def retry_early_result(self, key: object, record: object, error: BaseException) -> None:
        queue = self.transaction.retry_queue
        kind = kind_of(error, queue.policy.gives_up_on, queue.policy.waits_out)
        wait = RetryLater.of(error, self.task.limiter.wall())
        if wait is not None and wait.is_implied and queue.every_try_counts:
            wait = None
        self.early_retries.note_failure((key, record), kind, wait, self.task.run_queue.now)
        if wait is None and kind not in SERVICE_ERRORS:
            self.task.report_error(error, None)
        elif wait is None or not wait.is_planned:  # the test kit must not raise what a retry can cure
            self.transaction.retries.report_failed_try(error, None, is_first=True, is_last=False)

    def give_up(self, timer: FiredTimer, reason: str, retries: int) -> None:
        """The letter of a timer has its key as values, and the state of its key or window."""
        state, timers, holds = self.state, timer.timers, self.time.holds
        # The rollback has brought the timer back, and it would fire again.
        timers.put((timer.key, timer.name), None)
        # Nothing else may ever release the hold that goes with the timer.
        holds.discard((timer.key, timer.name))
        if isinstance(timers, OtherTimers):
            timers.unfinished.discard((timer.key, timer.name))
        elif isinstance(timers, MarkedTimers):
            timers.lasting.discard((timer.key, timer.name))
        key = timer.key if isinstance(timer.key, tuple) and not self.call.bare else (timer.key,)
        letter = Letter(self.call.component, "", (), key, reason, retries, timer.time, timer=(timer.key, timer.name))
        if isinstance(timers, OtherTimers) and not (state.operator and state.operator._gives_up_real_timers):
            # The numbers of checkpoints start again after a deploy.
            at = BEGINNING if timers is state.waits.checkpoints else timer.at
            letter.timer = timer.key, GivenUp(timers.part, at, timer.name)
        elif state.operator is None:
            letter.state = state.state_of(key)
        else:
            self.call.begin(timer.key, timer.at)
            letter.state = state.operator.give_up(timer.at, timer.name)
            self.call.commit()
            state.scope.callback = ""
        self.transaction.send_letter(letter, timer.tree)
        self.task.run_queue.release(timer.tree)

    def set_again(self, key: object, name: object, at: float) -> None:
        """Replay a timer of an async bolt, whose call cannot be made here. The watermark has passed it already."""
        if self.time.timers.rows.get((key, name)) is not ABSENT:
            raise Refused("the key has set this timer again", "Replay the dead letter after that timer has fired")
        self.time.timers.put((key, name), at)
        self.task.run_queue.mark_ready(self.task)

    def replay(self, letter: Letter) -> None:
        """A window gets its state from the letter. That of a plain timer has stayed with its key."""
        assert letter.timer is not None
        (key, name), state, on_timer = letter.timer, self.state, self.task.callbacks.on_timer
        if self.time.has_open_call:
            raise Refused("it is in a call that blocks", "Deactivate the topology, and replay the dead letters again")
        if isinstance(name, GivenUp):  # another kind of timer is set again, and so fires at once
            timers = state.parts.get(name.part)
            if not isinstance(timers, OtherTimers):
                raise Refused("it does not have that kind of timer any more")
            timers.put((key, name.name), name.at)
            return
        if on_timer is None or self.time.timer_trees is None or letter.time is None:
            raise Refused("it has no timers or windows any more")
        # A plain `on_timer` is awaited too, if `AsyncRecovery` has wrapped it.
        is_awaited = state.operator is None and iscoroutinefunction(on_timer)
        if is_awaited or (self.task.calls is not None and self.task.calls.queues is not None):
            self.set_again(key, name, letter.time)
            return
        self.transaction.emitter.active = True
        self.call.begin(key, letter.time)
        tree = self.time.begin_tree()
        try:
            if state.operator is None:
                on_timer(letter.time, name)
            else:
                state.operator.replay(letter.time, name, letter.state)
            self.call.commit()
        except BaseException:
            self.transaction.abort()
            raise
        finally:
            self.transaction.emitter.active = False
            state.scope.callback = ""
            self.finish(tree)
        self.task.run_queue.mark_ready(self.task)  # the watermark may have passed timers that the call has set
