"""Tells whether a replayed row would be late for its bolt, so that its dead letter can stay instead."""

from __future__ import annotations

from functools import partial
from math import isfinite
from typing import Any

from rainband.errors import Refused
from rainband.state.rows import ABSENT
from rainband.topology.traits.abilities import StepAbility, ability
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.keys import BROADCAST
from rainband.worker.bolts.stateful.processor import TransactionProcessor
from rainband.worker.bolts.task import BoltTask
from rainband.worker.failures.outage import NO_KEY

HAS_PASSED = "the watermark has passed their window or their place in the order. Export them with --json"


class TooLate(Refused):
    """The watermark of a bolt has passed the row of a dead letter."""


def give_to_bolt_if_late(task: BoltTask, tups: list[Tuple], out_of_order: bool) -> bool:
    """Handle the tuples of a letter if one of them is late. Returns False if none is, so that they can become input.

    With `out_of_order`, a plain `in_order` bolt or a sorted step gets them as work that is already due. Otherwise
    raises TooLate.
    """
    processor = task.processor
    if not isinstance(processor, TransactionProcessor) or not any(is_late(processor, tup) for tup in tups):
        return False
    context = processor.state.scope.context
    if processor.state.operator is not None and not context.plan.components[context.component].sorts_input:
        raise TooLate(HAS_PASSED)
    if not out_of_order:
        fix = "To process them now, pass --out-of-order, or out_of_order=True"
        raise TooLate(f"it takes its rows in order, and its watermark has passed them. {fix}")
    for tup in tups:
        processor.time.put_in_order(tup)
    task.run_queue.mark_ready(task)
    return True


def find_late_limit(processor: TransactionProcessor) -> float | None:
    """Return the event time from which no row is late for the bolt, or None if that is unknown."""
    time = processor.time
    watermark = max(time.input_watermark, time.given_watermark)
    if not isfinite(watermark):
        return None
    operator = processor.state.operator
    if time.in_order or operator is None:
        return watermark
    return None if ability(operator.bolt, StepAbility)._is_sql else operator._find_late_limit(watermark)


def is_late(processor: TransactionProcessor, tup: Tuple) -> bool:
    """Whether the bolt would send the tuple to its `late` stream."""
    time = processor.time
    operator = processor.state.operator
    # Once the tuple is input, its tree holds the watermark. But the bolt may not have caught up with it yet.
    watermark = max(time.input_watermark, time.given_watermark)
    if processor.sides is not None and processor.sides.is_side(tup):
        return False
    if time.in_order:
        return tup.time < watermark
    key = processor.keys.key_of(tup)
    if operator is None or key is NO_KEY or key is BROADCAST:
        return False
    try:
        return operator._is_late(tup, watermark, partial(stored_value, processor, key))
    except Exception:  # a user's `window` method may only work within a call
        return tup.time < watermark


def stored_value(processor: TransactionProcessor, key: object, name: str, default: object) -> Any:
    value = processor.state.tables[name].shown(key)
    return default if value is ABSENT else value
