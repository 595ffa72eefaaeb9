"""Runs async and blocking components under a virtual clock, so that `asyncio.sleep` takes virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from contextvars import Context, copy_context
from copy import copy
from functools import partial
from typing import Any
from weakref import WeakSet

from rainband.core.clock import Clock
from rainband.worker.offloop.call import CURRENT_CALL, CallResults, OffLoopCall, run_call
from rainband.worker.offloop.runners import cancel_work, stack_of

STEPS_MAX = 100_000
SILENCE_S = 2.0
BACKGROUND_S = 10.0


@contextlib.contextmanager
def outside_of_loops() -> Iterator[None]:
    """Let a loop run inside a callback of another loop, because a test may itself be a coroutine."""
    outer = asyncio._get_running_loop()
    if outer is None:
        yield
        return
    task = asyncio.current_task(outer)
    if task is not None:
        asyncio.tasks._leave_task(outer, task)
    asyncio._set_running_loop(None)
    try:
        yield
    finally:
        asyncio._set_running_loop(outer)
        if task is not None:
            asyncio.tasks._enter_task(outer, task)


def call_as_on_thread(call: OffLoopCall) -> Any:
    CURRENT_CALL.set(call)
    with outside_of_loops():
        return call.function()


class VirtualLoop(asyncio.SelectorEventLoop):
    """An asyncio loop that uses a clock, and runs only callbacks that are due, and only when it is told to.

    `ahead` is how many seconds the loop has skipped while the clock stood still.
    """

    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self.virtual = clock
        self.ahead = 0.0
        self.threads = 0
        self.patience_s = SILENCE_S
        self.work_timers: WeakSet[asyncio.TimerHandle] = WeakSet()  # set by calls that may emit, or by their tasks

    def call_at(self, *args: Any, **options: Any) -> asyncio.TimerHandle:  # type: ignore[override]
        timer = super().call_at(*args, **options)
        if (call := CURRENT_CALL.get()) is not None and call.owner.emits:
            self.work_timers.add(timer)
        return timer

    def has_work_timer(self, until: float) -> bool:
        timers = [timer for timer in self._scheduled if timer in self.work_timers]  # type: ignore[attr-defined]
        return any(timer.when() <= until and not timer.cancelled() for timer in timers)

    def run_in_executor(  # type: ignore[override]
        self, executor: Any, func: Callable[..., Any], *args: Any
    ) -> Any:
        """Run `func` as usual, but count the active threads, because they take real time."""
        future = super().run_in_executor(executor, func, *args)
        self.threads += 1
        future.add_done_callback(self._thread_done)
        return future

    def _thread_done(self, _: Any) -> None:
        self.threads -= 1

    @property
    def outside(self) -> bool:
        """Whether a socket is open or a thread is active, so that something may arrive at any real time."""
        return self.threads > 0 or len(self._selector.get_map()) > 1  # type: ignore[attr-defined]

    def wait_outside(self, timeout_s: float) -> bool:
        """Wait in real time until something arrives from outside."""
        events = self._selector.select(timeout_s)  # type: ignore[attr-defined]
        self._process_events(events)  # type: ignore[attr-defined]
        return bool(events)

    def time(self) -> float:
        return self.virtual.now() + self.ahead

    def run_due(self) -> None:
        """Run everything that is ready, without waiting."""
        with outside_of_loops():
            for _ in range(10_000):
                self.call_soon(self.stop)
                with contextlib.suppress(SystemExit):  # of a task: whoever awaits it gets the error
                    self.run_forever()
                scheduled = self._scheduled  # type: ignore[attr-defined]
                due = scheduled and scheduled[0]._when <= self.time()
                if not self._ready and not due:  # type: ignore[attr-defined]
                    return

    def next_due(self) -> float:
        scheduled = [handle._when for handle in self._scheduled if not handle._cancelled]  # type: ignore[attr-defined]
        return min(scheduled, default=float("inf"))

    def skip(self) -> bool:
        """Skip to the next callback that is due, and run it. Returns False if there is none."""
        due = self.next_due()
        if due == float("inf"):
            return False
        self.ahead += max(0.0, due - self.time())
        self.run_due()
        return True


class VirtualCallRunner:
    """Runs calls at once in the caller's thread. A coroutine continues when its virtual time has come.

    Sockets and threads do not follow virtual time. While a call may be waiting for one of them, the code that advances
    the clock lets the same amount of real time pass, until nothing has arrived for SILENCE_S.
    """

    name = "virtual"

    def __init__(self, results: CallResults, clock: Clock) -> None:
        self.results = results
        self.loop = VirtualLoop(clock)
        self.tasks: dict[asyncio.Task[None], OffLoopCall] = {}
        self.thread_contexts: dict[int, Context] = {}
        self.context: Context | None = None

    def for_thread(self, executor: int | None) -> VirtualCallRunner:
        """Return a runner on the same loop. With a blocking `executor`, calls see no loop, and share one context."""
        runner = copy(self)
        runner.context = None if executor is None else self.thread_contexts.setdefault(executor, copy_context())
        return runner

    def stack(self, component: str) -> str:
        return "\n".join(stack_of(task) for task, call in self.tasks.items() if call.component == component)

    def submit(self, call: OffLoopCall) -> None:
        function = None if self.context is None else partial(self.context.run, call_as_on_thread, call)
        task = self.loop.create_task(run_call(call, self.results, function))
        self.tasks[task] = call
        task.add_done_callback(self._done)
        self.loop.run_due()

    def cancel(self) -> None:
        cancel_work(self.tasks)
        self.loop.run_due()

    def _done(self, task: asyncio.Task[None]) -> None:
        del self.tasks[task]
        self.loop.patience_s = SILENCE_S

    def advance(self) -> None:
        self.loop.run_due()

    def wait_outside(self, timeout_s: float) -> bool:
        """Let real time pass if a call may be waiting for a socket or a thread. Returns whether anything arrived."""
        if not self.tasks or self.loop.patience_s <= 0.0 or not self.loop.outside:
            return False
        came = self.loop.wait_outside(min(timeout_s, self.loop.patience_s))
        self.loop.patience_s = SILENCE_S if came else self.loop.patience_s - timeout_s
        self.loop.run_due()
        return came

    def wait_for(self, call: OffLoopCall) -> bool:
        """Run an awaited call to its end, in no virtual time. Returns False if it can never end."""
        done = call.done
        assert done is not None
        for _ in range(STEPS_MAX):
            if done.is_set() or not (self.wait_outside(SILENCE_S) or self.loop.skip()):
                break
        return done.is_set()

    def finish_background_tasks(self) -> None:
        """Give the tasks that have outlived their calls up to BACKGROUND_S, so that a test sees what they emit."""
        end = self.loop.time() + BACKGROUND_S
        for _ in range(STEPS_MAX):
            if self.tasks or not self.loop.has_work_timer(end):
                break
            self.loop.skip()

    def deadline(self) -> float:
        return self.loop.next_due() - self.loop.ahead

    def close(self) -> None:
        for task in self.tasks:
            task.cancel()
        self.loop.run_due()
        self.loop.close()
