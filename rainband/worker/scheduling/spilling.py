"""Keeps a spout from overrunning the tasks in its own worker. Compiled.

A shuffle skips a full inbox. So the rest of a long turn would go to other workers and fill the inboxes there, whose
spouts would then send their rows here.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import i64

from rainband.groupings.choosers import Chooser, Shuffle
from rainband.worker.bolts.task import BoltTask
from rainband.worker.flow.bulk import UNLIMITED
from rainband.worker.scheduling.run_ready import is_behind
from rainband.worker.spouts.task import SpoutTask

ROWS_MIN: Final = 16  # of a turn, so that a spout also moves on while a task here is stuck


def stays_here(chooser: Chooser) -> bool:
    """Whether it is a shuffle that keeps most rows in this worker."""
    preference = chooser.preference if isinstance(chooser, Shuffle) else None
    return preference is not None and preference.left > 0 and preference.leaving < 0.5


def would_spill(spout: SpoutTask) -> bool:
    """Whether a shuffle of the spout keeps most rows in this worker, but a task here has no room for another turn."""
    for out in spout.emitter.outputs.values():
        for route in out.routes:
            if stays_here(route.chooser):
                for target in route.targets:
                    if is_behind(target.runner):
                        return True
    return False


def rows_that_fit(spout: SpoutTask) -> i64:
    """How many rows the spout can emit before such a shuffle finds an inbox here full."""
    rows: i64 = UNLIMITED
    for out in spout.emitter.outputs.values():
        for route in out.routes:
            if stays_here(route.chooser):
                tasks: i64 = 0
                room: i64 = UNLIMITED
                for target in route.targets:
                    runner = target.runner
                    if isinstance(runner, BoltTask) and runner.input.full_size == 1:  # others wait for a full batch
                        tasks += 1
                        room = min(room, runner.inbox_room - len(runner.inbox) - 1)
                if tasks > 0:
                    rows = min(rows, max(ROWS_MIN, tasks * room))
    return rows
