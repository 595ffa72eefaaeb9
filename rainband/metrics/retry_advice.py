"""The lines that tell a user how to settle whether an error means a bad row or an outage."""

from __future__ import annotations

from collections.abc import Sequence

from rainband.records.statistics import ComponentStatistics

MANY_LETTERS = 10
OUTAGE_ADVICE = "Check the services that it needs. Rows are retried, and none is dead-lettered for an hour"


def for_waiting_rows(errors: Sequence[str]) -> str:
    """`errors` are names of exception classes. Returns '' if there are none."""
    return f"If the failing rows are bad, set gives_up_on={_as_tuple(errors)} on the bolt or step." if errors else ""


def for_dead_letters(component: ComponentStatistics) -> str:
    """Returns '' unless many rows were dead-lettered for errors that the user has not listed."""
    if component.dead_letters < MANY_LETTERS or not component.dead_letter_errors or component.is_sql:
        return ""
    errors = _as_tuple(component.dead_letter_errors)
    advice = f"If an outage caused the dead letters, set waits_out={errors} on the bolt or step."
    if component.bad_row_errors:
        advice += f" If the rows are bad, gives_up_on={_as_tuple(component.bad_row_errors)} skips their retries."
    return advice


def _as_tuple(names: Sequence[str]) -> str:
    return f"({names[0]},)" if len(names) == 1 else f"({', '.join(names)})"
