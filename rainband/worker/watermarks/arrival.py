"""Decides whether a table, or any other side input, has arrived. Pure.

Each worker reports two flags, which travel as watermarks, and each bolt with a side input reads those of all workers:

    CAUGHT_UP of a spout         it has had nothing left to read, and the turns that it had begun by then are finished
    `last` in FULL of a bolt     END while rows that have waited for its own side inputs are unfinished

The second is needed because rows give up their trees while they wait.

Rows also give up their trees in a bolt that sorts them. They have left it once its watermark has reached the latest
time of those spouts, which is the `last` in CAUGHT_UP.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from math import nextafter
from typing import Final

from rainband.records.heartbeats import Activity
from rainband.topology.plan import ComponentPlan, Plan
from rainband.worker.watermarks.exchange import CAUGHT_UP, FULL, WatermarkExchange, has_side_inputs, side_name
from rainband.worker.watermarks.progress import BEGINNING, END, BoltProgress, Reading, SourceReadings

CATCHING_UP: Final = 0.0  # the flag CAUGHT_UP of a spout that has not, but will do so without being idle
# Once it has caught up, the `last` of that flag is its latest time, or one of these. The highest of all tasks counts.
KNOWN_EMPTY: Final = BEGINNING
SEEMS_EMPTY: Final = -sys.float_info.max  # it has become idle without a row
WITHOUT_TIME: Final = nextafter(SEEMS_EMPTY, END)  # it has had rows, but none has moved its watermark


class TableArrival:
    """A table has arrived once each of its spouts has had nothing left to read, and the rows that they had emitted by
    then are finished or have outlasted the hold limit.
    """

    def __init__(self, plan: Plan, exchange: WatermarkExchange) -> None:
        self.sources: dict[str, SourceReadings] = exchange.sources
        # For each side input, the bolts on its way that have side inputs of their own.
        self.keepers: dict[BoltProgress, list[str]] = {}
        self.sorters: dict[BoltProgress, list[ComponentPlan]] = {}  # and those that sort its rows
        for bolt in plan.components.values():
            for index, source in enumerate(bolt.inputs):
                if bolt.stateful and source.is_side:
                    # On a cycle, each bolt would wait for the other.
                    above = plan.sources_above([source]).difference([bolt.id], plan.downstream(bolt.id))
                    side = exchange.bolts[side_name(bolt.id, index)]
                    self.keepers[side] = [name for name in sorted(above) if has_side_inputs(plan.components[name])]
                    on_way = [plan.components[name] for name in side.above if name in above]
                    self.sorters[side] = [component for component in on_way if _sorts_rows(component)]
        # The rest is by spout task in this worker.
        self.has_delivered: dict[int, Callable[[], bool]] = {}  # all that it had emitted when it first had no lag
        self.last_turns: dict[int, set[int]] = {}  # those that were unfinished when it first had nothing left to read
        self.caught_up_as: dict[int, float] = {}  # the `last` of its flag

    # The flags of this worker

    def is_reading(self, task: int) -> bool:
        """Whether a spout task may not have emitted all of its table yet."""
        return task not in self.last_turns

    def note_no_lag(self, task: int, watch_emits: Callable[[], Callable[[], bool]]) -> None:
        """Record a lag of 0. A call off the loop sets it at once, but its emits arrive only when it returns."""
        if task not in self.has_delivered:
            self.has_delivered[task] = watch_emits()

    def update_spout(
        self, task: int, *, activity: Activity, has_been_live: bool, has_rows: bool, last: float, turns: Iterable[int]
    ) -> None:
        """Record what a task that `is_reading` does now, its `last` time, and the roots of its unfinished `turns`."""
        is_read = activity is Activity.ENDED or (task in self.has_delivered and self.has_delivered[task]())
        if not (is_read or activity is Activity.QUIET or has_been_live):
            return
        self.last_turns[task] = set(turns)
        self.has_delivered.pop(task, None)
        if has_rows:
            self.caught_up_as[task] = max(last, WITHOUT_TIME)
        else:
            self.caught_up_as[task] = KNOWN_EMPTY if is_read else SEEMS_EMPTY

    def read_spout(self, task: int, oldest_turn: int | None, will_catch_up: bool) -> Reading:
        """Return the flag CAUGHT_UP of a task. `oldest_turn` is its first unfinished one within the hold limit."""
        if self.is_reading(task):
            return Reading(CATCHING_UP if will_catch_up else BEGINNING)
        if oldest_turn in self.last_turns[task]:
            return Reading(CATCHING_UP)
        return Reading(END, last=self.caught_up_as[task])

    # The flags of all workers

    def has_arrived(self, side: BoltProgress) -> bool:
        """Whether a side input has arrived."""
        if self._has_ended(side):
            return side.watermark == END or side.rests  # bolts between may still have results
        restored = [name for name in side.bolts if name not in side.above]
        if any(self.sources[name].combined.watermark != END for name in restored):
            return False
        return not self.find_awaited_spouts(side) and not self.find_awaited_bolts(side)

    def find_awaited_spouts(self, side: BoltProgress) -> list[str]:
        """Return the spouts of a side input that have not caught up."""
        return [spout for spout in side.spouts if self._flag_of(spout).watermark != END]

    def find_awaited_bolts(self, side: BoltProgress) -> list[str]:
        """Return the bolts on the way of a side input that still have rows that it waits for."""
        if self._has_ended(side):
            return [name for name in side.above if not self.sources[name].combined.is_over]
        keepers = [name for name in self.keepers[side] if self._keeps_rows(name)]
        return keepers + [name for name, _ in self.find_awaited_watermarks(side)]

    def find_awaited_watermarks(self, side: BoltProgress) -> Iterator[tuple[str, float]]:
        """Yield each bolt that is still sorting the first rows of a side input, and the watermark that ends this."""
        for bolt in self.sorters[side]:
            times = [self._flag_of(spout).last for spout in side.above[bolt.id].spouts if spout in side.spouts]
            latest = max([time for time in times if WITHOUT_TIME < time < END], default=None)
            if latest is not None:
                watermark = latest if bolt.sorts_input else nextafter(latest, END)  # a join's timer has to be passed
                if self.sources[bolt.id].combined.watermark < watermark:
                    yield bolt.id, watermark

    def find_idle_empty_spouts(self, side: BoltProgress) -> list[str]:
        """Return the spouts of a side input that have caught up only by becoming idle before their first row."""
        return [spout for spout in side.spouts if self._flag_of(spout).last == SEEMS_EMPTY]

    def may_never_catch_up(self, spout: str) -> bool:
        """Whether only idleness can end the wait for a spout."""
        return any(flag.watermark == BEGINNING for flag in self.sources[spout + CAUGHT_UP].heard.values())

    def _flag_of(self, spout: str) -> Reading:
        return self.sources[spout + CAUGHT_UP].combined

    def _has_ended(self, side: BoltProgress) -> bool:
        return all(self.sources[spout].combined.is_over for spout in side.spouts)

    def _keeps_rows(self, bolt: str) -> bool:
        flag = self.sources[bolt + FULL]
        return any(worker not in flag.heard or flag.heard[worker].last == END for worker in flag.workers)


def _sorts_rows(bolt: ComponentPlan) -> bool:
    """Whether it is an as-of join or a sorted step. A window has no result to wait for until it closes."""
    has_table = bolt.order_facts is not None and len(bolt.order_facts.table_streams) > 0
    return bolt.sorts_input or (has_table and not has_side_inputs(bolt))  # a side input is used as it arrives


def combine_keepers(others: Reading, *, is_full: bool, keeps_rows: bool) -> Reading:
    """Return the flag FULL of a bolt in one worker, given one task and the flag of the `others` there."""
    return Reading(END if is_full else others.watermark, last=END if keeps_rows else others.last)
