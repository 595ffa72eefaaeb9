"""Runs a MailboxBolt in a topology with state, where the call for a tuple lasts until the bolt acks or fails it."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from rainband.errors import EmitRefused, FailTuple
from rainband.topology.components import MailboxBolt
from rainband.topology.tuples import Tuple, make_tuple
from rainband.worker.bolts.stateless.concurrent import ConcurrentProcessor
from rainband.worker.flow.emitters import EMITS_MAX, BoltEmitter
from rainband.worker.offloop.call import CURRENT_CALL, CallResults, OffLoopCall
from rainband.worker.offloop.emits import OffLoopEmitter
from rainband.worker.tasks.binding import bind_methods
from rainband.worker.tasks.instruments import Instruments


class UntilAckProcessor(ConcurrentProcessor):
    """Its callback is `UntilAckRunner.begin`, which catches the errors of the user's `execute`."""

    runner: UntilAckRunner

    def wrap_callbacks(self, wrapper: Callable[..., object]) -> None:
        self.runner.execute = partial(wrapper, self.runner.execute)


class UntilAckRunner:
    """A CallRunner that starts calls on the loop. `open` has those that have not ended, oldest first.

    Each try gets its own copy of the tuple, so that a late answer to an earlier try changes nothing.
    """

    processor: ConcurrentProcessor  # it is built on this runner, so the factory adds it

    def __init__(
        self,
        bolt: MailboxBolt,
        emitter: BoltEmitter,
        results: CallResults,
        instruments: Instruments | None,
        timeout_s: float,
        execute: Callable[[Any], object],
    ) -> None:
        self.name = f"until-ack-{emitter.task}"
        self.component = emitter.component
        self.results = results
        self.timeout_s = timeout_s
        self.open: dict[Tuple, OffLoopCall] = {}
        self.oldest_since = 0.0  # the others may only be waiting behind the oldest, so their time does not run yet
        batch = getattr(bolt, "execute_batch", None)
        self.execute: Callable[[Tuple], object] = execute if batch is None else lambda tup: execute([tup])
        if instruments is not None:
            self.execute = instruments.wrap_execute(emitter.component, emitter.task, self.execute)
        OffLoopEmitter(emitter, "", holds_back=True).bind(bolt, instruments)
        emits = {name: partial(self.emit, getattr(bolt, name)) for name in ("emit", "emit_many", "emit_direct")}
        bind_methods(bolt, emits)
        bind_methods(bolt, {"ack": self.end, "fail": self.fail, "reject": self.end, "reset_timeout": self.extend})

    def submit(self, call: OffLoopCall) -> None:
        self.results.begin(call)
        try:
            call.check(call.function())
        except BaseException as error:
            call.error = error
        CURRENT_CALL.set(None)
        if not call.tups:
            self.results.put(call)

    def begin(self, tup: Tuple) -> None:
        call, copy = CURRENT_CALL.get(), make_tuple(tup._values, tup._source, None)
        assert call is not None
        call.ops_max = EMITS_MAX
        self.open[copy] = call
        self.extend(copy)
        try:
            self.execute(copy)
        except BaseException as error:
            self.end(copy, error)

    def end(self, tup: Tuple, error: BaseException | None = None) -> None:
        self.extend(tup)
        if (call := self.open.pop(tup, None)) is not None:
            call.error = error
            self.results.put(call)

    def fail(self, tup: Tuple) -> None:
        self.end(tup, FailTuple(f"failed by '{self.component}'"))

    def extend(self, tup: Tuple) -> None:
        if tup is next(iter(self.open), None):
            self.oldest_since = self.results.clock()

    def emit(self, emit: Callable[..., Any], *arguments: Any, anchors: Any, **options: Any) -> Any:
        """Add an emit to the call of its anchor. Without one it joins the oldest call, if there is any."""
        tups = {anchors} if isinstance(anchors, Tuple) else set(anchors)
        if len(tups) > 1:
            what = f"'{self.component}' anchored to {len(tups)} tuples, which a stateful topology cannot undo singly"
            raise EmitRefused(what, "Combine tuples in a StatefulBolt or a WindowedBolt")
        if tups and not tups <= self.open.keys():
            raise EmitRefused(f"'{self.component}' anchored to a tuple that has ended", "Emit before you ack")
        running = self.open[tups.pop()] if tups else CURRENT_CALL.get() or next(iter(self.open.values()), None)
        call = running or OffLoopCall(self.processor, lambda: None, self.component, "emit")
        token = CURRENT_CALL.set(call)
        try:
            return emit(*arguments, **options)
        finally:
            CURRENT_CALL.reset(token)
            if running is None:
                self.processor.call_returned(call)

    def deadline(self) -> float:
        return self.oldest_since + self.timeout_s if self.open else float("inf")

    def advance(self) -> None:
        if self.results.clock() >= self.deadline():
            what = f"'{self.component}' has neither acked nor failed a tuple in {self.timeout_s:g} s"
            error = TimeoutError(f"{what}. In a topology that has state or sinks, a bolt cannot keep tuples")
            began_before = self.oldest_since
            for tup in [tup for tup, call in self.open.items() if (call.began or 0.0) <= began_before]:
                self.end(tup, error)

    def stack(self, component: str) -> str:
        return f"{len(self.open):,} tuples wait for its ack or fail"

    def cancel(self) -> None:
        """Nothing runs here that could be cancelled."""

    def close(self) -> None:
        self.open.clear()
