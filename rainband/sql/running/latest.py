"""`KeepLatest` has the current rows of a table: the newest one of each key, until it is deleted or expires."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from itertools import groupby
from math import inf
from typing import Any

import numpy as np
import pyarrow as pa

from rainband import State, Tuple
from rainband.groupings.bucket_keys import bucket_key
from rainband.sql.plan import EXPIRES, HASH, PASSING, TIME, WATERMARK, WEIGHT
from rainband.sql.running.hashing import BUCKET_SHIFT, buckets_of, hashes_of, lowest_hash
from rainband.sql.running.hold import FOREVER, closed_at, moment
from rainband.sql.running.keep import ALL_ROWS, Keep, SummaryOperator
from rainband.sql.running.store import Store
from rainband.sql.running.tables import Arrow, with_column

EARLIEST = -(1 << 56)  # more than 2,000 years before 1970
PLACES = 1 << int(BUCKET_SHIFT)
EMITTED_ROWS = 200_000


class LatestOperator(SummaryOperator):
    """Rows that can expire are also in the store `expiring`, with their bucket and that time in place of a hash."""

    def __init__(self, bolt: KeepLatest) -> None:
        super().__init__(bolt)
        self.waits = EXPIRES in self.revision.summary
        self.keys = self.revision.sides[0].keys if self.revision.fold else ()

    @cached_property
    def expiring(self) -> Store:
        return self.store("expiring", self.revision.summary)

    def take_pieces(self, tups: Sequence[Tuple]) -> None:
        for truncates, some in groupby(tups, lambda tup: tup["side"] == ALL_ROWS):
            if not truncates:
                super().take_pieces(list(some))
                continue
            for tup in some:
                self.scope.select(tup)
                self.truncate(self.summaries.net(self.summaries.clear()), tup)

    def truncate(self, rows: Arrow, tup: Tuple) -> None:
        """These were the rows of the bucket."""
        self.expiring.clear()
        self._take_back(rows, tup.time)

    def revise(self, *sides: Arrow) -> Arrow:
        (rows,) = sides
        if not self.waits:
            return super().revise(rows)
        is_expired = self._are_expired(rows)
        if self.keys:  # such a row still replaces the earlier one
            changed = super().revise(with_column(rows, WEIGHT, np.where(is_expired, -1, rows[WEIGHT].to_numpy())))
        else:
            changed = rows.filter(~is_expired)
        dated = changed.filter(changed[EXPIRES].is_valid())
        places = self._places(buckets_of(dated[HASH].to_numpy(), self.bolt.buckets), dated[EXPIRES].to_numpy())
        self.expiring.add(with_column(dated, HASH, places))
        places.sort()
        for part in self.buckets_in(places):
            self._wake_at(int(places[part.start]))
        return changed

    def _are_expired(self, rows: Arrow) -> Any:
        hashes, closed = np.sort(rows[HASH].to_numpy()), np.zeros(self.bolt.buckets, np.int64)
        for part in self.buckets_in(hashes):
            closed[buckets_of(hashes[part][:1], self.bolt.buckets)] = self._closed
        return rows[EXPIRES].fill_null(FOREVER).to_numpy() <= closed[buckets_of(rows[HASH].to_numpy(), len(closed))]

    @property
    def _closed(self) -> int:
        """The end of the input is no watermark: it would delete all rows."""
        return int(self.bolt.done) if self.scope.clock == inf else closed_at(self.scope.clock, self.bolt.done)

    def on_timer(self, at: float, name: object) -> None:
        if self.scope.clock == inf:
            return
        bucket = next(number for number in range(self.bolt.buckets) if (bucket_key(number),) == self.bolt.key)
        times = np.array([self.bolt.done, self._closed])
        rows, coming = self.expiring.pass_through(*self._places(np.array([bucket]), times).tolist())
        self.bolt.done = int(times[1])
        if coming is not None:
            self._wake_at(coming)
        if self.keys:
            rows = self.expiring.net(rows)
            self.summaries.add(_negated(with_column(rows, HASH, hashes_of(rows, self.keys))))
        self._take_back(rows, at)

    def _places(self, buckets: Any, times: Any) -> Any:
        lowest = np.array([lowest_hash(bucket, self.bolt.buckets) for bucket in range(self.bolt.buckets)], np.uint64)
        return lowest[buckets] + np.clip(times - EARLIEST, 0, PLACES - 1).astype(np.uint64)

    def _wake_at(self, place: int) -> None:
        self.scope.set_timer_before(moment(place % PLACES + EARLIEST), "expires")

    def _take_back(self, rows: Arrow, time: float) -> None:
        for start in range(0, len(rows), EMITTED_ROWS):
            self.emit(_negated(rows.take(np.arange(start, min(len(rows), start + EMITTED_ROWS)))), time)


class VersionsOperator(LatestOperator):
    """Passes every change on, with its watermark. The current rows are only needed to delete each at a TRUNCATE."""

    def revise(self, *sides: Arrow) -> Arrow:
        super().revise(*sides)
        return sides[0].rename_columns({kept: name for name, kept in PASSING.items()})

    def truncate(self, rows: Arrow, tup: Tuple) -> None:
        watermarks = pa.repeat(tup["arrow_rows"][PASSING[WATERMARK]][0], len(rows))
        self._take_back(with_column(with_column(rows, WATERMARK, watermarks), TIME, watermarks), tup.time)


def _negated(rows: Arrow) -> Arrow:
    return with_column(rows, WEIGHT, -rows[WEIGHT].to_numpy())


class KeepLatest(Keep, operator=LatestOperator):
    """`done`: the rows that expire up to here have been taken back."""

    lateness_s = 0
    done = State(-FOREVER)


class KeepVersions(Keep, operator=VersionsOperator):
    pass
