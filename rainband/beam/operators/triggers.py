"""A GroupByKey that needs Beam's trigger driver, for its trigger, its late data or its timestamp combiner."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec
from apache_beam import CombineFn
from apache_beam.portability.api import beam_runner_api_pb2 as api
from apache_beam.transforms.trigger import AccumulationMode, DataLossReason, create_trigger_driver
from apache_beam.transforms.window import TimestampCombiner
from apache_beam.utils.timestamp import Timestamp

from rainband import Tuple
from rainband.beam.chunks import Group, elements_of, in_each_window, pack, unpack
from rainband.beam.operators.agenda import Agenda
from rainband.beam.operators.grouping import Grouping
from rainband.beam.operators.records import Name
from rainband.beam.operators.side_inputs import FROM_KEY
from rainband.beam.operators.trigger_state import TriggerCell, TriggerState
from rainband.beam.times import MAX, MIN, expiry_of

ACCUMULATORS_MAX = 8

decode_cell = msgspec.msgpack.Decoder(TriggerCell).decode


class BatchTriggers(Grouping):
    """For bounded input. Each key gets all its elements at once, and then the watermark goes to the end."""

    def start(self) -> None:
        super().start()
        self.driver = create_trigger_driver(self.windowing, clock=self)
        # The driver treats all windows as if they could merge, which is several times slower.
        self.driver.is_merging = self.merges = self.windowing.windowfn.is_merging()
        # It also loses what no trigger has fired when a window expires, which only an unsafe trigger may do.
        loss = self.windowing.triggerfn.may_lose_data(self.windowing)
        self.driver.is_lossless = loss == DataLossReason.NO_POTENTIAL_LOSS
        self.window_coder = self.coder.window_coder.get_impl()

    def time(self) -> Any:
        """The clock of the driver."""
        return Timestamp(micros=0)

    def by_cell(self, rows: list[Any]) -> dict[Any, list[Any]]:
        """The elements of one key without the key, by window. Windows that merge are all under None."""
        found = defaultdict(list)
        for element in elements_of(self.coder.get_impl(), rows):
            for one in in_each_window(element.with_value(element.value[1])):
                found[None if self.merges else one.windows[0]].append(one)
        return found

    def panes(self, groups: Iterable[Group]) -> Iterator[Any]:
        by_key: dict[bytes, list[Any]] = defaultdict(list)
        for key, _, rows in groups:
            by_key[key] += rows
        for key, rows in by_key.items():
            for window, elements in self.by_cell(rows).items():
                lists: dict[int, list[Any]] = defaultdict(list)
                state = TriggerState(self.driver, self.window_coder, TriggerCell(), window, lists.__getitem__)
                for pane in (*state.add(elements, MIN), *state.due_panes(MAX, MAX)):
                    pane = pane.with_value((self.decode_key(key), pane.value))
                    pane.timestamp_micros -= pane.timestamp_micros % 1000
                    yield pane


class Triggers(BatchTriggers):
    """For unbounded input. A cell is a key with one window, or with all its windows if they merge."""

    combine: Any = None

    def start(self) -> None:
        super().start()
        self.agenda = Agenda(self)
        self.encode_value = self.coder.value_coder().get_impl().encode
        # A pane that a timer fires at the end of its window is in time without a hold.
        is_dated_at_end = self.windowing.timestamp_combiner == TimestampCombiner.OUTPUT_AT_EOW
        self.needs_holds = not (is_dated_at_end and self.windowing.triggerfn.has_ontime_pane())
        if self.stage.combine and self.windowing.accumulation_mode == AccumulationMode.ACCUMULATING:
            spec = api.CombinePayload.FromString(self.stage.combine).combine_fn
            self.combine = CombineFn.from_runner_api(spec, self.bundles.factory.context)
            self.combine.setup()

    def time(self) -> Any:
        return Timestamp(micros=self.processing_time())

    def close(self) -> None:
        super().close()
        combine, self.combine = self.combine, None
        if combine is not None:
            combine.teardown()

    def take(self, tups: list[Tuple]) -> None:
        panes: list[Any] = []
        watermark, lateness = self.watermark(), self.windowing.allowed_lateness.micros
        for tup in tups:
            self.scope.select(tup)
            for key, _, rows in unpack(tup["chunk"]):
                for window, elements in self.by_cell(rows).items():
                    on_time = []
                    for element in elements:
                        if expiry_of(element.windows[0], lateness) <= watermark:
                            self.drop_late((self.decode_key(key), element.value), element.windows[0])
                        else:
                            on_time.append(element.with_value(self.encode_value(element.value)))
                    if on_time:
                        name = ("cell", key, b"" if window is None else self.window_coder.encode(window))
                        state = self.load(name, window)
                        panes += self.save(name, state, state.add(on_time, watermark))
        self.fire(panes)

    def wake(self, name: Name) -> None:
        panes: list[Any] = []
        for due in self.agenda.take(name):
            cell = ("cell", due.key, due.window)
            state = self.load(cell, None if self.merges else self.window_coder.decode(due.window))
            if state.cell.asked[due.is_real] == due.at:
                state.cell.asked[due.is_real] = None
                panes += self.save(cell, state, state.advance(due.watermark, due.now))
        self.fire(panes)

    def fire(self, panes: list[tuple[bytes, Any]]) -> None:
        if not panes:
            return
        with self.bundle() as process:
            for key, pane in panes:
                if self.job.tracks_origins:
                    self.bundles.origin = FROM_KEY + key
                process(pane.with_value((self.decode_key(key), list(map(self.decode_value, pane.value)))))

    def load(self, name: Name, window: Any) -> TriggerState:
        note = self.records.note(name)
        cell = TriggerCell() if note is None else decode_cell(note)
        return TriggerState(self.driver, self.window_coder, cell, window, lambda n: self.records.items((*name, n)))

    def save(self, name: Name, state: TriggerState, panes: list[Any]) -> list[tuple[bytes, Any]]:
        """Store the cell, and return its panes with their key."""
        cell = state.saved()
        if state.numbers:
            self.agenda.ask(name[1], name[2], cell.asked, state.wanted())
            self.records.set_note(name, pack(cell))
        else:
            self.records.delete(name)
        if self.needs_holds and cell.holds:
            self.scope.hold(name, min(cell.holds.values()) / 1e6)
        elif self.needs_holds:
            self.scope.release(name)
        if panes and self.combine is not None:
            self.compact(state)
        return [(name[1], pane) for pane in panes]

    def compact(self, state: TriggerState) -> None:
        """Merge the stored accumulators. Otherwise a running total would keep one for each bundle, for ever."""
        for numbers in state.numbers.values():
            for rows in map(state.elements, numbers):
                if len(rows) > ACCUMULATORS_MAX:
                    total = self.combine.merge_accumulators(list(map(self.decode_value, rows)))
                    rows.clear()
                    rows.append(self.encode_value(self.combine.compact(total)))
