"""Parses `text/event-stream`, as the section "Server-sent events" of the HTML standard defines it. Pure."""

from __future__ import annotations

import re
from typing import NamedTuple

from rainband.connectors.feeds.lines import SHOWN, LineCutter, TooLong

RETRY_MAX_S = 3600.0
FIELD_NAME = re.compile(rb"[\w-]*")


class Event(NamedTuple):
    """`data` is None for a block that only sets the `id`. An event without an id of its own has the one before it."""

    data: bytes | None
    id: str
    type: str


class EventParser:
    """For one connection. An event that the connection leaves incomplete never comes out, and neither does its id.

    `retry_s` is how long the server wants a client to wait before it connects again, if it has said so.
    `strays` counts the lines since the last data that are not fields. `stray` is the start of the first of them.
    """

    def __init__(self, last_id: str, bytes_max: int) -> None:
        self.lines = LineCutter(bytes_max + len("data: "))
        self.bytes_max = bytes_max
        self.retry_s: float | None = None
        self.has_events = False
        self.strays = 0
        self.stray = b""
        self._id = self._given_id = last_id
        self._type = ""
        self._data = bytearray()
        self._too_long: TooLong | None = None

    @property
    def is_in_event(self) -> bool:
        return bool(self._data or self.lines.rest or self.is_skipping)

    @property
    def is_skipping(self) -> bool:
        return self._too_long is not None or self.lines.is_skipping

    def feed(self, data: bytes) -> list[Event]:
        events = []
        for line in self.lines.feed(data):
            if line:
                self._take_field(line)
            elif self._data or self._too_long is not None or self._id != self._given_id:
                content = self._too_long or (bytes(self._data[:-1]) if self._data else None)
                events.append(Event(content, self._id, self._type or "message"))
                self._given_id, self._type, self._too_long = self._id, "", None
                self._data.clear()
                self.has_events = True
            else:
                self._type = ""
        return events

    def _take_field(self, line: bytes) -> None:
        """A comment is a field without a name, and is ignored like all unknown ones."""
        name, _, value = line.partition(b":")
        value = value.removeprefix(b" ")
        if name == b"data" and self._too_long is None:
            self.strays = 0
            self._data += value + b"\n"
            if type(line) is TooLong or len(self._data) > self.bytes_max + 1:
                self._too_long = TooLong(self._data[:SHOWN])
                self._data.clear()
        elif name == b"event":
            self._type = value.decode(errors="replace")
        elif name == b"id" and b"\0" not in value and type(line) is not TooLong:
            self._id = value.decode(errors="replace")
        elif name == b"retry" and value.isdigit():
            self.retry_s = min(float(value) / 1000, RETRY_MAX_S)
        elif not FIELD_NAME.fullmatch(name):
            self.stray = self.stray if self.strays else line[:40]
            self.strays += 1
