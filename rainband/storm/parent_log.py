"""In our own multilang children: sends what is logged or printed to the parent's log."""

from __future__ import annotations

import contextlib
import io
import logging
import sys
from typing import Any

from rainband.storm.resources import storm


class Records(logging.Handler):
    """Keeps their levels."""

    def emit(self, record: logging.LogRecord) -> None:
        with contextlib.suppress(BrokenPipeError):
            storm.log(self.format(record), min(4, record.levelno // 10))


class Prints(io.RawIOBase):
    """Storm reads a child's stderr only now and then, so a child that printed much there would block."""

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        with contextlib.suppress(BrokenPipeError):
            storm.log(bytes(data).decode(errors="replace").rstrip())
        return len(data)


def log_to_parent() -> None:
    logging.basicConfig(level=logging.INFO, format="%(message)s", handlers=[Records()])
    sys.stdout = io.TextIOWrapper(io.BufferedWriter(Prints()), "utf-8", "backslashreplace", line_buffering=True)
