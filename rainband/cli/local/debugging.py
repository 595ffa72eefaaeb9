"""Makes `rainband local` cooperate with pdb, and with other debuggers that are built on `bdb`."""

from __future__ import annotations

import bdb
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from threading import get_ident
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from rainband.local.engine import Engine


class Debugger:
    """Notices when a debugger opens in this process, and halts the engine's workers when the user quits it.

    To a worker, quitting looks like any other exception, so it would retry the row and open the debugger again.
    """

    def __init__(self) -> None:
        self.has_opened = False
        self.has_quit = False
        self.on_open: Callable[[], None] = lambda: None

    @contextmanager
    def watching(self, engine: Engine) -> Iterator[None]:
        original = bdb.Bdb.trace_dispatch

        def dispatch(debugger: Any, *arguments: Any) -> Any:
            if self.has_quit:  # the rest of a batch must neither prompt nor run past the breakpoint
                raise bdb.BdbQuit
            if not self.has_opened:
                self.has_opened = True
                self.on_open()
            debugger.nosigint = True  # or `continue` would take Ctrl-C from the command
            try:
                return original(debugger, *arguments)
            except bdb.BdbQuit, SystemExit:  # pdb quits with sys.exit
                self.has_quit = True
                for worker in engine.running_workers():
                    worker.user_errors.failure = "the debugger was quit"
                raise

        bdb.Bdb.trace_dispatch = dispatch  # type: ignore[method-assign, assignment]
        try:
            with nullcontext() if engine.loop.thread == get_ident() else undebugged():
                yield
        finally:
            bdb.Bdb.trace_dispatch = original  # type: ignore[method-assign]


@contextmanager
def undebugged() -> Iterator[None]:
    """Hide this thread, which only waits, from pdb. Otherwise `step` in a bolt would stop it too."""
    from rainband.worker.offloop.tracing import find_trace

    trace = find_trace()
    debugger = getattr(trace, "__self__", None)
    with ExitStack() as stack:
        if isinstance(debugger, bdb.Bdb):
            debugger.stop_trace()
            stack.callback(debugger.start_trace)
        yield
