"""Prints the errors of a LocalCluster to stderr, for a program that has not configured logging.

Otherwise the worker has logged the exceptions, and the notices are logged here, as a worker process does it.
"""

from __future__ import annotations

import logging
import sys
from contextlib import suppress

from rainband.core.logs.lines import USER_ERRORS, about
from rainband.errors.passwords import without_passwords
from rainband.records.heartbeats import ErrorRecord
from rainband.runtime.health.error_causes import cause_in


class ErrorPrinter:
    """Prints the first error or notice of each component and cause."""

    def __init__(self) -> None:
        self._printed: set[tuple[str, str, str]] = set()
        self._exception_names: set[str] = set()

    def print_notice(self, topology: str, error: ErrorRecord) -> None:
        """For a caller to whom the errors are raised."""
        if not error.count:
            self.print(topology, error)

    def print(self, topology: str, error: ErrorRecord) -> None:
        key = topology, error.component, cause_in(error)
        if key in self._printed:
            return
        if is_logging_configured():
            if not error.count:
                self._printed.add(key)
                _log_notice(topology, error)
            return
        self._printed.add(key)
        text = error.error
        if error.traceback:
            self._exception_names.add(text.partition(":")[0])
            where = f" in {error.function}" if error.function else f" on {error.tuple}" if error.tuple else ""
            text = f"error{where} (repeats are not shown)\n{error.traceback.rstrip()}"
        elif error.count and any(name in text for name in self._exception_names):
            return  # a spout has dead-lettered a row for an exception that was printed
        with suppress(OSError, ValueError, AttributeError):  # a closed or missing stderr must not end the worker
            sys.stderr.write(without_passwords(f"{topology}: {error.component}: {text}\n"))


def _log_notice(topology: str, notice: ErrorRecord) -> None:
    text = without_passwords(f"{topology}: {notice.component}: {notice.error}")
    with suppress(Exception):  # a user's faulty handler must not end the worker
        logging.getLogger(USER_ERRORS).warning("%s", text, extra=about(notice.component, notice.task))


def is_logging_configured() -> bool:
    """Whether the program handles or silences the logger of errors, whose first handler is our NullHandler."""
    log = logging.getLogger(USER_ERRORS)
    has_handlers = len(log.handlers) > 1 or (log.parent is not None and log.parent.hasHandlers())
    is_silenced = not log.propagate or max(log.getEffectiveLevel(), log.manager.disable + 1) > logging.ERROR
    return has_handlers or is_silenced
