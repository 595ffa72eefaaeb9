"""The two formats of log lines, text and JSON. Both hide the passwords in URLs."""

from __future__ import annotations

import io
import json
import logging
import re
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, date, datetime
from typing import Any

import msgspec

from rainband.core.clock import SystemClock
from rainband.core.config.masking import masked
from rainband.errors import without_surrogates
from rainband.errors.passwords import without_passwords

TEXT = "%(asctime)s %(levelname)s %(name)s: %(message)s"
AUDIT = "rainband.audit"
USER_ERRORS = "rainband.worker.errors"  # the exceptions of user code
STREAMS = ("stdout", "stderr")
TOPOLOGY_ID = re.compile(r"(?<![\w.-])([\w.-]+)-\d+-\d{10}\b")
ENGINE = ("rainband.worker", "rainband.messaging")  # these log between the turns of tasks
PRINTED_BYTES_MAX = 1 << 16
RECORD_ATTRIBUTES = {*vars(logging.makeLogRecord({})), "message", "asctime"}
LEVEL_KEYS = ("level", "levelname", "severity")
LEVELS = {name: name for name in ("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL")}
LEVELS |= {"WARN": "WARNING", "EXCEPTION": "ERROR", "FATAL": "CRITICAL"}
FIELD_DEPTH_MAX = 10


class Origin(msgspec.Struct, frozen=True):
    """Where a line comes from. `worker` is host:port."""

    topology: str | None = None
    worker: str | None = None
    component: str | None = None
    task: int | None = None


def about(component: str, task: int) -> dict[str, Origin]:
    """The `extra` of a log record about a task."""
    return {"origin": Origin(component=component, task=task)}


class LogLine(msgspec.Struct, frozen=True, omit_defaults=True):
    """One line of a log in JSON. The `logger` of a printed line is the name of its stream."""

    time: datetime
    level: str
    logger: str
    topology: str | None
    worker: str | None
    component: str | None
    task: int | None
    message: str
    audit: Any = None
    fields: Any = None  # the `extra` of a log record, or the object on a printed line


def json_line(
    at: float,
    level: str,
    logger: str,
    origin: Origin,
    message: str,
    audit: object = None,
    fields: Mapping[str, object] | None = None,
) -> str:
    """A line without its line break. `at` is wall time."""
    time = datetime.fromtimestamp(at, UTC)
    # Mask first: in encoded text, a password could seem to go on beyond the end of the message.
    message = without_passwords(without_surrogates(message))
    line = LogLine(time, level, logger, origin.topology, origin.worker, origin.component, origin.task, message, audit)
    if fields:
        line = msgspec.structs.replace(line, fields=to_field(fields))
    return msgspec.json.encode(line).decode()


def to_field(value: object, parents: tuple[int, ...] = ()) -> object:
    """Convert a user's value to one that JSON can hold, without the passwords in URLs. Other types become text."""
    if value is None or type(value) in (bool, int, float):
        return value
    if isinstance(value, Mapping | list | tuple | set | frozenset):
        if id(value) in parents or len(parents) >= FIELD_DEPTH_MAX:
            return "..."
        parents = (*parents, id(value))
        if isinstance(value, Mapping):
            return {str(to_field(str(key))): to_field(item, parents) for key, item in value.items()}
        return [to_field(item, parents) for item in value]
    try:
        text = value.isoformat() if isinstance(value, date) else str(value)
    except Exception:
        text = f"<{type(value).__name__}>"
    return without_passwords(without_surrogates(text))


def printed_line(at: float, stream: str, origin: Origin, text: str) -> str:
    """Return the JSON line for a printed line. If that is a JSON object, as structlog prints, its level is kept."""
    # The command line prints the error that ends a daemon in this form.
    level = "ERROR" if stream == "stderr" and text.startswith("error: ") else "INFO"
    fields: dict[str, object] = {}
    if text.startswith("{"):
        with suppress(ValueError, RecursionError):
            fields = json.loads(text)
    named = [str(fields[key]).upper() for key in LEVEL_KEYS if key in fields]
    level = next((LEVELS[name] for name in named if name in LEVELS), level)
    return json_line(at, level, stream, origin, text, fields=fields)


def topology_in(text: str) -> str | None:
    """The name in the first topology id in `text`."""
    found = TOPOLOGY_ID.search(text)
    return found[1] if found else None


def parsed(line: str) -> LogLine | None:
    """What `json_line` has written, or None for any other line."""
    try:
        return msgspec.json.decode(line, type=LogLine) if line.startswith('{"time":') else None
    except msgspec.DecodeError:
        return None


def as_text(line: str) -> str:
    """A line of a log in either format, for people."""
    found = parsed(line)
    return line if found is None else found.message


class TextFormat(logging.Formatter):
    """A time stamp, the level, the logger and the message."""

    def __init__(self) -> None:
        super().__init__(TEXT)

    def format(self, record: logging.LogRecord) -> str:
        return without_passwords(super().format(record))


class JsonFormat(logging.Formatter):
    """One object for each record, with its traceback. `origin` finds out who is logging.

    A caller that knows better passes `extra={"origin": Origin(...)}`.
    """

    def __init__(self, origin: Callable[[], Origin] = Origin) -> None:
        super().__init__()
        self._origin = origin

    def format(self, record: logging.LogRecord) -> str:
        message, origin = super().format(record), self._origin()
        if record.name == AUDIT:
            entry = masked(msgspec.json.decode(message))
            return json_line(record.created, record.levelname, AUDIT, origin, "audit", entry)
        topology, component, task = origin.topology, origin.component, origin.task
        if record.name.startswith(ENGINE):
            component = task = None
        if record.name.startswith("rainband."):
            topology = topology or topology_in(message)
        if isinstance(told := getattr(record, "origin", None), Origin):
            topology, component, task = told.topology or topology, told.component, told.task
        origin = Origin(topology, origin.worker, component, task)
        fields = {
            name: value
            for name, value in vars(record).items()
            if name not in RECORD_ATTRIBUTES and not isinstance(value, Origin)
        }
        return json_line(record.created, record.levelname, record.name, origin, message, fields=fields)


class LineHandler(logging.Handler):
    """Gives each formatted record to `put`."""

    def __init__(self, put: Callable[[str], None], formatter: logging.Formatter) -> None:
        super().__init__()
        self._put = put
        self.setFormatter(formatter)

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._put(self.format(record))
        except Exception:
            self.handleError(record)


class PrintedLines(io.RawIOBase):
    """Stands behind sys.stdout or sys.stderr, and gives each printed line to `put`, as JSON."""

    def __init__(self, name: str, put: Callable[[str], None], origin: Callable[[], Origin] = Origin) -> None:
        self.name = name
        self._put = put
        self._origin = origin
        self._clock = SystemClock()
        self._begun: dict[int, bytes] = {}  # by thread, because `print` writes a line in several pieces

    def as_text(self) -> io.TextIOWrapper:
        """The stream for `print`."""
        return io.TextIOWrapper(self, "utf-8", "backslashreplace", write_through=True)

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return 1 if self.name == "stdout" else 2

    def close(self) -> None:
        """Stay open, even if user code closes its wrapper."""

    def write(self, data: Any) -> int:
        given, thread = bytes(data), threading.get_ident()
        *lines, rest = (self._begun.pop(thread, b"") + given).split(b"\n")
        if len(rest) > PRINTED_BYTES_MAX:
            lines.append(rest)
        elif rest:
            self._begun[thread] = rest
        for line in filter(None, lines):
            self._put(printed_line(self._clock.wall(), self.name, self._origin(), line.decode(errors="replace")))
        return len(given)

    def flush(self) -> None:
        self.write(b"\n")
