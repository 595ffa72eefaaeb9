"""`KeepLatest` has the current rows of a table: the newest one of each key, until it is deleted or expires."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from itertools import groupby
from math import inf
from typing import Any

import numpy as np
import pyarrow as pa

from rainband import State, Tuple
from rainband.groupings.bucket_keys import bucket_key
from rainband.runtime.compatibility.new_columns import notice_of
from rainband.sql.plan import EXPIRES, HASH, PASSING, SEQUENCE, TIME, WATERMARK, WEIGHT, unchanged_bits
from rainband.sql.running.hashing import BUCKET_SHIFT, buckets_of, distinct_hashes, hashes_of, lowest_hash
from rainband.sql.running.keep import ALL_ROWS, Keep, SummaryOperator
from rainband.sql.running.operators.append_only import FOREVER, closed_at, moment
from rainband.sql.running.operators.store import Store
from rainband.sql.running.scan.deletions import LEFT_OUT
from rainband.sql.running.tables import Arrow, combined, with_column
from rainband.sql.syntax import listed

EARLIEST = -(1 << 56)  # more than 2,000 years before 1970
PLACES = 1 << int(BUCKET_SHIFT)
EMITTED_ROWS = 200_000
NO_SUCH_ROW = (
    "an update names no known row, for example {}. If it has changed the PRIMARY KEY, the old row stays in the "
    "results. Declare the key that the table has in its database, or set REPLICA IDENTITY FULL there"
)


def is_upsert(weights: Any) -> Any:
    """For one weight or an array of them, as are the next two. The package's docstring explains weights."""
    return weights > 0


def is_deletion(weights: Any) -> Any:
    return weights < 0


def needs_earlier_row(weights: Any) -> Any:
    """Whether it is an update that leaves out unchanged values, or may hide a change of its key."""
    return weights > 1


def columns_left_out(weight: int, bits: Mapping[str, int]) -> list[str]:
    """Those that a change may lack. A deletion may lack all of them."""
    return [name for name, bit in bits.items() if is_deletion(weight) or weight & bit]


def with_key_in_weight(rows: Arrow) -> Arrow:
    """Each weight keeps its sign, and its absolute value becomes a hash of the key, which is at least 2."""
    owners = (rows[HASH].to_numpy() >> np.uint64(2)).astype(np.int64) + 2
    return with_column(rows, WEIGHT, rows[WEIGHT].to_numpy() * owners)


class LatestOperator(SummaryOperator):
    """Rows that can expire are also in the store `expiring`, with their bucket and that time in place of a hash."""

    def __init__(self, bolt: KeepLatest) -> None:
        super().__init__(bolt)
        self.waits = EXPIRES in self.revision.summary
        self.keys = self.revision.sides[0].keys if self.revision.fold else ()
        self.bits = unchanged_bits(self.revision.summary, self.keys)
        self.has_reported = self.has_reported_columns = False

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
        if self.summaries.gained and not self.has_reported_columns:
            self.has_reported_columns = True
            self.bolt.context.report_notice(notice_of(sorted(self.summaries.gained)))

    def truncate(self, rows: Arrow, tup: Tuple) -> None:
        """These were the rows of the bucket."""
        self.expiring.clear()
        self._take_back(rows, tup.time)

    def completed(self, rows: Arrow, *, with_deletions: bool = False) -> Arrow:
        """The rows with the weight 1 or -1, and with the values that they lack from the last row of their key."""
        lacks = needs_earlier_row(rows[WEIGHT].to_numpy())
        if with_deletions:
            lacks |= is_deletion(rows[WEIGHT].to_numpy())
        if not (self.keys and lacks.any()):
            return rows
        old = self.summaries.net(self.summaries.get(distinct_hashes(rows.filter(lacks))))
        both = combined([old, rows])
        numbered = with_column(both.select(list(self.keys)), SEQUENCE, np.arange(len(both)))
        earlier = f"lag({SEQUENCE}, 1, -1) OVER (PARTITION BY {listed(self.keys)} ORDER BY {SEQUENCE})"
        before = self.run(f"SELECT {earlier} FROM __rows ORDER BY {SEQUENCE}", {"__rows": numbered})[0].to_numpy()
        weights, sources = both[WEIGHT].to_numpy().copy(), {name: np.arange(len(both)) for name in self.bits}
        unknown, incomplete = [], {}
        for at in (len(old) + np.flatnonzero(lacks)).tolist():
            weight, last = int(weights[at]), before[at]
            names = columns_left_out(weight, self.bits)
            if last >= 0 and is_upsert(weights[last]):
                for name in names:
                    if is_upsert(weight) or not both[name][at].is_valid:
                        sources[name][at] = sources[name][last]
            elif is_upsert(weight) and names:
                weights[at], incomplete[at] = -1, LEFT_OUT.format(names[0])
            elif is_upsert(weight) and not self.waits:  # or else its row may have expired
                unknown.append(at)
        self.give_up_rows(
            with_column(both, WEIGHT, np.abs(weights)).take(np.array([*incomplete], int)), [*incomplete.values()]
        )
        if unknown:
            self._report_unknown(both.select(list(self.keys)).take(unknown))
        for name, places in sources.items():
            both = with_column(both, name, both[name].take(places))
        return with_column(both, WEIGHT, np.sign(weights)).select(rows.column_names)[len(old) :]

    def _report_unknown(self, keys: Arrow) -> None:
        context = self.bolt.context
        context.counter("updates_without_row").inc(len(keys))
        if not self.has_reported:
            self.has_reported, problem = True, NO_SUCH_ROW.format(f"{keys[:1].to_pylist()[0]!r:.100}")
            context.report_notice(problem)
            context.report_degraded(problem)

    def revise(self, *sides: Arrow) -> Arrow:
        rows = self.completed(*sides)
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
    """Passes every change on, with its watermark. The current rows make deletions whole, and are deleted at a TRUNCATE.

    It puts the row's key into the weight. Unlike a column, that reaches an ASOF JOIN through any view.
    """

    def revise(self, *sides: Arrow) -> Arrow:
        rows = self.completed(*sides, with_deletions=True)
        super().revise(rows)
        return with_key_in_weight(rows).rename_columns({kept: name for name, kept in PASSING.items()})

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
