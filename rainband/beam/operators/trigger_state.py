"""The state that Beam's trigger driver keeps for one key, and what the driver leaves to a runner: timers and expiry."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, MutableSequence
from typing import Any

import msgspec
from apache_beam.transforms import trigger
from apache_beam.transforms.timeutil import TimeDomain
from apache_beam.utils.timestamp import Timestamp
from apache_beam.utils.windowed_value import PaneInfo, create

from rainband.beam.times import MAX, MIN, expiry_of


class TriggerCell(msgspec.Struct, array_like=True):
    """All but the elements. The driver numbers windows that merge. Any other window is alone, with number 0."""

    windows: dict[bytes, list[int]] = {}
    tags: dict[tuple[int, str], Any] = {}
    timers: dict[tuple[int, str, bool], int] = {}
    """By number, name, and whether it is in processing time."""
    unfired: set[int] = set()
    """The windows with elements that no pane has had yet."""
    holds: dict[int, int] = {}
    asked: list[int | None] = msgspec.field(default_factory=lambda: [None, None])


class TriggerState(trigger.UnmergedState):  # type: ignore[misc]
    """`window` is None if windows merge. `elements` gives the list of elements for the number of a window."""

    def __init__(
        self, driver: Any, coder: Any, cell: TriggerCell, window: Any, elements: Callable[[int], MutableSequence[Any]]
    ) -> None:
        self.driver, self.coder, self.cell, self.window, self.elements = driver, coder, cell, window, elements
        self.numbers = {coder.decode(encoded): numbers for encoded, numbers in cell.windows.items()}
        if window is not None:
            self.numbers = {window: [0]}
        self.lateness: int = driver.allowed_lateness.micros
        self.watermark = MIN

    def add(self, elements: Iterable[Any], watermark: int) -> list[Any]:
        """Returns the panes that the elements fire."""
        self.watermark, mark = watermark, Timestamp(micros=watermark)
        return list(self.driver.process_elements(self, elements, mark, mark))

    def advance(self, watermark: int, now: int) -> list[Any]:
        """The due panes of a stream. One after which its window can have no other is marked as the last."""
        panes = list(self.due_panes(watermark, now))
        for window, index in {pane.windows[0]: index for index, pane in enumerate(panes)}.items():
            # The driver marks a pane as the last one only if the trigger has finished, which most never do.
            if min(MAX, window.end.micros + self.lateness) <= watermark:
                pane, info = panes[index], panes[index].pane_info
                last = PaneInfo(info.is_first, True, info.timing, info.index, info.nonspeculative_index)
                panes[index] = create(pane.value, pane.timestamp_micros, pane.windows, last)
        return panes

    def due_panes(self, watermark: int, now: int) -> Iterator[Any]:
        """The panes of the timers that are due, and the last ones of the windows that expire."""
        self.watermark, timers = watermark, self.cell.timers
        yield from self.fire(False, watermark)
        for window, numbers in list(self.numbers.items()):
            if expiry_of(window, self.lateness) > watermark:
                continue
            if self.driver.is_lossless and not self.cell.unfired.isdisjoint(numbers):
                state = self if self.window is not None else trigger.MergeableStateAdapter(self)
                yield self.driver._output(window, True, state, Timestamp(micros=watermark), True)
            self.remove(window)
        if timers:
            yield from self.fire(True, now)

    def fire(self, is_real: bool, until: int) -> Iterator[Any]:
        timers, domain = self.cell.timers, TimeDomain.REAL_TIME if is_real else TimeDomain.WATERMARK
        for at, timer in sorted([(at, timer) for timer, at in timers.items() if timer[2] == is_real and at <= until]):
            if timers.get(timer) != at:  # an earlier one has cleared or moved it
                continue
            del timers[timer]
            number, name, _ = timer
            # The driver takes the time of a timer for the watermark, even if it is in processing time.
            mark = Timestamp(micros=self.watermark if is_real else at)
            yield from self.driver.process_timer(number, name, domain, mark, self)
            if is_real:  # inside AfterAny, AfterProcessingTime would never set its timer again
                self.cell.tags.pop((number, name + trigger.AfterProcessingTime.STATE_TAG.tag), None)

    def remove(self, window: Any) -> None:
        cell, numbers = self.cell, self.numbers.pop(window)
        for number in numbers:
            self.elements(number).clear()
            cell.unfired.discard(number)
            cell.holds.pop(number, None)
        tables: list[dict[Any, Any]] = [cell.tags, cell.timers]
        for table in tables:
            for name in [name for name in table if name[0] in numbers]:
                del table[name]

    def wanted(self) -> list[int | None]:
        """When it must advance next, in event time and in processing time."""
        timers = self.cell.timers
        event = [min(at, MAX) for (_, _, is_real), at in timers.items() if not is_real]
        event += [expiry_of(window, self.lateness) for window in self.numbers]
        return [min(event, default=None), min([at for timer, at in timers.items() if timer[2]], default=None)]

    def saved(self) -> TriggerCell:
        if self.window is None:
            self.cell.windows = {self.coder.encode(window): numbers for window, numbers in self.numbers.items()}
        return self.cell

    # What the driver calls

    def number(self, window: Any) -> int:
        return window if self.window is None else 0

    def get_window(self, window_id: int) -> Any:
        return self.window

    def get_global_state(self, tag: Any, default: Any = None) -> Any:
        return self.numbers

    def set_global_state(self, tag: Any, value: Any) -> None:
        self.numbers = value

    def set_timer(self, window: Any, name: str, time_domain: str, timestamp: Any, dynamic_timer_tag: str = "") -> None:
        is_real = time_domain != TimeDomain.WATERMARK
        self.cell.timers[self.number(window), name, is_real] = Timestamp.of(timestamp).micros

    def clear_timer(self, window: Any, name: str, time_domain: str, dynamic_timer_tag: str = "") -> None:
        self.cell.timers.pop((self.number(window), name, time_domain != TimeDomain.WATERMARK), None)

    def add_state(self, window: Any, tag: Any, value: Any) -> None:
        number, tags = self.number(window), self.cell.tags
        name = number, tag.tag
        if tag is self.driver.ELEMENTS:
            self.elements(number).append(value)
            self.cell.unfired.add(number)
        elif tag is self.driver.WATERMARK_HOLD:
            combined = tag.timestamp_combiner_impl.combine_all([self.get_state(window, tag), value]).micros
            tags[name] = combined
            if value.micros >= self.watermark:  # a late pane cannot be on time below, so it holds nothing back
                self.cell.holds[number] = combined
        elif isinstance(tag, trigger._CombiningValueStateTag):
            combine = tag.combine_fn
            tags[name] = combine.compact(combine.add_input(tags.get(name) or combine.create_accumulator(), value))
        elif value not in tags.setdefault(name, []):
            tags[name].append(value)

    def get_state(self, window: Any, tag: Any) -> Any:
        number = self.number(window)
        if tag is self.driver.ELEMENTS:  # it is read only for a pane
            self.cell.unfired.discard(number)
            return list(self.elements(number))
        found = self.cell.tags.get((number, tag.tag))
        if tag is self.driver.WATERMARK_HOLD:
            return None if found is None else Timestamp(micros=found)
        if isinstance(tag, trigger._CombiningValueStateTag):
            return tag.combine_fn.extract_output(found or tag.combine_fn.create_accumulator())
        return found or []

    def clear_state(self, window: Any, tag: Any) -> None:
        number = self.number(window)
        if tag is self.driver.ELEMENTS:
            self.elements(number).clear()
        elif tag is self.driver.WATERMARK_HOLD:
            self.cell.holds.pop(number, None)
        self.cell.tags.pop((number, tag.tag), None)
