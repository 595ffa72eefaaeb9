"""`Reserves` has the rows that are next in line for the min, the max or the top of a large group.

When such a group loses its extreme, all its rows are read once. The next losses are made up from its reserve, until
that is used up. A reserve is only a cache: it is not saved, and may be dropped at any time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np
import pyarrow as pa

from rainband.sql.plan import HASH, IS_KNOWN, PART, RESERVE_SIZE
from rainband.sql.running.hashing import among, distinct_hashes
from rainband.sql.running.tables import Arrow, combined, with_column

GROUP_ROWS_MIN = 2000  # a smaller group is read about as fast as its reserve
BATCHES_MIN = 4  # that a reserve of one part must outlast to pay for itself
BYTES_MAX = 16 << 20  # of the reserves of a task


class Reserves:
    """Those of the groups with these `hashes`. `select` runs their step's `reserve`, which has so many `parts`.

    The changes to these groups wait in `pending` until a reserve is needed, so a batch that loses no extreme is cheap.
    """

    def __init__(self, select: Callable[[Arrow], Arrow], parts: int) -> None:
        self.select = select
        self.parts = parts
        self.batches: dict[object, int] = {}  # how many each bucket has had
        self.clear()

    def clear(self) -> None:
        self.hashes = np.zeros(0, np.uint64)
        self.rows: Arrow = None
        self.pending: Arrow = None
        self.sizes: dict[int, int] = {}  # how many rows each part of a group's reserve may have, by its hash

    def note_batch(self, bucket: object, batches_before: int) -> None:
        """Drop the reserves if they have seen a batch that the state of this bucket has not."""
        if self.batches.get(bucket, batches_before) != batches_before:
            self.clear()
        self.batches[bucket] = batches_before + 1

    def add(self, changes: Arrow) -> None:
        if not len(self.hashes):
            return
        self.pending = combined([self.pending, among(changes, self.hashes)])
        if len(self.pending) > len(self.rows):
            self.get(self.hashes)

    def get(self, hashes: Any) -> Arrow:
        """Return the reserves of these groups, with all changes so far."""
        parts = [_marked(among(self.rows, hashes), is_known=True), _marked(among(self.pending, hashes), is_known=False)]
        return self._replace(hashes, combined(parts))

    def fill(self, everything: Arrow, batch: Arrow) -> None:
        """Make new reserves for the large ones among the groups whose rows are `everything`, including the `batch`."""
        if len(everything) < GROUP_ROWS_MIN:
            return
        hashes, counts = np.unique(everything[HASH].to_numpy(), return_counts=True)
        changed = np.sort(batch[HASH].to_numpy())
        changes = np.maximum(changed.searchsorted(hashes, "right") - changed.searchsorted(hashes), 1)
        # Each part is grouped and sorted by itself, whereas one reading of all rows serves all extremes.
        is_large = (counts >= GROUP_ROWS_MIN) & (counts >= BATCHES_MIN**2 * self.parts * changes)
        if not is_large.any():
            return
        # At this size, a batch spends as much on its reserve as on its share of the next reading of all rows.
        sizes = np.sqrt(counts * changes)[is_large].astype(np.int64)
        if self.rows is None or self.rows.nbytes > BYTES_MAX:
            self.clear()
            self.pending = batch.take(np.zeros(0, int))
        self.sizes.update(zip(hashes[is_large].tolist(), sizes.tolist(), strict=True))
        self._replace(hashes[is_large], _marked(among(everything, hashes[is_large]), is_known=True))

    def _replace(self, hashes: Any, candidates: Arrow) -> Arrow:
        """Select the reserves of these groups from the `candidates`, and return them. The `hashes` are sorted."""
        sizes = np.array([self.sizes[group] for group in hashes.tolist()], np.int64)
        places = hashes.searchsorted(candidates[HASH].to_numpy())
        selected = self.select(with_column(candidates, RESERVE_SIZE, sizes[places]))
        self.rows = selected if self.rows is None else combined([among(self.rows, hashes, invert=True), selected])
        self.pending = among(self.pending, hashes, invert=True)
        self.hashes = distinct_hashes(self.rows)
        return selected


def _marked(rows: Arrow, *, is_known: bool) -> Arrow:
    if PART not in rows.column_names:
        rows = with_column(rows, PART, pa.nulls(len(rows), pa.int32()))
    return with_column(rows, IS_KNOWN, np.full(len(rows), is_known))
