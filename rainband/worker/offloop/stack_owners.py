"""Finds the task whose code another thread is running.

It never reads a frame's locals. That frees the previous copy of them, so a finalizer may run and let the frame's thread
return from it, which crashes the process. It uses code objects instead, and what the worker knows about its threads.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from types import CodeType, FrameType, FunctionType, MethodType

from rainband.worker.offloop.calls import OffLoopCalls
from rainband.worker.offloop.runners import AsyncCallRunner, ThreadCallRunner
from rainband.worker.tasks.local_task import LocalTask

# Not its identity, because a class that was pickled by value gets new code each time that a task loads it.
PLACE_OF = attrgetter("co_filename", "co_firstlineno", "co_qualname")


class StackOwners:
    """The tasks of one worker, by their code and by their threads. The worker's loop runs on `loop_thread`."""

    def __init__(self, tasks: Iterable[LocalTask], calls: OffLoopCalls, loop_thread: int) -> None:
        self.tasks = list(tasks)
        self.calls = calls
        self.loop_thread = loop_thread
        self.by_code: dict[object, list[LocalTask]] = {}
        for task in self.tasks:
            for code in list_code(task.instance):
                self.by_code.setdefault(PLACE_OF(code), []).append(task)

    def find_scheduled(self, thread: int) -> list[LocalTask]:
        """Return the tasks whose turn it is on a thread. There are none on a thread that a component has started."""
        if thread == self.loop_thread:
            current = self.calls.run_queue.current_task[0]
            return [task for task in self.tasks if task.task == current]
        for runner in list(self.calls.runners.values()):
            if isinstance(runner, ThreadCallRunner) and runner.thread.ident == thread:
                return [task for task in self.tasks if self.calls.runner_of.get(task.task) is runner]
            if isinstance(runner, AsyncCallRunner) and runner.thread.ident == thread:
                running = asyncio.current_task(runner.loop)
                if running is not None and (call := runner.tasks.get(running) or runner.begun_by.get(running)):
                    return [task for task in self.tasks if task.component == call.component]
        return []

    def find_owners(self, frames: Sequence[FrameType], scheduled: list[LocalTask]) -> list[LocalTask]:
        """Return the tasks that may be running the first of `frames`, or none if it is no component's code.

        Components can share code. Then `scheduled` decides, or else the inner frames do.
        """
        owners = self.by_code.get(PLACE_OF(frames[0].f_code), [])
        if owners:
            for candidates in (scheduled, *(self.by_code.get(PLACE_OF(frame.f_code), []) for frame in frames)):
                owners = [task for task in owners if task in candidates] or owners
        return owners


def list_code(component: object) -> Iterator[CodeType]:
    """Yield the code of a component's methods, and of its functions if it runs steps of a stream."""
    functions = [member for kind in type(component).__mro__ for member in vars(kind).values()]
    if type(component).__module__.startswith("rainband.streams."):
        functions += getattr(getattr(component, "program", None), "functions", ())
    for function in functions:
        if isinstance(function, MethodType):
            function = function.__func__
        if isinstance(function, FunctionType):
            yield function.__code__
