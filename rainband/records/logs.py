"""Searching the logs of a topology's workers on all hosts: the query, and what supervisors found."""

from __future__ import annotations

from rainband.records.record import Record

LINES_MAX = 500


class LogQuery(Record, frozen=True):
    """Asks for the newest `lines` entries of topology `name`. If `name` was submitted repeatedly, the last run counts;
    to search an earlier one, give its topology id.

    The other fields narrow the search. `text` must occur in the entry or its level, in any case. `level` (such as
    WARNING) is the lowest to include. `component` and `task` exclude entries that name another one. `places` are the
    workers to search, as "host:port"; () means all.
    """

    name: str
    text: str = ""
    level: str = ""
    component: str = ""
    task: int = 0
    places: tuple[str, ...] = ()
    lines: int = 200


class LogEntry(Record, frozen=True):
    """A logged line with its traceback, or a printed line. `component` and `task` are set if the entry names them.

    `at` is wall time. A printed line has no `level`, and the time of the log line before it.
    """

    at: float
    host: str
    port: int
    text: str
    level: str = ""
    component: str = ""
    task: int = 0
    offset: int = 0  # in its file, in bytes. It tells equal lines apart


class GetLogs(Record, frozen=True, tag="get_logs"):
    """Ask for log entries. The first request starts the search, so repeat it until no supervisor is `silent`."""

    query: LogQuery
    fresh: bool = False  # search again, even if there is a recent result


class FoundLogs(Record, frozen=True, tag="found_logs"):
    """From a supervisor: the entries that it has found. `truncated`: there are more.

    `run` is the topology id that it has searched, if any. It also has logs of the `earlier_runs`.
    """

    query: LogQuery
    supervisor: str
    entries: tuple[LogEntry, ...] = ()
    truncated: bool = False
    run: str = ""
    earlier_runs: tuple[str, ...] = ()


class Logs(Record, frozen=True, tag="logs"):
    """The entries found so far, in order of time. `truncated`: there are older ones that match, too.

    `silent` names the supervisors that have not answered yet. `run` is the topology id that the entries belong to, and
    `earlier_runs` are the ids of the runs before it that still have logs, oldest first.
    """

    lines: tuple[LogEntry, ...] = ()
    truncated: bool = False
    silent: tuple[str, ...] = ()
    run: str = ""
    earlier_runs: tuple[str, ...] = ()
