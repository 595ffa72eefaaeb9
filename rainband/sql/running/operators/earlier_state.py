"""Converts the state that earlier releases have kept for RANGE frames and for running totals.

State changes only in a call, which has the keys of some buckets. So each bucket is converted by its first batches after
the restore. A task that has nothing left to convert does not look for such state.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Protocol

import numpy as np
import pyarrow.compute as pc

from rainband import Scope
from rainband.sql.plan import HASH, IS_TOTAL, WEIGHT, Frames
from rainband.sql.running.keep import KeepOperator
from rainband.sql.running.tables import Arrow, combined
from rainband.windows.rolling import Rolling, Row

CONVERTED_ROWS = 10_000  # of a bucket in one batch, because all of them may not fit in the memory budget
PROGRESS = "frames converted"  # a bucket's record with the first hash that is not converted yet, or FINISHED
FINISHED = b"all"


class RollingStep(Protocol):
    """The step whose frames are converted."""

    frames: Frames
    rolling: Rolling

    def prepare_rows(self, rows: Arrow) -> Arrow: ...

    def group_by_key(self, rows: Arrow) -> Iterator[tuple[tuple[Any, ...], list[Row]]]: ...

    def note_times(self, rows: Arrow) -> None: ...


class FrameConversion:
    """Moves the rows of RANGE frames out of the store "summary", where releases up to 0.18.0 have kept them.

    Each batch converts some more rows of its buckets, and those of its own keys. A key with a head is converted.
    """

    def __init__(self, keeper: KeepOperator, step: RollingStep) -> None:
        self.keeper = keeper
        self.step = step
        self.finished: set[int] = set()  # only buckets whose conversion is committed, since a call may be rolled back

    def convert(self, batch: Arrow) -> None:
        """Give each key of the batch its earlier rows. Nothing in the call may have changed the store before."""
        keeper = self.keeper
        if keeper.pieces.keys() <= self.finished:
            return
        taken = []
        for bucket, piece in keeper.pieces.items():
            keeper.scope.select(piece)
            if self.is_finished():
                self.finished.add(bucket)
            elif (rows := self.take_next()) is not None:
                taken.append(rows)
        if taken:
            prepared = self.step.prepare_rows(batch)
            self.step.note_times(prepared)
            self._add_rows(combined(taken))
            self._add_rows(self._read_unconverted(prepared))

    def is_finished(self) -> bool:
        """Whether the current bucket needs no conversion."""
        return self.keeper.summaries.is_empty()

    def take_next(self) -> Arrow | None:
        """Return the next rows of the current bucket, or None if it has never had any."""
        return self.keeper.summaries.take_next(CONVERTED_ROWS)

    def _read_unconverted(self, batch: Arrow) -> Arrow:
        """Return what the store has for those keys of a prepared batch that have no head."""
        hashes, start, found = batch[HASH].to_numpy(), 0, []
        for key, own in self.step.group_by_key(batch):
            if not self.step.rolling.has_key(key):
                found.append(int(hashes[start]))
            start += len(own)
        return self.keeper.summaries.get(np.unique(np.array(found, np.uint64)))

    def _add_rows(self, kept: Arrow) -> None:
        """Give these rows of the store to the keys that have no head."""
        rows = self.keeper.summaries.net(kept)
        rows = rows.filter(pc.invert(rows[IS_TOTAL]))
        if not len(rows):
            return
        rows = self.step.prepare_rows(rows.take(np.repeat(np.arange(len(rows)), rows[WEIGHT].to_numpy())))
        for key, own in self.step.group_by_key(rows):
            if not self.step.rolling.has_key(key):
                self.step.rolling.add_batch(key, own, [[] for _ in self.step.frames.features])
        self.step.note_times(rows)


class SharedFrameConversion(FrameConversion):
    """For a step whose other calls, such as `lag`, go on using that store. So each bucket records its progress."""

    def is_finished(self) -> bool:
        return self.keeper.read(PROGRESS) == FINISHED

    def take_next(self) -> Arrow | None:
        store = self.keeper.summaries
        if store.is_empty():
            self.keeper.write(PROGRESS, FINISHED)
            return None
        rows, rest = store.read_from(int.from_bytes(self.keeper.read(PROGRESS)), CONVERTED_ROWS)
        self.keeper.write(PROGRESS, FINISHED if rest is None else rest.to_bytes(8))
        return rows


def move_totals_to_records(bolt: Any, scope: Scope) -> None:
    """Give each group of the current bucket its own record. The first releases have kept them in the map `totals`."""
    if not bolt.totals:
        return
    for group, total in list(bolt.totals.items()):
        scope.enter(group)
        if bolt.total is None:
            bolt.total = total
    scope.enter(None)
    del bolt.totals
