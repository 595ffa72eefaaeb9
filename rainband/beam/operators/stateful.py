"""A ParDo with state or timers. Beam turns every kind of state into a bag, which is the list of one record."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec
from apache_beam.coders.coder_impl import PaneInfoCoderImpl
from apache_beam.coders.coders import GlobalWindowCoder
from apache_beam.portability.api import beam_runner_api_pb2 as api
from apache_beam.runners.worker.bundle_processor import TimerInfo
from apache_beam.transforms.userstate import Timer
from apache_beam.utils.timestamp import Timestamp

from rainband import Tuple
from rainband.beam.chunks import in_each_window, pack
from rainband.beam.operators.agenda import AGENDA, Agenda, Due
from rainband.beam.operators.pardo import ParDo, Work
from rainband.beam.operators.records import Name
from rainband.beam.times import MAX, expiry_of

FIRINGS_MAX = 1000  # of one cell in one bundle, because a timer may set itself again and again


class StoredTimer(msgspec.Struct, array_like=True):
    at: int
    is_real: bool
    hold: int
    pane: bytes


class UserCell(msgspec.Struct, array_like=True):
    """The timers of one key and window, by family and tag. Its state is removed after `expiry` and the last timer."""

    expiry: int | None
    timers: dict[tuple[str, str], StoredTimer] = {}
    hold: int | None = None
    asked: list[int | None] = msgspec.field(default_factory=lambda: [None, None])


decode_cell = msgspec.msgpack.Decoder(UserCell).decode
PANES = PaneInfoCoderImpl()


class TimerChanges:
    """Stands for the coder and the stream to which Beam writes the timers of a family."""

    def __init__(self, operator: Stateful, family: str, is_real: bool) -> None:
        self.operator, self.family, self.is_real = operator, family, is_real

    def encode_to_stream(self, timer: Any, stream: object, nested: bool) -> None:
        timers, name = self.operator.cell_of(timer.windows[0]).timers, (self.family, timer.dynamic_timer_tag)
        if timer.clear_bit:
            timers.pop(name, None)
        else:
            at, hold = min(MAX, timer.fire_timestamp.micros), Timestamp.of(timer.hold_timestamp).micros
            timers[name] = StoredTimer(at, self.is_real, hold, PANES.encode(timer.paneinfo))

    def maybe_flush(self) -> None:
        """Nothing is buffered."""


class Stateful(ParDo):
    """A bundle may span many lanes. `key` is the key that is being processed, and `cells` are its cells by window."""

    def start(self) -> None:
        super().start()
        self.agenda = Agenda(self)
        payload = api.ParDoPayload.FromString(self.bundles.descriptor.transforms[self.stage.step].spec.payload)
        self.states = list(payload.state_specs)
        self.timers = {
            family: TimerChanges(self, family, spec.time_domain != api.TimeDomain.EVENT_TIME)
            for family, spec in payload.timer_family_specs.items()
        }
        self.window_coder = self.coder.window_coder.get_impl()
        self.decode_key = self.coder.key_coder().get_impl().decode_nested
        self.expires = self.stage.is_endless and not isinstance(self.coder.window_coder, GlobalWindowCoder)
        self.key = b""
        self.cells: dict[Any, UserCell] = {}
        self.tuples: dict[bytes, Tuple] = {}  # one that selects the lane of each key
        self.selected: Tuple | None = None

    def connect_timers(self) -> None:
        for family, changes in self.timers.items():
            self.bundles.ops[self.stage.step].add_timer_info(family, TimerInfo(changes, changes))

    def select(self, tup: Tuple | None) -> None:
        if tup is not None and tup is not self.selected:
            self.selected = tup
            self.scope.select(tup)

    def accept(self, work: Iterable[Work]) -> None:
        with self.bundle() as process:
            self.connect_timers()
            for tup, groups in work:
                self.select(tup)
                watermark = self.watermark()
                for self.key, _, rows in groups:
                    if tup is not None:
                        self.tuples[self.key] = tup
                    elements = self.elements_in(self.whole, rows)
                    for element in self.on_time(elements, watermark) if self.expires else elements:
                        process(element)
                    self.save_cells()
        self.end_bundle()

    def end_bundle(self) -> None:
        self.tuples.clear()
        self.selected = None
        self.bundles.forget()

    def on_time(self, elements: Iterable[Any], watermark: int) -> Iterable[Any]:
        """The elements whose windows have not expired. Each such window gets a cell, which will remove its state."""
        for element in elements:
            for one in in_each_window(element):
                if expiry_of(one.windows[0], self.lateness) <= watermark:
                    self.drop_late(one.value, one.windows[0])
                else:
                    self.cell_of(one.windows[0])
                    yield one

    def cell_of(self, window: Any) -> UserCell:
        cell = self.cells.get(window)
        if cell is None:
            self.select(self.tuples.get(self.key))
            note = self.records.note(("cell", self.key, self.window_coder.encode(window)))
            expiry = expiry_of(window, self.lateness) if self.expires else None
            cell = self.cells[window] = UserCell(expiry) if note is None else decode_cell(note)
        return cell

    def save_cells(self) -> None:
        for window, cell in self.cells.items():
            self.select(self.tuples.get(self.key))  # a later step may have read the bag of another key meanwhile
            name, timers = ("cell", self.key, self.window_coder.encode(window)), cell.timers.values()
            # A timer in event time needs no hold, because the watermarks below wait until it has fired.
            hold = min([timer.hold for timer in timers if timer.is_real], default=None)
            if hold is not None and hold != cell.hold:
                self.scope.hold(name, hold / 1e6)
            elif hold is None and cell.hold is not None:
                self.scope.release(name)
            cell.hold = hold
            wanted = [min([t.at for t in timers if t.is_real == is_real], default=None) for is_real in (False, True)]
            if timers or cell.expiry is not None:
                self.agenda.ask(self.key, name[2], cell.asked, wanted if timers else [cell.expiry, None])
                self.records.set_note(name, pack(cell))
            else:
                self.records.delete(name)
        self.cells.clear()

    def hold(self, name: Name, at: int | None) -> None:
        super().hold(name, at)
        if at is None:
            self.agenda.resume()

    def wake(self, name: Name) -> None:
        if name[0] != AGENDA:
            super().wake(name)
            return
        cells = list(self.agenda.take(name))
        if not cells:
            return
        with self.bundle():
            self.connect_timers()
            expired = [due for due in cells if self.fire(due)]
        self.end_bundle()
        for due in expired:  # Beam writes the state at the end of the bundle
            for state in self.states:
                self.records.delete(("state", due.key, due.window, state))

    def fire(self, due: Due) -> bool:
        """Fire the timers of a cell that are due, in order of time. Returns whether its state has expired."""
        self.key, window = due.key, self.window_coder.decode(due.window)
        cell = self.cell_of(window)
        if cell.asked[due.is_real] != due.at:  # it has been woken since it asked for this time
            self.cells.clear()
            return False
        cell.asked[due.is_real] = None
        # Timers in processing time that these calls set wait for their turn, even at the end of the input.
        real = {name: timer for name, timer in cell.timers.items() if timer.is_real and due.is_real}
        for _ in range(FIRINGS_MAX):
            ready = [
                (timer.is_real, timer.at, name)
                for name, timer in cell.timers.items()
                if (real.get(name) is timer and timer.at <= due.now if timer.is_real else timer.at <= due.watermark)
            ]
            if not ready:
                break
            family, tag = name = min(ready)[2]
            timer = cell.timers.pop(name)
            at, pane = Timestamp(micros=timer.at), PANES.decode(timer.pane)
            fired = Timer(self.decode_key(due.key), tag, (window,), False, at, at, pane)
            self.bundles.ops[self.stage.step].process_timer(family, fired)
        has_expired = cell.expiry is not None and cell.expiry <= due.watermark and not cell.timers
        if has_expired:
            cell.expiry = None
        self.save_cells()
        return has_expired

    # Beam's state handler

    def bag_of(self, state_key: Any) -> tuple[Any, Any]:
        """The stored list, and for an ordered list the range of it that is meant."""
        is_ordered = state_key.HasField("ordered_list_user_state")
        asked = state_key.ordered_list_user_state if is_ordered else state_key.bag_user_state
        self.select(self.tuples.get(asked.key))
        bag = self.records.items(("state", asked.key, asked.window, asked.user_state_id))
        return bag, range(asked.range.start, asked.range.end) if is_ordered else None

    def blocking_get(self, state_key: Any, coder: Any) -> Iterable[Any]:
        if not state_key.WhichOneof("type").endswith("user_state"):
            return self.sides.read(state_key)
        bag, wanted = self.bag_of(state_key)
        if wanted is None:
            return [coder.decode(row) for row in bag]
        return [coder.decode(row) for _, row in sorted([item for item in bag if item[0] in wanted], key=time_of)]

    def extend(self, state_key: Any, coder: Any, values: Iterable[Any]) -> None:
        bag, wanted = self.bag_of(state_key)
        bag.extend([coder.encode(value) if wanted is None else (value[0], coder.encode(value)) for value in values])

    def clear(self, state_key: Any) -> None:
        bag, wanted = self.bag_of(state_key)
        kept = [] if wanted is None else [item for item in bag if item[0] not in wanted]
        bag.clear()
        bag.extend(kept)


def time_of(item: tuple[int, bytes]) -> int:
    return item[0]
