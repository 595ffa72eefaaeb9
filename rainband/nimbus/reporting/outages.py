"""Gives each outage a beginning and an end in the timeline. Pure.

Open outages are stored in the topology's row, so one outage stays one through deploys, crashes and restarts of Nimbus.
"""

from __future__ import annotations

from collections.abc import Iterable

from rainband.nimbus.entries import Outage
from rainband.nimbus.topologies import KnownTopologies, KnownTopology
from rainband.nimbus.workers.reports import NewestHeartbeat
from rainband.records.heartbeats import TaskCount, WorkerHeartbeat
from rainband.runtime.health.retry_advice import OUTAGE_ADVICE

RESTART_S = 10.0  # that a new worker gets to run into an outage again
RAISING = "next_tuple keeps raising exceptions"


def follow_outages(
    topologies: KnownTopologies, known: KnownTopology, beats: Iterable[WorkerHeartbeat], wall: float
) -> None:
    """Record the outages that have begun or ended with these heartbeats. If the write fails, the next call retries."""
    entry = known.entry
    notices = known.reports.error_log.outage_notices
    tasks = (task for beat in beats if beat.topology_id == entry.topology_id for task in beat.tasks)
    if not (entry.row.outages or notices or any(task.outage or task.raising for task in tasks)):
        return
    reported = find_reported(heard for heard in known.reports.newest.values() if heard.present)
    acked = known.statistics.rows_processed()
    outages = dict(entry.row.outages)
    ended = []
    if 0 < len(entry.slots) == known.reports.running(entry):
        unreported = outages.keys() - reported.keys()
        ended = [name for name in unreported if is_over(known, name, acked[name], wall)]
    begun = {name: reason for name, reason in (notices | reported).items() if name not in outages}
    for name in ended:
        del outages[name]
    for name in begun:
        outages[name] = Outage(wall, None if name in reported else acked[name])
    if (begun or ended) and not topologies.try_write(entry, entry.with_row(outages=outages)):
        return
    notices.clear()
    for name in sorted(ended):
        topologies.timeline.add_outage_end(entry, name, wall - entry.row.outages[name].at)
    for name, reason in sorted(begun.items()):
        topologies.timeline.add_outage(entry, name, reason.removesuffix(f". {OUTAGE_ADVICE}"))


def find_reported(workers: Iterable[NewestHeartbeat]) -> dict[str, str]:
    """Return the reason of each component whose tasks report an outage."""
    reasons = {}
    for heard in workers:
        for task in heard.recent.tasks():
            if task.outage or (task.raising and not task.emitted and not task.dead_letters):
                reasons[task.component] = task.outage or RAISING
    return reasons


def is_over(known: KnownTopology, component: str, acked: int, wall: float) -> bool:
    """Whether an outage that no task reports has ended. `acked` is the total of its component in this run."""
    outage = known.entry.row.outages[component]
    beats = [heard.beat for heard in known.reports.newest.values() if heard.present]
    for beat in beats:
        is_young = beat.uptime_s < min(RESTART_S, wall - outage.at)
        for task in beat.tasks:
            if task.component == component and (task.raising or (is_young and not has_worked(task, known))):
                return False
    if outage.acked is None:
        return True
    # Without state, the rows wait in their spouts, which only report the beginning.
    are_rows_waiting = any(task.pending or task.retrying for beat in beats for task in beat.tasks)
    return acked not in (0, outage.acked) or not are_rows_waiting


def has_worked(task: TaskCount, known: KnownTopology) -> bool:
    """Whether a task has shown that it works. A sink acks rows before it writes them, and a window before it closes."""
    if known.entry.plan.components[task.component].sink_key is not None:
        return bool(task.delay)
    return task.windows_succeeded > 0 if task.has_windows else task.acked > 0
