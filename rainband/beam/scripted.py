"""TestStream. It runs under a virtual clock, which moves only when all work is done.

So each event has had all its effects before the next one begins. Each output is a stage, and so is the processing time.
All of them take one step for each event of the pipeline, and their holds are the watermarks.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import accumulate, zip_longest
from typing import Any

from apache_beam.portability.api import beam_runner_api_pb2 as api
from apache_beam.runners.pipeline_context import PipelineContext
from apache_beam.testing.test_stream import WindowedValueHolder
from apache_beam.transforms.window import GlobalWindow
from apache_beam.utils.windowed_value import create

from rainband import Tuple
from rainband.beam.chunks import pack, unpack
from rainband.beam.operators.operator import StageOperator
from rainband.beam.operators.records import Name
from rainband.beam.times import MAX, MIN

STEP_S = 0.2


def script_of(transform: Any, tag: str) -> Iterator[tuple[int, bytes]]:
    """The steps of one output of a TestStream."""
    payload, watermark = api.TestStreamPayload.FromString(transform.spec.payload), MIN
    for event in payload.events:
        if event.HasField("watermark_event") and event.watermark_event.tag == tag:
            watermark = event.watermark_event.new_watermark * 1000
        added = event.element_event.elements if event.element_event.tag == tag else ()
        rows = [(element.encoded_element, element.timestamp * 1000) for element in added]
        yield watermark, pack((payload.coder_id, rows)) if rows else b""


def script_of_clock(transforms: list[Any]) -> list[tuple[int, bytes]]:
    """The processing time after each step. It ends after all outputs have."""
    events = [api.TestStreamPayload.FromString(transform.spec.payload).events for transform in transforms]
    advances = [[event.processing_time_event.advance_duration * 1000 for event in each] for each in events]
    return [(now, b"") for now in accumulate([*map(sum, zip_longest(*advances, fillvalue=0)), 0])]


class Scripted(StageOperator):
    def take(self, tups: list[Tuple]) -> None:
        self.scope.select(tups[0])
        self.scope.hold("watermark", MIN / 1e6)
        self.scope.set_real_timer(self.scope.now() + STEP_S, ("step", 0))

    def wake(self, name: Name) -> None:
        script, step = self.stage.script, name[1]
        watermark, chunk = script[step] if step < len(script) else (MAX, b"")
        if chunk:
            self.run(self.elements(self.bundles.factory.context, *unpack(chunk)))
        if watermark >= MAX:
            self.scope.release("watermark")
        else:
            self.scope.hold("watermark", watermark / 1e6)
        if step < len(script):
            self.scope.set_real_timer(self.scope.now() + STEP_S, ("step", step + 1))

    def elements(self, context: PipelineContext, coder: str, rows: list[tuple[bytes, int]]) -> Iterator[Any]:
        for data, micros in rows:
            value = context.coders.get_by_id(coder).decode(data)
            yield (
                value.windowed_value
                if isinstance(value, WindowedValueHolder)
                else create(value, micros, (GlobalWindow(),))
            )
