"""What happens when a step fails or a job is stopped in the middle of a bundle."""

from __future__ import annotations

import copy
import ctypes
import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from types import TracebackType

RUNNER = ("apache_beam.runners.common", "apache_beam.runners.worker.", "rainband.", "contextlib")

_calls = threading.local()


class Cancelled(BaseException):
    """Ends a bundle of a job that is being stopped. Like KeyboardInterrupt, it passes `except Exception`."""

    _tagged_with_step = True  # so Beam neither logs nor replaces it


class Failures(list[BaseException]):
    """The errors of a job that runs in this process. The copies that its tasks get are the same list."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.threads: set[int] = set()
        self.is_cancelled = False

    def __deepcopy__(self, memo: object) -> Failures:
        return self

    def __reduce__(self) -> tuple[object, ...]:
        return Failures, ()

    @contextmanager
    def cancellable(self) -> Iterator[None]:
        """The block raises Cancelled once the job is cancelled."""
        thread = threading.get_ident()
        with self.lock:
            if self.is_cancelled:
                raise Cancelled
            self.threads.add(thread)
        try:
            yield
        finally:
            with self.lock:
                self.threads.discard(thread)

    @contextmanager
    def shielded(self) -> Iterator[None]:
        """Inside `cancellable`, postpone Cancelled until this block ends or enters `cancellable` again."""
        thread = threading.get_ident()
        with self.lock:
            self.threads.discard(thread)
        yield
        with self.lock:
            if self.is_cancelled:
                raise Cancelled
            self.threads.add(thread)

    def cancel(self) -> None:
        """Stop the running bundles. One element may lead to any number of calls, so their threads are interrupted."""
        with self.lock:
            self.is_cancelled = True
            for thread in self.threads - {threading.get_ident()}:
                ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), ctypes.py_object(Cancelled))


@contextmanager
def user_frames_first() -> Iterator[None]:
    """The traceback of an error in this block begins in the user's code. Beam does not log it a second time."""
    _calls.is_running = True
    try:
        yield
    except Exception as error:
        # Python prints the cause first. Beam has replaced the user's error by one with the name of the step.
        cause = error.__context__ if hasattr(error, "_tagged_with_step") and error.__context__ else error
        frames = user_frames(error.__traceback__)
        if (again := copy_of(error)) is None:
            raise
        raise again from cause.with_traceback(frames)
    finally:
        _calls.is_running = False


def copy_of(error: Exception) -> Exception | None:
    """The same error without its frames. None if its class cannot be copied faithfully."""
    with suppress(Exception):
        again = copy.copy(error)
        if type(again) is type(error) and str(again) == str(error):
            return again
    return None


def user_frames(trace: TracebackType | None) -> TracebackType | None:
    """From the first frame that is neither Beam's nor rainband's. If there is none, from the last one of the runner."""
    last = trace
    while trace is not None:
        module = trace.tb_frame.f_globals.get("__name__") or ""
        if module.startswith(RUNNER):
            last = trace
        elif not module.startswith("apache_beam."):
            return trace
        trace = trace.tb_next
    return last


logging.getLogger("apache_beam.runners.common").addFilter(
    lambda record: not (record.exc_info and getattr(_calls, "is_running", False))
)
