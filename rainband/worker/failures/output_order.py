"""The order rule: a task sends its results in the order of its input, if a later step depends on that. Pure.

    row 1 fails, or is slow      it keeps its place
    row 2 returns                its results are held
    row 1 succeeds               the results of both are sent, in order

Calls never wait here, only their results. A checkpoint saves the input of held results as not executed, so they need no
place in the state. For the same reason, the results of a call that has changed state must never be held.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Final

from rainband.groupings.hashing import plain_key
from rainband.topology.tuples import Tuple
from rainband.worker.failures.outage import NEVER, NO_KEY

OVERTAKEN: Final = (
    "this bolt changes the fields that it is grouped by, so a result may have been overtaken by a later one with the "
    "same key. From now on, this task keeps the order of all rows. To fix it, compute the key in an earlier bolt"
)


class Place:
    """The place of a tuple in the line of its `key`. It has a `result` once its call has returned."""

    def __init__(self, tup: Tuple, key: object, number: int, since: float) -> None:
        self.tup = tup
        self.key = key
        self.number = number
        self.since = since
        self.result: Result | None = None


class Result:
    """The emits of one call. Those of a batch have several places."""

    def __init__(self, places: list[Place], send: Callable[[], object]) -> None:
        self.places = places
        self.send = send
        self.bytes = 0


class OutputOrder:
    """All tuples wait in one line, or in one per key if `key_positions` says where each output stream has that key.

    `held` is the number of tuples whose results wait, and `bytes` the size of both.
    """

    def __init__(self, key_positions: Mapping[str, tuple[int, ...]], notify: Callable[[str], object]) -> None:
        self.key_positions = key_positions
        self.is_per_key = len(key_positions) > 0
        self.notify = notify
        self.places: dict[int, Place] = {}  # by the id of the tuple, oldest first
        self.lines: dict[object, deque[Place]] = {}
        self.held = 0
        self.bytes = 0
        self.number = 0
        self.newest_sent = 0

    def reserve(self, tup: Tuple, key: object, now: float) -> Place:
        """Keep a place for a tuple whose result will come later, unless it has one."""
        place = self.places.get(id(tup))
        if place is None:
            # The truncation of a table has None as its key, and concerns all keys.
            if self.is_per_key and (key is None or (isinstance(key, tuple) and all(part is None for part in key))):
                self._use_one_line()
            self.number += 1
            place = Place(tup, key if self.is_per_key else NO_KEY, self.number, now)
            self.places[id(tup)] = place
            if place.key not in self.lines:
                self.lines[place.key] = deque()
            self.lines[place.key].append(place)
        return place

    def check_keys(self, tups: list[Tuple], rows: list[tuple[str, Any]]) -> None:
        """The order per key is enough only while the `rows` that a call emits have the keys of its `tups`."""
        keys = [self.places[id(tup)].key for tup in tups]
        for stream, row in rows:
            values = tuple([row[at] for at in self.key_positions.get(stream, ())])
            if values and plain_key(values[0] if len(values) == 1 else values) not in keys:
                if self.newest_sent > self.places[id(tups[0])].number:
                    self.notify(OVERTAKEN)
                self._use_one_line()
                return

    def finish(self, tups: list[Tuple], send: Callable[[], object], now: float) -> Result | None:
        """A call has returned. Call `send` now, or return its result, which waits until all earlier ones are sent."""
        result = Result([self.reserve(tup, NO_KEY, now) for tup in tups], send)
        for place in result.places:
            place.result = result
        self.held += len(tups)
        self._send_ready([result.places[0].key])
        return result.places[0].result

    def add_bytes(self, result: Result, size: int) -> None:
        result.bytes += size
        self.bytes += size

    def give_up(self, tup: Tuple) -> None:
        """The tuple will have no result."""
        place = self.places.pop(id(tup), None)
        if place is not None:
            self.lines[place.key].remove(place)
            self._send_ready([place.key])

    def oldest(self) -> Place:
        return next(iter(self.places.values()))

    def stalled_since(self) -> float:
        """When the oldest unfinished tuple that others wait behind got its place, or NEVER."""
        return next((place.since for place in self.places.values() if len(self.lines[place.key]) > 1), NEVER)

    def with_others(self, others: list[Tuple]) -> list[Tuple]:
        """The tuples that have a place, in order, and then those of `others` that have none."""
        return [place.tup for place in self.places.values()] + [tup for tup in others if id(tup) not in self.places]

    def _use_one_line(self) -> None:
        self.is_per_key = False
        for place in self.places.values():
            place.key = NO_KEY
        self.lines = {NO_KEY: deque(self.places.values())}

    def _send_ready(self, keys: list[object]) -> None:
        while keys:
            key = keys.pop()
            line = self.lines.get(key)
            if not line:
                self.lines.pop(key, None)
                continue
            result = line[0].result
            if result is None or not all(self.lines[place.key][0].result is result for place in result.places):
                continue
            for place in result.places:
                self.lines[place.key].remove(place)
                del self.places[id(place.tup)]
                place.result = None  # or the two would be a reference cycle
                self.newest_sent = max(self.newest_sent, place.number)
                keys.append(place.key)
            self.held -= len(result.places)
            self.bytes -= result.bytes
            result.send()
