"""Cuts a stream of bytes into lines, with bounded memory. Pure."""

from __future__ import annotations

from codecs import BOM_UTF8

SHOWN = 1000  # bytes of a line that is too long


class TooLong(bytes):
    """The beginning of a line that has more than the limit."""


class LineCutter:
    """A line ends with LF, CR or both. A byte order mark at the beginning is left out.

    `rest` has the line whose end has not come yet. Once it has more than `bytes_max`, it is skipped up to its end.
    """

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.rest = bytearray()
        self.is_skipping = False
        self._is_first = True
        self._after_cr = False

    def feed(self, data: bytes) -> list[bytes]:
        """The lines that end in `data`. One that is too long comes as soon as that is known."""
        if self._is_first:
            data = bytes(self.rest) + data
            self._is_first = len(data) < len(BOM_UTF8) and BOM_UTF8.startswith(data)
            data = data.removeprefix(BOM_UTF8)
            self.rest.clear()
        data, self._after_cr = data.removeprefix(b"\n") if self._after_cr else data, data.endswith(b"\r")
        lines = data.splitlines()
        unfinished = lines.pop() if data and not data.endswith((b"\n", b"\r")) else b""
        if lines:
            lines[:1] = [] if self.is_skipping else [bytes(self.rest) + lines[0]]
            self.rest.clear()
            self.is_skipping = False
        if max(map(len, lines), default=0) > self.bytes_max:
            lines = [line if len(line) <= self.bytes_max else TooLong(line[:SHOWN]) for line in lines]
        if not self.is_skipping:
            self.rest += unfinished
        if len(self.rest) > self.bytes_max:
            lines.append(TooLong(self.rest[:SHOWN]))
            self.rest.clear()
            self.is_skipping = True
        return lines
