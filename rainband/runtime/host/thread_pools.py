"""Lets the thread pools of user code finish before `os._exit`. Python itself would wait for them without a limit.

`concurrent.futures` has no public list of its pools, so this reads the one that its own exit function uses.
"""

from __future__ import annotations

import sys
import threading
from collections import Counter
from contextlib import suppress
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any

from rainband.core.clock import SystemClock

OWN_POOLS = "rainband-"
ASYNCIO_POOL = "asyncio"  # the default executor of a loop, which users have no reference to


def finish_thread_pools(limit_s: float) -> None:
    """Wait up to `limit_s` for the calls in thread pools, and name those that are left. No pool takes work afterwards.

    Call it after the `atexit` functions, which may use pools. Those have closed the log, so it writes to stderr.
    """
    module: Any = sys.modules.get("concurrent.futures.thread")
    if module is None:
        return
    module._shutdown = True
    queues = {thread: queue for thread, queue in module._threads_queues.items() if not _is_own(thread)}
    for queue in queues.values():
        queue.put(None)  # which ends a thread once the calls before it are taken
    until = SystemClock.now() + limit_s
    with suppress(KeyboardInterrupt):
        for thread in queues:
            thread.join(max(0.0, until - SystemClock.now()))
    if busy := [thread for thread in queues if thread.is_alive()]:
        waiting = Counter(name for queue in {queues[thread] for thread in busy} for name in _take_names(queue))
        with suppress(OSError, ValueError):
            sys.stderr.write(f"warning: {describe_dropped([thread.name for thread in busy], waiting)}\n")


def describe_dropped(threads: list[str], waiting: Counter[str]) -> str:
    """Describe the calls that are running on `threads`, and those that are `waiting`, by function."""
    calls = [f"{_count_calls(count)} of {name}" for name, count in waiting.most_common()]
    pools = sorted({name.rpartition("_")[0] or name for name in threads})
    calls.append(f"{_count_calls(len(threads))} still running in {', '.join(pools)}")
    fixes = []
    if pools != [ASYNCIO_POOL]:
        fixes.append("To wait for them, call the pool's shutdown() in cleanup or close")
    if ASYNCIO_POOL in pools:
        fixes.append(
            "The pool 'asyncio' runs the calls of to_thread() and run_in_executor(), which cannot be cancelled. "
            "Give them a timeout, or end them in cleanup or close"
        )
    return f"the exit drops the work of a thread pool: {', '.join(calls)}. {'. '.join(fixes)}"


def _is_own(thread: threading.Thread) -> bool:
    return thread.name.startswith(OWN_POOLS)


def _count_calls(count: int) -> str:
    return "1 call" if count == 1 else f"{count:,} calls"


def _take_names(queue: SimpleQueue[Any]) -> list[str]:
    """Empty the queue of a pool, and return the name of each call's function."""
    names = []
    with suppress(Empty):
        while True:
            if (call := queue.get_nowait()) is not None:
                function = call.task[0]
                while isinstance(function, partial):
                    function = function.func
                names.append(getattr(function, "__qualname__", type(function).__name__))
    return names
