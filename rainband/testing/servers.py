"""Lets a test wait for the servers of real connectors, which do not follow the virtual clock."""

from __future__ import annotations

import threading
from collections.abc import Container

from rainband.local.engine import Engine
from rainband.worker.spouts.local_spout import LocalSpout


class ServerWait:
    """Watches the connectors of a topology, except for its `stand_ins`."""

    def __init__(self, engine: Engine, topology_id: str, stand_ins: Container[str] = ()) -> None:
        self._engine = engine
        self._topology_id = topology_id
        self._stand_ins = stand_ins
        self._progress: set[tuple[int, int]] = set()

    def find_unread(self) -> list[LocalSpout]:
        """Return the tasks that have not yet reached the current end of their source."""
        workers = self._engine.workers(self._topology_id)
        tasks = [task for _, worker in workers for task in worker.wiring.local_spouts.values()]
        reading = [task for task in tasks if task.opened and task.runner.active and not task.exhausted]
        real = [task for task in reading if task.component not in self._stand_ins]
        return [task for task in real if task.reading._awaits_records]

    def pause(self, seconds: float) -> bool:
        """Let real time pass if such a task has got nothing since the last call. Returns whether one has."""
        emitters = [task.runner.emitter for task in self.find_unread()]
        before = self._progress
        self._progress = {(emitter.task, emitter.emitted) for emitter in emitters if not emitter.pending}
        if before.isdisjoint(self._progress):
            return False
        threading.Event().wait(seconds)
        return True
