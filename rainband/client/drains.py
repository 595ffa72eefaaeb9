"""Begins the drain of a supervisor, and waits until its topologies have completed a checkpoint elsewhere."""

from __future__ import annotations

from collections.abc import Callable

from rainband.client.blobs import Control, expect
from rainband.errors import ClusterUnavailable, NotReached
from rainband.records.drains import Drain, DrainProgress
from rainband.records.placement import TopologyStatus
from rainband.records.requests import ListTopologies
from rainband.records.statistics import Topologies, TopologySummary

TIMEOUT_S = 600.0
POLL_S = 0.25
NIMBUS_S = 60.0
"""How long Nimbus may be away. An upgrade restarts it together with a supervisor, but an uninstall removes it."""


def drain(
    control: Control, request: Drain, timeout_s: float, now: Callable[[], float], pause: Callable[[float], object]
) -> tuple[TopologySummary, ...]:
    """Returns the topologies that have moved. Raises Refused, NotReached or ClusterUnavailable."""
    until, patient_until = now() + timeout_s, now() + (NIMBUS_S if request.stopping else 0.0)
    names: set[str] = set()
    while True:
        try:
            progress = expect(control.call(request), DrainProgress)
            topologies = expect(control.call(ListTopologies()), Topologies).topologies
        except ClusterUnavailable:
            if now() >= min(until, patient_until):
                raise
            pause(POLL_S)
            continue
        patient_until = now() + NIMBUS_S
        names.update(set(progress.left).difference(progress.copying, progress.overflowed))
        if not progress.is_early:
            request = Drain(progress.supervisor, "look")
            # A stopping supervisor ends with this command, so the other topologies must leave first.
            leaving = set(progress.left).difference(progress.hung, progress.stuck)
            if not leaving and (hung := sorted(names & progress.hung.keys())):
                raise _cannot_start(progress, hung[0])
            moved = tuple([one for one in topologies if one.name in names])
            starting = any(one.status is TopologyStatus.REBALANCING for one in moved)
            if not progress.left and (not starting or now() >= until):
                return moved
            if progress.left and (progress.stuck.keys() >= set(progress.left) or now() >= until):
                raise _not_empty(progress)
        elif now() >= until:
            raise ClusterUnavailable("Nimbus has only just started, and has changed nothing", "Try again")
        pause(POLL_S)


def _cannot_start(progress: DrainProgress, name: str) -> NotReached:
    what = f"{name} has left {progress.supervisor}, but a worker cannot start: {progress.hung[name]}"
    go_back = f"rainband drain {progress.supervisor} --undo, then rainband rebalance {name}"
    return NotReached(what, f"Keep the disk of {progress.supervisor}. To go back: {go_back}")


def _not_empty(progress: DrainProgress) -> NotReached:
    why = {name: f"has no new copy of its state yet (`rainband health {name}` says why)" for name in progress.copying}
    for name in progress.overflowed:
        why[name] = "still has dead letters in overflow files there (the supervisor's log says why)"
    why |= progress.stuck
    for name in progress.restoring:
        why[name] = f"has moved, but has not checkpointed since (`rainband errors {name}` says why)"
    left = "; ".join(f"{name} {why.get(name, 'is still moving')}" for name in progress.left)
    fix = f"Keep its disk. The drain continues; to stop it: rainband drain {progress.supervisor} --undo"
    return NotReached(f"{progress.supervisor} is not empty: {left}", fix)
