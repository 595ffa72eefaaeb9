"""Lets an operator convert the state of an earlier release, after a restore and before any other work of its task.

The conversion takes ordinary turns instead of one long call, because changed rows leave the memory budget only with
a checkpoint. A restore from such a checkpoint continues it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rainband.state.disk.stored import group_of

if TYPE_CHECKING:
    from rainband.topology.plan import ComponentPlan
    from rainband.worker.bolts.stateful.processor import TransactionProcessor

RETRY_S = 1.0


def begin_conversion(processor: TransactionProcessor, bolt: ComponentPlan) -> None:
    """Queue those keys of the restored task that may need a conversion."""
    state, task = processor.state, processor.task
    if state.operator is None:
        return
    for key in state.operator._list_keys_to_convert():
        if bolt.owners[group_of(key, bolt.key_groups)] == state.scope.context.task_index:
            processor.unconverted_keys.append(key)
    if processor.unconverted_keys:
        task.run_queue.mark_ready(task)


def continue_conversion(processor: TransactionProcessor) -> None:
    """Make one call for the last queued key. A call that fails is retried without end, since no input may pass it."""
    state, task = processor.state, processor.task
    assert state.operator is not None
    task.stats.other_work += 1
    state.call.begin(processor.unconverted_keys[-1], processor.time.input_watermark)
    try:
        has_more = state.operator._convert_restored()
        state.call.commit()
    except Exception as error:
        processor.transaction.abort()
        task.report_error(error, None)
        task.paused_until = task.run_queue.now + RETRY_S
        return
    if not has_more:
        processor.unconverted_keys.pop()
