"""`python -m rainband` and the console script. Runs the command line, and ends the process."""

from __future__ import annotations

import atexit
import contextlib
import gc
import os
import sys
import threading
from typing import NoReturn

INTERRUPTED = 130
POOLS_S = 3.0


def main() -> NoReturn:
    """Run the command line, and exit with its exit code."""
    code = INTERRUPTED
    with contextlib.suppress(KeyboardInterrupt):  # Ctrl-C during the imports
        open_streams()
        gc.set_threshold(10_000)  # with the default, searching for garbage takes a tenth of the start
        from rainband.cli.main import run

        words = sys.argv[1:]
        del sys.argv[1:]  # or user code would parse them as its own
        code = run(words)
    leave(code)


def open_streams() -> None:
    """Open /dev/null in place of a closed stdin, stdout or stderr, before a file or a socket gets its number."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            number = os.open(os.devnull, os.O_RDWR)
            os.set_inheritable(number, True)
            setattr(sys, name, os.fdopen(number, mode))


def close_process_pools() -> None:
    """Shut down open pools as Python would. Otherwise the exit function of multiprocessing waits for their processes.

    A pool that is still busy after POOLS_S is killed, because nothing will read its results.
    """
    multiprocessing = sys.modules.get("multiprocessing")
    if multiprocessing is None or not multiprocessing.active_children():
        return
    # Each hook gets a thread, because that of thread pools may never return.
    hooks = [threading.Thread(target=hook, daemon=True) for hook in getattr(threading, "_threading_atexits", ())]
    for hook in reversed(hooks):
        hook.start()
        hook.join(POOLS_S)
    if any(hook.is_alive() for hook in hooks):
        for child in multiprocessing.active_children():
            child.kill()


def leave(code: int) -> NoReturn:
    """End the process when a command is finished, without waiting for threads that the user's files have started.

    Functions registered with `atexit` are called, thread pools get POOLS_S, and stdout and stderr are flushed.
    """
    try:
        close_process_pools()
        atexit._run_exitfuncs()
        if "concurrent.futures.thread" in sys.modules:
            from rainband.runtime.host.thread_pools import finish_thread_pools

            finish_thread_pools(POOLS_S)
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(OSError, ValueError):
                stream.flush()
    finally:
        os._exit(code)


if __name__ == "__main__":
    main()
