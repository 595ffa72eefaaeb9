"""Gives keyed elements straight to the operator of their task in this worker, so that they need neither tuple nor call.

The operator does the same work in the same order: see `Operator._absorb`. Its task counts them as executed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from mypy_extensions import i64

from rainband.core.metrics.hot_keys import SAMPLE_S
from rainband.groupings.choosers import Fields
from rainband.groupings.hashing import plain_key
from rainband.worker.bolts.stateful.processor import TransactionProcessor
from rainband.worker.bolts.stats import KEY_EVERY, KEYS_MAX
from rainband.worker.bolts.task import BoltTask
from rainband.worker.flow.outputs import OutputStream
from rainband.worker.flow.targets import Target

SAMPLED_ROWS: Final = KEY_EVERY * KEYS_MAX  # of a run, so that it gives as many samples as a batch of tuples
TIMED_EVERY: Final = 128  # reading the clock costs nearly as much as absorbing an element


def find_absorbing(target: Target) -> TransactionProcessor | None:
    """Return the processor of the target's task, if that is in this worker, and its operator can absorb elements."""
    runner = target.runner
    if not isinstance(runner, BoltTask) or runner.tap is not None:
        return None
    processor = runner.processor
    if not isinstance(processor, TransactionProcessor) or processor.time.delays_tuples:
        return None
    operator = processor.state.operator
    return processor if operator is not None and operator._can_absorb() else None


def is_calm(processor: TransactionProcessor) -> bool:
    """Whether no row would overtake older work. After a failure, it must also see the good rows, to tell an outage."""
    return processor.idle and processor.task.gate.blocked == 0 and not processor.retry_queue.is_watching


class Receiver:
    """One task that absorbs elements during a run, and the statistics that its calls would have given."""

    def __init__(self, processor: TransactionProcessor, stream: int) -> None:
        operator = processor.state.operator
        assert operator is not None
        self.operator: Final = operator
        self.stats: Final = processor.stats
        self.clock: Callable[[], float] = processor.emitter.setup.clock
        self.stream = stream
        self.samples_until: i64 = 0
        self.offered: i64 = 0
        keys, now = self.stats.keys, processor.task.run_queue.now
        if keys is not None and now >= keys.due:
            keys.due = now + SAMPLE_S
            # Start at another position each time, because the first element of a run is not a random one.
            self.offered = self.stats.executed % KEY_EVERY
            self.samples_until = SAMPLED_ROWS

    def sample(self, key: object) -> None:
        """Count an element's key for the task's hot keys, whether or not the element will be absorbed."""
        if self.offered < self.samples_until:
            self.offered += 1
            keys = self.stats.keys
            if keys is not None and self.offered % KEY_EVERY == 0:
                keys.sample(self.stream, (key,))

    def absorb(self, key: object, time: object, element: object) -> bool:
        stats = self.stats
        is_timed = stats.absorbed % TIMED_EVERY == 0
        began = self.clock() if is_timed else 0.0
        if not self.operator._absorb(plain_key(key), time, element):
            return False
        if is_timed:
            stats.count_absorbed(self.clock() - began, TIMED_EVERY)
        stats.absorbed += 1
        stats.executed += 1
        stats.acked += 1
        return True


class Absorption:
    """Offers the elements that one task would emit on the stream `out`, which has a single reader, to that reader.

    It works in runs, during which no other task runs. Once an element has been emitted instead, the later ones of its
    key in that run must follow it.
    """

    def __init__(self, out: OutputStream, targets: list[Target], chooser: Fields) -> None:
        self.out: Final = out
        self.targets: Final = targets
        self.chooser: Final = chooser
        self.receivers: list[Receiver | None] = []  # by target. Empty if none absorbs in this run
        self.emitted_keys: set[object] = set()

    def begin_run(self) -> None:
        readers = [find_absorbing(target) for target in self.targets]
        stream = self.out.source.number
        receivers = [Receiver(one, stream) if one is not None and is_calm(one) else None for one in readers]
        self.receivers = receivers if any(receivers) else []
        self.emitted_keys.clear()

    def end_run(self) -> None:
        self.receivers = []

    def has_backlog(self) -> bool:
        """Whether a task that could absorb elements has older work."""
        readers = [find_absorbing(target) for target in self.targets]
        return any(one is not None and (one.input.size() > 0 or one.has_due) for one in readers)

    def offer(self, index: i64, key: object, time: object, element: object) -> bool:
        """Return whether the target with this index has absorbed the element. Otherwise the caller must emit it."""
        receiver = self.receivers[index] if self.receivers else None
        if receiver is None:
            return False
        receiver.sample(key)
        if key in self.emitted_keys or not receiver.absorb(key, time, element):
            self.emitted_keys.add(key)
            return False
        return True


def make_absorption(out: OutputStream) -> Absorption | None:
    """Return None unless the stream has one reader, which groups it by fields."""
    route = out.single
    if route is None or not route.credited or not isinstance(route.chooser, Fields):
        return None
    return Absorption(out, route.targets, route.chooser)
