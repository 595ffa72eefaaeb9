"""Errors of user code: recorded for the next heartbeat, and raised by the test kit if its caller wants that."""

from __future__ import annotations

from functools import partial

from rainband.clock import Clock
from rainband.errors import FailTuple, Notice, RainbandError, RowGivenUp
from rainband.topology import advice
from rainband.topology.plan import Plan
from rainband.topology.streams import DEAD_LETTERS
from rainband.topology.tuples import Tuple
from rainband.worker.flow.run_queue import RunQueue
from rainband.worker.reporting.errors import ErrorReports
from rainband.worker.reporting.mask import Mask


class UserErrors:
    """Handles each error of user code. `raised` is the first one that the caller of the test kit should get."""

    def __init__(
        self, plan: Plan, reports: ErrorReports, run_queue: RunQueue, clock: Clock, raise_errors: bool, alone: bool
    ) -> None:
        self.plan = plan
        self.mask = Mask(reports.masked, plan)
        self.reports = reports
        self.run_queue = run_queue
        self.clock = clock
        self.raise_errors = raise_errors
        self.alone = alone
        self.raised: BaseException | None = None
        inputs = [source for component in plan.components.values() for source in component.inputs]
        self.letters_are_read = frozenset([source.component for source in inputs if source.stream == DEAD_LETTERS])

    def report(self, task: int, error: BaseException, tup: Tuple | None) -> None:
        """Record an error, and let the test kit raise it."""
        component = self.plan.component_of.get(task, "")
        if isinstance(error, Notice):
            self.reports.tell(component, task, error.message, self.clock.wall())
            return
        if isinstance(error, RowGivenUp):
            row = f"{self.mask.describe(tup)}, message id {self.mask.text(repr(error.message_id), tup, False):.80}"
            self.reports.give_up(component, task, self.mask.text(error.message, tup), row, self.clock.wall())
            return
        self._raise(task, error, tup)
        self._record(task, error, tup)

    def failed_try(self, task: int, error: BaseException, tup: Tuple | None, is_first: bool, is_last: bool) -> None:
        """Handle an error of work that is retried in place.

        Retries should work in tests as they do on a cluster. So the test kit raises such an error only if the work is
        given up, and nothing subscribes to its dead letter.
        """
        lasts = is_last and self.plan.component_of[task] not in self.letters_are_read
        if lasts or isinstance(error, KeyboardInterrupt):
            self._raise(task, error, tup)
        if is_first and not isinstance(error, FailTuple):  # the errors of later tries probably say the same
            self._record(task, error, tup)

    def _record(self, task: int, error: BaseException, tup: Tuple | None) -> None:
        fix = self._add_fix(error)
        component = self.plan.component_of.get(task, "")
        hide = partial(self.mask.text, tup=tup, is_own=isinstance(error, RainbandError))
        row = self.mask.describe(tup)
        self.reports.add(component, task, error, row, self.run_queue.now, self.clock.wall(), fix, hide)

    def _raise(self, task: int, error: BaseException, tup: Tuple | None) -> None:
        # If the worker shares its process with a caller, Ctrl-C in user code must reach that caller.
        wanted = self.raise_errors or (isinstance(error, KeyboardInterrupt) and not self.alone)
        if not wanted or self.raised is not None or isinstance(error, FailTuple):
            return
        self._add_fix(error)
        where = f"in component '{self.plan.component_of.get(task, '')}', task {task}"
        error.add_note(where if tup is None else f"{where}, tuple {self.mask.describe(tup)}")
        self.raised = error

    def _add_fix(self, error: BaseException) -> str:
        """Add what we know about the mistake to the error, for its traceback."""
        fix = advice.of_error(error, self.alone)
        if fix and fix not in getattr(error, "__notes__", ()):
            error.add_note(fix)
        return fix
