"""Gives the exception that ends a thread or an asyncio task of user code to the task whose component has started it.

Python does not record who starts a thread. So a thread belongs to the component whose instance, context or mailbox its
traceback has, or else to the one in whose `open`, `prepare` or `activate` it appeared. Any other thread is reported
only if rainband owns the process, because the caller of a LocalCluster has threads too.
"""

from __future__ import annotations

import threading
import traceback
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import NamedTuple
from weakref import WeakKeyDictionary, WeakSet, WeakValueDictionary, ref

from rainband.errors import EmitRefused
from rainband.topology.components import Component
from rainband.topology.context import TopologyContext
from rainband.topology.mailbox import Mailbox
from rainband.worker.offloop.dead_feed import DeadFeed
from rainband.worker.offloop.lasting_task import LastingTask

FAILURES_MAX = 100  # between two heartbeats
AWAIT_S = 0.5  # how long a callback has to await an asyncio task that has ended


class Failure(NamedTuple):
    """An `error`, what it has ended, such as "the thread 'feed'", and whether Python has logged it."""

    error: BaseException
    ended: str
    is_logged: bool


class Background:
    """The threads and asyncio tasks of one task. Any thread may add to `failures`, which the worker's loop takes."""

    def __init__(self, instance: object, context: TopologyContext) -> None:
        self.parts = instance, context
        self.failures: deque[Failure] = deque(maxlen=FAILURES_MAX)
        self.dead_feed: DeadFeed | None = None  # only a spout looks at it
        self.is_closed = False
        self._ended_tasks: set[LastingTask] = set()  # that may still be awaited
        _WATCH.by_part.update({id(part): self for part in self.parts})

    @classmethod
    def of(cls, instance: object, context: TopologyContext) -> Background:
        """Return a new background, unless this is a spout that continues from the last generation."""
        known = _WATCH.by_part.get(id(instance))
        return cls(instance, context) if known is None or known.is_closed else known

    @contextmanager
    def adopting_threads(self) -> Iterator[None]:
        """Watch the threads that appear during the block."""
        _WATCH.install()
        before = _WATCH.adopting[self] = set(threading.enumerate())
        try:
            yield
        finally:
            _WATCH.by_thread.update({thread: ref(self) for thread in threading.enumerate() if thread not in before})
            del _WATCH.adopting[self]
            _WATCH.install()  # the block may have replaced the hook

    def adopt_task(self, task: LastingTask) -> None:
        """Watch a task that is meant to last. asyncio would log its error only once nothing refers to it."""
        task.add_done_callback(self._note_end)
        task.forget_waiters()

    def check_ended_tasks(self) -> None:
        """Stop waiting for somebody to await the asyncio tasks that have ended, because the run ends too."""
        for task in list(self._ended_tasks):
            self._check_ended(task)

    def _note_end(self, task: LastingTask) -> None:
        self._ended_tasks.add(task)
        task.get_loop().call_later(AWAIT_S, self._check_ended, task)

    def _check_ended(self, task: LastingTask) -> None:
        try:
            self._ended_tasks.remove(task)
        except KeyError:  # another thread has checked it
            return
        if not (task.is_awaited or task.cancelled()) and (error := task.exception()) is not None:
            self.add(Failure(error, "an asyncio task", is_logged=False))

    def add(self, failure: Failure) -> None:
        """Keep a failure for the next heartbeat. Closing a component may well end its threads with an error."""
        if is_reportable(failure.error) and not self.is_closed:
            self.failures.append(failure)
            functions = {frame.f_code for frame, owner in _find_owners(failure.error) if owner is self}
            self.dead_feed = DeadFeed(f"{failure.ended} ended with {type(failure.error).__name__}", functions)


class ThreadWatch:
    """Finds the owners of the threads that die in this process. `unowned` has the others, if anybody wants them."""

    def __init__(self) -> None:
        self.by_part: WeakValueDictionary[int, Background] = WeakValueDictionary()
        self.by_thread: WeakKeyDictionary[threading.Thread, ref[Background]] = WeakKeyDictionary()
        self.adopting: dict[Background, set[threading.Thread]] = {}  # with the threads that are older
        self.unowned: deque[Failure] | None = None
        self._dead: WeakSet[threading.Thread] = WeakSet()
        self._hook: Callable[[threading.ExceptHookArgs], object] | None = None

    def install(self) -> None:
        """Put a hook in front of the current one, which still runs, so that even a blocked worker prints the error."""
        previous = threading.excepthook
        if previous is self._hook:
            return

        def hook(death: threading.ExceptHookArgs) -> None:
            try:
                # A hook that was installed after ours may call it too.
                if death.thread is not None and death.exc_value is not None and death.thread not in self._dead:
                    self._dead.add(death.thread)
                    self._note(death.thread, death.exc_value)
            finally:
                previous(death)

        threading.excepthook = self._hook = hook

    def _note(self, thread: threading.Thread, error: BaseException) -> None:
        failure = Failure(error, f"the thread {thread.name!r}", is_logged=True)
        owners = [owner for _, owner in _find_owners(error)]
        owners += [owner for owner, older in self.adopting.copy().items() if thread not in older]
        if thread in self.by_thread:
            owners.append(self.by_thread[thread]())
        if owner := next(filter(None, owners), None):
            owner.add(failure)
        elif not owners and self.unowned is not None and is_reportable(error):
            self.unowned.append(failure)


_WATCH = ThreadWatch()


@contextmanager
def watching_all_threads() -> Iterator[None]:
    """For a process that only runs a topology: also report the dead threads of which no component is known."""
    _WATCH.install()
    _WATCH.unowned = deque(maxlen=FAILURES_MAX)
    try:
        yield
    finally:
        _WATCH.unowned = None


def take_unowned_failures() -> Iterator[Failure]:
    while unowned := _WATCH.unowned:
        yield unowned.popleft()


def find_owner(error: BaseException) -> Background | None:
    """Return the background of the task in whose code an error was raised, as far as its traceback shows."""
    return next((owner for _, owner in _find_owners(error) if owner is not None), None)


def is_reportable(error: BaseException) -> bool:
    """`sys.exit` and a closed mailbox are ways to end a thread, and any other refused emit is reported already."""
    return isinstance(error, Exception) and not isinstance(error, EmitRefused)


def _find_owners(error: BaseException) -> Iterator[tuple[FrameType, Background | None]]:
    """Yield the frames of a traceback that refer to a component, each with its background, or None if that is gone.

    The error has unwound these frames, so their locals are safe to read.
    """
    for frame, _ in traceback.walk_tb(error.__traceback__):
        for value in list(frame.f_locals.values()):
            kind = type(value)  # `isinstance` would evaluate lazy proxies
            if issubclass(kind, Mailbox):
                yield frame, _WATCH.by_part.get(id(value.context))
            elif issubclass(kind, Component | TopologyContext):
                yield frame, _WATCH.by_part.get(id(value))
