"""`rainband logs` through Nimbus: asks for the newest entries of each worker, and prints those not yet shown."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from rainband.cli.text.output import print_note, print_result
from rainband.client.blobs import Control
from rainband.client.monitoring.logs import search_logs
from rainband.client.running import Running
from rainband.core.clock import SystemClock
from rainband.errors import TopologyNotFound, UsageError, did_you_mean
from rainband.records.logs import LINES_MAX, LogEntry, LogQuery

UNLABELLED = "lines without a component are shown too; to label them, set log.format=json on the supervisors"
OLDER_SHOWN = 3


class ClusterLogs:
    """The logs of the topology `name`, or of one of its components."""

    def __init__(self, control: Control, name: str, component: str, as_json: bool) -> None:
        self.control = control
        self.name = name
        self.component = component
        self.as_json = as_json
        self.seen: dict[tuple[str, ...], set[tuple[object, ...]]] = {}
        self.notes: set[str] = set()

    def print_new(self, lines: int = LINES_MAX) -> None:
        """Print up to `lines` new entries per worker. Raises TopologyNotFound and UsageError."""
        try:
            statistics = Running(self.name, self.control).statistics()
        except TopologyNotFound:  # logs outlive their topology
            entries = [entry for places in list(self.seen) or [()] for entry in self._read_new(places, lines)]
            if self.seen.get(()) == set():
                raise
        else:
            if self.component and self.component not in statistics.components:
                fix = did_you_mean(self.component, statistics.components)
                raise UsageError(f"{self.name} has no component {self.component!r}", fix)
            # One query per worker, so that a chatty one cannot crowd out the others.
            workers = {f"{task.host}:{task.port}" for task in statistics.tasks} | self._find_earlier_workers()
            queries: list[tuple[str, ...]] = [(worker,) for worker in sorted(workers)]
            entries = [entry for places in queries or [()] for entry in self._read_new(places, lines)]
        for entry in entries:
            self._print(entry)

    def _find_earlier_workers(self) -> set[str]:
        """Return the workers that have written entries, including those that a rebalance has ended since."""
        if self.seen:
            return {worker for places in self.seen for worker in places}
        query = LogQuery(self.name, component=self.component, lines=LINES_MAX)
        return {f"{entry.host}:{entry.port}" for entry in search_logs(self.control, query, SystemClock(), True).lines}

    def _read_new(self, places: tuple[str, ...], lines: int) -> list[LogEntry]:
        query = LogQuery(self.name, component=self.component, places=places, lines=LINES_MAX)
        logs = search_logs(self.control, query, SystemClock(), fresh=True)
        if logs.earlier_runs:
            self._note_once(describe_runs(logs.run, logs.earlier_runs))
        if logs.silent:
            self._note_once(f"lines may be missing: no response from supervisor {', '.join(logs.silent)}")
        seen = self.seen.setdefault(places, set())
        new = [entry for entry in logs.lines if _identity(entry) not in seen]
        if logs.truncated and len(new) == len(logs.lines) and (seen or lines > LINES_MAX):
            print_note(f"some lines were skipped: Nimbus returns only the newest {LINES_MAX} entries at a time")
        if logs.lines:
            self.seen[places] = set(map(_identity, logs.lines))
        return new[-lines:] if lines else []

    def _print(self, entry: LogEntry) -> None:
        worker, text = f"{entry.host}:{entry.port}", entry.text
        if entry.level:
            text = f"{datetime.fromtimestamp(entry.at):%Y-%m-%d %H:%M:%S} {entry.level} {text}"
        if self.component and not entry.component and not entry.text.startswith("rainband."):
            self._note_once(UNLABELLED)
        for line in text.split("\n"):
            document = {"worker": worker, "line": line, "component": entry.component}
            print_result(self.as_json, document, f"{worker}: {line}")

    def _note_once(self, text: str) -> None:
        if text not in self.notes:
            self.notes.add(text)
            print_note(text)


def describe_runs(shown: str, earlier: Sequence[str]) -> str:
    """Return the note that names the run being shown, and the latest of the `earlier` ones."""
    more = f", and {len(earlier) - OLDER_SHOWN} before those" if len(earlier) > OLDER_SHOWN else ""
    return f"showing {shown}; there are older runs: {', '.join(earlier[-OLDER_SHOWN:])}{more}"


def _identity(entry: LogEntry) -> tuple[object, ...]:
    """The time of a printed line is an estimate, which may differ between searches."""
    return entry.host, entry.port, entry.offset, entry.text, entry.level and entry.at
