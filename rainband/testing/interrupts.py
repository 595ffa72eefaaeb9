"""Stops a sink between two of its calls to the outside, by watching the calls of its thread as a profiler does.

A library or a stand-in for a server is never stopped halfway, because its call may stand for one atomic request.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

REACHING_OUT = {"io", "_io", "posix", "_socket", "_ssl", "select", "sqlite3", "_sqlite3", "fcntl", "mmap", "_dbm"}
STAYING_INSIDE = {*sys.stdlib_module_names, "rainband", "msgspec"} - REACHING_OUT
HARMLESS = {"fspath", "getpid", "urandom"}
# The system releases what a dead process held. Here only the sink's own code can. And a half-made object
# would fail in its finalizer.
NOT_BEFORE = {"__exit__", "__aexit__", "__del__", "close", "aclose", "release", "rollback", "putconn", "__init__"}
CONNECTORS = ("rainband.sinks.", "rainband.connectors.")


class Death(BaseException):
    """Ends a call as the death of its process would."""


class Interrupter:
    """Counts `steps`: the places where the sink's own code goes on after it has reached outside.

    Its own code are its methods, and the rest of their packages unless the test is there too, in `test_module`.
    """

    def __init__(self, sink: object, test_module: str) -> None:
        classes = type(sink).__mro__[:-1]
        self.methods = tuple([f"{kind.__module__}.{kind.__qualname__}." for kind in classes])
        packages = {_package(kind.__module__) for kind in classes} - {"rainband", _package(test_module)}
        self.modules = (*CONNECTORS, *[f"{package}." for package in packages - STAYING_INSIDE])
        self.steps = 0
        self.place = ""  # of the last interrupt, for a message

    def run(self, work: Callable[[], None], step: int = -1, interrupt: Callable[[], None] = lambda: None) -> None:
        """Do `work` on this thread, and call `interrupt` at that step."""
        self.steps, has_reached_out = 0, False

        def watch(frame: FrameType, event: str, function: Any) -> None:
            nonlocal has_reached_out
            if event == "c_call":
                caller, name = frame, function.__name__
                module = function.__module__ or type(function.__self__).__module__
            elif event == "call" and frame.f_back and not self._is_own(frame):
                caller, name, module = frame.f_back, frame.f_code.co_name, frame.f_globals.get("__name__", "")
            else:
                return
            if has_reached_out and name not in NOT_BEFORE and self._is_own(caller):
                has_reached_out, self.steps = False, self.steps + 1
                if self.steps - 1 == step:
                    self.place = f", at line {caller.f_lineno} of {caller.f_code.co_filename}"
                    interrupt()
            is_outside = _package(module) not in STAYING_INSIDE and (event == "c_call" or module not in REACHING_OUT)
            has_reached_out |= (is_outside and name not in HARMLESS) or name == "print"

        sys.setprofile(watch)
        try:
            work()
        finally:
            sys.setprofile(None)

    def _is_own(self, frame: FrameType) -> bool:
        module = f"{frame.f_globals.get('__name__')}."
        return module.startswith(self.modules) or f"{module}{frame.f_code.co_qualname}".startswith(self.methods)


def _package(module: object) -> str:
    return str(module).partition(".")[0]
