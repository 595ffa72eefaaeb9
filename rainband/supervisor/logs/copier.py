"""Copies the logs of workers to the output of their supervisor, on its own thread.

If the reader of the output is slow, only this thread waits, and the lines wait in their files. A worker copies a full
file to `<name>.1` and then truncates it, so the rest of a file may have to be read there.
"""

from __future__ import annotations

import contextlib
import logging
import os
import threading
import zlib
from collections.abc import Callable
from pathlib import Path

import msgspec

from rainband.core.clock import SystemClock
from rainband.core.logs.lines import Origin, parsed, printed_line, topology_in
from rainband.errors.passwords import without_passwords
from rainband.runtime.host.directories import write_file

POSITIONS = "copied.json"
LOOK_S = 0.25
END_S = 2.0
READ_BYTES = 1 << 17
LINE_BYTES_MAX = 1 << 20
CHECKED_BYTES = 256

log = logging.getLogger("rainband.supervisor")


class Position(msgspec.Struct, frozen=True):
    """How far a log is copied, with a checksum of the bytes before `offset`, and when it had last been rotated."""

    offset: int = 0
    checksum: int = 0
    rotated_ns: int = 0


def next_lines(path: Path, position: Position) -> tuple[bytes, Position]:
    """Some whole lines after `position`, and the position after them. Raises OSError."""
    # Read first, so that a rotation that empties the log before or during the read is seen below.
    lines, after, is_intact = _read(path, position, is_complete=False)
    old = Path(f"{path}.1")
    if old.exists():
        copy = old.stat()
        # Until the copy is complete, the log is at least as long.
        if copy.st_mtime_ns != position.rotated_ns and copy.st_size > path.stat().st_size:
            lines, after, is_intact = _read(old, position, is_complete=True)
            if not lines:
                return next_lines(path, Position(rotated_ns=copy.st_mtime_ns))
    if not is_intact:
        log.warning("the output may lack lines of %s: what was overwritten before it was read is skipped", path)
    return lines, after


def all_lines(path: Path) -> tuple[bytes, Position]:
    """The whole lines since the last rotation, and the position after them. Raises OSError."""
    rotated_ns = _last_rotation_ns(path)
    data = path.read_bytes()
    lines = data[: data.rfind(b"\n") + 1]
    return lines, Position(len(lines), zlib.crc32(lines[-CHECKED_BYTES:]), rotated_ns)


def _read(path: Path, position: Position, is_complete: bool) -> tuple[bytes, Position, bool]:
    """Return lines, the position after them, and whether `position` was found. If not, they are the first lines."""
    offset = position.offset
    with path.open("rb") as file:
        file.seek(max(0, offset - CHECKED_BYTES))
        before = file.read(min(offset, CHECKED_BYTES))
        is_intact = zlib.crc32(before) == position.checksum
        if not is_intact:
            offset, before = file.seek(0), b""
        lines = file.read(READ_BYTES) + file.readline(LINE_BYTES_MAX)
    if not is_complete and len(lines) < LINE_BYTES_MAX:
        lines = lines[: lines.rfind(b"\n") + 1]
    checksum = zlib.crc32((before + lines)[-CHECKED_BYTES:])
    return lines, Position(offset + len(lines), checksum, position.rotated_ns), is_intact


def _last_rotation_ns(path: Path) -> int:
    old = Path(f"{path}.1")
    return old.stat().st_mtime_ns if old.exists() else 0


def _end_of(path: Path) -> Position:
    with path.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - CHECKED_BYTES))
        checksum = zlib.crc32(file.read(CHECKED_BYTES))
        return Position(file.tell(), checksum, _last_rotation_ns(path))


class LogCopier:
    """Copies inside a `with` block. `write` takes lines, and returns when they are written.

    It continues where the last supervisor has stopped. The first one leaves out what the logs have already.
    """

    def __init__(self, logs: Path, host: str, as_json: bool, write: Callable[[list[str]], None]) -> None:
        self._logs = logs
        self._host = host
        self._as_json = as_json
        self._write = write
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._run, name="log-copier", daemon=True)
        self._positions: dict[str, Position] = {}
        try:
            self._positions = msgspec.json.decode((logs / POSITIONS).read_bytes(), type=dict[str, Position])
        except OSError, msgspec.DecodeError:
            for name in self._names():
                with contextlib.suppress(OSError):
                    self._positions[name] = _end_of(logs / name)
            self._save()

    def __enter__(self) -> None:
        self._thread.start()

    def __exit__(self, *_: object) -> None:
        self._ending.set()
        self._thread.join(END_S)

    def copy(self) -> int:
        """Copy some lines of each log, so that a busy one does not hold up the others. Returns their bytes."""
        before, copied = self._positions, 0
        self._positions = {name: before.get(name, Position()) for name in self._names()}
        for name, position in self._positions.items():
            with contextlib.suppress(OSError):  # it has just been deleted
                data, self._positions[name] = next_lines(self._logs / name, position)
                if data:
                    self._write(self._labelled(Path(name), data.decode(errors="replace")))
                    copied += len(data)
        if self._positions != before:
            self._save()
        return copied

    def _run(self) -> None:
        while not self._ending.is_set():
            if self.copy() < READ_BYTES // 2:
                self._ending.wait(LOOK_S)
        while self.copy():
            pass

    def _names(self) -> list[str]:
        with contextlib.suppress(OSError):
            return sorted(f"{path.parent.name}/{path.name}" for path in self._logs.glob("*/worker-*.log"))
        return list(self._positions)

    def _labelled(self, name: Path, text: str) -> list[str]:
        """Lines of C code and of child processes are in the file as they were written, with their passwords."""
        origin = Origin(topology_in(name.parent.name), f"{self._host}:{name.stem.removeprefix('worker-')}")
        lines = filter(None, text.split("\n"))
        if not self._as_json:
            return [f"{origin.topology} {origin.worker} | {without_passwords(line)}" for line in lines]
        now = SystemClock().wall()
        return [line if parsed(line) else printed_line(now, "output", origin, line) for line in lines]

    def _save(self) -> None:
        with contextlib.suppress(OSError):  # then the next supervisor copies some lines again
            write_file(self._logs / POSITIONS, msgspec.json.encode(self._positions))
