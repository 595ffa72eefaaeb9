"""Keeps a restored copy away from its sinks until it is activated. See `nimbus/checkpointing/lineage.py`."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from rainband.topology.batches import Batch
from rainband.topology.components import Sink
from rainband.topology.tuples import Tuple


class HeldSink(Sink):
    """Takes the place of a sink, whose `prepare` alone may empty a table or fence off another cluster's writer.

    The rows that it discards are not lost: no checkpoint is taken on hold, and the activation restores them again.
    """

    def write(self, tups: Sequence[Tuple], batch: Batch) -> None:
        return None


def without_sinks(load: Callable[[str], object]) -> Callable[[str], object]:
    """The real sinks are still unpickled, so that a rehearsal shows whether their packages are installed."""

    def load_held(component: str) -> object:
        instance = load(component)
        return HeldSink() if isinstance(instance, Sink) else instance

    return load_held
