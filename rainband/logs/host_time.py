"""The host's local time, in which supervisors read text logs. A job may set another `TZ`, as Django does."""

from __future__ import annotations

import os
import time
from contextlib import suppress
from datetime import datetime, tzinfo
from zoneinfo import ZoneInfo


class HostTime:
    """A `converter` for log formatters that keeps the time zone in which it was created."""

    def __init__(self) -> None:
        self._setting = os.environ.get("TZ")
        self._zone: tzinfo | None = datetime.now().astimezone().tzinfo  # a fixed offset, for a zone without a file
        name = os.environ.get("TZ", "/etc/localtime").removeprefix(":")
        with suppress(OSError, ValueError, KeyError):
            if os.path.isabs(name):
                with open(name, "rb") as file:
                    self._zone = ZoneInfo.from_file(file)
            else:
                self._zone = ZoneInfo(name)

    def __call__(self, at: float | None) -> time.struct_time:
        if at is None or os.environ.get("TZ") == self._setting:
            return time.localtime(at)
        return datetime.fromtimestamp(at, self._zone).timetuple()
