"""When to look at which of Beam's keys. One timer of rainband serves all that are due together, in one bundle.

A *cell* is what is stored for one key and window, with Beam's timers. The agenda only lists, for each *slot* of
time, the cells that asked to be woken in it. A cell whose timer moves to a later time is woken in vain and asks again,
so that moving a timer costs nothing.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import NamedTuple

from rainband.beam.chunks import CHUNK_BYTES, pack, unpack
from rainband.beam.operators.operator import StageOperator
from rainband.beam.operators.records import Name, Queue
from rainband.beam.times import LAST_S, MAX, just_before, micros_of

AGENDA = "agenda"
PARKED = ("parked",)  # timers that wait for the lane's elements, as pairs of the needed watermark and a name
SLOT = 10**6
BATCH_SLOT = 3600 * 10**6  # bounded input has no watermark before its end


class Due(NamedTuple):
    """A cell is woken for the time `at`. Its timers in event time are due up to `watermark`, the others up to `now`."""

    key: bytes
    window: bytes
    is_real: bool
    at: int
    watermark: int
    now: int


class Agenda:
    """At the end of the input, all timers in processing time are due at once."""

    def __init__(self, operator: StageOperator) -> None:
        self.operator, self.scope, self.records = operator, operator.scope, operator.records
        self.slot = SLOT if operator.stage.is_endless else BATCH_SLOT

    def ask(self, key: bytes, window: bytes, asked: list[int | None], wanted: list[int | None]) -> None:
        """Wake a cell at the `wanted` times in event and in processing time. `asked` are its earlier requests."""
        for is_real in (False, True):
            at, before = wanted[is_real], asked[is_real]
            if at is None or (before is not None and before <= at):
                continue
            asked[is_real] = at
            name = (AGENDA, is_real, at // (SLOT if is_real else self.slot))
            Queue(self.records, name).append(pack((at, key, window)))
            first = self.records.note((name, "first"))
            if first is None or at < first:
                self._set(name, at)

    def take(self, name: Name) -> Iterator[Due]:
        """The cells that are due when the timer `name` fires, in order of time."""
        name, is_ending, is_real = name[:3], len(name) > 3, name[1]
        first, watermark = self.records.note((name, "first")), self.operator.watermark()
        clock = micros_of(self.scope.clock)
        if first is None:
            return
        needed = clock if is_ending else min(clock, first)
        if watermark < needed and (is_ending or not is_real):  # elements of the lane wait for a side input
            self.scope.hold(name, (watermark if is_ending else needed) / 1e6)
            self.records.items(PARKED).append((needed, (*name, "end") if is_ending else name))
            return
        self.scope.release(name)
        now = MAX if is_ending else self.operator.processing_time()
        # Seconds are floats, so a timer may fire a microsecond before its time.
        watermark, now = (watermark, max(now, first)) if is_real else (max(watermark, first), now)
        until, queue = now if is_real else watermark, Queue(self.records, name)
        is_over = until >= min(MAX, (name[2] + 1) * (SLOT if is_real else self.slot))
        entries = sorted(map(unpack, queue.pop(CHUNK_BYTES if is_over else math.inf)))
        later = [entry for entry in entries if entry[0] > until]
        for entry in later:
            queue.append(pack(entry))
        if queue.size:
            self._set(name, later[0][0] if later else first, is_ending)
        else:
            self._cancel(name)
        for at, key, window in entries[: len(entries) - len(later)]:
            yield Due(key, window, is_real, at, watermark, now)

    def resume(self) -> None:
        """Fire the parked timers that no longer have an earlier element waiting."""
        parked, watermark = sorted(self.records.items(PARKED)), self.operator.watermark()
        self.records.delete(PARKED)
        for needed, name in parked:
            if needed <= watermark:
                self.scope.set_real_timer(self.scope.now(), name)
            else:
                self.records.items(PARKED).append((needed, name))

    def _set(self, name: Name, at: int, is_ending: bool = False) -> None:
        self.records.set_note((name, "first"), at)
        if not name[1]:
            self.scope.set_timer(just_before(at), name)
            if at <= micros_of(self.scope.clock):  # the watermarks below wait only for timers that were set in time
                self.scope.hold(name, at / 1e6)
            return
        self.operator.set_processing_timer(at, name)
        if is_ending or self.operator.watermark() < MAX:
            self.scope.set_timer(LAST_S, (*name, "end"))

    def _cancel(self, name: Name) -> None:
        self.records.delete((name, "first"))
        if name[1]:
            self.operator.cancel_processing_timer(name)
            self.scope.cancel_timer((*name, "end"))
        else:
            self.scope.cancel_timer(name)
