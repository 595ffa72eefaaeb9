"""Keeps a spout from overrunning the tasks in its own worker. Compiled.

A shuffle skips a full inbox. So the rest of a long turn would go to other workers and fill the inboxes there, whose
spouts would then send their rows here.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import i64

from rainband.groupings.choosers import Chooser, Preference, Shuffle
from rainband.worker.bolts.task import BoltTask
from rainband.worker.flow.bulk import UNLIMITED
from rainband.worker.scheduling.run_ready import is_behind
from rainband.worker.spouts.task import SpoutTask

ROWS_MIN: Final = 16  # of a turn, so that a spout also moves on while a task here is stuck
BACKLOG_S: Final = 0.5  # a spout has a backlog if it has not run out of rows for so long


def preference_of(chooser: Chooser) -> Preference | None:
    """Only a shuffle with several senders has one."""
    return chooser.preference if isinstance(chooser, Shuffle) else None


def would_spill(spout: SpoutTask) -> bool:
    """Whether a shuffle of the spout keeps most rows in this worker, but a task here has no room for another turn."""
    for out in spout.emitter.outputs.values():
        for route in out.routes:
            preference = preference_of(route.chooser)
            if preference is not None and preference.left > 0 and preference.leaving < 0.5:
                for target in route.targets:
                    if is_behind(target.runner):
                        return True
    return False


def rows_that_fit(spout: SpoutTask) -> i64:
    """How many rows the spout can emit before a shuffle may find an inbox here full."""
    rows: i64 = UNLIMITED
    for out in spout.emitter.outputs.values():
        for route in out.routes:
            if preference_of(route.chooser) is not None:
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


def note_saturation(spout: SpoutTask, now: float) -> None:
    """After a turn, mark the shuffles for which a spout with a backlog has more rows than the tasks here can take."""
    if now > spout.empty_at + BACKLOG_S and spout.idle_begun != spout.emitter.begun:
        for out in spout.emitter.outputs.values():
            for route in out.routes:
                preference = preference_of(route.chooser)
                if preference is not None and not preference.is_saturated:
                    preference.is_saturated = any(is_behind(target.runner) for target in route.targets)
