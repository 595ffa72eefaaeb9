"""Errors as Nimbus keeps them: by cause, bounded, and each counted once."""

from __future__ import annotations

from rainband.nimbus.reporting.error_log import CAUSES_MAX, ERRORS_MAX, ErrorLog
from rainband.records.heartbeats import ErrorRecord


def errors_of(component: str, causes: int, first: int = 0) -> tuple[ErrorRecord, ...]:
    """One error for each of so many causes."""
    return tuple(
        [
            ErrorRecord(component, 6, "h", 1, float(number), "E", "Traceback ...", cause=f"E in a.py:{number}")
            for number in range(first, first + causes)
        ]
    )


def test_a_component_with_many_errors_does_not_hide_those_of_another_one() -> None:
    log = ErrorLog()
    log.add(errors_of("count", 1))
    log.add(errors_of("split", CAUSES_MAX + 5))
    assert log.newest("split") == errors_of("split", CAUSES_MAX, 5)
    assert log.newest("count") == errors_of("count", 1)


def test_errors_of_one_cause_are_one_with_their_count() -> None:
    log = ErrorLog()
    (error,) = errors_of("count", 1)
    for at in range(1, 101):
        text = f"E: {at}"
        log.add([ErrorRecord("count", at, "h", 1, float(at), text, tuple=f"row {at}", cause=error.cause, count=2)])
    (found,) = log.newest()
    assert (found.count, found.first_at, found.at) == (200, 1.0, 100.0)
    assert (found.task, found.error, found.tuple) == (100, "E: 100", "row 100")


def test_what_comes_again_is_counted_once() -> None:
    log = ErrorLog()
    for _ in range(3):
        log.add(errors_of("count", 2))
    assert [error.count for error in log.newest()] == [1, 1]


def test_all_together_are_bounded() -> None:
    log = ErrorLog(each=True)
    log.add(errors_of("count", 5))
    log.add(errors_of("split", ERRORS_MAX))
    assert log.newest() == errors_of("split", ERRORS_MAX)
