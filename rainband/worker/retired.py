"""Lets the garbage collector free the tasks of a generation that has ended.

A spout that cannot seek continues in the next generation. Its routes still lead into the old worker,
so they would keep every old bolt alive, with its model and its state.
"""

from __future__ import annotations

from rainband.worker.worker import Worker


def release_tasks(worker: Worker) -> None:
    """Cut the references from the shared parts of a retired worker to its tasks. It cannot be used afterwards."""
    wiring, run_queue, offloop = worker.wiring, worker.run_queue, worker.offloop
    for target in wiring.targets.values():
        target.runner = None
    for gate in wiring.gates.values():
        gate.runners.clear()
        gate.parked.clear()
    for ready in run_queue.ready:
        ready.clear()
    run_queue.resumed_bolts.clear()
    run_queue.grants.clear()
    offloop.tasks.clear()
    offloop.stateful.clear()
    for tasks in (wiring.tasks, wiring.local_spouts, wiring.local_bolts, wiring.stateful, wiring.runners):
        tasks.clear()
    wiring.siblings.clear()
    vars(worker).clear()
