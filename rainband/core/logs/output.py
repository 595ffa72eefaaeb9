"""The output of a daemon, which never makes it wait."""

from __future__ import annotations

import atexit
import functools
import logging
import os
import select
import stat
import sys
import threading
from collections import deque
from collections.abc import Iterable, Iterator

from rainband.core.config.settings import Config
from rainband.core.logs.lines import AUDIT, JsonFormat, LineHandler, PrintedLines, TextFormat

WAITING_BYTES_MAX = 8 << 20
EXIT_S = 2.0

log = logging.getLogger("rainband.logs")
_audit = logging.getLogger(AUDIT)
_audit.setLevel(logging.WARNING)  # until `start_logging` finds log.to.output


class Output:
    """Writes lines to a descriptor, on a thread. While `bytes_max` wait for a slow reader, it drops further ones."""

    def __init__(self, descriptor: int, bytes_max: int = WAITING_BYTES_MAX) -> None:
        self._descriptor = descriptor
        self._bytes_max = bytes_max
        self._changed = threading.Condition()
        self._waiting: deque[bytes] = deque()
        self._bytes = self._dropped = 0
        # A file has no reader to wait for. Writing at once also keeps the last lines of a daemon that is killed.
        self._is_file = stat.S_ISREG(os.fstat(descriptor).st_mode)
        if not self._is_file:
            threading.Thread(target=self._run, name="rainband-output", daemon=True).start()

    def put(self, line: str) -> None:
        """Have the line written, with a line break. Any thread may call this."""
        pieces = list(_pieces([line]))
        with self._changed:
            if self._bytes >= self._bytes_max:
                self._dropped += 1
            else:
                self._add(pieces)

    def put_and_wait(self, lines: Iterable[str]) -> None:
        """Return when the lines are written. None is dropped, however long the reader takes."""
        pieces = list(_pieces(lines))
        with self._changed:
            self._add(pieces)
        self.wait(None)

    def wait(self, timeout_s: float | None = EXIT_S) -> bool:
        """Wait until everything is written, and return whether it is."""
        with self._changed:
            return self._changed.wait_for(lambda: not self._waiting, timeout_s)

    def _add(self, pieces: list[bytes]) -> None:
        if self._is_file:
            self._write(b"".join(pieces))
        else:
            self._waiting += pieces
            self._bytes += sum(map(len, pieces))
            self._changed.notify_all()

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._waiting)
            self._write(self._waiting[0])
            with self._changed:
                self._bytes -= len(self._waiting.popleft())
                if self._waiting:
                    continue
                dropped, self._dropped = self._dropped, 0
                self._changed.notify_all()
            if dropped:
                log.warning("%d lines of this log were lost, because its reader was too slow", dropped)

    def _write(self, data: bytes) -> None:
        while data:
            try:
                data = data[os.write(self._descriptor, data) :]
            except BlockingIOError:
                select.select([], [self._descriptor], [])
            except OSError:  # the reader has gone, or the disk is full
                return


def _pieces(lines: Iterable[str]) -> Iterator[bytes]:
    """Whole lines, as many as a pipe takes in one piece, so that other daemons on the same pipe do not cut them."""
    piece = b""
    for line in lines:
        encoded = line.encode(errors="backslashreplace") + b"\n"
        if piece and len(piece) + len(encoded) > select.PIPE_BUF:
            yield piece
            piece = b""
        piece += encoded
    if piece:
        yield piece


@functools.cache
def own_output() -> Output:
    """The standard error of this process."""
    output = Output(2)
    atexit.register(output.wait)
    return output


def start_logging(config: Config, verbose: bool) -> None:
    """Send the log of a daemon to its standard error, as log.format and log.to.output say."""
    handler = LineHandler(own_output().put, JsonFormat() if config["log.format"] == "json" else TextFormat())
    logging.basicConfig(level=logging.DEBUG if verbose else logging.INFO, handlers=[handler])
    if config["log.format"] == "json":  # also for warnings of libraries, and the error that ends the daemon
        sys.stderr = PrintedLines("stderr", own_output().put).as_text()
    if config["log.to.output"]:
        _audit.setLevel(logging.INFO)


def copy_audit_entry(entry: str) -> None:
    """With log.to.output, also write an entry of an audit log, which is one JSON object, to the output."""
    _audit.info("%s", entry)
