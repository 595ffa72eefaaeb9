"""Counts the confirmed rows that a worker has not finished, so that an ending can say how many it drops."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING

from rainband.records.checkpoints import DueBatch
from rainband.worker.bolts.sinks.processor import SinkProcessor
from rainband.worker.bolts.task import BoltTask

if TYPE_CHECKING:
    from rainband.worker.wiring import Wiring


def count_unfinished_rows(wiring: Wiring) -> dict[str, int]:
    """Return the rows that wait for a bolt or sink, or that it has not finished, by the components that have any."""
    if not wiring.confirmed_bolts:
        return {}
    plan = wiring.plan
    rows: Counter[str] = Counter()
    for local_task in wiring.local_bolts.values():
        name = local_task.component
        rows[name] += _count_in_task(local_task.runner, plan.components[name].is_sql)
    for task, target in wiring.run_queue.overflowing.items():  # these wait for credit
        name = plan.component_of[task]
        if plan.components[name].is_sql:
            rows[name] += sum([max(1, _count_in_tables(values)) for _, values, _ in target.overflow])
        else:
            rows[name] += len(target.overflow)
    return {name: count for name, count in rows.items() if count and name in wiring.confirmed_bolts}


def count_saved_rows(wiring: Wiring) -> dict[str, int]:
    """The same for a snapshot that begins now, without the rows that a sink will write right after it."""
    rows = count_unfinished_rows(wiring)
    for local_task in wiring.local_bolts.values():
        sink = local_task.runner.processor
        if local_task.component in rows and isinstance(sink, SinkProcessor) and not sink.batches:
            rows[local_task.component] -= sink.unwritten
    return {name: count for name, count in rows.items() if count}


def list_due_batches(wiring: Wiring, snapshot_at: float) -> tuple[DueBatch, ...]:
    """Return the batches of the rows that `count_saved_rows` has left out, once the snapshot has made them."""
    batches = []
    for local_task in wiring.local_bolts.values():
        sink = local_task.runner.processor
        if local_task.component not in wiring.confirmed_bolts or not isinstance(sink, SinkProcessor):
            continue
        if sink.batches and sink.batches[0].made_at == snapshot_at:
            batches += [DueBatch(local_task.component, batch.name, batch.count) for batch in sink.batches]
    return tuple(batches)


def _count_in_task(bolt: BoltTask, is_sql: bool) -> int:
    if is_sql and (retries := bolt.status().retries) is not None:
        return sum([max(1, _count_in_tables(tup.values)) for tup in retries.unexecuted()])
    return bolt.queued + bolt.status().held + (0 if bolt.calls is None else bolt.calls.count_tuples(have_begun=True))


def _count_in_tables(values: Iterable[object]) -> int:
    """The tuples between the steps of a SQL query carry Arrow tables, or lists of them."""
    rows = 0
    for value in values:
        rows += _count_in_tables(value) if isinstance(value, list) else getattr(value, "num_rows", 0)
    return rows
