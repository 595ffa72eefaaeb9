"""Timers by key and name. If a call raises, its changes to timers are dropped."""

from __future__ import annotations

import heapq
from typing import Any, Final

from mypy_extensions import mypyc_attr

from rainband.state.rows import ABSENT, Row, Rows, Saved
from rainband.state.tables import FOREVER, Call, SavedPart

COMPACT_ABOVE: Final = 64


def time_copied(row: Row) -> object:
    assert isinstance(row.value, tuple)
    return row.value[0]


def items_below(heap: list[Any], limit: Any) -> list[Any]:
    """The items of a heap that are less than `limit`, without looking at the rest."""
    found: list[Any] = []
    todo = [0]
    while todo:
        index = todo.pop()
        if index < len(heap) and heap[index] < limit:
            found.append(heap[index])
            todo += [2 * index + 1, 2 * index + 2]
    return found


@mypyc_attr(acyclic=True)
class Alarm:
    """All timers of one time, such as those of the keys in a window, in the order in which they were set.

    Each is a row and the value that it had then. With another value it was moved or cancelled since.
    """

    def __init__(self) -> None:
        self.timers: list[tuple[Row, object]] = []
        self.taken = 0

    def is_set(self) -> bool:
        """Whether a timer is left. Then it is the one at `taken`."""
        while self.taken < len(self.timers):
            row, value = self.timers[self.taken]
            if row.value is value:
                return True
            self.taken += 1
        return False


class Timers(SavedPart):
    """Each key has at most one timer per name. Setting it again moves it.

    Each row has the time of a timer and its number. Moved and cancelled timers stay in their alarm until they are due,
    or until they make up most entries. If two timers have the same time, the one that was set first fires first.
    """

    def __init__(self, call: Call) -> None:
        SavedPart.__init__(self, call, Rows(content=time_copied))
        self.alarms: dict[float, Alarm] = {}
        self.heap: list[float] = []  # the times of the alarms
        self.entries = 0  # in all alarms
        self.number = 0
        self.written: dict[object, float | None] = {}

    def set(self, name: object, at: float) -> None:
        """Set a timer for the current key."""
        self.take_part()
        self.written[self.call.key, name] = at

    def cancel(self, name: object) -> None:
        self.take_part()
        self.written[self.call.key, name] = None

    def only_cancel(self) -> None:
        """Cancel all timers that the current call has set or moved."""
        self.written = dict.fromkeys(self.written)

    def get(self, name: object) -> float | None:
        """When the timer of the current key is due, or None if there is none."""
        place: object = (self.call.key, name)
        if self.written and place in self.written:
            return self.written[place]
        known = self.rows.get(place)
        return known[0] if isinstance(known, tuple) else None

    def has(self, name: object) -> bool:
        """Whether the current key has this timer."""
        return self.get(name) is not None if self.written else self.rows.get((self.call.key, name)) is not ABSENT

    def set_aside(self) -> None:
        """Nothing to do: timers belong to the key, whichever record the call works on."""

    def check(self) -> None:
        """Nothing to do: times are checked when they are set."""

    def keep(self) -> None:
        for place, at in self.written.items():
            self.put(place, at)
        self.forget()

    def forget(self) -> None:
        self.written.clear()
        self.is_touched = False

    def restore(self, saved: Saved) -> None:
        place, at = saved[0], saved[1] if len(saved) > 1 else None
        assert isinstance(place, tuple)
        assert at is None or isinstance(at, float)
        self.put(place, at)

    def put(self, place: object, at: float | None) -> None:
        """Set or move the timer of a pair (key, name). None cancels it."""
        row = self.rows.row(place)
        if at is None:
            self.rows.put(row, ABSENT)
            return
        self.number += 1
        self.rows.put(row, (at, self.number))
        alarm = self.alarms.get(at)
        if alarm is None:
            alarm = self.alarms[at] = Alarm()
            heapq.heappush(self.heap, at)
        alarm.timers.append((row, row.value))
        self.entries += 1
        if self.entries > COMPACT_ABOVE + 2 * self.rows.size:
            self.compact()

    def compact(self) -> None:
        """Forget the timers that were taken, moved or cancelled."""
        for alarm in self.alarms.values():
            alarm.timers = [(row, value) for row, value in alarm.timers[alarm.taken :] if row.value is value]
            alarm.taken = 0
        self.alarms = {at: alarm for at, alarm in self.alarms.items() if alarm.timers}
        self.heap = sorted(self.alarms)
        self.entries = sum([len(alarm.timers) for alarm in self.alarms.values()])

    def next_at(self) -> float:
        """When the next timer is due, or infinity if there is none."""
        while self.heap:
            if self.alarms[self.heap[0]].is_set():
                return self.heap[0]
            self.entries -= len(self.alarms.pop(heapq.heappop(self.heap)).timers)
        return FOREVER

    def last_before(self, clock: float) -> float | None:
        """The time of the last timer that this clock has passed, if there is one."""
        if self.next_at() >= clock:
            return None
        last: float = max([at for at in items_below(self.heap, clock) if self.alarms[at].is_set()])
        return last

    def take_due(self, clock: float) -> tuple[float, int, object, object] | None:
        """Return the next timer that the clock has passed, as (time, number, key, name).

        It stays in the state until its call has succeeded, which also removes it.
        """
        if self.next_at() >= clock:
            return None
        alarm = self.alarms[self.heap[0]]
        row, value = alarm.timers[alarm.taken]
        alarm.taken += 1
        assert isinstance(value, tuple)
        assert isinstance(row.key, tuple)
        return value[0], value[1], row.key[0], row.key[1]

    def is_current(self, key: object, name: object, number: int) -> bool:
        """Whether a timer that was taken is still set, and was not moved."""
        known = self.rows.get((key, name))
        return isinstance(known, tuple) and known[1] == number
