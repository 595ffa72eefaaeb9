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
from apache_beam.transforms.window import GlobalWindow

from rainband import Tuple
from rainband.beam.chunks import pack, unpack
from rainband.beam.operator import StageOperator
from rainband.beam.records import Name
from rainband.beam.times import MIN, just_before

Need = tuple[tuple[str, bytes, int], ...]
"""What an element reads of the side inputs: for each its tag, a window, and the end of that window."""

LOOK_S = 0.05
REMOVED = ("", b"", b"")  # in place of a version, this entry has the time before which all windows were removed


class Sides:
    """The state maps a tag, a window and a key to a version and to chunks of values. Most side inputs use no key."""

    def __init__(self, operator: StageOperator) -> None:
        stage, bundles = operator.stage, operator.bundles
        self.scope, self.bolt, self.bundles = operator.scope, operator.bolt, bundles
        self.sides = {side.tag: side for side in stage.sides}
        self.by_source = {side.source: side for side in stage.sides}
        self.coders = {side.tag: bundles.coder_of(side.collection) for side in stage.sides}
        specs = api.ParDoPayload.FromString(bundles.descriptor.transforms[stage.step].spec.payload).side_inputs
        context = bundles.factory.context
        self.mappings = {tag: SideInputData.from_runner_api(specs[tag], context).window_mapping_fn for tag in specs}
        self.are_global = all(isinstance(coder.window_coder, GlobalWindowCoder) for coder in self.coders.values())
        self.views: dict[tuple[str, bytes, bool], Any] = {}
        self.present: set[tuple[str, bytes]] | None = None
        self.global_need = self.need_of(GlobalWindow()) if self.are_global else ()

    def need_of(self, window: Any) -> Need:
        mapped = [(tag, self.mappings[tag](window)) for tag in sorted(self.sides)]
        return tuple([(tag, self.coders[tag].window_coder.encode(one), one.end.micros) for tag, one in mapped])

    def store(self, tup: Tuple) -> None:
        side, values = self.by_source[tup.component, tup.stream], self.bolt.sides
        for key, window, version, rows in unpack(tup["chunk"]):
            place = side.tag, window, key
            known, chunks = values.get(place) or (version, ())
            if not (side.replaces and side.is_single):
                values[place] = max(known, version), (*(chunks if version <= known else ()), pack(rows))
            elif version >= known:
                values[place] = version, (pack(rows[-1:]),)
            self.changed(side.tag, window)

    def remove_before(self, horizon: int) -> None:
        """Remove the windows that end before this time."""
        values = self.bolt.sides
        values[REMOVED] = max(horizon, values.get(REMOVED, (MIN,))[0]), ()
        for tag, window, key in list(values):
            if tag and self.coders[tag].window_coder.decode(window).end.micros < horizon:
                del values[tag, window, key]
                self.changed(tag, window)

    def is_removed(self, need: Need) -> bool:
        return any(end < self.bolt.sides.get(REMOVED, (MIN,))[0] for _, _, end in need)

    def clock(self) -> float:
        """The lowest watermark of the side inputs for which elements may still have to wait."""
        awaited = [side for side in self.sides.values() if not (side.is_eager and self.has_values(side.tag, b""))]
        return min([self.scope.input_clock(side.source) for side in awaited])

    def changed(self, tag: str, window: bytes) -> None:
        self.present = None
        # Beam caches what it makes of the values, too.
        if [self.views.pop((tag, window, is_map)) for is_map in (False, True) if (tag, window, is_map) in self.views]:
            self.bundles.forget()

    def has_values(self, tag: str, window: bytes) -> bool:
        if self.present is None:
            self.present = {place[:2] for place in self.bolt.sides}
        return (tag, window) in self.present

    def missing(self, need: Need) -> tuple[str, int] | None:
        """The tag and the end of a window that cannot be read yet."""
        for tag, window, end in need:
            side = self.sides[tag]
            clock = self.scope.input_clock(side.source)
            has_ended = clock > just_before(end) if side.is_endless else clock == math.inf
            if not (has_ended or (side.is_eager and self.has_values(tag, window))):
                return tag, end
        return None

    def wake_when_ready(self, tag: str, end: int, name: Name) -> None:
        side = self.sides[tag]
        if side.is_eager:  # the call that gets its first value cannot reach the lanes that wait for it
            self.scope.set_real_timer(self.scope.now() + LOOK_S, name)
        else:
            self.scope.set_input_timer(side.source, just_before(end) if side.is_endless else sys.float_info.max, name)

    def read(self, state_key: Any) -> Iterable[Any]:
        """The values that one of Beam's StateKeys asks for."""
        is_map = state_key.HasField("multimap_side_input")
        asked = state_key.multimap_side_input if is_map else state_key.iterable_side_input
        place = asked.side_input_id, asked.window, is_map
        if place not in self.views:
            self.views[place] = self.view_of(*place)
        found: Iterable[Any] = self.views[place].get(asked.key, ()) if is_map else self.views[place]
        return found

    def view_of(self, tag: str, window: bytes, is_map: bool) -> Any:
        coder, stored = self.coders[tag].wrapped_value_coder, self.bolt.sides
        decode = coder.get_impl().decode
        chunks = [chunk for place in list(stored) if place[:2] == (tag, window) for chunk in stored[place][1]]
        values = [decode(row) for chunk in chunks for row in unpack(chunk)]
        if not is_map:
            return values
        by_key, encode = defaultdict(list), coder.key_coder().get_impl().encode_nested
        for key, value in values:
            by_key[encode(key)].append(value)
        return by_key
