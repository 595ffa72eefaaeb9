"""Lets a query give a sink whole tables, without a tuple for each row. See `topology/rows/table_rows.py`.

Whatever is unusual takes the ordinary way: a second reader, another worker, a tap, a debug log, a test's recording.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from rainband.groupings.choosers import Global, Shuffle
from rainband.topology.rows.table_rows import TableRows
from rainband.worker.bolts.processor import Processor
from rainband.worker.bolts.sinks.processor import SinkProcessor
from rainband.worker.bolts.task import BoltTask
from rainband.worker.flow.outputs import OutputStream
from rainband.worker.flow.targets import Target
from rainband.worker.flow.transaction_emitter import TransactionEmitter


class SinkOutlet:
    """The `TableOutlet` to the task `target`, which runs `sink` in this worker."""

    def __init__(self, emitter: TransactionEmitter, out: OutputStream, target: Target, sink: SinkProcessor) -> None:
        self.emitter = emitter
        self.out = out
        self.target = target
        self.sink = sink
        self.is_timed = out.timed

    def emit(self, table: Any) -> None:
        rows = TableRows(table, self.out.source)
        self.emitter.hold(self.out, (rows, self.emitter.call.time), [(self.target, True)])
        self.emitter.notes.append(partial(self._count, len(rows)))

    def _count(self, rows: int) -> None:
        """Count a delivered table as its rows, also against the room in the sink's inbox."""
        sink = self.sink
        self.out.emitted += rows - 1
        sink.queued_tables += 1
        sink.queued_table_rows += rows
        if sink.queued_table_rows >= sink.task.inbox_room:
            sink.task.full = True
            self.target.set_full(True)


def find_table_outlet(processor: Processor) -> SinkOutlet | None:
    """Return the outlet for the current call of a bolt, or None if it must emit rows."""
    emitter = processor.task.emitter
    if not isinstance(emitter, TransactionEmitter) or emitter.has_own_thread or emitter.is_tapped:
        return None
    out = emitter.default
    if out is None or out.single is None or not isinstance(out.single.chooser, Shuffle | Global):
        return None
    target = out.single.targets[out.single.chooser.choose(())]
    task = target.runner
    if not isinstance(task, BoltTask) or not isinstance(task.processor, SinkProcessor) or task.tap is not None:
        return None
    return SinkOutlet(emitter, out, target, task.processor) if task.processor.takes_tables else None
