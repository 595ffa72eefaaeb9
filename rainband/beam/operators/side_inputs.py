"""The side inputs of a ParDo. Every task has all their values, in shared state."""

from __future__ import annotations

import math
import sys
from collections import defaultdict
from collections.abc import Iterable
from typing import Any

from apache_beam.coders.coders import GlobalWindowCoder
from apache_beam.portability.api import beam_runner_api_pb2 as api
from apache_beam.pvalue import SideInputData
from apache_beam.transforms.window import GlobalWindow, WindowFn
from apache_beam.utils.timestamp import Timestamp

from rainband import Tuple, UsageError
from rainband.beam.chunks import pack, unpack
from rainband.beam.operators.operator import StageOperator
from rainband.beam.operators.records import Name
from rainband.beam.times import MIN, just_before, micros_of

Need = tuple[tuple[str, bytes, int], ...]
"""What an element reads of the side inputs: for each its slot, a window, and the end of that window."""

LOOK_S = 0.05
FROM_KEY = b"k"  # how an origin begins, unless the element has come through a Flatten
REMOVED = ("", b"", b"")  # in place of a version, this entry has the time before which all windows were removed


class Sides:
    """The state maps a slot, a window and a key to a version and to chunks of values. Most side inputs use no key."""

    def __init__(self, operator: StageOperator) -> None:
        stage, bundles = operator.stage, operator.bundles
        self.scope, self.bolt, self.bundles = operator.scope, operator.bolt, bundles
        self.slots = {side.tag: side.slot or side.tag for side in stage.sides}
        self.sides = {self.slots[side.tag]: side for side in stage.sides}
        self.by_source = {side.source: side for side in stage.sides}
        self.coders = {slot: bundles.coder_of(side.collection) for slot, side in self.sides.items()}
        specs = api.ParDoPayload.FromString(bundles.descriptor.transforms[stage.step].spec.payload).side_inputs
        data = {self.slots[tag]: SideInputData.from_runner_api(specs[tag], bundles.factory.context) for tag in specs}
        self.mappings = {slot: one.window_mapping_fn for slot, one in data.items()}
        self.window_fns = [bundles.windowing_of(side.collection).windowfn for side in stage.sides]
        self.are_global = all(isinstance(coder.window_coder, GlobalWindowCoder) for coder in self.coders.values())
        self.views: dict[tuple[str, bytes, bool], Any] = {}
        self.present: set[tuple[str, bytes]] | None = None
        self.global_need = self.need_of(GlobalWindow()) if self.are_global else ()
        self.may_have_leftovers = bool(stage.vacant)

    def need_of(self, window: Any) -> Need:
        mapped = [(slot, self.mappings[slot](window)) for slot in sorted(self.sides)]
        return tuple([(slot, self.coders[slot].window_coder.encode(one), one.end.micros) for slot, one in mapped])

    def is_current(self, need: Need) -> bool:
        """It is not, if an update has added or removed a side input since."""
        return [slot for slot, _, _ in need] == sorted(self.sides)

    def store(self, tup: Tuple) -> None:
        side, values = self.by_source[tup.component, tup.stream], self.bolt.sides
        slot = self.slots[side.tag]
        if self.may_have_leftovers:  # only a call for a side input may change shared state
            self.may_have_leftovers = False
            for place in [place for place in values if place[0] and place[0] not in self.sides]:
                del values[place]
                values[mark_of(place[0])] = 0, ()
        values.pop(mark_of(slot), None)
        for *origins, key, window, version, rows in unpack(tup["chunk"]):  # release 0.2.0 sent no origin
            origin = b"".join(origins)
            if origin and (key or origin.startswith(FROM_KEY)):  # and so stored the earlier pane in this place
                values.pop((slot, window, key), None)
            place = slot, window, b"\xff" + origin if origin else key
            known, chunks = values.get(place) or (version, ())
            if version < known and (origin or side.is_single):
                continue
            if side.replaces and side.is_single:
                values[place] = version, (pack(rows[-1:]),)
            else:
                values[place] = max(known, version), (*(chunks if version <= known else ()), pack(rows))
            self.changed(slot, window)

    def remove_before(self, horizon: int) -> None:
        """Remove the windows that end before this time."""
        values = self.bolt.sides
        values[REMOVED] = max(horizon, values.get(REMOVED, (MIN,))[0]), ()
        for slot, window, key in list(values):
            if slot in self.coders and self.coders[slot].window_coder.decode(window).end.micros < horizon:
                del values[slot, window, key]
                self.changed(slot, window)

    def is_removed(self, need: Need) -> bool:
        return any(end < self.bolt.sides.get(REMOVED, (MIN,))[0] for _, _, end in need)

    def clock(self) -> float:
        """A time before which no element waits, in any task: the start of the earliest window that is not complete.

        An element that waits for that window also needs those of the other side inputs, which may be much shorter.
        """
        starts = [math.inf]
        for (slot, side), window_fn in zip(self.sides.items(), self.window_fns, strict=True):
            clock = self.scope.input_clock(side.source)
            if clock == math.inf or (side.is_eager and self.has_values(slot, b"")):
                continue
            if not side.is_endless or micros_of(clock) == MIN:
                return -math.inf
            windows = window_fn.assign(WindowFn.AssignContext(Timestamp(micros=micros_of(clock))))
            starts += [clock, *[start_of(window) for window in windows]]
        return min(starts)

    def changed(self, slot: str, window: bytes) -> None:
        self.present = None
        # Beam caches what it makes of the values, too.
        if [self.views.pop((slot, window, is_map)) for is_map in (False, True) if (slot, window, is_map) in self.views]:
            self.bundles.forget()

    def has_values(self, slot: str, window: bytes) -> bool:
        if self.present is None:
            self.present = {place[:2] for place in self.bolt.sides}
        return (slot, window) in self.present

    def missing(self, need: Need) -> tuple[str, int] | None:
        """The slot and the end of a window that cannot be read yet."""
        for slot, window, end in need:
            side = self.sides[slot]
            clock = self.scope.input_clock(side.source)
            has_ended = clock > just_before(end) if side.is_endless else clock == math.inf
            if not (has_ended or (side.is_eager and self.has_values(slot, window))):
                return slot, end
        return None

    def wake_when_ready(self, slot: str, end: int, name: Name) -> None:
        side = self.sides[slot]
        if side.is_eager:  # the call that gets its first value cannot reach the lanes that wait for it
            self.scope.set_real_timer(self.scope.now() + LOOK_S, name)
        else:
            self.scope.set_input_timer(side.source, just_before(end) if side.is_endless else sys.float_info.max, name)

    def read(self, state_key: Any) -> Iterable[Any]:
        """The values that one of Beam's StateKeys asks for."""
        is_map = state_key.HasField("multimap_side_input")
        asked = state_key.multimap_side_input if is_map else state_key.iterable_side_input
        place = self.slots[asked.side_input_id], asked.window, is_map
        if place not in self.views:
            self.views[place] = self.view_of(*place)
        found: Iterable[Any] = self.views[place].get(asked.key, ()) if is_map else self.views[place]
        return found

    def view_of(self, slot: str, window: bytes, is_map: bool) -> Any:
        coder, stored = self.coders[slot].wrapped_value_coder, self.bolt.sides
        if mark_of(slot) in stored and not self.sides[slot].is_endless:  # after a rollback
            fix = "Use rollback --with-state, or --update with a --transform_name_mapping that drops its source"
            raise UsageError(f"an update has deleted the side input '{self.sides[slot].step or slot}'. {fix}")
        decode = coder.get_impl().decode
        chunks = [chunk for place in list(stored) if place[:2] == (slot, window) for chunk in stored[place][1]]
        values = [decode(row) for chunk in chunks for row in unpack(chunk)]
        if not is_map:
            return values
        by_key, encode = defaultdict(list), coder.key_coder().get_impl().encode_nested
        for key, value in values:
            by_key[encode(key)].append(value)
        return by_key


def mark_of(slot: str) -> tuple[str, bytes, bytes]:
    """The entry that says that the values of a side input were deleted, because the job no longer had it."""
    return "", slot.encode(), b""


def start_of(window: Any) -> float:
    """In seconds. A window of the user need not have a start."""
    try:
        return float(window.start.micros / 1e6)
    except AttributeError, NotImplementedError:
        return -math.inf
