"""Prints the summary of a local run."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from rainband.cli.local.local_options import LocalOptions
from rainband.cli.text.failures import FirstErrors, describe_error, group_errors, rows_lost, side_notes
from rainband.cli.text.output import format_table, one_line, print_json, print_note, print_text

if TYPE_CHECKING:
    from rainband.records.heartbeats import ErrorRecord
    from rainband.records.letters import LetterGroup
    from rainband.records.statistics import ComponentStatistics, Statistics

JSON_FIELDS = (
    "name", "drained", "emitted", "acked", "failed", "replayed", "dead_letters", "lost", "pending", "errors", "late",
    "evicted", "untracked", "health",
)  # fmt: skip


def print_summary(
    statistics: Statistics,
    errors: tuple[ErrorRecord, ...],
    groups: Sequence[LetterGroup],
    warnings: tuple[str, ...],
    seconds: float,
    options: LocalOptions,
    first_errors: FirstErrors,
) -> None:
    """Print the counts of each component and what has gone wrong, as a table or as JSON."""
    if options.as_json:
        document = {name: getattr(statistics, name) for name in JSON_FIELDS}
        document["seconds"] = round(seconds, 3)
        document["warnings"] = _list_warnings(statistics, errors, warnings, first_errors)
        print_json({**document, "dead_letter_groups": groups, "components": statistics.components, "failures": errors})
        return
    print_text(_format_counts(statistics))
    for line in side_notes(statistics):
        print_text(line)
    for line in _describe_errors(statistics, errors, first_errors, options.verbose):
        print_note(line)
    for line in describe_dead_letters(groups, errors, statistics):
        print_note(line)
    hint = "" if first_errors.tracebacks else "-v shows tracebacks"
    after = "next: rainband up, rainband submit FILE" if options.verbose or not errors else hint
    parts = [f"{_end(statistics)} after {seconds:.1f} s", rows_lost(statistics), after]
    print_text("; ".join(filter(None, parts)))


def _list_warnings(
    statistics: Statistics, errors: tuple[ErrorRecord, ...], warnings: tuple[str, ...], first_errors: FirstErrors
) -> tuple[str, ...]:
    """Return the `warnings` of the submit, followed by the notices and the advice of the run."""
    notices = [error for error in errors if not error.count]
    new_notices = [notice for notice in notices if not any(warning.startswith(notice.error) for warning in warnings)]
    described = dict.fromkeys([describe_error(notice, labels=statistics.labels) for notice in new_notices])
    return (*warnings, *described, *sorted(first_errors.advised), *side_notes(statistics))


def _format_counts(statistics: Statistics) -> str:
    columns = ["component", "tasks", "executed", "emitted", "acked", "failed", "errors"]
    columns += [name for name in ("dead_letters", "late") if getattr(statistics, name)]
    rows = [
        # What a spout executes are calls, however many rows each of them reads.
        [None if (name, counts.kind) == ("executed", "spout") else getattr(counts, name) for name in columns]
        for counts in list_components(statistics)
    ]
    return format_table(rows, [name.replace("_", " ") for name in columns])


def _describe_errors(
    statistics: Statistics, errors: tuple[ErrorRecord, ...], first_errors: FirstErrors, verbose: bool
) -> Iterator[str]:
    """Yield the errors that were repeated or not shown during the run, or with `verbose`, all with their tracebacks."""
    from rainband.runtime.health.error_causes import cause_in

    for error, count in group_errors(errors, statistics):
        is_shown = first_errors.tasks_that_noticed(error) or first_errors.by_component.get(error.component) == error
        is_shown = is_shown or (error.component, cause_in(error)) in first_errors.traced
        if count > 1 or verbose or not is_shown:
            yield describe_error(error, count, statistics.labels)
        if verbose and error.traceback:
            yield error.traceback.rstrip()


def describe_dead_letters(
    groups: Sequence[LetterGroup], errors: Sequence[ErrorRecord], statistics: Statistics
) -> Iterator[str]:
    """Yield a reason for each group that no printed error explains, because the dead letters end with the run."""
    from rainband.runtime.health.checks import rows
    from rainband.runtime.health.error_causes import pattern_of
    from rainband.topology.rows.whole_rows import WHOLE_ROW

    texts = [error.error.removeprefix("dead-lettered a row: ") for error, _ in group_errors(errors, statistics)]
    printed = set(map(pattern_of, texts))
    for group in groups:
        if not group.examples:
            continue
        letter = group.examples[0]
        if pattern_of(letter.error) not in printed:
            who = statistics.labels.get(group.component, group.component)
            values = letter.values.get(WHOLE_ROW, letter.values)
            yield one_line(f"{who}: {rows(group.count)} dead-lettered: {letter.error} on {values!s:.200}")


def list_components(statistics: Statistics) -> list[ComponentStatistics]:
    return [c for name, c in sorted(statistics.components.items()) if not name.startswith("__")]


def _end(statistics: Statistics) -> str:
    return "drained" if statistics.drained else "stopped"
