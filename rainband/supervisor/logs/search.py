"""Searches the logs of the workers on this host, on its own thread, because slots must not wait for large files."""

from __future__ import annotations

import logging
import os
import queue
import re
import threading
from collections.abc import Callable, Iterator
from datetime import datetime
from pathlib import Path

import msgspec

from rainband.core.logs.lines import STREAMS, LogLine, parsed
from rainband.errors import RainbandError
from rainband.records.logs import LINES_MAX, FoundLogs, LogEntry, LogQuery
from rainband.records.requests import Request, Response
from rainband.runtime.host.directories import newest_run, runs_before

HEAD = re.compile(r"^(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3}) ([A-Z]+) (.*)", re.MULTILINE)
ABOUT = re.compile(r"[\w.]+: component '?([^,\s']+)'?, task (\d+)")  # the text format has no other field for these
TRACE = ("Traceback (most recent", "During handling of the above", "The above exception was")
LEVELS = {name: rank for rank, name in enumerate(("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL"))}
FIRST_BYTES = 1 << 20
CHARACTERS_MAX = 4000

log = logging.getLogger("rainband.supervisor")


class LogSearch:
    """Processes one query at a time. `call` sends the answers to Nimbus."""

    def __init__(self, logs: Path, supervisor: str, host: str, call: Callable[[Request], Response]) -> None:
        self._logs = logs
        self._supervisor = supervisor
        self._host = host
        self._call = call
        self._queries: queue.SimpleQueue[LogQuery] = queue.SimpleQueue()
        self._thread: threading.Thread | None = None

    def move_to(self, host: str) -> None:
        """Follow a new address of this host, by which queries name its workers."""
        self._host = host

    def want(self, query: LogQuery) -> None:
        """Queue the query. Its answer is sent to Nimbus."""
        self._queries.put(query)
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="log-search", daemon=True)
            self._thread.start()

    def _run(self) -> None:
        while True:
            query = self._queries.get()
            entries = find_entries(self._logs, self._host, query)
            wanted = max(1, min(query.lines, LINES_MAX))
            runs = list_runs(self._logs)
            run = newest_run(runs, query.name)
            answer = FoundLogs(
                query=query,
                supervisor=self._supervisor,
                entries=tuple(entries[-wanted:]),
                truncated=len(entries) > wanted,
                run=run,
                earlier_runs=tuple(runs_before(runs, run or query.name)),
            )
            try:
                self._call(answer)
            except RainbandError as error:
                log.warning("cannot send Nimbus the logs that it asked for: %s", error)


def list_runs(logs: Path) -> list[str]:
    """Return the ids of all topologies that have logs here."""
    return [path.name for path in logs.iterdir() if path.is_dir()]


def find_entries(logs: Path, host: str, query: LogQuery) -> list[LogEntry]:
    """The newest entries that match the query, oldest first, with one more than requested if there are more."""
    run = newest_run(list_runs(logs), query.name)
    if not run:
        return []
    wanted = max(1, min(query.lines, LINES_MAX)) + 1
    entries: list[LogEntry] = []
    for path in sorted((logs / run).glob("worker-*.log")):
        port = int(path.stem.removeprefix("worker-"))
        if query.places and f"{host}:{port}" not in query.places:
            continue
        found = newest_entries(path, host, port, query, wanted)
        if len(found) < wanted:
            found = newest_entries(path.with_name(f"{path.name}.1"), host, port, query, wanted - len(found)) + found
        entries += found
    return sorted(entries, key=lambda entry: entry.at)[-wanted:]


def newest_entries(path: Path, host: str, port: int, query: LogQuery, wanted: int) -> list[LogEntry]:
    """The newest matching entries of one file, at most `wanted`. Reads from the end, and only as much as needed."""
    try:
        with path.open("rb") as file:
            size, written = os.fstat(file.fileno()).st_size, os.fstat(file.fileno()).st_mtime
            length = min(size, FIRST_BYTES)
            while True:
                file.seek(size - length)
                data = file.read(length)
                if length < size:  # the first line is probably cut off
                    data = data.partition(b"\n")[2]
                entries = entries_in(data.decode(errors="surrogateescape"), host, port, written, size - len(data))
                found = [entry for entry in entries if is_wanted(entry, query)]
                if len(found) >= wanted or length == size:
                    return found[-wanted:]
                length = min(size, 8 * length)
    except OSError:
        return []


def entries_in(text: str, host: str, port: int, at: float, start: int = 0) -> Iterator[LogEntry]:
    """The entries in `text`. Each is a logged line together with its traceback, or a single printed line.

    A printed line has no time. It gets that of the previous log line, or else that of the first one, or else `at`.
    `start` is the offset of the text in its file.
    """
    first = HEAD.search(text)
    if first is not None:
        at = seconds_of(first[1])
    head: LogEntry | None = None
    more: list[str] = []
    in_trace = False
    for raw in text.encode(errors="surrogateescape").splitlines(True):  # str.splitlines would also cut JSON at U+2028
        line = raw.rstrip(b"\r\n").decode(errors="replace")
        offset, start = start, start + len(raw)
        if (told := parsed(line)) is not None:
            if head is not None:
                yield whole(head, more)
            head, more = entry_of(told, host, port, offset), []
            at, in_trace = head.at, False
            continue
        match = HEAD.match(line)
        if match is None and head is not None and (in_trace or not line or line.startswith((" ", *TRACE))):
            more.append(line)
            # The line that names the exception is the last one of a traceback, and the first that is not indented.
            in_trace = line.startswith((" ", *TRACE))
            continue
        if head is not None:
            yield whole(head, more)
        more = []
        if match is None:
            head, in_trace = LogEntry(at, host, port, line, offset=offset), False
            continue
        at = seconds_of(match[1])
        about = ABOUT.match(match[3])
        component, task = (about[1], int(about[2])) if about is not None else ("", 0)
        head = LogEntry(at, host, port, match[3], match[2], component, task, offset)
        in_trace = about is not None  # an error of user code follows, with or without a traceback
    if head is not None:
        yield whole(head, more)


def entry_of(line: LogLine, host: str, port: int, offset: int) -> LogEntry:
    """The entry for a line in JSON. As in text, a printed line has no level, unless it states one."""
    text, level = f"{line.logger}: {line.message}", line.level
    if line.logger in STREAMS:
        text = line.message
        level = line.level if line.fields else ""
    return LogEntry(line.time.timestamp(), host, port, text, level, line.component or "", line.task or 0, offset)


def seconds_of(logged: str) -> float:
    """The wall time of a log line. The text is in this machine's time zone."""
    return datetime.fromisoformat(logged.replace(",", ".")).timestamp()


def whole(head: LogEntry, more: list[str]) -> LogEntry:
    """The entry, including the lines that belong to it."""
    text = "\n".join([head.text, *more]).rstrip()
    if len(text) > CHARACTERS_MAX:  # keep more of the end, where a traceback names the error
        text = f"{text[: CHARACTERS_MAX // 4]}\n...\n{text[-3 * CHARACTERS_MAX // 4 :]}"
    return msgspec.structs.replace(head, text=text)


def is_wanted(entry: LogEntry, query: LogQuery) -> bool:
    """Whether the entry matches the query."""
    if query.component and entry.component not in ("", query.component):
        return False
    if query.task and entry.task not in (0, query.task):
        return False
    if query.level and LEVELS.get(entry.level, -1) < LEVELS.get(query.level.upper(), 0):
        return False
    return bool(entry.text) and query.text.lower() in f"{entry.level} {entry.text}".lstrip().lower()
