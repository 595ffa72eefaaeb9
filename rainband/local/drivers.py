"""Drivers let an Engine's time pass: real time on a background thread, and real or virtual time on the caller's."""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable
from math import inf
from threading import get_ident
from typing import Any, Generic, Protocol, TypeVar

from rainband.client.running import sleep
from rainband.core.clock import SystemClock, VirtualClock
from rainband.local.ending.last_checkpoint import hurry_last_checkpoint
from rainband.local.engine import Engine
from rainband.records.heartbeats import HELD_ROWS, HELD_S
from rainband.worker.flow.emitters import EMITS_MAX
from rainband.worker.offloop.tracing import with_callers_trace

R = TypeVar("R")

PASSES_AT_ONCE = 1000
WORK_S = 0.001
STOP_S = 30.0
CHECK_S = 0.1
WATCH_S = 2.0


class Driver(Protocol):
    """Calls `engine.step` as time passes. `do` runs a function on the engine in the thread that may touch it."""

    engine: Engine

    def do(self, function: Callable[[Engine], R]) -> R: ...

    def pause(self, seconds: float) -> None:
        """Let time pass."""

    def stop(self) -> None:
        """Make no more passes."""


class VirtualDriver:
    """Time passes when `advance` is called, in the thread of the caller."""

    def __init__(self, engine: Engine, clock: VirtualClock) -> None:
        self.engine = engine
        self.clock = clock

    def do(self, function: Callable[[Engine], R]) -> R:
        self.engine.loop.thread = get_ident()
        return function(self.engine)

    def pause(self, seconds: float) -> None:
        self.advance(seconds)

    def advance(self, seconds: float, until: Callable[[], bool] | None = None) -> bool:
        """Let `seconds` pass, and do everything that is due by then. Returns True as soon as `until()` is true.

        `until` is checked whenever nothing is left to do at the current time. With `raise_errors`, also stop as soon as
        user code raises.
        """
        engine, clock = self.engine, self.clock
        engine.loop.thread = get_ident()
        end = clock.now() + seconds
        passes = 0
        while True:
            now = clock.now()
            deadline = engine.step(now)
            if engine.raised:
                return False
            if deadline > now:
                if until is not None and until():
                    return True
                if engine.wait_outside(min(deadline, end) - now):
                    continue
                passes = 0
            else:
                passes += 1
                if passes < PASSES_AT_ONCE:
                    continue
                deadline = now + WORK_S  # if the work never ends, time must pass nevertheless
                passes = 0
            if deadline > end:
                clock.time = max(now, end)
                return False
            clock.time = deadline

    def stop(self) -> None:
        """There is no thread to stop."""


class EngineCall(Generic[R]):
    """A function to run in the engine's thread, and its result."""

    def __init__(self, function: Callable[[Engine], R]) -> None:
        self.function = function
        self.done = threading.Event()
        self.result: Any = None
        self.error: BaseException | None = None

    def run(self, engine: Engine) -> None:
        try:
            self.result = self.function(engine)
        except BaseException as error:
            self.error = error
        self.done.set()


class ThreadDriver:
    """Steps the engine on a background thread as long as there is work, and sleeps until there is more."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self._clock = SystemClock()
        self._calls: deque[EngineCall[Any]] = deque()
        self._stopping = False
        self._held_rows = HeldRows(engine)
        self._broken: BaseException | None = None
        self._exit_code: int | None = None  # set once it is abandoned
        self._thread = threading.Thread(target=with_callers_trace(self._run), name="rainband-local", daemon=True)
        self._thread.start()

    def do(self, function: Callable[[Engine], R]) -> R:
        if threading.current_thread() is self._thread:
            return function(self.engine)
        call = EngineCall(function)
        self._calls.append(call)
        self.engine.hub.wake()
        report_at = self._clock.now() + HELD_S
        while not call.done.wait(CHECK_S):
            if self._exit_code is not None:
                raise SystemExit(self._exit_code)
            if not self._thread.is_alive():
                raise RuntimeError("the cluster's thread has ended") from self._broken
            if self._clock.now() >= report_at:
                self._held_rows.report()
        if call.error is not None:
            raise call.error
        result: R = call.result
        return result

    def pause(self, seconds: float) -> None:
        sleep(seconds)

    def wait_for(self, event: threading.Event, seconds: float) -> None:
        """Let time pass until a pass sets `event`, or for `seconds`."""
        event.wait(seconds)

    def stop(self) -> None:
        self._stopping = True
        self.engine.hub.wake()
        until = self._clock.now() + STOP_S
        while self._thread.is_alive() and self._exit_code is None and self._clock.now() < until:
            self._thread.join(CHECK_S)

    def abandon(self, exit_code: int) -> None:
        """Stop waiting for user code that hangs: a `do` that would have to wait raises SystemExit.

        Its function still runs if that code returns, so the cluster is closed then.
        """
        self._exit_code = exit_code

    def _run(self) -> None:
        engine, clock = self.engine, self._clock
        engine.loop.thread = get_ident()
        try:
            while not self._stopping:
                while self._calls:
                    self._calls.popleft().run(engine)
                idle_s = make_pass(engine, clock.now())
                if idle_s > 0 and not self._calls:
                    engine.hub.wait(idle_s, engine.descriptors())
        except BaseException as error:
            self._broken = error
            raise
        finally:
            while self._calls:
                self._calls.popleft().run(engine)


class CallerDriver:
    """Steps the engine in real time on the thread that has created it, whenever that thread waits.

    An exception must not strike in the middle of a pass, so Ctrl-C arrives through `interrupt`. `after_user_code` is
    called between passes, at most once in CHECK_S.
    """

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.after_user_code: Callable[[], None] = lambda: None
        self._clock = SystemClock()
        self._check_at = 0.0
        self._pass_began_at = inf
        self._callers_error: BaseException | None = None
        self._interrupts_sent = 0
        self._interrupts_raised = 0
        self._stopped = threading.Event()
        threading.Thread(target=self._watch_passes, name="rainband-passes", daemon=True).start()

    def do(self, function: Callable[[Engine], R]) -> R:
        result = function(self.engine)
        self.raise_interrupt()
        return result

    def pause(self, seconds: float) -> None:
        self.wait_for(threading.Event(), seconds)

    def wait_for(self, event: threading.Event, seconds: float) -> None:
        """Make passes until one of them sets `event`, or for `seconds`. Always make at least one."""
        engine, clock = self.engine, self._clock
        end = clock.now() + seconds
        while True:
            now = clock.now()
            idle_s = self._make_pass(now)
            if now >= self._check_at:
                self._check_at = now + CHECK_S
                self.after_user_code()
            if idle_s > 0 and not event.is_set():
                engine.hub.wait(max(0.0, min(idle_s, end - clock.now())), engine.descriptors())
            self.raise_interrupt()
            if event.is_set() or clock.now() >= end:
                return

    @property
    def is_in_pass(self) -> bool:
        return self._pass_began_at < inf

    def raise_after_pass(self, error: BaseException) -> None:
        """From a signal handler: raise `error` in the caller when the current pass ends, even if that has caught it."""
        self._callers_error = error

    def interrupt(self) -> None:
        """From another thread: raise KeyboardInterrupt in the caller, as soon as the current pass is complete."""
        self._interrupts_sent += 1
        self.engine.hub.wake()

    def raise_interrupt(self) -> None:
        """Raise KeyboardInterrupt, once for each call of `interrupt`."""
        if self._interrupts_raised < self._interrupts_sent:
            self._interrupts_raised += 1
            raise KeyboardInterrupt

    def stop(self) -> None:
        self._stopped.set()

    def _make_pass(self, now: float) -> float:
        self._pass_began_at = now
        try:
            return make_pass(self.engine, now)
        finally:
            self._pass_began_at = inf
            if (error := self._callers_error) is not None:
                self._callers_error = None
                raise error

    def _watch_passes(self) -> None:
        held_rows = HeldRows(self.engine)
        while not self._stopped.wait(WATCH_S):
            if self._clock.now() >= self._pass_began_at + HELD_S:
                held_rows.report()


class HeldRows:
    """Logs, once for each task, the rows that a plain next_tuple holds. Its worker cannot, as that call blocks it."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self._reported: set[tuple[str, int]] = set()

    def report(self) -> None:
        """Call it from another thread, once a pass has taken HELD_S."""
        for worker in self.engine.running_workers():
            for task, spout in list(worker.wiring.local_spouts.items()):
                emitter = spout.runner.emitter
                has_emitted = emitter.active and emitter.begun > emitter.begun_max - EMITS_MAX
                if has_emitted and (spout.component, task) not in self._reported:
                    self._reported.add((spout.component, task))
                    logging.getLogger("rainband.topology").warning("%s: %s", spout.component, HELD_ROWS)


def make_pass(engine: Engine, now: float) -> float:
    """Make one pass in real time, and return the seconds until the next one is due."""
    idle_s = engine.step(now) - engine.clock.now()
    if engine.watcher is not None:
        engine.watcher.look(now, idle_s)
        if idle_s > 0 and engine.watcher.is_ending:
            hurry_last_checkpoint(engine.running_workers())
    return idle_s
