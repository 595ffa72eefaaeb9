"""The operations at the end of a stage, which turn its elements into tuples."""

from __future__ import annotations

import math
import pickle
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any
from zlib import crc32

from apache_beam.coders.coders import GlobalWindowCoder
from apache_beam.runners.common import NameContext
from apache_beam.runners.worker.bundle_processor import BeamTransformFactory
from apache_beam.runners.worker.operations import Operation
from apache_beam.transforms.trigger import AccumulationMode
from apache_beam.transforms.window import GlobalWindow
from apache_beam.utils.timestamp import Timestamp
from apache_beam.utils.windowed_value import PaneInfoTiming

from rainband import UsageError, ValueRefused
from rainband.beam.chunks import CHUNK_BYTES, pack, row_of
from rainband.beam.operators.bundles import Bundles
from rainband.beam.stages import Edge, Route
from rainband.groupings.bucket_keys import bucket_key

OUTPUT = "rainband:output:v1"
ROW_BYTES = 8  # added to the size of each row, so that a chunk of empty values also ends
RESTRICTIONS_MAX = 32  # in a tuple
DATES_S = 2e11  # Beam's first and last timestamps are beyond all dates


class Output(Operation):  # type: ignore[misc]
    """Collects the elements of an edge, and emits them when a chunk is full or the bundle ends."""

    bundles: Bundles

    def __init__(self, factory: Any, edge: Edge) -> None:
        super().__init__(NameContext(edge.output, edge.output), None, factory.counter_factory, factory.state_sampler)
        self.edge = edge
        self.coder = factory.get_windowed_coder(edge.collection)
        self.whole = self.coder.get_impl()
        self.windowing = factory.context.windowing_strategies.get_by_id(
            factory.descriptor.pcollections[edge.collection].windowing_strategy_id
        )
        self.groups: dict[Any, list[Any]] = defaultdict(list)
        self.size = 0
        self.more_rows = 0  # how many more elements than tuples it has emitted

    def finish(self) -> None:
        if self.groups:
            self.flush()
            self.groups.clear()
            self.size = 0

    def flush(self) -> None:
        raise NotImplementedError

    def send(self, lane: int, window: bytes, groups: list[Any]) -> None:
        count = sum([len(group[-1]) for group in groups])
        self.more_rows += count - 1
        self.bundles.emit([bucket_key(lane), window, count, pack(groups)], stream=self.edge.stream)

    def send_by_key(self, groups: Iterable[tuple[bytes, bytes, list[Any]]], window: bytes = b"") -> None:
        lanes = self.edge.lanes
        if lanes == 1:
            self.send(0, window, list(groups))
            return
        by_lane = defaultdict(list)
        for group in groups:
            by_lane[crc32(group[0]) % lanes].append(group)
        for lane, found in by_lane.items():
            self.send(lane, window, found)


class InTurn(Output):
    turn = 0

    def process(self, element: Any) -> None:
        row = row_of(self.whole, element, self.bundles.origin)
        self.groups[None].append(row)
        self.size += len(row if type(row) is bytes else row[0])
        if self.size > CHUNK_BYTES:
            self.finish()

    def flush(self) -> None:
        rows, lanes = self.groups[None], self.edge.lanes
        for first in range(min(lanes, len(rows))):
            self.send(self.turn, b"", [(b"", b"", rows[first::lanes])])
            self.turn = (self.turn + 1) % lanes


class Restrictions(Output):
    """No task takes work from another, so the restrictions are dealt out by their size, largest first."""

    def __init__(self, factory: Any, edge: Edge) -> None:
        super().__init__(factory, edge)
        self.loads = [(0.0, 0)] * edge.lanes

    def process(self, element: Any) -> None:
        size = element.value[1]
        self.groups[size if math.isfinite(size) else 0.0].append(row_of(self.whole, element))

    def flush(self) -> None:
        by_lane = defaultdict(list)
        for size in sorted(self.groups, reverse=True):
            for row in self.groups[size]:
                lane = self.loads.index(min(self.loads))
                self.loads[lane] = (self.loads[lane][0] + size, self.loads[lane][1] + 1)
                by_lane[lane].append(row)
        for lane, rows in by_lane.items():
            for start in range(0, len(rows), RESTRICTIONS_MAX):
                self.send(lane, b"", [(b"", b"", rows[start : start + RESTRICTIONS_MAX])])


class ByKey(Output):
    def __init__(self, factory: Any, edge: Edge) -> None:
        super().__init__(factory, edge)
        self.encode_key = self.coder.key_coder().get_impl().encode_nested

    def process(self, element: Any) -> None:
        try:
            key, _ = element.value
        except TypeError, ValueError:
            raise not_a_pair(self.edge, element) from None
        row = row_of(self.whole, element, self.bundles.origin)
        self.groups[self.encode_key(key)].append(row)
        self.size += len(row if type(row) is bytes else row[0])
        if self.size > CHUNK_BYTES:
            self.finish()

    def flush(self) -> None:
        self.send_by_key((key, b"", rows) for key, rows in self.groups.items())


class Values(ByKey):
    """For a GroupByKey that needs neither the timestamps nor the panes of its input."""

    def __init__(self, factory: Any, edge: Edge) -> None:
        super().__init__(factory, edge)
        self.encode_value = self.coder.value_coder().get_impl().encode
        self.is_global = isinstance(self.coder.window_coder, GlobalWindowCoder)
        self.by_plain_key: dict[str | int, list[bytes]] = {}  # the same lists as in `groups`, found without a coder

    def process(self, element: Any) -> None:
        try:
            key, value = element.value
        except TypeError, ValueError:
            raise not_a_pair(self.edge, element) from None
        row = self.encode_value(value)
        if self.is_global:
            is_plain = type(key) is str or type(key) is int  # 1, 1.0 and True are equal, but not for Beam
            rows = self.by_plain_key.get(key) if is_plain else None
            if rows is None:
                encoded = self.encode_key(key)
                rows = self.groups[encoded]
                self.size += len(encoded)
                if is_plain:
                    self.by_plain_key[key] = rows
            rows.append(row)
            self.size += len(row) + ROW_BYTES
        else:
            key = self.encode_key(key)
            for window in element.windows:
                self.groups[key, window].append(row)
                self.size += len(key) + len(row) + ROW_BYTES
        if self.size > CHUNK_BYTES:
            self.finish()

    def flush(self) -> None:
        encode = self.coder.window_coder.get_impl().encode
        if self.is_global:
            self.by_plain_key.clear()
            window = encode(GlobalWindow())
            self.send_by_key([(key, window, rows) for key, rows in self.groups.items()], window)
            return
        groups = [(key, encode(window), rows) for (key, window), rows in self.groups.items()]
        if self.edge.route is Route.VALUES:
            self.send_by_key(groups)
            return
        by_window = defaultdict(list)
        for group in groups:
            by_window[group[1]].append(group)
        for window, found in by_window.items():
            self.send_by_key(found, window)


class ToSide(Output):
    """Its groups also have an origin and a *version*, by which the receiver knows what a later pane replaces."""

    def __init__(self, factory: Any, edge: Edge) -> None:
        super().__init__(factory, edge)
        assert edge.side is not None
        self.side = edge.side
        self.encode_value = self.coder.wrapped_value_coder.get_impl().encode
        self.discards = self.windowing.accumulation_mode == AccumulationMode.DISCARDING

    def process(self, element: Any) -> None:
        origin, key, version, row = b"", b"", 0, self.encode_value(element.value)
        if self.side.replaces and element.pane_info.timing != PaneInfoTiming.UNKNOWN:
            origin, version = b"" if self.side.is_single else self.bundles.origin, element.pane_info.index
            if self.side.by_key:
                key = self.coder.key_coder().get_impl().encode_nested(element.value[0])
        elif self.side.replaces and self.discards:  # no GroupByKey has made panes, so each timestamp is one
            version = element.timestamp_micros
        for window in element.windows:
            self.groups[origin, key, window, version].append(row)
        self.size += len(row) + ROW_BYTES
        if self.size > CHUNK_BYTES:
            self.finish()

    def flush(self) -> None:
        encode = self.coder.window_coder.get_impl().encode
        groups = self.groups.items()
        self.send(0, b"", [(origin, key, encode(one), version, rows) for (origin, key, one, version), rows in groups])


class Rows(Output):
    """Emits rows for a sink. Its errors have their fix in the message, because Beam re-raises them with only that."""

    def process(self, element: Any) -> None:
        found, time = self.values_of(element.value), element.timestamp_micros / 1e6
        try:
            values = [value.to_utc_datetime(has_tz=True) if isinstance(value, Timestamp) else value for value in found]
            self.bundles.emit(values, stream=self.edge.stream, time=time if abs(time) < DATES_S else None)
        except (OverflowError, ValueRefused) as error:
            raise UsageError(f"'{self.edge.step}' cannot write {element.value!r:.200}: {error}") from None

    def values_of(self, row: Any) -> Iterable[Any]:
        fields = self.edge.fields
        try:
            if isinstance(row, Mapping):
                return [row[name] for name in fields]
            if type(row) in (tuple, list) and len(row) == len(fields):
                return list(row)
            return [getattr(row, name) for name in fields]
        except KeyError, AttributeError:
            fix = "Give it dicts, named tuples or objects with these fields, or tuples with one value for each"
            raise UsageError(f"'{self.edge.step}' writes {list(fields)}, but got {row!r:.200}. {fix}") from None


def not_a_pair(edge: Edge, element: Any) -> ValueError:
    return ValueError(f"'{edge.step}' needs a KV tuple of a key and a value, but got {element.value!r:.200}")


OUTPUTS: dict[Route, type[Output]] = {
    Route.TURN: InTurn,
    Route.RESTRICTION: Restrictions,
    Route.KEY: ByKey,
    Route.VALUES: Values,
    Route.WINDOWS: Values,
    Route.SIDE: ToSide,
    Route.ROW: Rows,
}


def create_output(factory: Any, name: str, transform: Any, payload: bytes, consumers: Any) -> Output:
    edge = pickle.loads(payload)
    return OUTPUTS[edge.route](factory, edge)


BeamTransformFactory.register_urn(OUTPUT, bytes)(create_output)
