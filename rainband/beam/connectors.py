"""rainband's spouts and sinks as transforms of Beam."""

from __future__ import annotations

import secrets
import traceback
from collections.abc import Sequence
from typing import Any
from weakref import WeakValueDictionary

import apache_beam as beam
from apache_beam.transforms.window import GlobalWindows

from rainband import Sink, Spout, UsageError

SPOUT, SINK = "rainband:spout:v1", "rainband:sink:v1"

_connectors: WeakValueDictionary[bytes, Connector] = WeakValueDictionary()


class Connector(beam.PTransform):  # type: ignore[misc]
    """The pipeline's proto has only a token for it. The topology gets the component itself, and copies it."""

    urn = ""

    def __init__(self, component: Any, parallelism: int) -> None:
        super().__init__()
        self.component, self.parallelism = component, parallelism
        self.token = secrets.token_bytes(16)
        _connectors[self.token] = self
        frames = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_stack(None)]
        self.site = next((f"{file}:{line}" for file, line in frames if file != __file__), "")

    def default_label(self) -> str:
        return f"{type(self).__name__}({type(self.component).__name__})"

    def to_runner_api_parameter(self, context: object) -> tuple[str, bytes]:
        return self.urn, self.token

    def check_runner(self, pipeline: Any) -> None:
        if not getattr(pipeline.runner, "runs_rainband_connectors", False):
            what = f"{self.default_label()} cannot run on {type(pipeline.runner).__name__}"
            raise UsageError(what, "Pass --runner=rainband.beam.RainbandRunner")


class ReadFromSpout(Connector):
    """Reads the rows of `spout` as an unbounded collection of dicts, timestamped with their event times.

    The watermark trails the spout's by `lateness_s` seconds. `stream` selects the stream to read. With a `parallelism`
    above 1, the spout must split its input among its tasks, as the spouts in `rainband.sources` do.
    """

    urn = SPOUT

    def __init__(self, spout: Spout, lateness_s: float = 0, *, stream: str = "default", parallelism: int = 1) -> None:
        if not isinstance(spout, Spout):
            raise UsageError(f"ReadFromSpout got {spout!r:.80}", "Pass an instance of a spout, such as KafkaSpout(...)")
        super().__init__(spout, parallelism)
        self.lateness_s, self.stream = lateness_s, stream

    def expand(self, begin: Any) -> Any:
        if not isinstance(begin, beam.pvalue.PBegin):
            raise UsageError("ReadFromSpout takes no input", "Apply it to the pipeline: p | ReadFromSpout(...)")
        self.check_runner(begin.pipeline)
        return beam.PCollection(begin.pipeline, is_bounded=False)

    def get_windowing(self, inputs: object) -> Any:
        return beam.Windowing(GlobalWindows())


class WriteToSink(Connector):
    """Writes each element to `sink` as a row with the given `fields`. Beam Timestamps become datetimes.

    An element can be a dict, a plain tuple, or an object with matching attributes (a named tuple, a dataclass or a
    `beam.Row`). `parallelism` is the number of executors that write.
    """

    urn = SINK

    def __init__(self, sink: Sink, fields: Sequence[str], *, parallelism: int = 1) -> None:
        if not isinstance(sink, Sink):
            raise UsageError(f"WriteToSink got {sink!r:.80}", "Pass an instance of a sink, such as SqlSink(...)")
        if isinstance(fields, str) or not fields:
            raise UsageError(f"WriteToSink: fields is {fields!r:.80}", 'Use a list of names: ["word", "count"]')
        super().__init__(sink, parallelism)
        self.fields = tuple(fields)

    def expand(self, rows: Any) -> Any:
        if not isinstance(rows, beam.PCollection):
            raise UsageError("WriteToSink takes one collection", "Apply it to its rows: rows | WriteToSink(...)")
        self.check_runner(rows.pipeline)
        return beam.pvalue.PDone(rows.pipeline)


def connector_of(transform: Any) -> Any:
    """The connector that a transform of the proto stands for."""
    return _connectors[transform.spec.payload]


for _urn in (SPOUT, SINK):
    beam.PTransform.register_urn(_urn, bytes, lambda transform, token, context: _connectors[token])
