"""`Processor`, the interface between a bolt task and what its kind of bolt does with the input."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, Any

from mypy_extensions import i64, mypyc_attr

from rainband.errors import EmitRefused, Refused
from rainband.runtime.checkpoints.snapshot import Restoring, Snapshot
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.status import TaskStatus
from rainband.worker.letters.letter import Letter
from rainband.worker.tasks.return_check import check_returned

if TYPE_CHECKING:
    from rainband.worker.bolts.task import BoltTask


@mypyc_attr(allow_interpreted_subclasses=True)
class Processor:
    """What one kind of bolt does with its input. The defaults are those of a bolt without state."""

    def __init__(self, task: BoltTask) -> None:
        self.task = task
        self.input = task.input
        self.stats = task.stats
        self.callbacks = task.callbacks

    def wrap_callbacks(self, wrapper: Callable[..., object]) -> None:
        """From now on, call the user's code for tuples, timers and writes as `wrapper(callback, *arguments)`."""
        self.callbacks.wrap(wrapper)

    def call_switches(self, is_inline: bool) -> list[Any]:
        """The objects whose `active` lets a call emit and use state. Off the loop, CURRENT_CALL usually decides."""
        return [self.task.emitter] if is_inline else []

    # The turn

    def begin_turn(self) -> bool:
        """Returns whether the task may run."""
        return True

    def take_inbox(self) -> list[Tuple]:
        return self.task.take_inbox()

    def waits_for_batch(self) -> bool:
        return self.input.waits_for_batch(self.stats.call_s, self.task.limiter.throttle)

    def process(self, limit: i64) -> i64:
        """Execute about `limit` tuples or timers. Returns how many are done."""
        raise NotImplementedError

    def end_turn(self) -> None:
        pass

    def may_reorder(self) -> bool:
        """Whether other tuples may overtake a call that is refused again and again."""
        return True

    @property
    def can_continue(self) -> bool:
        """Whether the current turn has more to do."""
        return self.input.has_taken() and not self.input.is_saturated

    @property
    def idle(self) -> bool:
        return self.input.size() == 0

    @property
    def waiting(self) -> bool:
        """Whether it has work, but must wait until `due_at` of the task. A timer then marks it as ready again."""
        return self.input.is_saturated or self.task.due_at != inf

    # Other callbacks, and dead letters

    def end(self, instance: Any) -> None:
        """Call `on_end`, because all its input has been executed."""
        self.call_unanchored(instance, "on_end")

    def call_unanchored(self, instance: Any, callback: str) -> None:
        """Call a callback that belongs to no tuple. So its emits are not anchored either."""
        task, emitter = self.task, self.task.emitter
        emitter.active = True
        task.run_queue.current_task[0] = task.task
        try:
            check_returned(emitter.component, callback, self.run_call(getattr(instance, callback), ()))
            task.stats.count_outcome(callback, None)
        except BaseException as error:
            task.stats.count_outcome(callback, error)
            task.report_error(error, None)
        emitter.active = False

    def run_call(self, function: Callable[..., object], arguments: tuple[object, ...]) -> object:
        """Make a call that gets no input: `tick`, `on_end`, or one from the mailbox."""
        return function(*arguments)

    def add_letter(self, letter: Letter) -> None:
        """Give up a row as part of the current call."""
        component = self.task.emitter.component
        raise EmitRefused(f"'{component}' dead-lettered a row in a stateless topology", "Raise FailTuple")

    def replay_timer(self, letter: Letter) -> None:
        """Do the work of a timer or window that was given up. If that raises, nothing has changed."""
        raise Refused("it has no timers or windows any more")

    # Reports

    @property
    def held(self) -> int:
        """How much unfinished work it keeps outside the input."""
        return 0

    def status(self, status: TaskStatus) -> TaskStatus:
        return status

    def report(self, now: float) -> dict[str, Any]:
        return {}

    # Checkpoints: see worker/checkpointing/state_keeper.py

    @property
    def is_complete(self) -> bool:
        """Whether no work waits for the clock or for a checkpoint."""
        return True

    @property
    def waits_for_end(self) -> bool:
        """Whether the task itself, rather than an `on_end` of the user, must be told of the end of input."""
        return False

    @property
    def wants_checkpoint(self) -> bool | None:
        """Whether it needs a checkpoint before one is due. None if it never does."""
        return None

    @property
    def delays_checkpoints(self) -> bool:
        """Whether no checkpoint may become complete now."""
        return False

    def work_done(self) -> int:
        return int(self.stats.acked + self.stats.failed + self.stats.other_work)

    def take_snapshot(self, snapshot: Snapshot) -> None:
        snapshot.save_unexecuted(self.task.task, self.input.unexecuted())

    def confirm(self, number: int) -> None:
        """Checkpoint `number` is complete in all workers."""

    def restore(self, part: str, rows: list[Any], restoring: Restoring) -> None:
        """Take back a record that `take_snapshot` has saved."""

    def resume(self) -> None:
        """Continue, because all records are back."""
