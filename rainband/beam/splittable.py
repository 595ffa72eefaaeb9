"""A splittable DoFn. Each restriction is a record with a timer in real time, and with a hold for its watermark.

A call works on one restriction for a *slice* of time. Then a thread splits the rest off, which is stored again. So
checkpoints, back-pressure and the other restrictions get their turn.
"""

from __future__ import annotations

import secrets
import threading
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from rainband.beam.chunks import elements_of, in_each_window, pack, row_of, unpack
from rainband.beam.pardo import ParDo, Work
from rainband.beam.records import Name
from rainband.beam.times import MIN

RESTRICTION = "restriction"
BATCH_SLICE_S, STREAM_SLICE_S = 1.0, 0.25
POLL_S = 0.02  # the least pause of a DoFn that has found nothing to do
FRACTIONS = (0.0, 0.001, 0.05)  # some trackers cannot split at the record that is being read


class Splittable(ParDo):
    def accept(self, work: Iterable[Work]) -> None:
        for tup, groups in work:
            if tup is not None:
                self.scope.select(tup)
            for _, _, rows in groups:
                for element in elements_of(self.whole, rows):
                    hold = element.timestamp_micros if self.stage.emits_endlessly else MIN
                    for one in in_each_window(element):
                        self.keep(one, hold, 0.0, STREAM_SLICE_S if self.stage.emits_endlessly else BATCH_SLICE_S)

    def keep(self, element: Any, hold: int, delay_s: float, slice_s: float) -> None:
        name = (RESTRICTION, secrets.token_hex(8))
        self.records.set_note(name, pack((row_of(self.whole, element), hold, slice_s)))
        self.scope.hold(name, hold / 1e6)
        self.scope.set_real_timer(self.scope.now() + delay_s, name)

    def wake(self, name: Name) -> None:
        if name[0] != RESTRICTION:
            super().wake(name)
            return
        row, hold, slice_s = unpack(self.records.note(name))
        (element,) = elements_of(self.whole, [row])
        before = self.restriction_of(element)
        split_off, deferred = self.process_for(element, slice_s)
        self.records.delete(name)
        self.scope.release(name)
        for rest in (*split_off, *deferred):
            watermark = rest.current_watermark if self.stage.emits_endlessly else None
            delay_s = float(rest.deferred_timestamp or 0)
            if self.restriction_of(rest.residual_value) == before:
                # It has claimed nothing. If it was interrupted, it takes longer than a slice to open its input.
                delay_s, slice_s = max(delay_s, POLL_S), slice_s * 2 if split_off else slice_s
            self.keep(rest.residual_value, hold if watermark is None else watermark.micros, delay_s, slice_s)

    def restriction_of(self, element: Any) -> Any:
        """The encoded restriction, without its size and the state of its watermark estimator."""
        coder = self.coder.wrapped_value_coder.key_coder().value_coder().key_coder()
        return coder.encode(element.value[0][1][0])

    def process_for(self, element: Any, slice_s: float) -> tuple[list[Any], list[Any]]:
        """The rests that were split off, and those that the DoFn has deferred itself."""
        done = threading.Event()
        with self.bundle() as process, ThreadPoolExecutor(1, "beam-splitter") as pool:
            splitting = pool.submit(split_after, self.bundles.ops[self.stage.step], slice_s, done)
            try:
                process(element)
            finally:
                done.set()
            split_off = splitting.result()
        return split_off, [rest for _, rest in self.bundles.execution.delayed_applications]


def split_after(op: Any, slice_s: float, done: threading.Event) -> list[Any]:
    """The rest that was split off the running restriction, unless it ends first or cannot be split."""
    while not done.wait(slice_s):
        for fraction in FRACTIONS:
            try:
                split = op.try_split(fraction)
            except NotImplementedError:
                return []
            if split:
                return [rest for _, rest in split[1]]
    return []
