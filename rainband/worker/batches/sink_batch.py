"""A batch that waits for its write, and the rule by which waiting batches are merged. Pure.

    write(5) is slow     | checkpoint 6: [5] [6] | checkpoint 7: [5] [6+7, named 7] | write(7), once 7 is complete

Only a snapshot merges, and only its own new rows with the batch before them. So a name never stands for two sets of
rows, and a restart finds either the older batch, which nobody has attempted, or the merged one.

The merged batch waits for its checkpoint even at least once. Otherwise a crash could restore batch 6 after a sink has
stored a part of batch 7 with its number, and the sink would skip the rest of 6.

A sink that writes row by row repeats a whole batch after each failure, so a large one might never succeed. It merges
nothing while its write fails, and a batch grows only until two writes have returned, however long the queue before it.
The queue still shrinks, because two batches leave it for each one that joins.

A slow first retry counts as a slow write, with a new batch behind it. Otherwise each isolated failure would leave one
batch per checkpoint, and a slow sink that fails now and then would fall ever further behind.

A sink with a limit of rows per commit merges up to that limit. Beyond it, a batch grows like that of a row-by-row sink,
and only until its commits are nearly full. Half-empty commits would halve the throughput of a slow sink.
"""

from __future__ import annotations

from collections import deque
from typing import Any, Final, NamedTuple

from rainband.checkpoints.files import SINK, encode_record
from rainband.topology.tuples import Tuple
from rainband.worker.batches.gathering import Gathering, weight_of

GROWTH_WRITES: Final = 2
UNUSED_SHARE_MAX: Final = 0.1  # room left in the last commit, per row of the batch. So it grows to about ten commits


class MergePolicy(NamedTuple):
    """What a sink has declared about its commits."""

    is_atomic: bool
    rows_max: int | None

    def allows(self, last: SinkBatch, new_rows: int, is_failing: bool) -> bool:
        may_grow = not is_failing and last.writes_waited < GROWTH_WRITES
        if self.rows_max is None or last.count + new_rows <= self.rows_max:
            return self.is_atomic or may_grow
        unused_rows = -last.count % self.rows_max
        return may_grow and unused_rows > UNUSED_SHARE_MAX * last.count


class SinkBatch:
    """Tuples that may be written once checkpoint `number` is complete."""

    def __init__(self, number: int, name: str, tups: list[Tuple], made_at: float, weight: int | None = None) -> None:
        self.number = number
        self.name = name
        self.tups = tups
        self.made_at = made_at
        self.weight = weight_of(tups) if weight is None else weight
        self.record = b""  # in a checkpoint. Encoded once, because a slow sink has the same batch in many checkpoints
        self.whole: Gathering | None = None  # if `tups` lacks the rows that newer ones have replaced
        self.is_saved = True  # False while no snapshot has it, which is usual for an at-least-once sink
        self.read_times: dict[float, int] = {}  # see Gathering. Empty after a restore
        self.extensible: Gathering | None = None  # never after a restore, because it may have been written before
        self.writes_waited = 0  # how many writes have returned while it was the last batch

    @property
    def count(self) -> int:
        return len(self.tups) if self.whole is None else self.whole.count

    def all_tuples(self) -> list[Tuple]:
        return self.tups if self.whole is None else self.whole.all_tuples()

    def encode(self, task: int, inputs: list[Any]) -> None:
        self.record = encode_record((task, SINK, [(self.number, self.name, inputs)]))


def merge_into_last(batches: deque[SinkBatch], gathered: Gathering, weight_max: int) -> Gathering | None:
    """The rows of the last batch followed by the `gathered` ones, or None if that batch must stay as it is.

    The first batch never grows: it may have been attempted, and it must not wait for one checkpoint after another.
    """
    older = batches[-1].extensible if len(batches) > 1 else None
    if older is None or older.weight + gathered.weight > weight_max:
        return None
    older.extend(gathered)
    return older
