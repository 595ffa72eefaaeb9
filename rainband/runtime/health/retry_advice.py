"""The lines that tell a user how to settle whether an error means a bad row or an outage."""

from __future__ import annotations

from collections.abc import Sequence

from rainband.errors.kinds import FUNCTION_NETWORK_ERRORS, SERVICE
from rainband.records.statistics import ComponentStatistics, Statistics

MANY_LETTERS = 10
ERROR_CHARACTERS_MAX = 200
OUTAGE_ADVICE = "Rows are retried, and none is dead-lettered for an hour. Check the services that it needs"
CHECK_SERVICE = "Check the service that it calls."
FOR_BAD_RECORDS = "If the records are broken, export and discard them. A replay helps only if a deploy can read them."
RAISE_RETRY_LATER = (
    "A Python function has raised network errors, for which SQL dead-letters the row. To make rows wait instead, "
    "catch them in the function and raise RetryLater."
)


def choose_check(code: str) -> str:
    """Return the next step after an error with this `code`, or in an outage of this kind."""
    return CHECK_SERVICE if code == SERVICE else "Check the error for an outage, a bug or bad data."


def for_waiting_rows(errors: Sequence[str]) -> str:
    """`errors` are entries of `gives_up_on`, as Python source. Returns '' if there are none."""
    return f"If the failing rows are bad, set gives_up_on={_as_tuple(errors)} on the bolt or step." if errors else ""


def for_dead_letters(component: ComponentStatistics, now: Statistics) -> str:
    """Returns '' unless many rows were dead-lettered for errors that the user has not listed, or a function in SQL
    has had network errors. After a join, another component of the query dead-letters those rows.
    """
    if component.is_sql:
        has_network_errors = any(FUNCTION_NETWORK_ERRORS in other.counters for other in now.components.values())
        return RAISE_RETRY_LATER if has_network_errors else ""
    if component.dead_letters < MANY_LETTERS:
        return ""
    advice = []
    if errors := component.suggested_gives_up_on:
        advice.append(f"If the rows are bad, gives_up_on={_as_tuple(errors)} on the bolt or step skips their retries.")
    if errors := component.suggested_waits_out:
        advice.append(f"If an outage caused the dead letters, set waits_out={_as_tuple(errors)} on the bolt or step.")
    return " ".join(advice)


def keep_statuses(entries: Sequence[str]) -> tuple[str, ...]:
    """Leave out the classes. An error page can raise any, and saving retries is not worth the rows of an outage."""
    return tuple([entry for entry in entries if entry.isdecimal() or entry.startswith('"')])


def shorten_error(error: str) -> str:
    """Return the start of its first line, without backticks, between which the web UI shows code."""
    return error.partition("\n")[0][:ERROR_CHARACTERS_MAX].replace("`", "'")


def after_error(error: str, advice: str) -> str:
    """The advice, led by the text of the error that it is about, if that is known."""
    text = shorten_error(error).rstrip(". ")
    return f"{text}. {advice}".strip() if text else advice


def _as_tuple(names: Sequence[str]) -> str:
    return f"({names[0]},)" if len(names) == 1 else f"({', '.join(names)})"
