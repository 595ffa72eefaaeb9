"""What the spouts, sources and readers of all feeds share."""

from __future__ import annotations

import socket
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from math import inf
from typing import Any, override

from rainband import EventTime, UsageError, Wakeup
from rainband.connectors.addresses import checked_count
from rainband.connectors.feeds.lines import TooLong
from rainband.core.durations import double_delay
from rainband.formats import Fields, Format, Json, Lines, Raw
from rainband.formats.fields import Decoded
from rainband.sources.contract import Block, Reader
from rainband.sources.items import limit_messages
from rainband.sources.messages import MessageSource, MessageSpout
from rainband.sources.partitions import PAUSE_MAX_S, PAUSE_MIN_S
from rainband.sources.spout import Model
from rainband.topology.traits.divisions import ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits

MESSAGE_BYTES = 8 << 20
PIECE_BYTES = 1 << 16
PIECES_MAX = 1024  # in one read, because a virtual clock stands still
WAIT_S = 0.05
FLOOD, FLOOD_WAIT_S = 16, 0.001  # after so many messages at once, more are about to come
STALL_S = 30.0
PROVEN_S = 2.0  # a connection that lasts so long ends an outage, even if the feed is quiet
CANNOT_READ_AGAIN = (
    "it cannot replay: anything sent while it is disconnected is lost, and so is what is in flight when its own "
    "process dies"
)
KEEPALIVE = {"TCP_KEEPIDLE": 15, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 3}


class CutOff(bytes):
    """The beginning of a message whose connection has ended. Only a JSON object shows whether that is all of it."""


class Stalled(ConnectionError):
    """The feed should have sent something."""


class FeedSource(MessageSource):
    """One task reads. `name` says where, for errors. `failure` is why the last connection has ended, and
    `not_before` is when the next may begin."""

    blocking = True
    name = ""
    failure: Exception | None = None
    not_before = -inf
    pause_s = 0.0
    sleeps = False  # the spout has asked for a wake-up, which it never does under a virtual clock
    _division = ONE_PARTITION

    @override
    def _describe_source(self) -> SourceTraits:
        # A feed that cannot replay forgets each row as it sends it, so no ack can wait for anything.
        forgets = not self.replays
        return SourceTraits(
            confirms_rows=forgets, needs_prompt_acks=forgets, keeps_backlog=False, division=self._division
        )

    def __init__(self, who: str, timeout_s: float | None, max_bytes: int) -> None:
        self.timeout_s = None if timeout_s is None else checked_seconds(who, "timeout_s", timeout_s)
        self.max_bytes = checked_count(who, "max_bytes", max_bytes)

    def wait(self, seconds: float) -> None:
        self.not_before = max(self.not_before, self.context.now() + seconds)

    def stop_at_end(self) -> None:
        raise UsageError("a live feed has no end", "Write its rows to files first, and read those")

    def decode(self, records: Sequence[Any]) -> list[Decoded]:
        rows = super().decode(list(map(bytes, records)))
        format = self.context.decoder.format
        keeps_blanks = isinstance(format, Lines | Raw)
        for index, record in enumerate(records):
            if type(record) is TooLong:
                rows[index] = ValueError(f"it exceeds {self.max_bytes:,} bytes. Raise max_bytes")
            elif type(record) is CutOff and not (isinstance(format, Json) and isinstance(rows[index], tuple)):
                rows[index] = ValueError("the connection closed before its line break, so it may be incomplete")
            elif not keeps_blanks and isinstance(rows[index], Exception) and not record.strip():
                rows[index] = None  # feeds send these to show that they are alive
        return rows

    def decode_again(self, raw: Any, state: Any) -> Decoded:
        if state is None:
            return ValueError("its dead letter has only the start of the message")
        return super().decode_again(raw, state)


class FeedSpout(MessageSpout[Model]):
    """Without a `format`, messages are JSON objects, or else text for the only field, "line"."""

    _is_live = True  # as a table, it has no backlog to catch up with

    def __init__(
        self,
        source: FeedSource,
        outputs: Sequence[str],
        of: type[Model] | None,
        format: Format | None,
        metadata: Sequence[str],
        event_time: str | EventTime | Callable[..., object] | None,
    ) -> None:
        names = Fields((), of).names if of is not None else outputs or self.default_fields()
        format = format or (Lines() if tuple(names) in ((), ("line",)) else Json())
        super().__init__(source, outputs, of, format, metadata, event_time)


class FeedReader(Reader):
    """One connection, which `resources` closes. `arrived` has the content and the message of what was not read yet.

    Nothing more is received while something has arrived, so a slow topology slows the server down.
    """

    def __init__(self, source: FeedSource) -> None:
        self.source = source
        self.resources = ExitStack()
        self.arrived: deque[tuple[bytes | None, Any]] = deque()
        self.error: Exception | None = None  # raised when all that came before it has been read
        self.silent_s = self.unfinished_s = 0.0
        self.looked_at = self.connected_at = inf
        self.connected_after: Any = None  # the position when the connection began
        self.count = 0
        self.last_count = 0  # of the last read

    @property
    def wait_s(self) -> float:
        """How long `receive` may wait. A spout that can be woken waits in its sleep instead."""
        if not self.source.sleeps:
            return WAIT_S
        return FLOOD_WAIT_S if self.last_count >= FLOOD else 0.0

    def when_sent(self) -> Wakeup | None:
        """What wakes the spout when the server sends something. None without a connection."""

    def receive(self) -> bool:
        """Add to `arrived`, waiting at most `wait_s`. Returns whether the server has sent anything."""
        raise NotImplementedError

    def check_silence(self) -> None:
        """The server has sent nothing for `silent_s`. Raises Stalled if that shows a fault, whatever the feed is."""

    def is_skipping(self) -> bool:
        """Whether it passes over a message that is too long."""
        return False

    def is_in_message(self) -> bool:
        """Whether it has the beginning of a message."""
        return False

    def fault(self) -> str:
        """Why the bytes that the server sends make no messages, or ''."""
        if self.is_skipping():
            return f"a message exceeds {self.source.max_bytes:,} bytes, and is still incomplete"
        if self.unfinished_s >= STALL_S:
            fix = "A line must end with a newline, and an event with an empty line"
            return f"a message has been incomplete for {STALL_S:g} s. {fix}"
        return ""

    def take_rest(self) -> None:
        """The connection has failed. Add what it has left incomplete to `arrived`, if that is of any use."""

    def position_after(self, message: Any) -> Any:
        """Where to continue once all messages up to this one have been read."""

    def read(self, limit: int) -> Block | tuple[()]:
        if not self.arrived and self.error is None:
            self._look()
        if not self.arrived and self.error is not None:
            if self.awaits_commit:
                raise self.error
            self.awaits_commit = True  # so that a reader which collects rows passes them on first
        limit = limit_messages(self.source.context, limit, (content for content, _ in self.arrived))
        taken = [self.arrived.popleft() for _ in range(min(limit, len(self.arrived)))]
        if taken:
            self.position = self.position_after(taken[-1][1])
        self.has_unread, self.last_count = bool(self.arrived), len(taken)
        return self._block([each for each in taken if each[0] is not None])

    def wakeup(self) -> Wakeup | None:
        source, now = self.source, self.source.context.now()
        source.sleeps = True
        if self.arrived or self.error is not None:
            return None
        wakeup = self.when_sent()
        if wakeup is None:
            return Wakeup(at=source.not_before) if now < source.not_before else None
        if source.timeout_s is not None:
            return wakeup._replace(at=min(wakeup.at, now + source.timeout_s - self.silent_s))
        return wakeup

    def close(self) -> None:
        self.resources.close()

    def note_connection(self) -> None:
        self.connected_at, self.connected_after = self.source.context.now(), self.position
        self.looked_at = inf  # the time that connecting has taken is no silence

    def back_off(self, has_worked: bool = False) -> None:
        """A connection has ended. The pause grows with each that was short and has not moved the position.

        Messages alone do not count, because a server that turns clients away often says so before it hangs up.
        """
        source = self.source
        position = self.position_after(self.arrived[-1][1]) if self.arrived else self.position
        has_moved = self.connected_at < inf and position != self.connected_after
        if has_worked or has_moved or source.context.now() - self.connected_at >= PROVEN_S:
            source.pause_s = 0.0
        else:
            source.pause_s = double_delay(source.pause_s, PAUSE_MAX_S, min_s=PAUSE_MIN_S)
            source.wait(source.pause_s)
        self.connected_at = inf

    def _look(self) -> None:
        source, now = self.source, self.source.context.now()
        if source.failure is not None and now < source.not_before:
            self.outage_reason = str(source.failure)
            return
        # While the topology is paused or busy, nobody listens, so that time says nothing about the server.
        passed_s, self.looked_at = min(1.0, max(0.0, now - self.looked_at)), now
        self.silent_s += passed_s
        try:
            if self._receive_content():
                self.silent_s = 0.0
            elif source.timeout_s is not None and self.silent_s >= source.timeout_s:
                raise Stalled(f"it has sent nothing for {source.timeout_s:g} s")
            else:
                self.check_silence()
        except Exception as error:
            kind = Stalled if isinstance(error, Stalled) else ConnectionError
            source.failure = self.error = kind(f"{source.name}: {' '.join(str(error).split()) or type(error).__name__}")
            self.take_rest()
            self.back_off()
        else:
            if self.arrived or (self.silent_s >= PROVEN_S and not isinstance(source.failure, Stalled)):
                source.failure = None
        self.unfinished_s = self.unfinished_s + passed_s if self.is_in_message() and not self.arrived else 0.0
        self.outage_reason = f"{source.name}: {fault}" if (fault := self.fault()) else str(source.failure or "")

    def _receive_content(self) -> bool:
        """Receive while bytes come that make no record, because a spout that gets none rests before its next read."""
        until, pieces = self.looked_at + WAIT_S, 0
        while pieces < PIECES_MAX and self.receive():
            pieces += 1
            if any(content is not None for content, _ in self.arrived) or self.source.context.now() >= until:
                break
        return pieces > 0

    def _block(self, taken: list[tuple[Any, Any]]) -> Block | tuple[()]:
        if not taken:
            return ()
        records, messages = map(list, zip(*taken, strict=True))
        first, self.count = self.count + 1, self.count + len(records)
        block = self.source._make_block(messages, records, str)
        state = block.state
        assert state is not None
        block.origin = lambda index: f"message {first + index} of a connection to {self.source.name}"
        block.raw = lambda index: bytes(records[index])
        block.state = lambda index: None if type(records[index]) is TooLong else state(index)
        contents = (self.source.decode([record])[0] if type(record) is TooLong else record for record in records)
        return self.source._split_items(block, messages, contents)


def checked_seconds(who: str, argument: str, given: float) -> float:
    if type(given) not in (int, float) or not given > 0:
        raise UsageError(f"{who}: {argument} is {given!r:.80}", "Use a positive number of seconds")
    return given


def keep_alive(connection: socket.socket) -> None:
    """Let the system notice within 30 s that the other host has vanished."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in KEEPALIVE.items():
        with suppress(AttributeError, OSError):  # not every system has them
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
