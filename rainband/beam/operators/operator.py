"""What the operators of all stages share: bundles, failures, late elements, and Beam's two kinds of time."""

from __future__ import annotations

import math
import secrets
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from rainband import FailTopology, Operator, Scope, Tuple
from rainband.beam.chunks import elements_of
from rainband.beam.metrics import LATE, update_of
from rainband.beam.operators.bundles import Bundles, log
from rainband.beam.operators.failures import Cancelled, user_frames_first
from rainband.beam.operators.records import Name, Records
from rainband.beam.session import enter_session, notices
from rainband.beam.stages import BUDGET, METRICS, TEST_CLOCK, Job, Stage
from rainband.beam.times import just_before, micros_of

FINALIZE = "finalize"


class StageOperator(Operator):
    """A subclass defines `take` for tuples, and `wake` for timers of every kind. A timer's name begins with its job."""

    def __init__(self, bolt: Any) -> None:
        super().__init__(bolt)
        self.stage: Stage = bolt.stage
        self.job: Job = bolt.job
        self.finalizers: dict[str, list[Callable[[], object]]] = {}
        self.has_started = False
        self.late = 0

    def layout(self) -> dict[str, str]:
        return self.stage.layout

    def open(self, scope: Scope) -> None:
        super().open(scope)
        self.records = Records(scope, self.bolt)
        self.bolt.operator = self

    def start(self) -> None:
        """Load the stage's coders and windows. This runs user code, so it is part of the first call."""
        enter_session(self.job)
        self.has_budget = self.bolt.context.config[BUDGET] is not None
        self.bundles = Bundles(self.stage, self.bolt.emit, self)

    def take(self, tups: list[Tuple]) -> None:
        raise NotImplementedError

    def wake(self, name: Name) -> None:
        raise NotImplementedError

    def receive_batch(self, tups: list[Tuple]) -> None:
        with self.call():
            self.take(tups)
        if self.stage.inputs:
            self.bolt.context.count_rows(executed=sum([tup["count"] - 1 for tup in tups]))

    def on_timer(self, at: float, name: Any) -> None:
        with self.call():
            self.wake(name)

    on_real_timer = on_input_timer = on_timer

    def on_checkpoint(self, name: Any) -> None:
        if name[0] != FINALIZE:
            self.on_timer(0.0, name)
            return
        # After a restart the callbacks are gone. Beam promises them only at best effort, and ignores their errors.
        for callback in self.finalizers.pop(name[1], ()):
            try:
                callback()
            except Exception:
                log.exception("a bundle finalizer of '%s' failed", self.stage.step)

    @contextmanager
    def call(self) -> Iterator[None]:
        """One call of the bolt. DoFns that have raised are never used again. In this process, the job fails at once."""
        self.late, failures = 0, self.job.failures
        try:
            with user_frames_first(), nullcontext() if failures is None else failures.cancellable():
                if not self.has_started:
                    self.start()
                    self.has_started = True
                yield
        except Cancelled:
            self.close()
            raise FailTopology("the job was cancelled") from None
        except BaseException as error:
            self.close()
            if failures is None:
                raise
            failures.append(error)
            raise FailTopology(f"{type(error).__name__}: {error}") from error
        if self.late:
            self.bolt.emit([[update_of(self.stage.step, "rainband", LATE, self.late)]], stream=METRICS)

    def close(self) -> None:
        """Forget all that is in memory, which may stem from a call that was rolled back."""
        if self.has_started:
            self.has_started = False
            self.bundles.close()

    @contextmanager
    def bundle(self) -> Iterator[Callable[[Any], None]]:
        """A bundle inside the current call. It yields the function that takes the elements."""
        is_first = self.bundles.processor is None
        try:
            with self.bundles.open() as process:
                yield process
        finally:
            for text in notices(self.job, is_first) if self.job.failures is None else ():
                self.bolt.context.report_notice(text)
        self.bolt.context.count_rows(emitted=self.bundles.take_more_rows())
        if updates := self.bundles.take_metrics():
            self.bolt.emit([updates], stream=METRICS)
        if self.stage.finalizes and (callbacks := self.bundles.take_finalizers()):
            token = secrets.token_hex(8)
            self.finalizers[token] = callbacks
            self.scope.after_checkpoint((FINALIZE, token))

    def run(self, elements: Iterable[Any]) -> None:
        with self.bundle() as process:
            for element in elements:
                process(element)

    def elements_in(self, coder: Any, rows: Iterable[Any], path: bytes = b"") -> Iterator[Any]:
        """The elements of the rows. While each is processed, the bundle has its origin, with `path` in front."""
        if not self.job.tracks_origins:
            yield from elements_of(coder, rows)
            return
        for row in rows:
            self.bundles.origin = path + row[2] if type(row) is not bytes and len(row) > 2 else b""
            yield from elements_of(coder, [row])

    def drop_late(self, value: object, window: Any, reason: str = "") -> None:
        """Beam drops an element whose window has expired. It is counted, and stored as a late row."""
        self.late += 1
        late_by_s = min(1e12, max(0.0, self.scope.clock - window.end.micros / 1e6))
        reason = reason or f"its window {window} had expired in '{self.stage.step}'"
        self.bolt.context.late([repr(value)], reason, fields=["element"], late_by_s=late_by_s)

    def watermark(self) -> int:
        return micros_of(self.scope.clock)

    def processing_time(self) -> int:
        if self.job.has_test_stream:
            return max(0, micros_of(self.scope.input_clock(TEST_CLOCK)))
        return micros_of(self.scope.now())

    def set_processing_timer(self, at: int, name: Name) -> None:
        if not self.job.has_test_stream:
            self.scope.set_real_timer(at / 1e6, name)
        elif self.scope.input_clock(TEST_CLOCK) != math.inf:  # after the last event, no more time passes
            self.scope.set_input_timer(TEST_CLOCK, just_before(at), name)

    def cancel_processing_timer(self, name: Name) -> None:
        if self.job.has_test_stream:
            self.scope.cancel_input_timer(TEST_CLOCK, name)
        else:
            self.scope.cancel_real_timer(name)
