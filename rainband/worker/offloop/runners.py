"""Runs the callbacks of async and blocking components.

An `OffLoopCall` runs one callback, and returns its emits and acks (`ops`), or the error that it raised. There are three
runners. `ThreadCallRunner` has one thread per blocking executor, and makes one call at a time. `AsyncCallRunner` has
one asyncio loop per worker, on its own thread. `VirtualCallRunner` does both under a virtual clock, in the calling
thread. There, `asyncio.sleep` takes virtual time.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import queue
import sys
import threading
import traceback
from collections import deque
from typing import Any, Protocol
from weakref import WeakKeyDictionary, WeakValueDictionary

from rainband.worker.offloop.background import Background, Failure, find_owner
from rainband.worker.offloop.call import CURRENT_CALL, CallResults, OffLoopCall, run_call
from rainband.worker.offloop.lasting_task import LastingTask
from rainband.worker.offloop.loop_watchdog import LoopWatchdog
from rainband.worker.offloop.tracing import with_callers_trace

STACKS_MAX = 10
CANCEL_S = 2.0
WORK = ("execute", "execute_batch", "on_timer", "tick", "on_end", "next_tuple", "write")


class CallRunner(Protocol):
    """`name` is unique in a worker. `results` takes the calls that have returned."""

    name: str
    results: CallResults

    def stack(self, component: str) -> str:
        """The stack traces of the running calls of a component."""

    def submit(self, call: OffLoopCall) -> None: ...

    def cancel(self) -> None:
        """Cancel the calls that process tuples, before the components are closed."""

    def close(self) -> None: ...

    def deadline(self) -> float: ...

    def advance(self) -> None: ...


class ThreadCallRunner:
    """Runs one call at a time on one thread."""

    def __init__(self, results: CallResults, name: str) -> None:
        self.name = name
        self.results = results
        self.calls: queue.SimpleQueue[OffLoopCall | None] = queue.SimpleQueue()
        self.thread = threading.Thread(target=with_callers_trace(self._run), name=name, daemon=True)
        self.thread.start()

    def stack(self, component: str) -> str:
        frame = sys._current_frames().get(self.thread.ident or 0)
        return "".join(traceback.format_stack(frame)) if frame is not None else ""

    def submit(self, call: OffLoopCall) -> None:
        self.calls.put(call)

    def cancel(self) -> None:
        pass  # a thread cannot be stopped from outside, so its calls run to their end

    def finish(self, timeout_s: float) -> bool:
        """Wait until all calls so far have returned. Returns whether they have."""
        call = OffLoopCall(None, lambda: None, "", "")
        call.done = threading.Event()
        self.submit(call)
        return call.done.wait(timeout_s)

    def close(self) -> None:
        self.calls.put(None)

    def deadline(self) -> float:
        return float("inf")

    def advance(self) -> None:
        pass

    def _run(self) -> None:
        while (call := self.calls.get()) is not None:
            self.results.begin(call)
            try:
                result = call.function()
                if result is not None and inspect.isawaitable(result):
                    result = asyncio.run(await_result(result))
                call.check(result)
            except BaseException as error:
                call.error = error
            CURRENT_CALL.set(None)
            if call.gives_way:
                self.calls.put(call)
            else:
                self.results.put(call)


def cancel_work(tasks: dict[asyncio.Task[None], OffLoopCall]) -> list[asyncio.Task[None]]:
    """Cancel the calls that process tuples, but not acks and fails, which are still delivered to spouts."""
    working = [task for task, call in tasks.items() if call.callback in WORK]
    for task in working:
        task.cancel()
    return working


async def await_result(awaitable: Any) -> Any:
    return await awaitable


def stack_of(task: asyncio.Task[None]) -> str:
    """The stack of a coroutine: its own frame, that of the coroutine that it awaits, and so on."""
    awaited: Any = task.get_coro()
    frames = []
    while (frame := getattr(awaited, "cr_frame", None)) is not None:
        frames.append((frame, frame.f_lineno))
        awaited = awaited.cr_await
    return "".join(traceback.StackSummary.extract(iter(frames)).format())


class AsyncCallRunner:
    """Runs calls as tasks of one asyncio loop, which has its own thread."""

    name = "async"

    def __init__(self, results: CallResults) -> None:
        self.results = results
        self.loop = asyncio.new_event_loop()
        self.loop.set_task_factory(self._make_task)
        self.loop.set_exception_handler(self._handle_exception)
        self.tasks: dict[asyncio.Task[None], OffLoopCall] = {}
        self.begun_by: WeakKeyDictionary[asyncio.Task[Any], OffLoopCall] = WeakKeyDictionary()
        self.creators: dict[OffLoopCall, dict[LastingTask, asyncio.Task[Any] | None]] = {}  # see `_run_adopting`
        self.backgrounds: WeakValueDictionary[str, Background] = WeakValueDictionary()  # by component
        self.watch: LoopWatchdog[asyncio.Task[Any]] = LoopWatchdog()
        self.is_closed = False
        self.submitted: deque[OffLoopCall] = deque()
        self.is_woken = False
        self.thread = threading.Thread(target=with_callers_trace(self._run), name="rainband-async", daemon=True)
        self.thread.start()

    def _run(self) -> None:
        while not self.is_closed:
            # These two also end the loop when a task raises them. Whoever awaits that task still gets them.
            with contextlib.suppress(SystemExit, KeyboardInterrupt):
                self.loop.run_forever()

    def stack(self, component: str) -> str:
        under_way = [task for task, call in self.tasks.copy().items() if call.component == component]
        return "\n".join(stack_of(task) for task in under_way[:STACKS_MAX])

    def submit(self, call: OffLoopCall) -> None:
        self.submitted.append(call)
        # Waking the loop is a system call, so do it once for all calls that come before it runs.
        if not self.is_woken:
            self.is_woken = True
            self.loop.call_soon_threadsafe(self._begin)

    def _begin(self) -> None:
        self.is_woken = False
        while self.submitted:
            call = self.submitted.popleft()
            if call.background is None:
                task = self.loop.create_task(run_call(call, self.results))
            else:
                task = self.loop.create_task(self._run_adopting(call, call.background))
            self.tasks[task] = call
            task.add_done_callback(self.tasks.pop)

    async def _run_adopting(self, call: OffLoopCall, background: Background) -> None:
        """Run a call such as `prepare`, and watch the tasks that it leaves running, unless one of those awaits them."""
        self.backgrounds[call.component] = background
        creators = self.creators[call] = {}
        await run_call(call, self.results)
        del self.creators[call]
        running = {task for task in creators if not task.done()}
        for task in running:
            if creators[task] not in running:
                background.adopt_task(task)

    def _handle_exception(self, loop: asyncio.AbstractEventLoop, about: dict[str, Any]) -> None:
        """Log as usual, and report a task whose error nobody has retrieved, and nobody can any more."""
        loop.default_exception_handler(about)
        task, error = about.get("future"), about.get("exception")
        if isinstance(task, asyncio.Task) and error is not None:
            call = self.begun_by.get(task)
            if background := find_owner(error) or (call and self.backgrounds.get(call.component)):
                background.add(Failure(error, "an asyncio task", is_logged=True))

    def _make_task(self, loop: asyncio.AbstractEventLoop, coroutine: Any, **given: Any) -> asyncio.Task[Any]:
        """Make the task as usual, and remember which call created it, because user code may start tasks."""
        call = CURRENT_CALL.get()
        task: asyncio.Task[Any]
        if call is not None and call in self.creators:
            task = LastingTask(coroutine, loop=loop, **given)
            self.creators[call][task] = asyncio.current_task(loop)
        else:
            task = asyncio.Task(coroutine, loop=loop, **given)
        if call is not None:
            self.begun_by[task] = call
        return task

    def check_async_loop(self, now: float) -> None:
        """Record for how long a call has blocked the loop. Called at intervals from another thread."""
        mark = self.watch.mark
        blocked = self.watch.look(asyncio.current_task(self.loop), now)
        if self.watch.mark > mark:
            self.loop.call_soon_threadsafe(self.watch.answer, self.watch.mark)
        if blocked is not None:
            task, seconds = blocked
            call = self.tasks.get(task) or self.begun_by.get(task)
            if call is not None and call.owner.emits:
                call.owner.note_slow_call(seconds)

    def cancel(self) -> None:
        async def end() -> None:
            working = cancel_work(self.tasks)
            if working:
                await asyncio.wait(working, timeout=CANCEL_S)

        with contextlib.suppress(TimeoutError):
            asyncio.run_coroutine_threadsafe(end(), self.loop).result(2 * CANCEL_S)

    def close(self) -> None:
        def stop() -> None:
            self.is_closed = True
            for task in self.tasks:
                task.cancel()
            self.loop.call_soon(self.loop.stop)

        self.loop.call_soon_threadsafe(stop)
        self.thread.join(timeout=2.0)
        if not self.thread.is_alive():
            self.loop.close()

    def deadline(self) -> float:
        return float("inf")

    def advance(self) -> None:
        pass
