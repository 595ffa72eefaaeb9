"""A batch that waits for its write, and the rule by which waiting batches are merged. Pure.

    write(5) is slow     | checkpoint 6: [5] [6] | checkpoint 7: [5] [6+7, named 7] | write(7), once 7 is complete

Only a snapshot merges, and only batches that nobody has attempted. So a name never stands for two sets of written
rows, and a restart finds either the older batches or the merged one.

The merged batch waits for its checkpoint even at least once. Otherwise a crash could restore batch 6 after a sink has
stored a part of batch 7 with its number, and the sink would skip the rest of 6.

A sink that writes row by row repeats a whole batch after each failure, so a large one might never succeed. Unless a
sink's commits are atomic, a batch therefore spans at most twice the duration of the last successful write. A slow sink
then catches up at twice the speed of its input. If no write had succeeded before an outage, its batches are merged
after the first one.

A sink with a limit of rows per request only fills the last request of a batch, and the other new rows begin the next
batch. The filled batch keeps its name, which is safe because it was not attempted, and waits for the new checkpoint.
"""

from __future__ import annotations

import sys
from collections import deque
from typing import Any, Final, NamedTuple

from rainband.checkpoints.files import SINK, encode_record
from rainband.topology.tuples import Tuple
from rainband.worker.batches.gathering import Gathering, weight_of

SPAN_WRITES: Final = 2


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
        self.may_be_written = False  # after a restore, or a write with an unknown outcome
        self.read_times: dict[float, int] = {}  # see Gathering. Empty after a restore
        self.extensible: Gathering | None = None  # never after a restore, because it may have been written before

    @property
    def count(self) -> int:
        return len(self.tups) if self.whole is None else self.whole.count

    def all_tuples(self) -> list[Tuple]:
        return self.tups if self.whole is None else self.whole.all_tuples()

    def encode(self, task: int, inputs: list[Any]) -> None:
        self.record = encode_record((task, SINK, [(self.number, self.name, inputs)]))


def batch_of(rows: Gathering, number: int, name: str, made_at: float) -> SinkBatch:
    """A batch that no snapshot has yet."""
    batch = SinkBatch(number, name, rows.to_write(), made_at, rows.weight)
    batch.is_saved, batch.read_times = False, rows.read_times
    if len(batch.tups) < rows.count:
        batch.whole = rows
    return batch


class MergePolicy(NamedTuple):
    """What a sink has declared about its commits."""

    is_atomic: bool
    rows_max: int | None  # in one request

    def room_in_last(self, batches: deque[SinkBatch], write_s: float, now: float) -> int:
        """How many more rows the last batch may take at the time `now`, if a write takes `write_s`."""
        if len(batches) < 2 or (not self.is_atomic and now - batches[-1].made_at >= SPAN_WRITES * write_s):
            return 0
        return sys.maxsize if self.rows_max is None else -batches[-1].count % self.rows_max

    def regroup(self, batches: deque[SinkBatch], write_s: float, checkpoint: int, weight_max: int) -> deque[SinkBatch]:
        """Merge the waiting batches as if `write_s` had been known when they were made."""
        regrouped: deque[SinkBatch] = deque()
        for batch in batches:
            rows = batch.extensible
            if rows is not None and rows.count <= self.room_in_last(regrouped, write_s, batch.made_at):
                if (merged := merge_into_last(regrouped, rows, weight_max)) is not None:
                    batch = batch_of(merged, checkpoint, batch.name, regrouped.pop().made_at)
                    batch.extensible = merged
            if regrouped:
                regrouped[-1].extensible = None
            regrouped.append(batch)
        return regrouped


def merge_into_last(batches: deque[SinkBatch], gathered: Gathering, weight_max: int) -> Gathering | None:
    """The rows of the last batch followed by the `gathered` ones, or None if that batch must stay as it is.

    The first batch never grows: it may have been attempted, and it must not wait for one checkpoint after another.
    """
    older = batches[-1].extensible if len(batches) > 1 else None
    if older is None or older.weight + gathered.weight > weight_max:
        return None
    older.extend(gathered)
    return older
