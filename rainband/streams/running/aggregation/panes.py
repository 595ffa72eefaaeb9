"""Built-in aggregates over windows, computed by pane: a stretch of time in which no window starts or ends.

    Sliding(30, every_s=10)    panes   0-10  10-20  20-30  30-40
                               windows [------------------)
                                             [-------------------)

An element is added to one pane, however many windows it has. Before the shuffle, the engine makes one partial
result of the elements of each key and pane.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Mapping
from functools import reduce
from math import inf, nextafter
from operator import itemgetter
from typing import Any, Final

from mypy_extensions import i64

from rainband import ListEditor, Operator, Scope, Tuple, UsageError
from rainband.state.order_notices import PARTLY_LATE
from rainband.streams.elements import Windowed
from rainband.streams.running.aggregation.open_windows import OpenWindows
from rainband.streams.running.chain import Chain
from rainband.streams.running.combining import as_element, is_partial, partial_in, partial_tuple
from rainband.windows import Aligned, before, describe
from rainband.windows.kinds import find_late_limit

TIME_MAX: Final = 1e11  # a calendar may fail beyond it, which must be a letter of the element
new_tuple: Final[Any] = tuple.__new__  # twice as fast as the constructor of a named tuple
CLOSE: Final = "close"  # the one timer of a key, for its next window
PANE_START: Final = itemgetter(0)
EARLY_PER_CALL: Final = 500


class Panes:
    """Finds the pane of a time, and its first window. Most times are in the same pane as the one before."""

    def __init__(self, kind: Aligned) -> None:
        self.kind = kind
        self.start = self.end = 0.0
        self.window_start = self.window_end = self.closes_at = 0.0

    def move_to(self, time: float) -> bool:
        """Returns whether this is another pane."""
        if self.start <= time < self.end:
            return False
        self.window_start, self.window_end = self.kind.first_ending_after(time)
        self.closes_at = before(self.window_end)
        self.start, self.end = self.kind.pane(time)
        return True


class CombineOperator(Operator):
    """The clock of the window is never ahead of this one. So a partial result is never late, and an element that may
    be late travels alone, and is counted and kept as itself.
    """

    def __init__(self, bolt: Any) -> None:
        super().__init__(bolt)
        self.keyed = False
        self.needs_lateness = False  # the window says so
        self.holds_for_emits = True
        self.panes = Panes(bolt.window)

    def open(self, scope: Scope) -> None:
        super().open(scope)
        self.bolt.open_since = self.open_since

    def receive(self, tup: Tuple) -> None:
        chain: Chain = self.bolt.chain
        chain.may_combine = self.open_since() <= tup.time < TIME_MAX
        chain.take(tup)

    def open_since(self) -> float:
        """A time from which on no window has closed."""
        clock = self.scope.clock
        if not -TIME_MAX < clock < TIME_MAX:
            return max(clock, -TIME_MAX)
        self.panes.move_to(clock)
        return self.panes.start


class PaneOperator(Operator):
    """A key has a list of pairs (start of a pane, partial result), in order of time."""

    kept: ListEditor
    open_windows: OpenWindows

    def __init__(self, bolt: Any) -> None:
        super().__init__(bolt)
        self.aggregate = bolt.aggregate
        self.is_mean: bool = bolt.aggregate.name == "mean"
        self.arriving = Panes(bolt.window)
        self.closing = Panes(bolt.window)
        self.following = Panes(bolt.window)
        self.panes_added: i64 = 0
        self.start = 0.0
        self.is_in_window = True
        self.is_partly_late = False
        self.repeats_window = False  # a user's `spans` gives the window that is ending as the next one
        if bolt.early_s is not None:
            self.interval_s = float(bolt.early_s)

    def layout(self) -> dict[str, str]:
        return {"window": describe(self.bolt.window), "aggregate": self.aggregate.name}

    def keys_and_windows(self, rows: Mapping[str, int], timers: int) -> tuple[int, int]:
        """Each key has one timer, however many windows it has."""
        return timers, self.open_windows.count(timers, self.scope.clock, int(self.panes_added))

    def _count_at_end(self) -> None:
        self.open_windows.count_at_end(self.scope.clock)

    def open(self, scope: Scope) -> None:
        super().open(scope)
        self.kept = scope.list_editor("panes")
        self.open_windows = OpenWindows(self.bolt.window, self.kept)
        self.bolt.receive_partial = self.receive_partial

    def receive(self, tup: Tuple) -> None:
        if self.is_late(tup.time):
            self.send_late(as_element(tup))
        elif self.is_in_window:
            if self.is_partly_late:
                self.scope.send_late(as_element(tup), PARTLY_LATE)
            aggregate = self.aggregate
            self.add(partial_in(tup, aggregate) if is_partial(tup) else aggregate.partial(self.bolt.chain.read(tup)))

    def receive_partial(self, partial: Any) -> None:
        if self.is_late(self.scope.time):  # only if the clock has stopped waiting for it, after a long outage
            self.send_late(partial_tuple(self.bolt, partial, self.scope.time))
        elif self.is_in_window:
            if self.is_partly_late:
                self.scope.send_late(partial_tuple(self.bolt, partial, self.scope.time), PARTLY_LATE)
            self.add(partial)

    def letter_tuple(self, tup: Tuple) -> Tuple:
        return as_element(tup)

    def is_late(self, time: float) -> bool:
        """Finds the pane of a time, which begins at `start`, and its first window that is still open."""
        panes, clock = self.arriving, self.scope.clock
        panes.move_to(time)
        self.start = panes.start
        self.is_in_window = panes.window_start <= self.start  # and not in a gap between two
        if not self.is_in_window:
            return False
        self.is_partly_late = panes.window_end <= clock < inf
        if self.is_partly_late:
            panes.move_to(clock)
        return panes.window_start > self.start or clock == inf

    def _find_late_limit(self, watermark: float) -> float:
        return find_late_limit(self.bolt.window, watermark)

    def _is_late(self, tup: Tuple, watermark: float, stored: Callable[[str, Any], Any]) -> bool:
        spans = self.bolt.window.spans(tup.time)
        return len(spans) > 0 and bool(spans[0][1] <= watermark)

    def send_late(self, tup: Tuple) -> None:
        self.scope.send_late(tup, f"its window has ended, and the watermark is already at {self.scope.clock:.15g}")

    def add(self, partial: Any) -> None:
        panes, start = self.arriving, self.start
        kept = self.kept.read()
        position = len(kept)
        if position > 0 and kept[position - 1][0] > start:
            position = bisect_right(kept, start, key=PANE_START)
        if position > 0 and kept[position - 1][0] == start:
            self.kept.replace(position - 1, position, [(start, self.aggregate.merge(kept[position - 1][1], partial))])
        else:
            self.kept.replace(position, position, [(start, partial)])
            self.panes_added += 1
            self.scope.set_timer_before(panes.closes_at, CLOSE)
        if self.interval_s is not None:
            self.note_changed(start)

    def note_changed(self, start: float) -> None:
        """Note the windows of a pane. The pane is noted too, so that they are listed only once per interval."""
        noted = len(self.scope.changed)
        self.scope.note_changed(start)
        if len(self.scope.changed) > noted:
            for span in self.bolt.window.spans(start):
                self.scope.note_changed(span)

    def on_interval(self, record: Any) -> None:
        """Emit the early result of a window. After a restart, the record is a key's timer, and stands for them all."""
        self.scope.enter(None)
        kept = self.kept.read()
        spans: list[Any] = [record] if isinstance(record, tuple) else []
        if record == CLOSE:
            spans = sorted({span for pane in kept for span in self.bolt.window.spans(pane[0])})
        for span in spans[EARLY_PER_CALL:]:  # they follow at the next interval, in calls of their own
            self.scope.note_changed(span)
        for start, end in spans[:EARLY_PER_CALL]:
            first, stop = bisect_left(kept, start, key=PANE_START), bisect_left(kept, end, key=PANE_START)
            partials = [pane[1] for pane in kept[first:stop]]
            if partials and end > self.scope.clock:
                self.scope.time = before(end)
                value = self.aggregate.result(reduce(self.aggregate.merge, partials))
                self.bolt.push_early(self.bolt.key[0], value, start, end)

    def on_timer(self, at: float, name: Any) -> None:
        self.scope.callback = "execute_window"
        partials = self.end_window(at)
        end = self.closing.window_end
        if self.repeats_window:
            raise UsageError(
                f"{type(self.bolt.window).__name__}.spans({end:.15g}) returns a window that has ended at that time, so "
                "its result is not emitted",
                "Return only windows with time < end. For one result over the whole input, use count().final()",
            )
        self.push(at, partials)

    def give_up(self, at: float, name: Any) -> dict[str, Any]:
        partials = self.end_window(at)
        return {"start": self.closing.window_start, "end": self.closing.window_end, "partials": partials}

    def replay(self, at: float, name: Any, state: dict[str, Any]) -> None:
        self.push(at, state["partials"])

    def end_window(self, at: float) -> list[Any]:
        """The partial results of the window that ends. Drops the panes that no later one has, and sets the next timer.
        """
        self.closing.move_to(at)
        end, following, kept = self.closing.window_end, self.following, self.kept.read()
        following.move_to(end)
        self.repeats_window = following.window_end <= end
        used = done = 0
        while used < len(kept) and kept[used][0] < end:
            done += int(self.repeats_window or kept[used][0] < following.window_start)
            used += 1
        self.kept.replace(0, done, [])
        if done < len(kept):
            start: float = max(end, kept[done][0])
            following.move_to(nextafter(start, inf) if self.repeats_window else start)
            self.scope.set_timer(following.closes_at, CLOSE)
        return [pane[1] for pane in kept[:used]]

    def push(self, at: float, partials: list[Any]) -> None:
        self.closing.move_to(at)
        value = partials[0] if len(partials) == 1 else reduce(self.aggregate.merge, partials)
        if self.is_mean:
            value = self.aggregate.result(value)
        chain: Chain = self.bolt.chain
        chain.push(new_tuple(Windowed, (self.bolt.key[0], value, self.closing.window_start, self.closing.window_end)))
