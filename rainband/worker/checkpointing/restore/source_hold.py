"""Keeps a source from reading while rows from before a rescaling wait in the steps that follow it.

With other tasks, the new rows of a partition may go to another task of such a step than its waiting ones, and would
overtake them. So the step's first task gets all its waiting rows (moved_inputs.py), and the source reads nothing until
that task's worker has told the others that they are done. A bolt that such a step follows is held in the same way.

That message travels with the barriers, and each part of a checkpoint names the steps that were still awaited. So a
checkpoint that has such rows has no newer ones, and a restart from it continues the hold.
"""

from __future__ import annotations

from typing import Final

from rainband.records.checkpoints import Checkpoint
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.topology.plan import Plan
from rainband.topology.rules.following import find_leaders
from rainband.worker.flow.flush import Flusher
from rainband.worker.flow.targets import BackPressureGate
from rainband.worker.wiring import Wiring

RELEASE: Final = b"\xc1" + b"\xfe" * 8  # a barrier with the number of no checkpoint. The step's name follows


class SourceHold:
    """Shuts the gates of the spouts and bolts that the `awaited_steps` follow."""

    def __init__(self, checkpoint: Checkpoint | None, wiring: Wiring, flusher: Flusher) -> None:
        self.wiring = wiring
        self.flusher = flusher
        self.awaited_steps = find_awaited_steps(checkpoint, wiring.plan)
        for name in self.awaited_steps:
            self._change_holds(name, 1)

    def release_finished(self) -> bool:
        """Release the steps of this worker whose restored rows are done. Returns whether there were any."""
        plan = self.wiring.plan
        has_released = False
        for name in sorted(self.awaited_steps, key=lambda name: -plan.components[name].level):
            task = plan.tasks[name][0]
            trees = self.wiring.tracker.timer_trees.get(task)
            # An ack may overtake a barrier, so a step cannot vouch for the rows that it has passed to the next one.
            is_fed = any(source.component in self.awaited_steps for source in plan.components[name].inputs)
            if task in self.wiring.tasks and not is_fed and not (trees is not None and trees.unfinished()):
                for address in self.flusher.outboxes:
                    self.flusher.send_behind_tuples(address, RELEASE + name.encode())
                self.release(name)
                has_released = True
        return has_released

    def release(self, name: str) -> None:
        if name in self.awaited_steps:
            self.awaited_steps.remove(name)
            self._change_holds(name, -1)

    def _change_holds(self, step: str, change: int) -> None:
        for leader in find_leaders(self.wiring.plan, step):
            gate = self.wiring.gates.setdefault(leader, BackPressureGate())
            gate.holds += change
            gate.blocked += change
            if gate.blocked == 0:
                self.wiring.run_queue.resume(gate)


def find_awaited_steps(checkpoint: Checkpoint | None, plan: Plan) -> set[str]:
    """Return the steps whose sources must wait when `plan` starts from `checkpoint`."""
    followers = {name for name, component in plan.components.items() if component.is_follower}
    if checkpoint is None or not followers or not any(part.under_way for part in checkpoint.parts):
        return set()
    awaited = {name for part in checkpoint.parts for name in part.awaited_steps}
    if checkpoint.plan:
        mapping = StateMapping(checkpoint, plan)
        awaited = {mapping.component(name) for name in awaited} | mapping.rerouted
    return awaited & followers
