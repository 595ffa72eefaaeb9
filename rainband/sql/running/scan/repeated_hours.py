"""Chooses the hour for an event time that is computed from a local time in the hour that repeats in autumn."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from zoneinfo import ZoneInfo

import pyarrow as pa
import pyarrow.compute as pc

from rainband.sql.plan import SECOND, Table
from rainband.sql.running.tables import Arrow
from rainband.topology.event_times import RepeatedHourWatch, is_later_nearer

ZONE = re.compile(r"(?:AT TIME ZONE |TIMEZONE\()'([\w+-]+/[\w/+-]+|[CEMW]ET)'", re.IGNORECASE)
STEP = 900 * SECOND  # clocks change only at multiples of this


class LocalTimes:
    """DuckDB puts each ambiguous time into the later hour. This moves it back if that is nearer to the row before."""

    def __init__(self, table: Table, notify: Callable[[str], None]) -> None:
        self.watch = RepeatedHourWatch(notify)
        self.zone: ZoneInfo | None = None
        self.column = table.times[0] if table.times else ""
        match = ZONE.search(table.computed.get(self.column, ""))
        if match and table.columns[self.column] == "TIMESTAMP WITH TIME ZONE":
            with suppress(KeyError, ValueError, OSError):  # DuckDB also accepts other spellings
                self.zone = ZoneInfo(match[1])

    def choose_hours(self, rows: Arrow, previous: int) -> Arrow:
        """Return the rows with their chosen times. `previous` is the time that the earlier rows have reached."""
        if self.zone is None:
            return rows
        column = rows[self.column].combine_chunks()
        micros = column.view(pa.int64())
        shifts = {step: self._find_shift(step) for step in pc.unique(pc.divide(micros, STEP)).drop_null().to_pylist()}
        if not any(shifts.values()):
            return rows
        times = micros.to_pylist()
        for place, later in enumerate(times):
            if later is None:
                continue
            earlier = later - shifts.get(later // STEP, 0)
            previous = later if is_later_nearer(previous, earlier, later) else earlier
            times[place] = previous
        chosen = pa.array(times, pa.int64()).view(column.type)
        return rows.set_column(rows.column_names.index(self.column), self.column, chosen)

    def _find_shift(self, step: int) -> int:
        """Return how much earlier the same local time has already occurred, or 0 if it has not."""
        with suppress(OverflowError, ValueError, OSError):
            local = datetime.fromtimestamp(step * STEP // SECOND, self.zone)
            if local.fold:
                self.watch.report(local.replace(tzinfo=None), self.zone)
                return round(local.timestamp() - local.replace(fold=0).timestamp()) * SECOND
        return 0
