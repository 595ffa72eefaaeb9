"""Lets a debugger follow user code onto the threads that run it."""

from __future__ import annotations

import sys
import traceback
from collections.abc import Callable
from types import FunctionType, MethodType
from typing import Any


def with_callers_trace(target: Callable[[], None]) -> Callable[[], None]:
    """Wrap the target of a new thread, so that it runs under the trace function of the calling thread."""
    trace = find_trace()
    if not isinstance(trace, FunctionType | MethodType):  # coverage's tracer in C must not be shared by threads
        return target

    def run() -> None:
        if sys.gettrace() is None:
            sys.settrace(trace)
        target()

    return run


def find_trace() -> Any:
    """Return this thread's trace function, or that of `python -m pdb`, which no longer sets it since Python 3.14."""
    if sys.gettrace() is None and (bdb := sys.modules.get("bdb")) is not None:
        for frame, _ in traceback.walk_stack(None):
            if frame.f_code is bdb.Bdb.run.__code__ and frame.f_locals["self"].breaks:
                return frame.f_locals["self"].trace_dispatch
    return sys.gettrace()
