"""The processors of a stateless topology, where a failed tuple fails its tree, and its spout replays it.

If `execute` raises, that tuple fails, and the task continues. If `execute_batch` raises, each of its tuples is tried
alone.
"""

from __future__ import annotations

from mypy_extensions import i64

from rainband.acker.tree import Tree, anchor_of_all
from rainband.core.native.prefetching import prefetch
from rainband.errors import FailTuple, describe_error
from rainband.state.copying.hash_tables import is_flat_row
from rainband.state.copying.input_copies import CopyingCall
from rainband.state.copying.values import SCALAR_TYPES
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.input_queue import TAKEN
from rainband.worker.bolts.processor import Processor
from rainband.worker.bolts.task import BoltTask
from rainband.worker.flow.emitters import BoltEmitter, ManualEmitter
from rainband.worker.flow.run_queue import Cause
from rainband.worker.tasks.return_check import check_returned
from rainband.worker.tasks.turns import CALLS_PER_LOOK


class FailToSpout:
    """Fails the trees of tuples whose call has raised."""

    def __init__(self, task: BoltTask) -> None:
        self.task = task

    def reason_for(self, error: BaseException) -> Cause:
        """The reason why a tuple fails, in the form that the spouts of its roots need."""
        task, text = self.task, describe_error(error).removeprefix("FailTuple: ")
        return task.gate.cause(f"'{task.emitter.component}' task {task.task}: {' '.join(text.split())}")

    def drop(self, tup: Tuple, error: BaseException) -> None:
        """Fail a tuple that is still open."""
        emitter = self.task.emitter
        if isinstance(emitter, ManualEmitter):
            if tup._open:
                emitter.fail_because(tup, self.reason_for(error))
            return
        self.task.stats.failed += 1
        tree = tup._anchor
        if tree is not None:
            assert isinstance(tree, Tree)
            self.task.run_queue.fail_tuple(tree, self.reason_for(error))
        else:
            emitter.setup.letters.add_unanchored(tup, describe_error(error))

    def reject(self, tup: Tuple, error: BaseException) -> None:
        """Fail the tuple whose call raised `error`, and report the error."""
        self.drop(tup, error)
        if not isinstance(error, FailTuple):
            self.task.report_error(error, tup)

    def raised(self, tup: Tuple, error: BaseException) -> None:
        """A call on the loop has raised. Its tuple fails, unless a service has asked to wait."""
        if self.task.limiter.repeats_later([tup], error):
            self.task.stats.executed -= 1
        else:
            self.reject(tup, error)

    def reject_batch(self, tups: list[Tuple], error: BaseException) -> int:
        """A batch raised: put its tuples back to be tried alone, and return how many. A single tuple fails.

        All of them fail if the error is not an ordinary exception, which means that the call was interrupted, or if the
        task has left this worker and will not get another turn.
        """
        # A ManualBolt may have acked some of them before it raised.
        rest = [tup for tup in tups if tup._open]
        if len(tups) > 1 and rest and isinstance(error, Exception) and self.task.target is not None:
            self.task.input.try_singly(rest, error)
            return len(rest)
        # They all fail for the same reason, so report it only once, with the first tuple.
        for tup in tups[1:]:
            self.drop(tup, error)
        self.reject(tups[0], error)
        return 0

    def tried_alone(self, error: BaseException | None, ended_at: float) -> None:
        """Record the result of trying a tuple of a failed batch alone. If that looks hopeless, fail the others too."""
        queue, singles = self.task.input, self.task.input.singles
        singles.tried(error is not None, ended_at)
        if error is not None and singles.hopeless:
            # Otherwise a service that is down would be called once for each tuple, perhaps with a timeout each time.
            rest = queue.batch[queue.position : queue.position + singles.give_up()]
            queue.position += len(rest)
            self.task.stats.executed += len(rest)
            for tup in rest:
                self.drop(tup, error)
        shown = singles.take_error()
        if shown is not None:
            self.task.report_error(shown, None)


class PlainProcessor(Processor):
    """Runs `Bolt.execute`, and acks each tuple after its call."""

    def __init__(self, task: BoltTask, emitter: BoltEmitter) -> None:
        Processor.__init__(self, task)
        self.emitter = emitter
        self.failures = FailToSpout(task)

    def process(self, limit: i64) -> i64:
        batch = self.input.batch
        position = self.input.position
        end: i64 = len(batch)
        if position + limit < end:
            end = position + limit
        start = position
        counted = position  # every tuple before this position is in `acked` or `failed`
        gate = self.task.gate
        emitter = self.emitter
        execute = self.callbacks.execute
        bare = execute.callback if isinstance(execute, CopyingCall) else execute
        empty_trees = self.task.run_queue.empty_trees
        emitter.active = True
        # Any call may shut the gate, because its emits may fill a target.
        look_at = position + CALLS_PER_LOOK
        while position < end and gate.blocked == 0:
            if position == look_at:
                if self.task.has_overrun_turn():
                    break
                look_at += CALLS_PER_LOOK
            prefetch(batch, position)
            tup = batch[position]
            batch[position] = TAKEN
            position += 1
            if tup._source.timed:
                emitter.time = tup.time
            anchor = tup._anchor
            if anchor is None:
                emitter.anchor = None
                try:
                    result = bare(tup) if bare is execute or is_flat_row(tup._values, SCALAR_TYPES) else execute(tup)
                    if result is not None:
                        check_returned(emitter.component, "execute", result)
                except BaseException as error:
                    counted = self.fail_at(tup, position, counted, error)
            else:
                assert isinstance(anchor, Tree)
                emitter.anchor = anchor
                try:
                    result = bare(tup) if bare is execute or is_flat_row(tup._values, SCALAR_TYPES) else execute(tup)
                    if result is not None:
                        check_returned(emitter.component, "execute", result)
                    # The same as RunQueue.release, without a call per tuple.
                    anchor.count -= 1
                    if anchor.count == 0:
                        empty_trees.append(anchor)
                except BaseException as error:
                    counted = self.fail_at(tup, position, counted, error)
        emitter.active = False
        emitter.anchor = None
        self.input.position = position
        self.stats.acked += position - counted
        return position - start

    def fail_at(self, tup: Tuple, position: i64, counted: i64, error: BaseException) -> i64:
        """Fail the tuple before `position`. First count the successes before it, because its spout is told of them."""
        self.input.position = position
        self.stats.acked += position - 1 - counted
        self.failures.raised(tup, error)
        return position


class ManualProcessor(Processor):
    """Runs `ManualBolt.execute`. The bolt acks by itself. If it raises, the current tuple fails unless it was acked."""

    def process(self, limit: i64) -> i64:
        task, queue, execute = self.task, self.input, self.callbacks.execute
        bare = execute.callback if isinstance(execute, CopyingCall) else execute
        batch = queue.batch
        start = queue.position
        position = start
        end: i64 = len(batch)
        if position + limit < end:
            end = position + limit
        emitter, gate = task.emitter, task.gate
        emitter.active = True
        look_at = position + CALLS_PER_LOOK
        while position < end and gate.blocked == 0 and not queue.is_saturated:
            if position == look_at:
                if task.has_overrun_turn():
                    break
                look_at += CALLS_PER_LOOK
            prefetch(batch, position)
            tup = batch[position]
            position += 1
            queue.position = position
            try:
                result = bare(tup) if bare is execute or is_flat_row(tup._values, SCALAR_TYPES) else execute(tup)
                if result is not None:
                    check_returned(emitter.component, "execute", result)
            except BaseException as error:
                FailToSpout(task).raised(tup, error)
        emitter.active = False
        return position - start


class BatchProcessor(Processor):
    """Runs `execute_batch` with a batch, and after a raise with each of its tuples alone.

    The emits of a `Bolt` are anchored to every tuple of the batch. A `ManualBolt` anchors and acks by itself.
    """

    def __init__(self, task: BoltTask) -> None:
        Processor.__init__(self, task)
        self.failures = FailToSpout(task)
        task.budget = task.input.batch_size

    def process(self, limit: i64) -> i64:
        queue, singles, gate = self.input, self.input.singles, self.task.gate
        if gate.blocked > 0:
            return 0
        if singles.left == 0:
            tups = queue.next_tuples(queue.batch_size, self.task.limiter.throttle)
            return len(tups) - self.call(tups, False) if tups else 0
        done: i64 = 0
        while singles.left > 0 and done < limit and gate.blocked == 0:
            singles.left -= 1
            tups = [queue.batch[queue.position]]
            queue.position += 1
            done += 1 - self.call(tups, True)
        return done

    def call(self, tups: list[Tuple], alone: bool) -> i64:
        """Execute `tups`. Returns how many must be retried."""
        emitter, run_queue = self.task.emitter, self.task.run_queue
        trees: list[Tree] = []
        anchor = self.anchor_emits(emitter, tups, trees) if isinstance(emitter, BoltEmitter) else None
        emitter.active = True
        again: i64 = 0
        try:
            result = self.callbacks.execute(tups)
            if result is not None:
                check_returned(emitter.component, "execute_batch", result)
            self.stats.acked += len(tups)
            for tree in trees:
                run_queue.release(tree)
            if alone:
                self.failures.tried_alone(None, emitter.setup.clock())
        except BaseException as error:
            again = self.call_raised(tups, alone, error)
        emitter.active = False
        if anchor is not None and isinstance(emitter, BoltEmitter):
            emitter.anchor = None
            run_queue.release(anchor)
        return again

    def anchor_emits(self, emitter: BoltEmitter, tups: list[Tuple], trees: list[Tree]) -> Tree | None:
        """Add the trees of `tups` to `trees`. Returns the anchor of the call's emits, held once."""
        for tup in tups:
            tree = tup._anchor
            if tree is not None:
                assert isinstance(tree, Tree)
                trees.append(tree)
        anchor = anchor_of_all(trees) if len(emitter.outputs) > 0 else None
        emitter.anchor = anchor
        if tups[0]._source.timed:
            emitter.time = self.input.time_of(tups)
        if anchor is not None:
            # Hold the group here, so that its release frees its trees even if the call emitted nothing.
            anchor.count += 1
        return anchor

    def call_raised(self, tups: list[Tuple], alone: bool, error: BaseException) -> int:
        """Returns how many tuples must be retried."""
        if self.task.limiter.repeats_later(tups, error):
            self.input.singles.left += int(alone)
            return len([tup for tup in tups if tup._open])
        again = self.failures.reject_batch(tups, error)
        if alone:
            self.failures.tried_alone(error, self.task.emitter.setup.clock())
        return again
