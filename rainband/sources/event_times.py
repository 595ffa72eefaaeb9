"""Finds the event times of a batch of rows."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from itertools import repeat
from math import inf, isfinite
from operator import attrgetter, itemgetter, truediv
from typing import Any

from rainband import EventTime, ValueRefused
from rainband.formats.fields import Decoded, Row, attempt
from rainband.sources.contract import Block
from rainband.sources.deletions import Tombstone
from rainband.topology.event_times import find_hour_watch, watching_repeated_hours
from rainband.topology.rows.row_times import RowTime

PLAINLY_SECONDS = 1e10


class Dating:
    """For a spout with this `event_time` and these fields."""

    def __init__(self, event_time: Any, fields: Sequence[str], notify: Callable[[str], None]) -> None:
        event_time = watching_repeated_hours(event_time, notify)
        self.is_dated = event_time is not None
        self.method = event_time if callable(event_time) else None
        self.how = event_time if isinstance(event_time, EventTime) else EventTime("FIELD")
        if isinstance(event_time, str):
            self.how = EventTime(event_time)
        self.place = fields.index(self.how.field) if self.how.field in fields else None
        self.hour_watch = find_hour_watch(event_time)
        self.previous = 0.0
        self.skipped = 0  # records without a time, until the caller has counted them

    def times(self, block: Block, rows: list[Decoded], before: float = -inf) -> Sequence[float | None] | None:
        """The time of each record, or None if the spout has none. A row whose time is none is replaced by its error.

        `before` is the time of the partition's last row.
        """
        if not self.is_dated:
            return None
        if self.place is None and block.times is not None and not isinstance(self.method, RowTime):
            return block.times()
        self._continue_from(before)
        if self.place is not None and isinstance(times := attempt(self._of_column, rows), list):
            self.previous = times[-1] if times else self.previous
            return times
        self._continue_from(before)
        times = [attempt(self.of_row, row) if isinstance(row, tuple) else None for row in rows]
        known = [time for time in times if isinstance(time, float)]
        self.previous = self.previous or (known[0] if known else 0.0)
        for index, time in enumerate(times):
            if isinstance(time, Exception):
                rows[index], times[index] = self._undated(rows[index], time)
            elif time is not None:
                self.previous = time
        return times

    def _continue_from(self, time: float) -> None:
        if self.hour_watch is not None:
            self.hour_watch.previous = time

    def _undated(self, row: Any, error: Exception) -> tuple[Decoded, float | None]:
        """What becomes of a row whose time cannot be read, and its time."""
        if type(row[self.place or 0]) is Tombstone:
            return row, self.previous
        if self.place is None or not _is_missing(row[self.place]):
            return error, None
        if self.how.missing is None:
            fix = f'If that is normal, write event_time=EventTime("{self.how.field}", missing="skip") or "previous"'
            return ValueRefused(f"event_time is {row[self.place]!r}, which is not a time", fix), None
        if self.how.missing == "skip":
            self.skipped += 1
            return None, None
        return row, self.previous

    def of_row(self, row: Row) -> float | None:
        if self.place is not None:
            return self.how.seconds(row[self.place])
        value = self.method(row, "default") if self.method is not None else None
        return None if value is None else self.how.seconds(value)

    def _of_column(self, rows: list[Any]) -> list[float]:
        values: list[Any] = list(map(itemgetter(self.place), rows))
        kinds = set(map(type, values))
        if kinds <= {int, float} and not self.how.format and isfinite(sum(values)):
            if self.how.unit:
                per_second = round(1 / self.how.seconds(1))
                return list(map(truediv, values, repeat(per_second)))
            if max(map(abs, values)) < PLAINLY_SECONDS:
                return list(map(float, values))
        if kinds == {datetime} and all(map(attrgetter("tzinfo"), values)):
            return list(map(datetime.timestamp, values))
        return list(map(self.how.seconds, values))


def _is_missing(value: object) -> bool:
    return value is None or (isinstance(value, str) and not value.strip())
