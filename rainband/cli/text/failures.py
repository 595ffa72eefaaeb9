"""Prints errors of user code in one line each, with the line of code, and repeated ones only once."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from rainband.cli.text.output import one_line
from rainband.records.heartbeats import CLEANUP_CUT_OFF
from rainband.records.spares import NO_SPARE
from rainband.runtime.health.bad_rows import lateness_advice
from rainband.runtime.health.checks import rows
from rainband.runtime.health.diagnosis import describe_held_rows
from rainband.runtime.health.error_causes import by_cause, cause_in
from rainband.runtime.health.open_results import describe_open_results
from rainband.runtime.health.retry_advice import after_error, choose_check, for_dead_letters
from rainband.runtime.health.row_safety import describe_waiting

if TYPE_CHECKING:
    from rainband.client.running import Running
    from rainband.records.heartbeats import ErrorRecord
    from rainband.records.statistics import Statistics

FRAME = re.compile(r'^ *File "([^"]+)", line (\d+)', re.MULTILINE)
NOT_USER_CODE = ("/site-packages/", "/dist-packages/", "/lib/python3", f"{Path(__file__).parents[2]}{os.sep}")
WORKER_CODE = re.compile(r".*/topologies/[^/]+/code/")


def place(error: ErrorRecord) -> str:
    """file:line of the innermost frame in user code, or '' if the traceback has none."""
    frames = [
        (file, line)
        for file, line in FRAME.findall(error.traceback)
        if os.path.isabs(file) and not any(part in file for part in NOT_USER_CODE)
    ]
    if not frames:
        return ""
    file, line = frames[-1]
    return f"{WORKER_CODE.sub('', file).removeprefix(os.getcwd() + os.sep)}:{line}"


def labelled(text: str, now: Statistics) -> str:
    """With the user's tables and views in place of the `components` of SQL."""
    return re.sub(r"`([^`]+)`", lambda name: f"`{now.labels.get(name[1], name[1])}`", text)


def describe_error(error: ErrorRecord, count: int = 1, labels: Mapping[str, str] = {}) -> str:
    """Format an error as 'component: error (file:line, N times) on tuple'."""
    who = f"{error.host}:{error.port}" if error.component.startswith("__") else error.component
    who = labels.get(who, who)
    where = ", ".join(filter(None, (place(error), f"{count:,} times" if count > 1 else "")))
    line = f"{who}: {error.text}" + (f" ({where})" if where else "")
    return one_line(f"{line} on {error.tuple}" if error.tuple else line)


def group_errors(errors: Iterable[ErrorRecord], statistics: Statistics) -> list[tuple[ErrorRecord, int]]:
    """The newest error of each component and cause, and the number of such errors.

    Not every error is recorded. If a component has only one cause, its error counter gives the true number.
    """
    found = by_cause(errors)
    causes = Counter(error.component for error in found if error.count)
    counted = {name: c.errors for name, c in statistics.components.items() if causes[name] == 1}
    return [(error, max(error.count, counted.get(error.component, 0)) if error.count else 0) for error in found]


def rows_lost(statistics: Statistics) -> str:
    """Format the rows that were not processed, as '10 rows given up, 3 rows lost'. '' if there are none."""
    counts = (statistics.dead_letters, "dead-lettered"), (statistics.lost, "lost")
    return ", ".join([f"{count:,} row{'s' if count != 1 else ''} {what}" for count, what in counts if count])


def late_rows(statistics: Statistics) -> list[str]:
    """One line for each component with late rows, and how to keep them."""
    late = [component for component in statistics.components.values() if component.late]
    lines = [f"{rows(one.late)} arrived too late for `{one.component}`. {lateness_advice(one)}" for one in late]
    return [labelled(line.strip(), statistics) for line in lines]


def slow_states(statistics: Statistics) -> list[str]:
    return [component.slow_state for component in statistics.components.values() if component.slow_state]


def held_rows(statistics: Statistics) -> list[str]:
    return [describe_held_rows(name) for name, component in statistics.components.items() if component.holds_rows]


def side_notes(statistics: Statistics) -> list[str]:
    """The warnings that statistics hold, apart from the findings of their health."""
    notes = [*late_rows(statistics), *slow_states(statistics), *held_rows(statistics)]
    return list(filter(None, [*notes, describe_open_results(statistics)]))


class FirstErrors:
    """Reports the first error of each component as soon as it is known, and every notice (a record with count 0).

    With `tracebacks`, it reports the first error of each cause, with its traceback. `risks` says, by component, how
    the rows that wait in an outage could be lost.
    """

    def __init__(
        self,
        report: Callable[[str], None],
        warnings: tuple[str, ...] = (),
        tracebacks: bool = False,
        risks: Mapping[str, str] = {},
    ) -> None:
        self.risks = risks
        self.tracebacks = tracebacks
        self.traced: set[tuple[str, str]] = set()  # components and causes
        self.report = report
        self.warnings = warnings  # which were printed at the start
        self.seen: tuple[int, int, int] | None = (0, 0, 0)
        self.by_component: dict[str, ErrorRecord] = {}
        self.notices: set[ErrorRecord] = set()
        self.latest: Sequence[ErrorRecord] = ()
        self.advised: set[str] = set()
        self.down: set[str] = set()  # the spouts whose outage was reported

    def advise(self, statistics: Statistics) -> None:
        """Report, once each, the options that settle why many rows wait or were dead-lettered."""
        for name, component in statistics.components.items():
            for_waiting = component.advice if component.held_up else ""  # ordinary retries end by themselves
            if component.outage and (component.advice or component.retry_error):
                check = choose_check(component.outage_kind)
                waiting = describe_waiting(component, self.risks.get(name, ""))
                for_waiting = f"{waiting} {check} {component.advice}".strip()
            elif for_waiting and component.retry_error and name in self.by_component:
                for_waiting = f"{choose_check(self.by_component[name].code)} {for_waiting}"
            for error, advice in (
                (component.retry_error, for_waiting),
                (component.dead_letter_error, for_dead_letters(component, statistics)),
            ):
                if advice and (line := f"{name}: {advice}") not in self.advised:
                    self.advised.add(line)
                    self.report(f"{name}: {after_error(error, advice)}")

    def tasks_that_noticed(self, notice: ErrorRecord) -> set[int]:
        return {one.task for one in self.notices if (one.component, one.error) == (notice.component, notice.error)}

    def update(self, running: Running, statistics: Statistics) -> None:
        """Report new errors. Call it whenever there are new statistics."""
        self.report_errors(running, statistics)
        self.report_silent_outages(statistics)
        self.advise(statistics)

    def finish(self, running: Running, statistics: Statistics) -> None:
        """Report what is new at the end of a run, however soon after the last `update` that is."""
        self.seen = None
        self.update(running, statistics)

    def report_silent_outages(self, statistics: Statistics) -> None:
        """Report, once each, why a spout is down that has raised no error."""
        for name, component in statistics.components.items():
            if component.kind == "spout" and component.outage and not component.errors and name not in self.down:
                self.down.add(name)
                self.report(one_line(f"{statistics.labels.get(name, name)} is down: {component.outage}"))

    def report_errors(self, running: Running, statistics: Statistics) -> None:
        seen = statistics.errors, statistics.restarts, int(statistics.uptime_s)  # no counter shows a new notice
        if seen == self.seen:
            return
        self.seen = seen
        self.latest = running.errors()
        for error in self.latest:
            if error.code in (CLEANUP_CUT_OFF, NO_SPARE):  # ShutdownWatch reports these
                continue
            if error.count == 0 and error not in self.notices:
                # Each task of a component may report the same notice.
                is_repeat = bool(self.tasks_that_noticed(error) - {error.task})
                self.notices.add(error)
                is_announced = any(warning.startswith(error.error) for warning in self.warnings)
                if not is_announced and not is_repeat:
                    self.report(describe_error(error, labels=statistics.labels))
            elif error.count and self.tracebacks and error.traceback:
                self.by_component.setdefault(error.component, error)
                if (error.component, cause_in(error)) not in self.traced:
                    self.traced.add((error.component, cause_in(error)))
                    self.report(f"{describe_error(error, labels=statistics.labels)}\n{error.traceback.rstrip()}")
            elif error.count and error.component not in self.by_component:
                self.by_component[error.component] = error
                self.report(describe_error(error, labels=statistics.labels))
