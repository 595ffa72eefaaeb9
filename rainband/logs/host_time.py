"""The host's local time, in which supervisors read text logs. A job may set another `TZ`, as Django does."""

from __future__ import annotations

import os
from contextlib import suppress
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

from rainband.clock import SystemClock


class HostTime:
    """A `converter` for log formatters that keeps the time zone in which it was created."""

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
