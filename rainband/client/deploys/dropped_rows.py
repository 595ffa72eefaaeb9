"""Counts the confirmed rows that `--drop-state` deletes with the state of a component."""

from __future__ import annotations

from collections.abc import Callable

from rainband.core.config.settings import Config
from rainband.records.checkpoints import EVERYTHING, Checkpoint
from rainband.records.statistics import Statistics
from rainband.topology.plan import Plan
from rainband.topology.rules.confirmed_rows import count_unfinished, find_dropped_bolts, find_early_spouts

LOOK_S = 0.2


def find_emptied_bolts(savepoint: Checkpoint, new: Plan) -> set[str]:
    """Return the bolts and sinks that lose their confirmed rows, because they are dropped, or a sender is gone."""
    if not savepoint.dropped or not savepoint.plan:
        return set()
    plan = Plan.decode(savepoint.plan)
    bolts = find_dropped_bolts(plan, savepoint.dropped, find_early_spouts(plan, savepoint.parts))
    if EVERYTHING in savepoint.dropped:
        return bolts
    removed = set(savepoint.dropped) - new.components.keys()
    orphans = {name for name in bolts if any(one.component in removed for one in plan.components[name].inputs)}
    return orphans | bolts.intersection(savepoint.dropped)


def count_saved_drops(savepoint: Checkpoint, new: Plan) -> int:
    """Count those rows in the savepoint of a topology that no longer runs."""
    bolts = find_emptied_bolts(savepoint, new)
    return sum([part.unfinished_rows.get(name, 0) for part in savepoint.parts for name in bolts])


def count_running_drops(
    savepoint: Checkpoint,
    new: Plan,
    get_statistics: Callable[[], Statistics],
    pause: Callable[[float], None],
    wait_s: float | None,
) -> int:
    """Count those rows in a topology that is paused at this savepoint.

    Its sinks still write what the savepoint has. They get up to `wait_s` for that, as they would from Nimbus.
    """
    bolts = find_emptied_bolts(savepoint, new)
    if not bolts:
        return 0
    plan = Plan.decode(savepoint.plan)
    statistics = get_statistics()
    if savepoint.is_still:
        left_s = float(Config(plan.config)["topology.message.timeout.secs"]) if wait_s is None else wait_s
        while left_s > 0 and _find_writing(statistics, bolts):
            pause(LOOK_S)
            left_s -= LOOK_S
            statistics = get_statistics()
        # Any other rows in the heartbeats are older than the savepoint, or come from ticks.
        failing = {name for name in bolts if statistics.components[name].retrying}
        holding = {name for name in bolts if statistics.components[name].held}
        bolts = failing | holding | _find_writing(statistics, bolts)
    rows = count_unfinished(plan, statistics.workers)
    return sum([rows[name] for name in bolts])


def _find_writing(statistics: Statistics, bolts: set[str]) -> set[str]:
    tasks = [task for worker in statistics.workers for task in worker.tasks if task.component in bolts]
    return {task.component for task in tasks if task.call_s and not task.retrying}
