"""Follows what the workers of a `ProcessCluster` print, so that `rainband local --processes` can show it."""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from itertools import groupby
from pathlib import Path

from rainband.core.logs.lines import STREAMS, parsed
from rainband.supervisor.logs.copier import Position, next_lines

LOG_SETTINGS = {"log.format": "json"}  # only this format tells printed lines from logged ones
LOOK_S = 0.1


class PrintFollower:
    """Calls `write` on its own thread, with "stdout" or "stderr" and some whole lines. It needs the LOG_SETTINGS."""

    def __init__(self, directory: Path, write: Callable[[str, str], None]) -> None:
        self._directory = directory
        self._write = write
        self._positions: defaultdict[Path, Position] = defaultdict(Position)
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._run, name="rainband-prints", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Wait until the rest of the logs is written."""
        self._ending.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._ending.is_set():
            if not self._copy():
                self._ending.wait(LOOK_S)
        while self._copy():
            pass

    def _copy(self) -> bool:
        """Pass on some lines of each log. Returns whether there were any."""
        has_read = False
        for path in sorted(self._directory.glob("*/logs/*/worker-*.log")):
            with suppress(OSError):  # such as a closed pipe
                data, self._positions[path] = next_lines(path, self._positions[path])
                has_read |= bool(data)
                lines = filter(None, map(parsed, data.decode(errors="replace").split("\n")))
                for stream, run in groupby(lines, lambda line: line.logger):
                    if stream in STREAMS:
                        self._write(stream, "".join([f"{line.message}\n" for line in run]))
        return has_read
