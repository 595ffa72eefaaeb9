"""Runs an `Ending` on a LocalCluster, for the rows of a `PushSource` or for those that a source has confirmed."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from rainband.client.running import Running
from rainband.errors import Refused
from rainband.local.ending.last_checkpoint import hurry_checkpoints
from rainband.local.ending.machine import LOOK_MIN_S, Ending, EndingAction, EndingPhase, Observation
from rainband.local.engine import Engine
from rainband.records.requests import Request, Response
from rainband.worker.bolts.sinks.staging import StagingSinkProcessor

if TYPE_CHECKING:
    from rainband.local.cluster import LocalCluster


@dataclass(frozen=True)
class Closing:
    """Sends the requests of a cluster that is about to end, and raises no errors of user code."""

    cluster: LocalCluster

    def call(self, request: Request) -> Response:
        if self.cluster._processes is not None:
            return self.cluster._processes.call(request)
        return self.cluster.do(lambda engine: engine.call(request))


def run_ending(
    cluster: LocalCluster, name: str, topology_id: str, ending: Ending, observe: Callable[[], Observation]
) -> None:
    """Look at a topology and act, until its ending is over. Real workers cannot be hurried."""
    while True:
        actions = ending.step(observe(), cluster.now)
        if ending.phase is EndingPhase.OVER:
            return
        if EndingAction.PAUSE_SPOUTS in actions:
            with suppress(Refused):  # it is already paused, or being killed
                Running(name, Closing(cluster)).deactivate()
        if EndingAction.HURRY_CHECKPOINTS in actions and not cluster.has_processes:
            cluster.do(partial(_hurry_checkpoints, topology_id=topology_id))
        if EndingAction.COMMIT_STAGED in actions and not cluster.has_processes:
            cluster.do(partial(_commit_staged, topology_id=topology_id))
        cluster.pause(ending.choose_pause_s(cluster.now))


def save_drained_topologies(cluster: LocalCluster, limit_s: float) -> None:
    """Wait until all drained topologies are in a checkpoint. Draining awaits only the positions that came with rows."""
    until = cluster.now + limit_s
    while (unsaved := cluster.do(_list_unsaved_drained)) and cluster.now < until:
        for topology_id in unsaved:
            cluster.do(partial(_hurry_checkpoints, topology_id=topology_id))
        cluster.pause(LOOK_MIN_S)


def _list_unsaved_drained(engine: Engine) -> list[str]:
    return [
        topology_id
        for topology_id in engine.submitted_topologies
        if _has_unsaved_work(engine, topology_id) and _are_tasks_drained(engine, topology_id)
    ]


def _are_tasks_drained(engine: Engine, topology_id: str) -> bool:
    """Like `Engine.drained`, but ignores the links, which the messages of the awaited checkpoint keep busy."""
    return engine.running(topology_id) and all(
        task.drained and not worker.user_errors.failure
        for _, worker in engine.workers(topology_id)
        for task in worker.wiring.tasks.values()
    )


def _has_unsaved_work(engine: Engine, topology_id: str) -> bool:
    checkpoints = [worker.keeper.checkpoints for _, worker in engine.workers(topology_id)]
    return any(each is not None and each.has_unsaved_work for each in checkpoints)


def find_staging_sinks(engine: Engine, topology_id: str) -> list[StagingSinkProcessor]:
    bolts = [bolt for _, worker in engine.workers(topology_id) for bolt in worker.wiring.local_bolts.values()]
    processors = [bolt.runner.processor for bolt in bolts if bolt.opened]
    return [processor for processor in processors if isinstance(processor, StagingSinkProcessor)]


def _hurry_checkpoints(engine: Engine, topology_id: str) -> None:
    hurry_checkpoints(worker for _, worker in engine.workers(topology_id))


def _commit_staged(engine: Engine, topology_id: str) -> None:
    for sink in find_staging_sinks(engine, topology_id):
        if not sink.is_ending:
            sink.stop_staging()
