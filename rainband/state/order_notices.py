"""The notices for a row that is used although it has arrived out of order, so that no late row reports it."""

from __future__ import annotations

from typing import Final

from rainband.topology.checks.class_mistakes import user_classes, warning_for
from rainband.topology.components import StatefulBolt, operator_of, overrides
from rainband.topology.traits.stateful import awaits

WAIT_LONGER: Final = "Raise lateness_s, or the idle_s of a source that was silent"
PARTLY_LATE: Final = "some of its windows had closed, so it counts only in the others"
MISSED_JOINS: Final = (
    "a table row arrived behind the watermark, so later rows may already have been joined with its previous version. "
    f"It applies from now on, and is not reported as late. {WAIT_LONGER}"
)
MISSED_TIMERS: Final = (
    "a row arrived behind the watermark, after a later timer had fired, whose result may therefore lack it. "
    f"It was still executed, and is not reported as late. {WAIT_LONGER}"
)
LATER_STATE: Final = (
    "a row found state that was changed at least ttl_s after the row's own event time, so the results may depend on "
    "the order of arrival"
)


def describe_missed_timers(bolt: StatefulBolt) -> str:
    """Return the notice for a row that arrives after a later timer has fired, or "" if the bolt gets none."""
    if bolt.in_order or not overrides(bolt, "on_timer"):
        return ""
    return "".join(warning_for(bolt, "missed-timer", MISSED_TIMERS))


def describe_later_state(bolt: StatefulBolt) -> str:
    """Return the notice for a row that finds state from much later, or "" if the bolt gets none."""
    operator = operator_of(bolt)
    if bolt.in_order is not None or (operator is not None and operator.waits):  # windows and joins cannot sort
        return ""
    is_step = not user_classes(bolt)
    if awaits(bolt):
        fix = "Async calls cannot be sorted, so sort the rows in a plain step or bolt before this one"
    elif is_step:
        fix = "To sort the rows by event time, pass lateness_s to the step"
    else:
        fix = "To sort the rows by event time, set in_order = True"
    waiver = "pass as_read=True" if is_step else "set in_order = False"
    return f"{LATER_STATE}. {fix}. If the order does not matter, {waiver}"
