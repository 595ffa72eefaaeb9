"""The sink's side of a hand-over: see `worker/flow/hand_over.py`."""

from __future__ import annotations

from typing import Final

from rainband.topology.tuples import Source, make_tuple
from rainband.worker.bolts.sinks.processor import SinkProcessor
from rainband.worker.flow.hand_over import HandOver


class SinkHandOver(HandOver):
    """Gathers the rows for `sink`, and counts that as a turn of its task."""

    def __init__(self, sink: SinkProcessor) -> None:
        HandOver.__init__(self, sink.task.run_queue, sink.task.inbox_room)
        self.sink: Final = sink
        self.task: Final = sink.task

    def is_ready(self) -> bool:
        task = self.task
        if task.tap is not None or task.late_tick is not None or task.limiter.throttle is not None:
            return False
        return task.input.size() == 0 and task.gate.blocked == 0 and not self.sink.is_full

    def give(self, source: Source, begin: float) -> float:
        task, stats, gathered, rows = self.task, self.task.stats, self.sink.gathered, self.rows
        self.run_queue.current_task[0] = task.task
        # Hot keys are sampled from tuples.
        if stats.keys is None and gathered.add_as_block(rows, source):
            tups = [make_tuple(rows[0], source, None)]
        else:
            tups = [make_tuple(row, source, None) for row in rows]
            gathered.add(tups)
        self.starts.append(len(rows))
        for run, anchor in enumerate(self.anchors):
            gathered.note_read_time(anchor, self.starts[run + 1] - self.starts[run])
            task.ended = task.ended and anchor is None
        end = task.emitter.setup.clock()
        stats.sample(tups, 0.0, begin)
        stats.acked += len(rows)
        stats.latency.took(len(rows), end - begin)
        stats.count_turn(len(rows), end - begin)
        if self.sink.early is not None:  # it writes them in its next turn
            self.run_queue.mark_ready(task)
        return end
