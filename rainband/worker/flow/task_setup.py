"""What the worker gives to each of its tasks."""

from __future__ import annotations

from collections.abc import Callable

from rainband.worker.flow.outputs import OutputStream
from rainband.worker.flow.run_queue import RunQueue
from rainband.worker.flow.targets import BackPressureGate
from rainband.worker.letters.store import LetterStore


class TaskSetup:
    """What the emitter and the runner of a task need from the worker.

    `level` is the distance to the farthest sink, because those nearest the sinks run first. `credit_limit` is how many
    tuples another worker may send to the task before the task takes some from its inbox.
    """

    def __init__(
        self,
        component: str,
        task: int,
        outputs: dict[str, OutputStream],
        gate: BackPressureGate,
        run_queue: RunQueue,
        clock: Callable[[], float],
        pickle_types: frozenset[str] = frozenset(),
        level: int = 0,
        credit_limit: int = 1,
    ) -> None:
        self.component = component
        self.task = task
        self.outputs = outputs
        self.gate = gate
        self.run_queue = run_queue
        self.clock = clock
        self.pickle_types = pickle_types
        self.level = level
        self.credit_limit = credit_limit
        self.letters = LetterStore()
