"""A splittable DoFn. Restrictions are records with a timer in real time, and with a hold for their watermark.

A call works on one record for a *slice* of time. Then a thread splits the rest off, which is stored again. So
checkpoints, back-pressure and the other records get their turn.

Bounded restrictions share a record, and their slice is longer while it emits nothing. That is for combiners, which
emit each of their keys at the end of every bundle.
"""

from __future__ import annotations

import secrets
import threading
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from rainband.beam.chunks import elements_of, in_each_window, pack, row_of, unpack
from rainband.beam.operators.failures import Failures
from rainband.beam.operators.pardo import ParDo, Work
from rainband.beam.operators.records import Name
from rainband.beam.times import MIN

RESTRICTION = "restriction"
# Under a memory budget, a batch also gets the short slice, because the output of a slice stays in memory until it ends.
BATCH_SLICE_S, STREAM_SLICE_S = 1.0, 0.25
SILENT_SLICES = 8  # how many slices a bounded bundle may last while it emits nothing
POLL_S = 0.02  # the least pause of a DoFn that has found nothing to do
FRACTIONS = (0.0, 0.001, 0.05)  # some trackers cannot split at the record that is being read


class Splittable(ParDo):
    def accept(self, work: Iterable[Work]) -> None:
        for tup, groups in work:
            if tup is not None:
                self.scope.select(tup)
            for _, _, rows in groups:
                elements = [one for element in elements_of(self.whole, rows) for one in in_each_window(element)]
                if self.stage.emits_endlessly:
                    for element in elements:
                        self.keep([element], element.timestamp_micros, 0.0, STREAM_SLICE_S)
                elif elements:
                    self.keep(elements, MIN, 0.0, STREAM_SLICE_S if self.has_budget else BATCH_SLICE_S)

    def keep(self, elements: list[Any], hold: int, delay_s: float, slice_s: float) -> None:
        name = (RESTRICTION, secrets.token_hex(8))
        first, *others = [row_of(self.whole, element) for element in elements]
        self.records.set_note(name, pack((first, hold, slice_s, *others)))
        self.scope.hold(name, hold / 1e6)
        self.scope.set_real_timer(self.scope.now() + delay_s, name)

    def wake(self, name: Name) -> None:
        if name[0] != RESTRICTION:
            super().wake(name)
            return
        first, hold, slice_s, *others = unpack(self.records.note(name))
        elements = list(elements_of(self.whole, [first, *others]))
        before = set(map(self.restriction_of, elements))
        split_off, deferred, waiting = self.process_for(elements, slice_s)
        self.records.delete(name)
        self.scope.release(name)
        for rest in (*split_off, *deferred):
            watermark = rest.current_watermark if self.stage.emits_endlessly else None
            delay_s = float(rest.deferred_timestamp or 0)
            if self.restriction_of(rest.residual_value) in before:
                # It has claimed nothing. If it was interrupted, it takes longer than a slice to open its input.
                delay_s, slice_s = max(delay_s, POLL_S), slice_s * 2 if split_off else slice_s
            self.keep([rest.residual_value], hold if watermark is None else watermark.micros, delay_s, slice_s)
        if waiting:
            self.keep(waiting, hold, 0.0, slice_s)

    def restriction_of(self, element: Any) -> Any:
        """The encoded restriction, without its size and the state of its watermark estimator."""
        coder = self.coder.wrapped_value_coder.key_coder().value_coder().key_coder()
        return coder.encode(element.value[0][1][0])

    def process_for(self, elements: list[Any], slice_s: float) -> tuple[list[Any], list[Any], list[Any]]:
        """The rests that were split off, those that the DoFn has deferred itself, and the elements not yet begun."""
        done, over, left = threading.Event(), threading.Event(), iter(elements)
        failures = Failures() if self.job.failures is None else self.job.failures
        # A thread that is interrupted while it starts or stops another one would wait for it forever.
        with self.bundle() as process, failures.shielded(), ThreadPoolExecutor(1, "beam-splitter") as pool:
            splitting = pool.submit(self.split_after, slice_s, done, over)
            try:
                with failures.cancellable():
                    for element in left:
                        process(element)
                        if over.is_set():
                            break
            finally:
                done.set()
            split_off = splitting.result()
        return split_off, [rest for _, rest in self.bundles.execution.delayed_applications], list(left)

    def split_after(self, slice_s: float, done: threading.Event, over: threading.Event) -> list[Any]:
        """Set `over`, and return the rest of the running restriction, unless it ends first or cannot be split."""
        slices = 0
        while not done.wait(slice_s):
            slices += 1
            if not (self.stage.emits_endlessly or self.bundles.has_emitted or slices >= SILENT_SLICES):
                continue
            over.set()
            for fraction in FRACTIONS:
                try:
                    split = self.bundles.ops[self.stage.step].try_split(fraction)
                except NotImplementedError:
                    return []
                if split:
                    return [rest for _, rest in split[1]]
        return []
