"""Splits the bytes from a STOMP broker into frames. Pure.

stomp.py's own splitter drops the frame after two heartbeats, and ends a frame at any NUL. But ActiveMQ Classic passes
on the NULs in a text or a property, without escaping them and without a `content-length`.
"""

from __future__ import annotations

import re

COMMANDS = (b"MESSAGE", b"RECEIPT", b"ERROR", b"CONNECTED")
COMMAND_LINES = tuple([command + end for command in COMMANDS for end in (b"\n", b"\r\n")])
COMMAND_BYTES_MAX = max(map(len, COMMAND_LINES))
HEARTBEATS = re.compile(rb"[\r\n]*")
END_OF_HEADERS = re.compile(rb"\n\r?\n")
CONTENT_LENGTH = re.compile(rb"\ncontent-length:(\d+)\r?\n")
CLASSIC = b"\nserver:ActiveMQ/"


class FrameSplitter:
    """Collects bytes, and returns each frame once it is complete."""

    def __init__(self) -> None:
        self.buffer = bytearray()
        self.searched = 0  # the bytes of the first frame that are known not to end it
        self.is_classic = False

    def add(self, data: bytes) -> None:
        self.buffer += data

    def take(self) -> bytes | None:
        """Return the next frame without its final NUL, if it is complete. Raises ValueError if it is no frame."""
        del self.buffer[: self._skip_heartbeats(0)]
        if self._begins_frame(0) is False:
            raise ValueError("it sent bytes that are not a STOMP frame")
        headers = END_OF_HEADERS.search(self.buffer)
        if headers is None or (end := self._find_end(headers.end())) < 0:
            return None
        frame = bytes(self.buffer[:end])
        del self.buffer[: end + 1]
        self.searched = 0
        if frame.startswith(b"CONNECTED"):
            self.is_classic = CLASSIC in frame
        return frame

    def _find_end(self, body_start: int) -> int:
        """Return the index of the NUL that ends the first frame, or -1 if more bytes are needed."""
        if length := CONTENT_LENGTH.search(self.buffer, 0, body_start):
            return self.buffer.find(0, body_start + int(length[1]))
        if not self.is_classic or not self.buffer.startswith(b"MESSAGE"):
            return self.buffer.find(0, body_start)
        while (end := self.buffer.find(0, max(body_start, self.searched))) >= 0:
            ends_frame = self._ends_classic_frame(end)
            if ends_frame is None:
                return -1
            if ends_frame:
                return end
            self.searched = end + 1
        self.searched = len(self.buffer)
        return -1

    def _ends_classic_frame(self, index: int) -> bool | None:
        """Whether a newline follows this NUL, and then another frame or nothing. None if it is too early to tell."""
        if index + 1 == len(self.buffer):
            return None
        if self.buffer[index + 1] != ord("\n"):
            return False
        following = self._skip_heartbeats(index + 1)
        return following == len(self.buffer) or self._begins_frame(following)

    def _begins_frame(self, index: int) -> bool | None:
        """Whether a command starts here. None if it is too early to tell."""
        start = bytes(self.buffer[index : index + COMMAND_BYTES_MAX])
        if start.startswith(COMMAND_LINES):
            return True
        return None if any(line.startswith(start) for line in COMMAND_LINES) else False

    def _skip_heartbeats(self, index: int) -> int:
        heartbeats = HEARTBEATS.match(self.buffer, index)
        return heartbeats.end() if heartbeats else index
