"""Notices when a table's event time is computed from a local time in the hour that repeats in autumn."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from zoneinfo import ZoneInfo

import pyarrow.compute as pc

from rainband.sql.plan import SECOND, TIME, Table
from rainband.sql.running.tables import Arrow
from rainband.topology.event_times import AMBIGUOUS

ZONE = re.compile(r"(?:AT TIME ZONE |TIMEZONE\()'([\w+-]+/[\w/+-]+|[CEMW]ET)'", re.IGNORECASE)
STEP_S = 900  # clocks change only at multiples of this


class LocalTimeWatch:
    """Gives a notice for the first ambiguous time of each year. DuckDB puts such a time into the later hour."""

    def __init__(self, table: Table, notify: Callable[[str], None]) -> None:
        self.notify = notify
        self.years: set[int] = set()
        self.zone: ZoneInfo | None = None
        for name in table.times[:1]:
            match = ZONE.search(table.computed.get(name, ""))
            if match and table.columns[name] == "TIMESTAMP WITH TIME ZONE":
                with suppress(KeyError, ValueError, OSError):  # DuckDB also accepts other spellings
                    self.zone = ZoneInfo(match[1])

    def check(self, rows: Arrow) -> None:
        if self.zone is None:
            return
        for step in pc.unique(pc.divide(rows[TIME], STEP_S * SECOND)).drop_null().to_pylist():
            with suppress(OverflowError, ValueError, OSError):
                local = datetime.fromtimestamp(step * STEP_S, self.zone)
                if local.fold and local.year not in self.years:
                    self.years.add(local.year)
                    self.notify(AMBIGUOUS.format(local.replace(tzinfo=None), self.zone, "later"))
