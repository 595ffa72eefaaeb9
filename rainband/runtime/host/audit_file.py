"""Writes the audit logs of Nimbus and the web page, with one JSON document per line."""

from __future__ import annotations

import logging
import os
from datetime import UTC, datetime
from pathlib import Path

from rainband.core.clock import Clock
from rainband.core.logs.output import copy_audit_entry
from rainband.records.as_json import to_json
from rainband.records.record import Record

log = logging.getLogger("rainband.host")


def time_of(clock: Clock) -> str:
    """The time of an entry."""
    return datetime.fromtimestamp(clock.wall(), UTC).isoformat(timespec="milliseconds")


def append_entry(path: Path | None, entry: Record) -> None:
    """Append to the file, if there is one. If that fails, the entry goes to the daemon's log, and nothing is raised."""
    line = to_json(entry)
    copy_audit_entry(line)
    if path is None:
        return
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        try:
            os.write(handle, line.encode() + b"\n")
        finally:
            os.close(handle)
    except OSError as error:
        log.error("cannot write to the audit log %s: %s: %s", path, error.strerror, line)
