"""Refuses emits and acks from threads that user code has started. This costs nothing while there are no such threads.

An emit from another thread would race with the worker's loop. But checking the thread at every emit would slow down all
topologies. So emitters do it only when there is a thread that is not rainband's.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable
from functools import partial
from threading import get_ident

from rainband.worker.flow.emitters import Emitter
from rainband.worker.flow.threads import OWN_THREADS
from rainband.worker.offloop.emits import runs_off_loop
from rainband.worker.tasks.local_task import LocalTask


class ThreadGuard:
    """Create it in the loop's thread, before user code is loaded."""

    def __init__(self) -> None:
        self._loop = get_ident()
        self._known = set(threading.enumerate())

    def check_thread(self, emitter: Emitter) -> None:
        """Raises EmitRefused, except in the thread of the loop."""
        if get_ident() != self._loop:
            raise emitter.refuse_background_emit()

    def check(self, tasks: Iterable[LocalTask]) -> None:
        """Guard the tasks that run on the loop if user code has started a thread."""
        if all(thread in self._known or thread.name.startswith(OWN_THREADS) for thread in threading.enumerate()):
            return
        for local_task in tasks:
            runner = local_task.runner
            if runner.emitter.check_thread is None and not runs_off_loop(local_task.instance):
                runner.emitter.check_thread = partial(self.check_thread, runner.emitter)
