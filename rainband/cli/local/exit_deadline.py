"""Lets `rainband local` exit even if a call of user code never returns. It then reports the call."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable
from itertools import dropwhile
from math import inf
from types import TracebackType
from typing import TYPE_CHECKING

from rainband.cli.text.output import print_error
from rainband.core.clock import SystemClock
from rainband.errors import NotReached

if TYPE_CHECKING:
    from rainband.local.cluster import LocalCluster
    from rainband.local.engine import Engine

GRACE_S = 3.0
EXITED = "The process exited without closing components"
STILL_RUNNING = "The run continues in the background until that call returns, or you restart the kernel"


class ExitDeadline:
    """Use it in a `with` statement around a cluster in this process.

    When the cluster must end, running calls get GRACE_S seconds to return. Then the whole process exits, whatever its
    threads do. With real worker processes `watch` is not called, and nothing is enforced. A notebook's kernel holds
    the user's variables, so there `end_cell` is called with the exit code instead.

    A run that finishes confirmed rows adds its `patience_s` to that time, and can `describe_loss` if it is not enough.
    While a sink `is_writing`, that time does not run. Both end at `patient_until`.
    """

    def __init__(self, as_json: bool) -> None:
        self.as_json = as_json
        self.patience_s = 0.0
        self.patient_until = inf
        self.describe_loss: Callable[[Engine], str] = lambda engine: ""
        self.describe_letters: Callable[[], str] = lambda: ""
        self.is_writing: Callable[[Engine], bool] = lambda engine: False
        self.end_cell: Callable[[int], None] | None = None
        self._engine: Engine | None = None
        self._over = threading.Event()
        self._leaving = threading.Lock()
        self._moved_at = -inf
        self.was_interrupted = False

    def __enter__(self) -> ExitDeadline:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._over.set()

    def watch(self, cluster: LocalCluster) -> None:
        """Remember the cluster whose calls may hang. Call it before `submit`, as a hanging call blocks the engine."""
        engines: list[Engine] = []
        cluster.do(engines.append)
        self._engine = engines[0]

    def due(self, seconds: float, code: int, why: str) -> None:
        """The cluster must end in `seconds`. If it does not, exit the process with `code` and the reason `why`."""

        def wait() -> None:
            if self._over.wait(seconds):
                return
            due_at = SystemClock.now()
            while (left_s := due_at + self._allowed_s(due_at) - SystemClock.now()) > 0:
                if self._over.wait(min(left_s, GRACE_S)):
                    return
                is_patient = self.patience_s > 0 and SystemClock.now() < self.patient_until
                if is_patient and self._engine is not None and self.is_writing(self._engine):
                    self.note_progress()
            # Each Ctrl-C has its own thread, and they may be due together.
            if self._engine is not None and self._leaving.acquire(blocking=False):
                self._leave(self._engine, code, f"{self._allowed_s(due_at):.0f} s after {why}")

        threading.Thread(target=wait, name="rainband-exit-deadline", daemon=True).start()

    def interrupt(self) -> None:
        """The cluster must end because of Ctrl-C or a signal. After a second one, rows are no longer waited for."""
        if self.was_interrupted:
            self.stop_waiting()
        self.was_interrupted = True
        self.due(0.0, 130, "the interrupt")

    def note_progress(self) -> None:
        """The cluster responds while it finishes rows, so its time begins again."""
        self._moved_at = SystemClock.now()

    def stop_waiting(self) -> None:
        """Leave only GRACE_S from now, if the cluster is due to end."""
        self.note_progress()
        self.patience_s = 0.0

    def _allowed_s(self, due_at: float) -> float:
        since = max(due_at, self._moved_at)
        patience_s = min(self.patience_s, max(0.0, self.patient_until - since))
        return since - due_at + patience_s + GRACE_S

    def _leave(self, engine: Engine, code: int, when: str) -> None:
        try:
            from rainband.local import drivers
            from rainband.testing.completion import describe_running_call
            from rainband.testing.watchdog import first_user_frame, frames_of

            # Outside the driver are the frames of the script or of click, which are no callbacks.
            frames = dropwhile(lambda frame: frame.f_globals is not vars(drivers), frames_of(engine.loop.thread))
            call = describe_running_call(engine, first_user_frame(list(frames)))
            if self.end_cell is None:
                outcomes = [EXITED, self.describe_loss(engine), self.describe_letters()]
            else:  # the cell names the file of dead letters as it ends
                outcomes = [STILL_RUNNING, self.describe_loss(engine)]
            print_error(NotReached(f"{call}, {when}", "; ".join(filter(None, outcomes))), self.as_json)
            sys.stdout.flush()
        finally:
            if self.end_cell is None:
                os._exit(code)
            self.end_cell(code)
