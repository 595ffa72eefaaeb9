"""What a bolt task says about its unfinished work. Probes, traces and diagnostics read this, whatever its class is."""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from rainband.topology.tuples import Tuple

if TYPE_CHECKING:
    from rainband.worker.bolts.stateful.retrying import RetryInPlace


class OpenCall(NamedTuple):
    """A call outside the worker's loop. It has not `began` while it waits for its thread."""

    tups: list[Tuple]
    began: float | None


class TaskStatus(NamedTuple):
    """`waiting` tuples have not been given to a call yet. The last of the earlier `calls` returned at `returned_at`.

    `failure` is the error that keeps all tuples in the task, or ''. A sink has been writing a batch since
    `writing_since`. A ManualBolt has neither acked nor failed `held` tuples.
    """

    waiting: int
    held: int = 0
    calls: Sequence[OpenCall] = ()
    returned_at: float = 0.0
    retries: RetryInPlace | None = None
    failure: str = ""
    writing_since: float = inf

    @property
    def unfinished(self) -> int:
        """How many tuples are in its queue or in a call."""
        return self.waiting + sum([len(call.tups) for call in self.calls])

    def longest_call_s(self, now: float) -> float | None:
        """How long the oldest running call has taken so far, or None if none runs."""
        return max([now - call.began for call in self.calls if call.began is not None], default=None)
