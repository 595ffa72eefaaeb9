"""Stages that process their input as it arrives."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, override

from apache_beam.transforms.window import GlobalWindow
from apache_beam.utils.windowed_value import create

from rainband import ReliableSpout, Spout, Tuple
from rainband.beam.chunks import unpack
from rainband.beam.operators.operator import StageOperator
from rainband.beam.stages import Kind
from rainband.beam.times import MIN, micros_of
from rainband.topology.traits.source_traits import SourceTraits
from rainband.topology.traits.spout_abilities import SourceAbility


class Stateless(StageOperator):
    """Begins with a Flatten, a Reshuffle, an Impulse or a spout. The clock after a spout subtracts its lateness."""

    def __init__(self, bolt: Any) -> None:
        super().__init__(bolt)
        self.keyed = False
        self.waits = self.stage.kind is Kind.SPOUT or self.stage.finalizes
        self.coders: dict[str, Any] = {}

    def take(self, tups: list[Tuple]) -> None:
        windows = (GlobalWindow(),)
        if self.stage.kind is Kind.IMPULSE:
            self.run([create(b"", MIN, windows)])
        elif self.stage.kind is Kind.SPOUT:
            fields = tups[0].fields
            self.run(create(dict(zip(fields, tup.values, strict=True)), micros_of(tup.time), windows) for tup in tups)
        elif self.stage.kind is Kind.RESHUFFLE and not self.job.reshuffle_keeps_panes:
            self.run(create(one.value, one.timestamp_micros, one.windows) for one in self.elements(tups))
        elif self.stage.inputs:  # a Flatten may have none
            self.run(self.elements(tups))

    def elements(self, tups: list[Tuple]) -> Iterator[Any]:
        for tup in tups:
            collection = self.stage.inputs[tup.component, tup.stream]
            if collection not in self.coders:
                self.coders[collection] = self.bundles.coder_of(collection).get_impl()
            # The inputs of a Flatten may have the same keys.
            path = f"{tup.stream.rpartition('.')[2]}.".encode() if self.stage.kind is Kind.FLATTEN else b""
            for _, _, rows in unpack(tup["chunk"]):
                yield from self.elements_in(self.coders[collection], rows, path)


class Impulse(ReliableSpout):
    """Emits one tuple and finishes. From then on, the watermarks below follow the holds of the stages."""

    outputs = ("at",)
    has_emitted = False

    def __init__(self, is_dated: bool) -> None:
        if is_dated:
            self.event_time = earliest

    def next_tuple(self) -> None:
        if not self.has_emitted:
            self.has_emitted = True
            self.emit([0], message_id=0)
        self.finish()

    def position(self) -> bool:
        return self.has_emitted

    def seek(self, position: bool) -> None:
        self.has_emitted = position


class Vacancy(Spout, SourceAbility):
    """Takes the position of a side input that an update has removed. Its end wakes the elements that waited for it."""

    outputs = ("at",)

    def __init__(self, is_dated: bool) -> None:
        if is_dated:
            self.event_time = earliest

    @override
    def _describe_source(self) -> SourceTraits:
        return SourceTraits(has_only_new_rows=True)  # it has none that an update could repeat

    def next_tuple(self) -> None:
        self.finish()


def earliest(values: object, stream: str) -> float:
    return MIN / 1e6
