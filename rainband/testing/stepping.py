"""Tells `drive_topology` when a step is over, and how far its clock may jump."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from math import inf

from rainband.local.engine import Engine
from rainband.testing.rows import stop_waiting_for_batches
from rainband.topology.traits.stateful import is_schedule
from rainband.worker.worker import Worker


def wake_spouts(engine: Engine, topology_id: str) -> None:
    """Let the spouts read now, so that a row takes almost no virtual time."""
    stop_waiting_for_batches(engine, topology_id)
    for _, worker in engine.workers(topology_id):
        worker.loop.wake_at = 0.0
        for spout in worker.wiring.local_spouts.values():
            spout.runner.poll_at(0.0)
            spout.runner.pause_until(0.0)


def list_all_work(workers: list[Worker], now: float) -> list[str]:
    """Describe what a step has to wait for. Trees that a ManualBolt holds stay pending until a later step."""
    bolts = [bolt for worker in workers for bolt in worker.wiring.holding.values()]
    are_trees_held = any(bolt.call.keeps_trees and not bolt.is_complete for bolt in bolts)
    return [reason for worker in workers for reason in list_work(worker, now, are_trees_held)]


def list_work(worker: Worker, now: float, are_trees_held: bool) -> list[str]:
    """The same for one worker. Without state, a tree may wait for a tick, which only `advance` brings."""
    work = [f"'{bolt.emitter.component}' has unprocessed rows" for bolt in worker.wiring.bolts() if not bolt.idle]
    for spout in worker.wiring.local_spouts.values():
        runner = spout.runner
        may_read = runner.active and not (spout.exhausted or runner.emitter.pending) and runner.next_turn_at() != inf
        if may_read and not runner.is_idle(now, 0.0):
            work.append(f"'{spout.component}' keeps emitting")
    if worker.offloop.in_flight:
        work.append("a call has not returned")
    if worker.plan.has_state and worker.tracker.pending_count and not are_trees_held:
        work.append("rows are in flight")
    return work


def save_progress(engine: Engine, topology_id: str) -> bool:
    """Checkpoint, or store the positions of a stateless topology. Returns whether everything is saved and written."""
    is_saved = engine.is_saved()
    for _, worker in engine.workers(topology_id):
        checkpoints = worker.keeper.checkpoints
        if checkpoints is None:
            is_saved = engine.idle(topology_id)
            worker.lifecycle.saver.save(worker.wiring.local_spouts.values())
        elif checkpoints.has_unsaved_work:
            checkpoints.hurry()
    return is_saved


def find_due_times(worker: Worker, stand_ins: Collection[str], now: float) -> Iterator[float]:
    """Yield the times at which the clock alone gives a worker something to do. Some may have passed."""
    yield worker.offloop.deadline()
    for ticked in worker.ticks:
        if not ticked.has_early_results or worker.wiring.stateful[ticked.task].state.scope.changed:
            yield ticked.tick_due
    yield from (bolt.tuples.due_at for bolt in worker.wiring.holding.values())
    yield from (bolt.state.waits.real.next_at() for bolt in worker.wiring.stateful.values())
    for spout in worker.wiring.local_spouts.values():
        yield spout.watch.idle_at
        if is_schedule(spout.instance):
            yield spout.instance.make_source().timetable.find_next(spout.runner.empty_at)
        elif spout.component not in stand_ins and not spout.exhausted:
            yield now
    if (watermarks := worker.keeper.watermarks) is not None:
        for name, awaited in watermarks.awaited_watermarks():
            if name in watermarks.wall_clock.trails_s:
                yield awaited + watermarks.wall_clock.trails_s[name]
            elif (progress := watermarks.exchange.bolts[name]).moves_by_itself:
                yield now + awaited - progress.provisional
