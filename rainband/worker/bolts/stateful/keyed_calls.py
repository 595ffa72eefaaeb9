"""Runs a StatefulBolt with async callbacks: one call at a time for each key, and many keys at once.

    start     on the worker's loop: the call gets a draft of its key's state, and the key becomes busy
    await     on the asyncio loop: the call changes only its draft, and its emits and timers are recorded
    return    on the worker's loop: an ordinary transaction repeats those changes, or fails with the call's error

So a checkpoint need not wait for a call: it saves the tuple as not executed, and the state as it was before. The work
behind a call waits in `KeyQueues`. Only while a call has failed does it wait in the `RetryQueue`, as for any bolt.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from rainband.acker.tree import Tree
from rainband.errors import StateRefused
from rainband.state.backend.drafts import Draft, Drafts, make_drafts
from rainband.state.backend.tables import Key
from rainband.state.rows import ABSENT
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.key_queues import KeyQueues
from rainband.worker.bolts.keys import BROADCAST
from rainband.worker.bolts.open_calls import OpenCalls
from rainband.worker.bolts.stateful.stateful_calls import StatefulCalls
from rainband.worker.bolts.timers.event_time import FiredTimer
from rainband.worker.bolts.timers.timer_calls import ON_TIMER
from rainband.worker.failures.outage import NO_KEY
from rainband.worker.failures.retries import EXECUTE, FailedWork
from rainband.worker.letters.letter import Letter
from rainband.worker.offloop.call import CURRENT_CALL, OffLoopCall
from rainband.worker.offloop.emits import DelayedEmit
from rainband.worker.watermarks.progress import END

if TYPE_CHECKING:
    from rainband.worker.bolts.stateful.processor import TransactionProcessor

READERS = ("watermark_of", "has_caught_up", "real_time")  # the timer methods that change nothing


class KeyedCall(OffLoopCall):
    """A call for one tuple or timer. `shown_key` is its `self.key`, and `actions` are its changes to timers."""

    work: Tuple | FiredTimer
    key: object
    draft: Draft
    shown_key: tuple[Any, ...] | None = None
    actions: tuple[Callable[[], object], ...] = ()


class KeyedCalls(StatefulCalls):
    """Starts the calls of one task, up to `max_in_flight`, and commits those that have returned."""

    def __init__(self, processor: TransactionProcessor, calls: OpenCalls) -> None:
        super().__init__(processor, calls)
        self.queues = calls.queues = KeyQueues()
        self.call = processor.emitter.call
        self.drafts = make_drafts(processor.state.tables, processor.emitter.setup.clock)
        self.shared_drafts = {name: drafts for name, drafts in self.drafts.items() if drafts.is_shared}
        self.key_reader = Key(self.call, list(processor.state.tables.values()))

    # What the bolt uses during a call

    def bind_state(self, bolt: Any) -> None:
        """Redirect the states and `key` to the current call. `bind_tables` has given the bolt a class of its own."""
        for name, drafts in self.drafts.items():
            accessors = [partial(method, drafts) for method in (self.read, self.assign, self.reset)]
            setattr(type(bolt), name, property(accessors[0], accessors[1], accessors[2]))
        type(bolt).key = property(self.read_key)

    def deferred(self, methods: dict[str, Callable[..., Any]]) -> dict[str, Callable[..., Any]]:
        """The bolt's timer methods, in a form that takes effect when the call is committed."""

        def record(name: str, /, *arguments: Any, **named: Any) -> None:
            self.current_call(f"called {name}").actions += (partial(methods[name], *arguments, **named),)

        return {name: method if name in READERS else partial(record, name) for name, method in methods.items()}

    def add_letter(self, letter: Letter) -> None:
        self.current_call("dead-lettered a row").actions += (partial(super().add_letter, letter),)

    def current_call(self, action: str) -> KeyedCall:
        call = CURRENT_CALL.get()
        if type(call) is not KeyedCall or call.closed or call.owner is not self:
            error = StateRefused(
                f"'{self.call.component}' {action} outside a call",
                "Do that in execute, on_timer and the like, not in prepare, cleanup or a task that outlives the call",
            )
            if call is not None and call.closed:  # in a background task, where nobody may listen
                self.task.run_queue.add_background_error(self.task.task, error)
            raise error
        return call

    def draft_with(self, name: str) -> Draft:
        call = CURRENT_CALL.get()
        if type(call) is not KeyedCall or call.closed or call.owner is not self:
            call = self.current_call(f"used its state '{name}'")
        if name not in call.draft.originals:
            raise StateRefused(
                f"'{self.call.component}' used its state '{name}', which needs a key, for a tuple without a key",
                "Subscribe by fields_grouping or global_grouping, or declare the state with shared=True",
            )
        return call.draft

    def read(self, drafts: Drafts, bolt: object) -> Any:
        return self.draft_with(drafts.name).read(drafts)

    def assign(self, drafts: Drafts, bolt: object, value: object) -> None:
        drafts.assign(self.draft_with(drafts.name), value)

    def reset(self, drafts: Drafts, bolt: object) -> None:
        drafts.reset(self.draft_with(drafts.name))

    def read_key(self, bolt: object) -> tuple[Any, ...]:
        key = self.current_call("used self.key").shown_key
        if key is None:
            raise StateRefused(
                f"'{self.call.component}' used self.key for a tuple without a key",
                "Only tuples that arrive through fields_grouping or global_grouping have a key",
            )
        return key

    # Starting calls

    def free_slots(self) -> int:
        """How many more calls may be in flight."""
        throttle, limit = self.task.limiter.throttle, self.calls.concurrency
        if throttle is not None and throttle.call_rate.window < limit:
            limit = int(throttle.call_rate.window)
        return limit - len(self.calls.open)

    def room_for_new_work(self) -> int:
        """How much more work may wait for its key. Nothing passes a broadcast, so later calls see what it changes."""
        queues = self.queues
        if not self.processor.keys.broadcasts:
            return queues.size_max - queues.size
        return 0 if BROADCAST in queues.by_key else min(1, queues.size_max - queues.size)

    @property
    def may_call(self) -> bool:
        has_older_work = bool(self.queues.ready) or self.processor.retry_queue.next_at() <= self.task.run_queue.now
        return self.free_slots() > 0 and (has_older_work or self.room_for_new_work() > 0)

    def process(self, limit: int) -> int:
        """Fill the free slots, oldest work first. Starting a call takes so little time that `limit` is ignored."""
        processor, task, queues = self.processor, self.task, self.queues
        other_work = task.stats.other_work
        while task.gate.blocked == 0 and (slots := self.free_slots()) > 0:
            if processor.retry_queue.next_at() <= task.run_queue.now:
                processor.run_retries(slots)
            elif queues.ready:
                key, work = queues.take_ready()
                self.start(work, key, None)
            elif (room := self.room_for_new_work()) <= 0 or not processor.run_next(min(slots, room)):
                break
        return task.stats.other_work - other_work

    def end_turn(self) -> None:
        if self.free_slots() <= 0:
            self.task.due_at = END
        else:
            self.task.due_at = 0.0 if self.queues.ready else self.processor.retry_queue.next_at()

    def call_tuples(self, tups: list[Tuple], again: FailedWork | None) -> None:
        self.accept(tups[0], self.processor.keys.key_of(tups[0]), again)

    def call_timer(self, timer: FiredTimer, again: FailedWork | None) -> None:
        self.accept(timer, timer.key, again)

    def accept(self, work: object, key: object, again: FailedWork | None) -> None:
        """Start a call, or queue it behind that of its key. During a retry, the retry queue blocks the key instead."""
        if again is None and key is not NO_KEY:
            if key in self.queues.by_key:
                self.queues.append(key, work)
                return
            self.queues.by_key[key] = deque()
        self.start(work, key, again)

    def start(self, work: Any, key: object, again: FailedWork | None) -> None:
        processor, task, component = self.processor, self.task, self.call.component
        if not isinstance(work, FiredTimer):
            call = KeyedCall(self, partial(task.callbacks.execute, work), component, EXECUTE, [work])
            call.count_for(task, work)
            if key is NO_KEY:
                processor.retries.reserve_places(call.tups)
        elif work.timers.is_current(key, work.name, work.number):
            call = KeyedCall(self, partial(processor.timers.call_back, work), component, ON_TIMER)
            call.count_for(task, None)
        else:
            processor.timers.skip(work, again)
            self.continue_key(key, again)
            return
        call.work, call.key, call.retry = work, key, again
        self.take_draft(call)
        self.queues.started_at[key] = task.run_queue.now
        self.calls.add(call, task.run_queue.now)
        self.calls.runner.submit(call)

    def take_draft(self, call: KeyedCall) -> None:
        has_key = call.key is not NO_KEY and call.key is not BROADCAST
        self.call.begin(call.key if has_key else ABSENT, call.work.time)
        if isinstance(call.work, FiredTimer):
            self.call.due_at = call.work.due_at
        else:
            self.call.has_new_row = not call.work._source.is_replay
        originals = {}
        for name, drafts in (self.drafts if has_key else self.shared_drafts).items():
            originals[name] = drafts.take_original()
        call.draft = Draft(originals)
        if has_key:
            call.shown_key = self.key_reader.__get__(self, KeyedCalls)
        self.call.rollback()

    # Committing calls

    def call_returned(self, call: KeyedCall) -> None:
        processor, task, work, key = self.processor, self.task, call.work, call.key
        self.calls.remove(call)
        self.queues.started_at.pop(key, None)
        self.last_start, self.last_number = call.start, call.number
        task.run_queue.emitted.reset()
        is_timer = isinstance(work, FiredTimer)
        self.begin_transaction(call)
        error = self.repeat_changes(call) if call.error is None else call.error
        # Timers that the call has set in the past come before the work that waits for its key.
        tree = self.hold_for_past_timers(work) if error is None and processor.time.timers.written else None
        if isinstance(work, FiredTimer):
            error = processor.timers.end(work, error)
            is_settled = processor.settle_timer(work, call.retry, error)
        else:
            error = processor.transaction.end(error)
            is_settled = processor.settle(call.tups, [], call.retry, error, None)
        self.emitter.active = False
        task.check_emitted(1)
        if error is None and task.limiter.throttle is not None:
            task.limiter.throttle.succeeded(call.number, task.run_queue.now)
        if key is BROADCAST:
            for drafts in self.shared_drafts.values():
                drafts.forget_shared()
        if is_settled:
            self.continue_key(key, call.retry, tree)
        else:
            for waiting in self.queues.remove(key):
                processor.retry_queue.wait(key, waiting)
            self.put_back((), [] if tree is None else [tree])
        self.calls.count(call, 1, task.stats, task.run_queue.now)
        if is_timer or processor.time.due_tree is not None or not self.calls.open:
            processor.time.end_due()
        if not task.ready and not processor.idle:
            task.run_queue.mark_ready(task)

    def begin_transaction(self, call: KeyedCall) -> None:
        work, key = call.work, call.key
        self.emitter.active = True
        if isinstance(work, FiredTimer):
            self.processor.timers.begin(work, call.retry)
            self.processor.timers.name_callback(work)
            return
        self.call.begin(ABSENT if key is NO_KEY or key is BROADCAST else key, work.time, key is BROADCAST)
        if self.processor.time.holds.rows.size > 0:
            self.processor.time.join_own_tree(call.tups)

    def repeat_changes(self, call: KeyedCall) -> Exception | None:
        """Make the changes of a call in the current transaction. Returns the error if one of them is refused."""
        try:
            for name in call.draft.values:
                self.drafts[name].commit(call.draft)
            for action in call.actions:
                action()
            for emit in call.ops:
                self.hold_emit(emit)
        except Exception as error:
            return error
        if call.notes:
            self.emitter.notes += call.notes
        return None

    def hold_emit(self, emit: DelayedEmit) -> None:
        out, row = emit.out, emit.row
        if out.timed and len(row) == out.width + out.source.has_remainder:
            row = self.emitter.dated(row, out)
        if out.single is None:
            self.emitter.hold(out, row, emit.targets)
            return
        target, credited = emit.targets[0]
        if not credited:
            self.emitter.check_cycle(target, out)
        self.emitter.hold_for(target, row, out, credited)
        out.emitted += 1

    def hold_for_past_timers(self, work: Tuple | FiredTimer) -> Tree | None:
        """If the transaction sets a timer that is already due, hold the tree of its work, and return that."""
        time = self.processor.time
        if all(at is None or at >= time.input_watermark for at in time.timers.written.values()):
            return None
        tree = work.tree if isinstance(work, FiredTimer) else work._anchor
        if not isinstance(tree, Tree):
            return time.begin_tree()
        tree.count += 1
        return tree

    def continue_key(self, key: object, again: FailedWork | None, tree: Tree | None = None) -> None:
        """Let the next work of a key run, after the timers for which `tree` is held."""
        queues = self.queues
        if key is not NO_KEY and again is not None:
            queues.by_key[key] = deque()
            for work in iter(partial(self.processor.retry_queue.next_blocked, key), NO_KEY):
                queues.append(key, work)
        if tree is not None:
            self.put_back(queues.remove(key), [tree])
        elif key is not NO_KEY:
            queues.advance(key)
