"""Keeps the worker's own lines in its log, however user code configures `logging`."""

from __future__ import annotations

import logging
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

from rainband.core.clock import SystemClock
from rainband.core.logs.lines import STREAMS, TEXT, USER_ERRORS, JsonFormat, LineHandler, Origin, PrintedLines
from rainband.worker.process.logfile import LogFile

BASIC_CONFIG_IGNORED = "logging.basicConfig was ignored, because the worker has configured logging. Pass force=True"


class OwnLog:
    """Sends all loggers to the log, until user code decides otherwise for its own.

    With `as_json`, each line that is logged or printed becomes a JSON object, which names its `origin`.
    """

    def __init__(self, log: LogFile, as_json: bool, origin: Callable[[], Origin]) -> None:
        self._handler = LineHandler(log.put, JsonFormat(origin)) if as_json else logging.StreamHandler()
        logging.Formatter.converter = HostTime()  # also for the job's own handlers, which write into the same log
        logging.basicConfig(level=logging.INFO, format=TEXT, handlers=[self._handler])
        self._real_basic_config = logging.basicConfig
        self._has_warned = False
        logging.basicConfig = self._basic_config
        logging.getLogger(USER_ERRORS).addFilter(self._repair_first)
        for name in STREAMS if as_json else ():
            stream = PrintedLines(name, log.put, origin).as_text()
            setattr(sys, name, stream)
            setattr(sys, f"__{name}__", stream)

    def _basic_config(self, **options: Any) -> None:
        """Replaces `logging.basicConfig`, which works in local runs, but silently does nothing beside our handler."""
        if not (options.get("force") or self._has_warned) and self._handler in logging.getLogger().handlers:
            self._has_warned = True
            logging.getLogger("rainband.worker").warning(BASIC_CONFIG_IGNORED)
        self._real_basic_config(**options)

    def _repair_first(self, record: logging.LogRecord) -> bool:
        self.repair()
        return True

    def repair(self) -> None:
        """`dictConfig` and `fileConfig` disable all loggers that they do not name, and replace the root's handlers."""
        root, own = logging.getLogger(), logging.getLogger("rainband")
        for name, logger in list(root.manager.loggerDict.items()):
            if name.partition(".")[0] == "rainband" and isinstance(logger, logging.Logger):
                logger.disabled = False
        if self._handler in root.handlers:
            return
        own.addHandler(self._handler)
        if own.level == logging.NOTSET:
            own.setLevel(logging.INFO)
        # The user's handlers get our lines too, unless they would write them into the same log a second time.
        own.propagate = all(getattr(one, "stream", None) not in (sys.stdout, sys.stderr) for one in root.handlers)


class HostTime:
    """A log `converter` that keeps the host's zone, in which supervisors read logs, if a job sets another `TZ`."""

    def __init__(self) -> None:
        self._setting = os.environ.get("TZ")
        self._zone = datetime.fromtimestamp(SystemClock().wall()).astimezone().tzinfo  # for a zone without a file
        name = os.environ.get("TZ", "/etc/localtime").removeprefix(":")
        with suppress(OSError, ValueError, KeyError):
            if os.path.isabs(name):
                with open(name, "rb") as file:
                    self._zone = ZoneInfo.from_file(file)
            else:
                self._zone = ZoneInfo(name)

    def __call__(self, at: Any) -> Any:
        zone = None if os.environ.get("TZ") == self._setting else self._zone
        return datetime.fromtimestamp(at, zone).timetuple()
