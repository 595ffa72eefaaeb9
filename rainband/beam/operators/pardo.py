"""A ParDo whose elements may have to wait: for side inputs, for a checkpoint, or for a bundle that is worth a file.

Elements that wait for the same thing share a queue, which holds the watermark.
"""

from __future__ import annotations

import secrets
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import chain
from typing import Any

from rainband import Tuple
from rainband.beam.chunks import Group, elements_of, in_each_window, pack, row_of, unpack
from rainband.beam.files import check_later_pane
from rainband.beam.operators.operator import StageOperator
from rainband.beam.operators.records import Name, Queue
from rainband.beam.operators.side_inputs import Need, Sides
from rainband.beam.stages import Kind
from rainband.beam.times import LAST_S, MIN, micros_of

Work = tuple[Tuple | None, list[Group]]
"""Groups of one lane, and the tuple that selects the lane unless it is that of the call."""

WAITING = ("waiting",)
BUNDLE_BYTES = 4 << 20
FILE_BYTES = 32 << 20
GRACE_S = 60.0  # how long other tasks get to read a complete side window


class ParDo(StageOperator):
    """A queue is named ("queue", need, token). The note of WAITING has the name and the hold of each."""

    def start(self) -> None:
        super().start()
        self.coder = self.bundles.coder_of(self.stage.head)
        self.whole = self.coder.get_impl()
        self.lateness: int = self.bundles.windowing_of(self.stage.head).allowed_lateness.micros
        self.sides = Sides(self)
        self.may_wait = bool(self.stage.sides or self.stage.vacant) or self.stage.needs_stable_input
        self.removes_sides = self.stage.is_endless and not (self.sides.are_global or self.stage.kind is Kind.SPLITTABLE)
        self.horizon = MIN  # no element that is on time reads a side window that ends before it
        self.next_horizon = MIN, 0.0  # with the real time from which it applies

    @contextmanager
    def call(self) -> Iterator[None]:
        with super().call():
            try:
                yield
            finally:
                # Before any watermark, a real timer gets the last call's time, which must not move the horizon.
                if self.removes_sides:
                    self.scope.time = MIN / 1e6

    def accept(self, work: Iterable[Work]) -> None:
        """Process elements that need not wait."""
        self.run(self.elements_in(self.whole, (row for _, groups in work for group in groups for row in group[2])))

    def blocking_get(self, state_key: Any, coder: Any) -> Iterable[Any]:
        """Beam reads side inputs through this method of its state handler."""
        return self.sides.read(state_key)

    def take(self, tups: list[Tuple]) -> None:
        ready: list[Work] = []
        for tup in tups:
            if (tup.component, tup.stream) in self.sides.by_source:
                self.scope.select(tup)
                self.take_side(tup)
        for tup in tups:
            if (tup.component, tup.stream) in self.stage.inputs:
                self.scope.select(tup)
                ready += [(tup, groups) for groups in self.admit(unpack(tup["chunk"]), micros_of(self.scope.clock))]
        if ready:
            self.accept(ready)

    def take_side(self, tup: Tuple) -> None:
        self.sides.store(tup)
        if self.removes_sides:
            self.sides.remove_before(self.horizon)
            self.scope.set_real_timer(self.scope.now(), ("horizon",))

    def move_horizon(self) -> None:
        """Advance the time before which side windows are removed. In a real timer, `scope.time` is the lowest hold.

        After an update, all tasks get the side inputs of the first task, which does not know their holds. So it keeps
        the windows that are not complete, and gives the other tasks time to read those that are.
        """
        horizon = micros_of(min(self.scope.time, self.scope.clock, self.sides.clock())) - self.lateness
        if len(self.bolt.context.tasks()) == 1:
            self.horizon = horizon
        elif self.scope.now() >= self.next_horizon[1]:
            self.horizon, self.next_horizon = self.next_horizon[0], (horizon, self.scope.now() + GRACE_S)

    def admit(self, groups: list[Group], clock: int) -> Iterator[list[Group]]:
        """Yield the groups that can be processed now. Queue the others, with a hold that is not before `clock`."""
        if not self.may_wait:
            yield groups
            return
        stage = self.stage
        for need, (found, earliest) in self.by_need(groups).items():
            # A checkpoint vouches only for what had arrived before it, so such a queue takes nothing more.
            name = ("queue", need, secrets.token_hex(8) if stage.needs_stable_input else "")
            queue = Queue(self.records, name)
            if not (queue.size or stage.needs_stable_input or stage.gathers or self.sides.missing(need)):
                yield found
                continue
            was_empty = not queue.size
            queue.append(pack(found))
            self.hold(name, max(earliest, clock) if stage.is_endless else MIN)
            if stage.gathers and queue.size < FILE_BYTES:
                self.scope.set_timer(LAST_S, name)
            elif was_empty or stage.gathers:
                self.scope.set_real_timer(self.scope.now(), name)

    def by_need(self, groups: list[Group]) -> dict[Need, tuple[list[Group], int]]:
        """The groups by what they read of the side inputs, with a time that none of their elements is before."""
        if self.sides.are_global:
            return {self.sides.global_need: (groups, MIN)}
        needs: dict[Any, Need] = {}
        rows: dict[Need, dict[bytes, list[Any]]] = defaultdict(lambda: defaultdict(list))
        earliest: dict[Need, int] = {}
        for key, _, encoded in groups:
            for element in chain.from_iterable(map(in_each_window, self.elements_in(self.whole, encoded))):
                window = element.windows[0]
                need = needs.get(window) or needs.setdefault(window, self.sides.need_of(window))
                if self.sides.is_removed(need):
                    self.drop_late(element.value, window)
                    continue
                if element.pane_info.index > 0:
                    check_later_pane(self.stage.step, window)
                rows[need][key].append(row_of(self.whole, element, self.bundles.origin))
                earliest[need] = min(element.timestamp_micros, earliest.get(need, element.timestamp_micros))
        return {need: ([(key, b"", found) for key, found in rows[need].items()], earliest[need]) for need in rows}

    def hold(self, name: Name, at: int | None) -> None:
        """Lower the hold of a queue, or with None release it."""
        holds = dict(self.records.note(WAITING) or ())
        if at is None:
            del holds[name]
            self.scope.release(name)
        elif name not in holds or at < holds[name]:
            holds[name] = at
            self.scope.hold(name, at / 1e6)
        else:
            return
        self.records.set_note(WAITING, tuple(holds.items()) or None)

    def watermark(self) -> int:
        """That of the current lane. It waits with the lane's elements, so that no timer overtakes them."""
        holds = [at for _, at in self.records.note(WAITING) or ()] if self.may_wait else []
        return min([super().watermark(), *holds])

    def wake(self, name: Name) -> None:
        if name[0] == "horizon":
            self.move_horizon()
        elif name[0] == "drain":
            self.drain(name[1])
        elif not self.sides.is_current(name[1]):
            self.drain(name)
        elif missing := self.sides.missing(name[1]):
            self.sides.wake_when_ready(*missing, name)
        elif self.stage.needs_stable_input:
            self.scope.after_checkpoint(("drain", name))
        else:
            self.drain(name)

    def drain(self, name: Name) -> None:
        is_current = self.sides.is_current(name[1])
        if missing := is_current and self.sides.missing(name[1]):  # after a restart, their clocks begin again
            self.sides.wake_when_ready(*missing, ("drain", name))
            return
        queue = Queue(self.records, name)
        if not queue.size:
            return
        chunks = map(unpack, queue.pop(FILE_BYTES if self.stage.gathers else BUNDLE_BYTES))
        if not is_current:
            hold = dict(self.records.note(WAITING))[name]
            self.accept([(None, groups) for chunk in chunks for groups in self.admit(chunk, hold)])
        elif self.sides.is_removed(name[1]):
            self.give_up_waiting([row for chunk in chunks for group in chunk for row in group[2]])
        else:
            self.accept((None, chunk) for chunk in chunks)
        if queue.size:
            self.scope.set_real_timer(self.scope.now(), ("drain", name))
        else:
            self.hold(name, None)

    def give_up_waiting(self, rows: list[Any]) -> None:
        """For elements whose task was more than GRACE_S behind the first one when an update copied its side inputs."""
        reason = f"an update removed its side input while it waited in '{self.stage.step}'"
        for element in elements_of(self.whole, rows):
            self.drop_late(element.value, element.windows[0], reason)
        self.bolt.context.report_degraded(f"an update caused elements waiting in '{self.stage.step}' to become late")
