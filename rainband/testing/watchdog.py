"""Ends calls of user code that never return, so that a test fails and names the call instead of hanging.

Virtual time does not pass during a call, so no virtual timeout can end it. A second thread therefore watches in real
time. If the call runs in the main thread, a signal interrupts it, even while it sleeps or waits for a lock. In another
thread, the exception is raised only when the call next runs Python code.
"""

from __future__ import annotations

import ctypes
import signal
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from types import FrameType, TracebackType

from rainband.core.clock import SystemClock

CHECK_S = 0.1
AGAIN_S = 0.2  # how soon to interrupt again if user code has caught the exception
OURS = str(Path(__file__).resolve().parent.parent)
DEBUGGERS = ("pdb.py", "bdb.py", "pydevd.py")
NO_HANDLER = (signal.SIG_DFL, None)


class CallStuck(BaseException):
    """Raised inside the call to end it. A BaseException, so that `except Exception` in user code does not catch it."""


class Standstill:
    """How long there was no progress, as far as the process had time to make any.

    Call `look` every `step_s` seconds. If a call comes much later, the process was paused or the machine was busy, so
    most of that time does not count.
    """

    def __init__(self, step_s: float, now: float) -> None:
        self.step_s = step_s
        self.seconds = 0.0
        self._looked_at = now
        self._progress: object = None

    def look(self, progress: object, now: float) -> float:
        """Returns the seconds since `progress` last changed."""
        self.seconds = self.seconds + min(now - self._looked_at, 2 * self.step_s) if progress == self._progress else 0.0
        self._progress, self._looked_at = progress, now
        return self.seconds


class CallWatchdog:
    """Use it in a `with` statement around code that calls user code. It watches the thread of the `with` statement.

    `progress()` must return another value whenever a call has returned. If it stays the same for `limit_s` real
    seconds, `describe(frame, seconds)` is stored in `report`, and the call is ended. `frame` is that of the user's
    function, or None.
    """

    def __init__(
        self, limit_s: float, progress: Callable[[], object], describe: Callable[[FrameType | None, float], str]
    ) -> None:
        self.limit_s = limit_s
        self.progress = progress
        self.describe = describe
        self.report = ""
        self._done = threading.Event()
        self._watched = threading.get_ident()
        self._signal: int | None = None
        self._thread = threading.Thread(target=self._watch, name="rainband-watch", daemon=True)

    def __enter__(self) -> CallWatchdog:
        if threading.current_thread() is threading.main_thread():
            self._signal = free_signal()
            if self._signal is not None:
                signal.signal(self._signal, self._interrupt)
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._done.set()
        self._thread.join()
        if self._signal is not None:
            signal.signal(self._signal, signal.SIG_DFL)

    def _watch(self) -> None:
        clock = SystemClock()
        standstill = Standstill(min(CHECK_S, self.limit_s / 4), clock.now())
        while not self._done.wait(standstill.step_s):
            if standstill.look(self._progress(), clock.now()) > 0.0:
                self._check_call(standstill)

    def _check_call(self, standstill: Standstill) -> None:
        """End the call if it has taken too long. Frames keep their locals alive, so none outlives this check."""
        frames = frames_of(self._watched)
        # While a debugger has stopped the program, the call must not be ended.
        if any(frame.f_code.co_filename.endswith(DEBUGGERS) for frame in frames):
            standstill.seconds = 0.0
        elif standstill.seconds >= (AGAIN_S if self.report else self.limit_s):
            self.report = self.report or self.describe(first_user_frame(frames), standstill.seconds)
            standstill.seconds = 0.0
            self._end_call()

    def _progress(self) -> object:
        try:
            return self.progress()
        except RuntimeError:  # a dict has changed while `progress` iterated over it, so something happens
            return object()

    def _end_call(self) -> None:
        if self._done.is_set():
            return
        if self._signal is not None:
            signal.pthread_kill(self._watched, self._signal)
        else:
            ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(self._watched), ctypes.py_object(CallStuck))

    def _interrupt(self, number: int, frame: FrameType | None) -> None:
        if not self._done.is_set():
            raise CallStuck


def free_signal() -> int | None:
    """A signal for which this process has no handler."""
    numbers = [*range(signal.SIGRTMAX - 1, signal.SIGRTMIN, -1)] if hasattr(signal, "SIGRTMIN") else []
    return next((n for n in [*numbers, signal.SIGUSR2] if signal.getsignal(n) in NO_HANDLER), None)


def frames_of(thread: int) -> list[FrameType]:
    """The frames of a thread, beginning with the outermost."""
    frames = []
    frame = sys._current_frames().get(thread)
    while frame is not None:
        frames.append(frame)
        frame = frame.f_back
    return frames[::-1]


def first_user_frame(frames: list[FrameType]) -> FrameType | None:
    """The first frame of user code that rainband called, or, if rainband's code is innermost, that called rainband."""
    ours = [frame.f_code.co_filename.startswith(OURS) for frame in frames]
    if True not in ours:
        return None
    after = len(ours) - ours[::-1].index(True)
    if after == len(frames):  # user code has called rainband, for example `emit`
        after = next((n for n in range(ours.index(True), len(ours)) if not ours[n]), after)
    return frames[after] if after < len(frames) else None
