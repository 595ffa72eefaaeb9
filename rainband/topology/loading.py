"""Tells `builder.run()` whether its file is being run as a program, or only loaded for its topology and its classes."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from rainband.topology.graph import Topology


class RunCalled(BaseException):
    """Ends the main part of a file at its `run()`. It is not an Exception, so that the file does not catch it."""


class Runs:
    """The topologies whose `run()` a file has called while it was loaded. With `stops`, the first call ends it."""

    def __init__(self) -> None:
        self.topologies: dict[object, Topology] = {}  # by builder
        self.stops = False

    def add(self, builder: object, topology: Topology) -> None:
        self.topologies[builder] = topology
        if self.stops:
            raise RunCalled


current_runs: ContextVar[Runs | None] = ContextVar("current_runs", default=None)


@contextmanager
def collecting_runs() -> Iterator[Runs]:
    """Within this block, `run()` starts nothing."""
    token = current_runs.set(runs := Runs())
    try:
        yield runs
    finally:
        current_runs.reset(token)


def is_being_imported() -> bool:
    """Whether the caller runs because a module is imported, as in a worker, a test or a child of multiprocessing."""
    frame = inspect.currentframe()
    while frame is not None:
        is_import = frame.f_code.co_filename.startswith("<frozen importlib")
        if is_import or (frame.f_code.co_name == "<module>" and frame.f_globals.get("__name__") == "__mp_main__"):
            return True
        frame = frame.f_back
    return False
