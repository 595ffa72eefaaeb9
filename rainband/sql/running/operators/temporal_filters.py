"""`KeepAging` inserts each row when the real clock reaches its ENTERS, and takes it back at its LEAVES.

Both are changes with a time. Those that are not due yet wait in a store, with their bucket and that time in place of a
hash. The deletion of a row has the opposite changes, so it cancels what waits and undoes what has happened.
"""

from __future__ import annotations

from functools import cached_property
from math import ceil
from typing import Any

import numpy as np

from rainband import State
from rainband.groupings.bucket_keys import bucket_key
from rainband.sql.plan import END, ENTERS, HASH, LEAVES, SECOND, WEIGHT
from rainband.sql.running.hashing import buckets_of, lowest_hash
from rainband.sql.running.keep import Keep, KeepOperator
from rainband.sql.running.operators.keyed_tables import EMITTED_ROWS, PLACES
from rainband.sql.running.operators.store import Store
from rainband.sql.running.tables import Arrow, combined, filtered, with_column


class AgingOperator(KeepOperator):
    @cached_property
    def waiting(self) -> Store:
        return self.store("waiting", self.revision.summary)

    def revise(self, *sides: Arrow) -> Arrow:
        (rows,) = sides
        hashes, enters, leaves = [rows[name].to_numpy() for name in (HASH, ENTERS, LEAVES)]
        rows, buckets = rows.select(self.waiting.no_rows.column_names), buckets_of(hashes, self.bolt.buckets)
        ordered, clocks, due = np.sort(hashes), np.zeros(self.bolt.buckets, np.int64), []
        for part in self.buckets_in(ordered):
            bucket = int(buckets_of(ordered[part][:1], self.bolt.buckets)[0])
            due.append(self._advance(bucket, np.concatenate([enters[buckets == bucket], leaves[buckets == bucket]])))
            clocks[bucket] = self.bolt.done
        now, taken_back = clocks[buckets], with_column(rows, WEIGHT, -rows[WEIGHT].to_numpy())
        later = [
            filtered(with_column(changes, HASH, self._places(buckets, times)), (now < times) & (times < END))
            for changes, times in ((rows, enters), (taken_back, leaves))
        ]
        self.waiting.add(combined(later))
        current = filtered(rows, (enters <= now) & (now < leaves))
        return self._netted([*due, current]) if any(map(len, due)) else current

    def on_real_timer(self, at: float, name: object) -> None:
        bucket = next(number for number in range(self.bolt.buckets) if (bucket_key(number),) == self.bolt.key)
        changes = self._netted([self._advance(bucket, np.zeros(0, np.int64))])
        for start in range(0, len(changes), EMITTED_ROWS):
            self.emit(changes.take(np.arange(start, min(len(changes), start + EMITTED_ROWS))), self.scope.time)

    def _advance(self, bucket: int, times: Any) -> Arrow:
        """The changes of the current bucket that have become due. Sets the timer for the others, and for `times`."""
        span = np.array([self.bolt.done, max(self.bolt.done, round(self.scope.now() * SECOND))])
        due, coming = self.waiting.pass_through(*self._places(np.array([bucket]), span).tolist())
        self.bolt.done = int(span[1])
        first = min(END if coming is None else coming % PLACES, times[times > span[1]].min(initial=END))
        if first < END:  # at whole seconds, since each call costs milliseconds
            self.scope.set_real_timer(float(ceil(first / SECOND)), "due")
        else:
            self.scope.cancel_real_timer("due")
        return due

    def _places(self, buckets: Any, times: Any) -> Any:
        lowest = np.array([lowest_hash(bucket, self.bolt.buckets) for bucket in range(self.bolt.buckets)], np.uint64)
        return lowest[buckets] + times.astype(np.uint64)

    def _netted(self, parts: list[Arrow]) -> Arrow:
        changes = combined(parts)
        return self.waiting.net(with_column(changes, HASH, np.zeros(len(changes), np.uint64)))


class KeepAging(Keep, operator=AgingOperator):
    """`done`: the changes up to here have been emitted. It never goes back, even if the real clock does."""

    done = State(0)
