"""The tables and timers of one task, and their part of a checkpoint."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from mypy_extensions import i64

from rainband.core.native.prefetching import prefetch_entries
from rainband.runtime.checkpoints.snapshot import Snapshot
from rainband.state.backend.reading import find_window, state_of, state_of_row
from rainband.state.backend.tables import SavedPart, Table
from rainband.state.backend.timers import MarkedTimers, Timers
from rainband.state.backend.waits import HOLDS, Waits
from rainband.state.keys import LASTING_TIMERS, TIMERS
from rainband.state.operator import Operator
from rainband.state.rows import ABSENT, Rows
from rainband.state.scope import Scope
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.keys import KeySelector
from rainband.worker.watermarks.progress import END


class KeyedState:
    """It is empty for a bolt that is not a StatefulBolt. `parts` has all that is saved by rows."""

    def __init__(
        self,
        scope: Scope,
        keys: KeySelector,
        tables: dict[str, Table],
        timers: Timers,
        waits: Waits,
        operator: Operator | None,
    ) -> None:
        self.scope = scope
        self.call = waits.call
        self.keys = keys
        self.tables = tables
        keyed = [table for table in tables.values() if not table.shared]
        self.first_table: Table | None = keyed[0] if keyed else None
        self.timers = timers
        self.waits = waits
        self.parts: dict[str, SavedPart] = {}
        self.parts.update(tables)
        self.parts[TIMERS] = timers
        if isinstance(timers, MarkedTimers):
            self.parts[LASTING_TIMERS] = timers.lasting
        if waits.may_hold:
            self.parts[HOLDS] = waits.holds
        self.parts.update({other.part: other for other in waits.timers})
        self.has_ttl = any(table.ttl_s != END for table in tables.values())
        if self.has_ttl:
            self.parts.update({f"{other.part} unfinished": other.unfinished for other in waits.timers})
        self.operator = operator
        self.whole_state = None if operator is None else operator._whole_state
        self.last_snapshot = 0
        self.dropped_timers: set[object] = set()  # by (key, name), during a restore

    @property
    def has_other_timers(self) -> bool:
        return any(timers.may_fire for timers in self.waits.timers)

    def prefetch_rows(self, tups: list[Tuple], position: i64) -> None:
        """Have the processor load the state and the timers of the next keys. It changes nothing."""
        if self.first_table is not None:
            prefetch_entries(self.first_table.rows.by_key, tups, position, self.keys.position)
            prefetch_entries(self.timers.rows.recent, tups, position, self.keys.position)

    def state_of(self, key: Sequence[object], peeks: bool = False) -> dict[str, Any]:
        """The state of a key, by attribute. For a window, the key is followed by the window's start.

        A caller that changes nothing may set `peeks`, which spares copying the items of lists and maps.
        """
        width = max([len(positions) for positions in self.keys.fields.values()], default=0)
        records = None
        if len(key) > width and self.operator is not None:
            records = self.operator._records_starting_at(key[width])
            owner = key[0] if self.call.bare else tuple(key[:width])
            if self.whole_state and (row := find_window(self.timers.rows, owner, key[width], records)) is not ABSENT:
                return self.state_of_row(row)
        return state_of(self.tables, key, self.call.bare, width, records, peeks)

    def state_of_row(self, row: Any) -> dict[str, Any]:
        """As `state_of` with `peeks`, for a key of one of the `scanned_rows`."""
        state = state_of_row(self.tables, row)
        if self.whole_state is None or self.timers.rows.get(row) is ABSENT:
            return state
        return self.whole_state(row[0], row[1], state)

    def scanned_rows(self) -> list[Rows]:
        """Where a scan finds its keys. A window may have no row in any table, but it always has a timer."""
        if self.whole_state is not None:
            return [self.timers.rows]
        return [table.rows for table in self.tables.values() if not table.shared and table.name[0] != "_"]

    def take_callback(self, default: str) -> str:
        """The user's callback that a library has named in the call that has just ended."""
        callback, self.scope.callback = self.scope.callback, ""
        return callback or default

    def drop_timers(self, rows: list[Any]) -> None:
        """Note saved timers that the bolt cannot fire any more. A row without a time cancels an earlier one."""
        for row in rows:
            if len(row) > 1:
                self.dropped_timers.add(row[0])
            else:
                self.dropped_timers.discard(row[0])

    def release_orphaned_holds(self) -> None:
        """Release each hold that has the key and name of a dropped timer, unless another timer has them too."""
        for place in self.dropped_timers:
            if self.waits.holds.rows.get(place) is not ABSENT and not self.has_timer(place):
                self.waits.holds.discard(place)
        self.dropped_timers.clear()

    def has_timer(self, place: object) -> bool:
        if self.timers.rows.get(place) is not ABSENT:
            return True
        return any(timers.rows.get(place) is not ABSENT for timers in self.waits.timers)

    def take_snapshot(self, task: int, snapshot: Snapshot) -> None:
        self.last_snapshot = snapshot.number
        for name, part in self.parts.items():
            part.flush()
            snapshot.save_table(task, name, part.rows)  # of timers, also those that are being retried

    def confirm(self, number: int) -> None:
        # After a newer snapshot, the tables already collect the changes for the next checkpoint.
        if number == self.last_snapshot:
            for part in self.parts.values():
                part.rows.confirm()
