"""The one place that settles a failed call in a stateful topology, wherever the call has run.

The work is tried again, waits because its callback is out, or becomes a dead letter. `RetryQueue` decides which.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from rainband.acker.tree import Tree
from rainband.errors import EmitRefused, FailTopology, RetryLater, ValueRefused, describe_error
from rainband.errors.bad_values import BadValue
from rainband.errors.kinds import EXECUTE_WINDOW, REPAIRED_AT, SPARES_ROW, ErrorKind
from rainband.runtime.health.retry_advice import keep_statuses
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.keys import KeySelector
from rainband.worker.bolts.status import TaskStatus
from rainband.worker.bolts.task import HELD_BYTES, BoltTask
from rainband.worker.failures.outage import NEVER, NO_KEY
from rainband.worker.failures.output_order import OutputOrder, Result
from rainband.worker.failures.overtaking import Overtaking
from rainband.worker.failures.retries import FailedWork, RetryQueue
from rainband.worker.flow.bulk import DEPTH, size_of
from rainband.worker.letters.kept import shortened
from rainband.worker.letters.letter import Letter, letter_of
from rainband.worker.tasks.turns import OnFailedTry

HELD_MAX: Final = 4096
HELD_MIN: Final = 32  # so that good rows still get past a few bad ones, however large they are
SendLetter = Callable[[Letter, Tree | None], None]  # emits and counts a letter between two calls, as part of the tree


class RetryInPlace:
    """Tries the failed work of a task again. `emit_letter` is its emit, as a test kit has wrapped it."""

    def __init__(
        self,
        task: BoltTask,
        queue: RetryQueue,
        keys: KeySelector,
        emit_letter: Callable[..., object],
        on_failed_try: OnFailedTry,
        order: OutputOrder | None = None,
        overtaking: Overtaking | None = None,
        blocks_keys: bool = True,
    ) -> None:
        self.task = task
        self.queue = queue
        self.keys = keys
        self.blocks_keys = blocks_keys  # whether later work of a key waits behind a retry
        self.emit_letter = emit_letter
        self.held_max = HELD_MAX
        self.row_bytes = 0  # of the last tuple that failed
        self.moved_at = NEVER  # when `stalled_s` last saw its input move, if it has any
        self.begun = 0  # the task's count of tuples at that time
        self.hold_limit_s = NEVER  # topology.event.hold.secs, if rows that wait here suspend it
        self.is_split_off = False  # from a keyed step, whose key is the first value of each tuple
        self.on_failed_try = on_failed_try
        self.order = order  # if later steps need the results in the order of the input
        self.overtaking = overtaking  # if it has a key, and feeds a sink with a key

    @property
    def held(self) -> int:
        """How much work waits for a retry, or behind one, or for the results of earlier work."""
        order = self.order
        return int(self.queue.held) + (0 if order is None else order.held)

    @property
    def is_full(self) -> bool:
        return self.held >= self.held_max or self.is_full_of_results

    @property
    def is_full_of_results(self) -> bool:
        order = self.order
        if order is None or order.held < HELD_MIN:
            return False
        return order.bytes + int(self.queue.held) * self.row_bytes >= HELD_BYTES

    @property
    def is_crowded(self) -> bool:
        """Whether rows pile up. The size of results does not count, since it must not cost a row its retries."""
        return 2 * self.held >= HELD_MAX or 2 * int(self.queue.held) >= self.held_max

    def lacks_room(self) -> bool:
        """Whether the next call must wait. Tuples that were put back still run, because the results wait for them."""
        order = self.order
        if order is None or not self.is_full_of_results:
            return False
        return not any(id(tup) in order.places for tup in self.task.input.taken())

    def stalled_s(self, now: float) -> float:
        """For how long rows have waited behind a slow one: as held results, behind their key, or in the input."""
        if not self.task.unbegun:
            self.moved_at = NEVER
        elif self.moved_at == NEVER or self.task.begun != self.begun:
            self.moved_at, self.begun = now, self.task.begun
        held_since = NEVER if self.order is None else self.order.stalled_since()
        if self.task.calls is not None:
            held_since = min(held_since, self.task.calls.stalled_since())
        return now - min(now, held_since, self.queue.stalled_since(), self.moved_at)

    def takes_input(self) -> bool:
        """Whether the task has input that it may execute."""
        if self.task.input.has_taken():
            return not self.lacks_room()
        return len(self.task.inbox) > 0 and not self.is_full

    def take_inbox(self) -> list[Tuple]:
        """Nothing while too much is held in memory. Input that stays in the inbox uses up credit, so senders stop."""
        # Waiting rows move between the key queues and the retry queue whenever a call fails or recovers.
        queues = None if self.task.calls is None else self.task.calls.queues
        if queues is not None and queues.size >= queues.size_max:
            return []
        return [] if self.is_full else self.task.take_inbox()

    def try_singly(self, tups: list[Tuple], error: BaseException) -> None:
        if isinstance(error, FailTopology):  # it may not be raised again for any single tuple
            self.task.report_error(error, None)
        self.task.input.try_singly(tups, error)

    def entry_for(self, work: object, key: object) -> FailedWork:
        self.fit_held_max(work if isinstance(work, Tuple) else None)
        return FailedWork(work, key, self.blocks_keys, self.task.run_queue.now)

    def succeeded(self, callback: str, tups: list[Tuple], start: int) -> None:
        for tup in tups:
            self.queue.succeeded(callback, self.keys.key_of(tup), start)
            if not self.queue.is_watching:
                break

    def reserve_places(self, tups: list[Tuple]) -> None:
        """The results of these tuples will come later. One that blocks its key keeps the order by itself."""
        if self.order is not None:
            for tup in tups:
                key = self.keys.key_of(tup)
                if key is NO_KEY or not self.blocks_keys:
                    self.order.reserve(tup, key, self.task.run_queue.now)

    def weigh(self, result: Result, rows: list[Any]) -> None:
        """Count the bytes of a result that has to wait: the `rows` that its call has emitted, and its input."""
        assert self.order is not None
        values: dict[int, object] = {}  # a value that is passed on, or sent to several tasks, is in memory once
        for row in rows + [place.tup._values for place in result.places]:
            for value in row:
                values[id(value)] = value
        self.order.add_bytes(result, sum([int(size_of(value, DEPTH)) for value in values.values()]))

    def next_tuples(self, size: int) -> list[Tuple]:
        """The input for one call. Newer tuples must not share the early place of one that was put back."""
        queue = self.task.input
        has_place = self.order is not None and id(queue.batch[queue.position]) in self.order.places
        return queue.next_tuples(1 if has_place else size, self.task.limiter.throttle)

    def key_wait(self, key: object, error: BaseException) -> RetryLater | None:
        """The wait that `error` asks for, if it pauses only this key."""
        if key is NO_KEY or not self.queue.policy.throttle_per_key:
            return None
        wait = RetryLater.of(error, self.task.limiter.wall())
        return None if wait is None or wait.is_planned else wait

    def waits_for_limit(self, entry: FailedWork, error: BaseException, number: int = -1, in_flight: int = 1) -> bool:
        """Keep the place of work that has raised. If a service has asked to wait, schedule it and return True."""
        tups: list[Tuple] = [entry.work] if isinstance(entry.work, Tuple) else []
        limiter = self.task.limiter
        if self.overtaking is not None and not self.queue.blocked:
            self.overtaking.forget()
        self.reserve_places(tups)
        if (wait := self.key_wait(entry.key, error)) is not None:
            until = limiter.ensure_throttle().key_resumes_at(error, wait, entry.since, limiter.clock())
            if until is not None:
                self.queue.pause_key(entry, until)
            return until is not None
        entry.refusals = limiter.must_wait(tups, error, entry.refusals, number, in_flight)
        if entry.refusals is None:
            return False
        throttle = limiter.ensure_throttle()
        # A suspect leaves a gap for other rows, however many suspects there are.
        gap_s = throttle.pause_s * (len(self.queue.heap) + 1) if entry.refusals.is_suspect else 0.0
        self.queue.schedule(entry, throttle.ready_at + gap_s)
        return True

    def count_failure(
        self, entry: FailedWork, callback: str, error: BaseException, start: int, must_count: bool = False
    ) -> str | None:
        """Schedule the next try of work whose `callback` has raised, or return the reason to give it up."""
        now, queue, reason = self.task.run_queue.now, self.queue, describe_error(error)
        tup = entry.work if isinstance(entry.work, Tuple) else None
        queue.note_failure(entry, callback, error)
        entry.reason = reason
        self.task.stats.count_outcome(callback, error)
        if callback == EXECUTE_WINDOW and entry.tries.failed == 1 and SPARES_ROW not in vars(error):
            self.task.stats.windows_failed += 1
        is_rejected = tup is not None and not entry.is_held and isinstance(error, (BadValue, ValueRefused))
        is_listed = entry.tries.kind in (ErrorKind.BAD_ROW, ErrorKind.OUTAGE)
        if vars(error).pop(SPARES_ROW, False):
            queue.schedule(entry, now + queue.policy.delay_s(1))
            is_kept = True
        elif (is_rejected and not is_listed) or entry.rejection is not None:
            is_kept = queue.park(entry, error, reason, now)
        else:
            # The throttle has already decided that this refusal is no outage.
            must_count |= self.task.limiter.throttle is not None and RetryLater.of(error) is not None
            entry.repaired_at = vars(error).pop(REPAIRED_AT, None)
            is_kept = queue.retry(entry, reason, start, must_count, self.is_crowded, now)
        self.report_failed_try(error, tup, entry.tries.failed == 1, not is_kept)
        return None if is_kept else reason

    def fit_held_max(self, tup: Tuple | None) -> None:
        self.row_bytes = 0 if tup is None else int(size_of(tup._values, DEPTH))
        self.held_max = max(HELD_MIN, min(HELD_MAX, HELD_BYTES // (self.row_bytes + 1)))

    def report_failed_try(self, error: BaseException, tup: Tuple | None, is_first: bool, is_last: bool) -> None:
        self.on_failed_try(self.task.task, error, tup, is_first, is_last)

    def give_up(self, tup: Tuple, reason: str, retries: int, send_letter: SendLetter) -> None:
        """Finish a tuple by sending its dead letter."""
        self.task.stats.failed += 1
        tree, tup._anchor = tup._anchor, None
        assert tree is None or isinstance(tree, Tree)
        letter = letter_of(tup, reason, retries)
        if self.is_split_off:  # that key only serves a rescaling, and is no input of the user's function
            letter.fields, letter.values = letter.fields[1:], letter.values[1:]
        send_letter(letter, tree)
        if tree is not None:
            self.task.run_queue.release(tree)
        if self.order is not None:
            self.order.give_up(tup)

    def post(self, letter: Letter) -> None:
        """Emit a letter on its stream."""
        row = [letter.source, letter.stream, letter.values, letter.retries, letter.reason]
        try:
            self.emit_letter(row, stream=letter.kind)
        except EmitRefused, ValueRefused:  # the values may be the very reason why it was given up
            row[2] = shortened(letter.values)
            self.emit_letter(row, stream=letter.kind)

    def unfinished(self) -> list[Tuple]:
        """The tuples of calls off the loop, and those that wait for a retry or behind one."""
        running: list[Tuple] = [] if self.task.calls is None else self.task.calls.tuples()
        return running + [work for work in self.queue.all_work() if isinstance(work, Tuple)]

    def unexecuted(self) -> list[Tuple]:
        """The input whose effects are neither in the state nor in tuples that were sent, oldest first."""
        tups = self.unfinished() + self.task.input.unexecuted()
        return tups if self.order is None else self.order.with_others(tups)

    def status(self, status: TaskStatus) -> TaskStatus:
        return status._replace(retries=self, failure=self.queue.outage if self.queue.held else "")

    def report(self) -> dict[str, Any]:
        outage = self.queue.outage
        bad_row_entries = self.queue.bad_row_entries - self.queue.cured_entries
        successes = {callback: detector.successes for callback, detector in self.queue.detectors.items()}
        return {
            "successes": successes | self.task.stats.successes,
            "windows_succeeded": successes.get(EXECUTE_WINDOW, 0),
            "retrying": int(self.queue.held),
            "outage": outage,
            "outage_kind": self.queue.outage_kind if outage else "",
            "held_results": 0 if self.order is None else self.order.held,
            "dead_letter_errors": tuple(sorted(self.queue.letter_errors)),
            "bad_row_errors": tuple(sorted(bad_row_entries & self.queue.letter_errors)),
            "suggested_gives_up_on": keep_statuses(sorted(bad_row_entries)),
            "suggested_waits_out": tuple(sorted(self.queue.outage_entries)),
        }
