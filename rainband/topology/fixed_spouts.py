"""Spouts that emit given rows instead of reading a source, to test the bolts behind a spout."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from heapq import merge
from itertools import chain
from math import inf
from typing import Any, override

from rainband.errors import InvalidTopology, did_you_mean
from rainband.models import values_by_field
from rainband.topology.code import snapshot
from rainband.topology.components import ReliableSpout, Spout
from rainband.topology.context import TopologyContext
from rainband.topology.declared import DeclaredComponent
from rainband.topology.event_times import field_of, seconds_of
from rainband.topology.plan import REPORTS_ONLY
from rainband.topology.rows.row_times import event_time_of
from rainband.topology.streams import DEFAULT, Outputs
from rainband.topology.traits.abilities import ability
from rainband.topology.traits.source_traits import SourceTraits
from rainband.topology.traits.spout_abilities import RowAbility, SourceAbility
from rainband.topology.traits.stateful import is_schedule


class FixedRows(Spout, SourceAbility):
    """Emits `(stream, values)` rows. Each task emits every n-th row, with the index of the row as message id.

    `allowed` says how many more rows it may emit for now, or None for all. Where a test feeds rows one at a time, the
    spout with the lower `rank` wins a tie.
    """

    rank = 0

    def __init__(self, rows: list[tuple[str, tuple[object, ...]]], outputs: Outputs) -> None:
        self.rows = rows
        self.outputs = outputs
        self.allowed: int | None = None

    @override
    def _describe_source(self) -> SourceTraits:
        """A test that passes rows to a deploy wants them emitted."""
        return SourceTraits(has_only_new_rows=True)

    @override
    def _find_wall_clock_delay_s(self, usual_s: float | None) -> None:
        """Return None, because only the rows move the watermark of a test."""

    def open(self, context: TopologyContext) -> None:
        self.step = len(context.tasks())
        self.next = context.task_index

    def next_row(self) -> tuple[int, str, tuple[object, ...]] | None:
        """The number, stream and values of the next row, or None after the last."""
        return (self.next, *self.rows[self.next]) if self.next < len(self.rows) else None

    def next_tuple(self) -> None:
        if self.allowed is not None:
            if self.allowed == 0:
                return
            self.allowed -= 1
        if self.next >= len(self.rows):
            self.finish()
            return
        number = self.next
        self.next += self.step  # first, or a row that is refused would come again for ever
        stream, values = self.rows[number]
        self.emit(values, message_id=number, stream=stream)


class FixedReliableRows(FixedRows, ReliableSpout):
    """FixedRows that replays failed rows, in place of a ReliableSpout."""


def fixed_rows(spout: DeclaredComponent, rows: Sequence[object] | Mapping[str, Any]) -> DeclaredComponent:
    """Replace a declared spout by one that emits `rows`. Raises InvalidTopology if they do not fit its streams."""
    original = spout.snapshot.original
    event_time = event_time_of(original, spout.id, spout.streams)
    flat = _flat(spout, rows if isinstance(rows, Mapping) else {DEFAULT: rows}, event_time)
    outputs = getattr(original, "outputs", ())
    source = FixedRows(flat, outputs)
    if isinstance(original, ReliableSpout):
        source = reliable = FixedReliableRows(flat, outputs)
        reliable.max_retries = original.max_retries
        reliable.retry_delay_s = original.retry_delay_s
        reliable.retry_delay_max_s = original.retry_delay_max_s
    source.event_time = event_time
    source._is_schedule = is_schedule(original)
    taken, problem = snapshot.take_snapshot(source)
    if taken is None:
        raise InvalidTopology(f"sources[{spout.id!r}]: {problem}")
    kind = type(source)
    guarantee = spout.guarantee if isinstance(original, ReliableSpout) else REPORTS_ONLY
    return replace(spout, snapshot=taken, type_name=f"{kind.__module__}:{kind.__qualname__}", guarantee=guarantee)


Row = tuple[str, tuple[object, ...]]


def _flat(spout: DeclaredComponent, rows: Mapping[str, Any], event_time: object) -> list[Row]:
    problems = []
    known = sorted(name for name, stream in spout.streams.items() if not stream.direct)
    streams: list[list[Row]] = []
    for name, given in rows.items():
        stream = spout.streams.get(name)
        if stream is None or stream.direct:
            fix = did_you_mean(name, known) or f"The streams are {known}"
            problems.append(f"sources[{spout.id!r}]: {name!r:.80} is not a stream that can be given rows. {fix}")
            continue
        if isinstance(given, (str, bytes)) or not isinstance(given, Iterable):
            problems.append(f"sources[{spout.id!r}] is {given!r:.80}: write a list of rows, such as [[{given!r:.80}]]")
            continue
        flat: list[Row] = []
        streams.append(flat)
        for number, row in enumerate(given):
            named = None if isinstance(row, Sequence) else values_by_field(row)
            if named is not None and (missing := [field for field in stream.fields if field not in named]):
                problems.append(f"sources[{spout.id!r}]: row {number} lacks the fields {missing}")
            elif named is not None:
                values = tuple([named[field] for field in stream.fields])
                original = ability(spout.snapshot.original, RowAbility)
                flat.append((name, original._row_of(row, values) if stream.has_remainder else values))
            elif isinstance(row, (str, bytes, bytearray, memoryview)) or not isinstance(row, Sequence):
                problems.append(f"sources[{spout.id!r}]: row {number} is {row!r:.80}: write [{row!r:.80}]")
            elif len(row) != len(stream.fields):
                problems.append(f"sources[{spout.id!r}]: row {number} has {len(row)} values for {list(stream.fields)}")
            else:
                flat.append((name, tuple(row)))
    if problems:
        raise InvalidTopology(problems[:10])
    return _by_time(spout, streams, event_time) if event_time is not None else list(chain(*streams))


def _by_time(spout: DeclaredComponent, streams: list[list[Row]], event_time: object) -> list[Row]:
    """Merge the rows of several streams by event time."""

    def time_of(row: Row) -> float:
        name, values = row
        fields = spout.streams[name].fields
        if callable(event_time):
            value = event_time(values, name)
        elif field_of(event_time) in fields:
            value = values[fields.index(field_of(event_time))]
        else:
            return inf  # it has no time of its own
        return seconds_of(event_time, value)

    try:
        return list(merge(*streams, key=time_of))
    except Exception:  # one of them is not a time, which `emit` will report
        return list(chain(*streams))
