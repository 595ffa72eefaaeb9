"""Reports how far the sinks of a worker have got, for a deploy: see nimbus/deploys/sink_handover.py."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rainband.records.checkpoints import SinkProgress
from rainband.worker.bolts.sinks.processor import SinkProcessor

if TYPE_CHECKING:
    from rainband.worker.wiring import Wiring


def report_sinks(wiring: Wiring) -> SinkProgress | None:
    """Return None if the worker has no sink."""
    sinks = [bolt.processor for bolt in wiring.bolts() if isinstance(bolt.processor, SinkProcessor)]
    if not sinks:
        return None
    return SinkProgress(
        settled=min([sink.settled for sink in sinks]),
        written=tuple([name for sink in sinks for name in sink.written_batches]),
        writing=tuple(sorted({sink.emitter.component for sink in sinks if sink.is_writing and not sink.failures})),
    )
