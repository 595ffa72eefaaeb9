"""Reads the messages of one subject filter through a temporary pull consumer.

The server skips removed messages in silence, and accepts a start beyond the end of a stream. So the reader compares
sequences itself, and its position includes the time of a message, by which it recognizes the stream.
"""

from __future__ import annotations

import json
import re
from collections import deque
from contextlib import suppress
from datetime import UTC, datetime
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

from rainband import UsageError, Wakeup
from rainband.connectors.nats.connection import CLOSE_S, NatsConnection
from rainband.connectors.nats.source.subjects import covers, find_resume_point
from rainband.formats import Json
from rainband.formats.kinds import is_plain_json
from rainband.sources.contract import Block, Reader
from rainband.sources.items import limit_messages

if TYPE_CHECKING:
    from rainband.connectors.nats.source import NatsSource

EARLIEST, LATEST = "earliest", "latest"
ALL_SUBJECTS = ">"
NO_CONSUMER, NO_MESSAGE, NO_STREAM = 10014, 10037, 10059
SECOND_NS = 10**9
PULL_MESSAGES = 2000
PULL_BYTES = 8 << 20
PULL_S = 5
CHECK_S = 1.0
NOTICE_S = 600.0
REPLACED_OR_PURGED = "messages were removed unread: newer ones replaced them, or the stream was purged"
CONSUMER = {"ack_policy": "none", "inactive_threshold": 60 * SECOND_NS, "mem_storage": True, "num_replicas": 1}


class Delivery(NamedTuple):
    """A message with its place in the stream. One without a message only moves the position."""

    sequence: int
    time_ns: int
    message: Any = None


class NatsReader(Reader):
    """Reads one partition of a JetStream stream.

    Its position is a sequence number, and the time of that message, or a lower bound if the message is gone.

    `arrived` is filled by the client's thread. `ready` has what was checked for gaps, and ends at `received`. Of the
    current consumer's messages, `delivered` have arrived, `owed` were sent by the last check, and `pending` are to
    come. `awaited` is how many more the open request asks for.

    `already_read` has the filters of earlier deploys that are ahead of it, each with the last sequence that it read.
    """

    def __init__(self, source: NatsSource, subject: str, position: tuple[int, int] | None) -> None:
        self.source = source
        self.stream = source.stream
        self.subject = subject
        self.consumer = ""
        self.subscription: Any = None
        self.ready: deque[Delivery] = deque()
        self.already_read: dict[str, int] = {}
        self.was_empty: bool | None = None if position and not position[0] else False  # None: before a restart
        self.first_stored = 0  # no message that is older was ever in this filtered mirror
        self.nats = NatsConnection(source.address.server(source.context.task), source.credentials)
        try:
            self.received = self._resume_position(position)
            self.position = self.received[:2]
            self._start_consumer()
        except Exception:
            self.close()
            raise

    def read(self, limit: int) -> Block | tuple[()]:
        self._receive()
        limit = limit_messages(self.source.context, limit, (each.message and each.message.data for each in self.ready))
        taken = [self.ready.popleft() for _ in range(min(limit, len(self.ready)))]
        if self.source.ends:
            stop = self.source.stops[self.subject]
            self.ended = (taken[-1].sequence if taken else self.position[0]) >= stop
            taken = [delivery for delivery in taken if delivery.sequence <= stop]
        if taken:
            self.position = taken[-1][:2]
        if not (self.ready or self.ended):
            self._pull()
        self.has_unread = bool(self.ready or self.pending) and not self.ended
        taken = [delivery for delivery in taken if delivery.message is not None]
        if self.already_read:
            taken = self._without_already_read(taken)
        if not taken:
            return ()
        records = [delivery.message.data for delivery in taken]
        block = self.source.block(taken, records, lambda delivery: f"{self.stream} message {delivery.sequence}")
        if is_plain_json(self.source.context.decoder.format) and not self.source.metadata and all(records):
            block.layout = Json()
        return block

    def wakeup(self) -> Wakeup | None:
        return Wakeup(at=0.0) if self.ready or self.arrived else Wakeup()

    def lag(self) -> int:
        self._receive()
        return self.pending + sum([delivery.message is not None for delivery in self.ready])

    def close(self) -> None:
        self._delete_consumer()
        self.nats.close()

    def _stream_info(self) -> Any:
        info = self.nats.request(f"STREAM.INFO.{self.stream}", allowed=[NO_STREAM])
        if info is None:
            self.source.was_missing = True
            raise self.nats.server.failure(f"there is no stream '{self.stream}'. Correct its name, or create it")
        if info["config"].get("num_replicas", 1) > 1 and not (info.get("cluster") or {}).get("leader"):
            raise self.nats.failure(f"the stream '{self.stream}' has no leader")  # so a lagging replica has answered
        if info["config"]["retention"] != "limits":
            problem = f"the stream '{self.stream}' deletes messages once they are consumed, so it cannot replay them"
            raise UsageError(
                problem, "Read a stream with the retention 'limits', which may have this one as its source"
            )
        self._note_first_stored(info["config"], info["state"])
        return info

    def _note_first_stored(self, config: Any, state: Any) -> None:
        """An empty filtered mirror moves its start to the next message that it stores, which is not a loss."""
        was_empty = not config.get("max_age") if self.was_empty is None else self.was_empty
        is_full = 0 < config["max_msgs"] <= state["messages"] or 0 < config["max_bytes"] < 2 * state["bytes"]
        if was_empty and not is_full and _is_filtered_mirror(config):
            self.first_stored = state["first_seq"]
        self.was_empty = not state["messages"]

    def _resume_position(self, stored: tuple[int, int] | None) -> Delivery:
        """Where to start, given what this filter and those of earlier deploys have read. Sets `already_read`."""
        positions = {name: Delivery(*at) for name, at in self.source.former_positions(self.subject).items()}
        if not positions:
            return Delivery(*stored) if stored else self._first_position()
        if stored:
            positions = {self.subject: Delivery(*stored), **positions}
        info = self._stream_info()
        sequences = {
            name: self._sequence_before(at.time_ns + 1) if self._is_replaced(at, info) else at.sequence
            for name, at in positions.items()
        }
        name, is_covered = find_resume_point(self.subject, sequences)
        start = positions[name]
        if not is_covered and (first := self._first_position()).sequence < sequences[name]:
            start = first  # for the subjects that no version has selected
        self.already_read = sequences
        return start

    def _without_already_read(self, deliveries: list[Delivery]) -> list[Delivery]:
        filters = self.already_read.items()
        self.already_read = {name: last for name, last in filters if last > self.position[0]}
        return [
            delivery
            for delivery in deliveries
            if not any(delivery.sequence <= last and covers(name, delivery.message.subject) for name, last in filters)
        ]

    def _first_position(self) -> Delivery:
        info, start = self._stream_info(), self.source.begin
        if isinstance(start, datetime):
            sequence = self._sequence_before(round(start.timestamp() * 1e6) * 1000)
        elif start == LATEST and not self.source.was_missing:
            sequence = info["state"]["last_seq"]
        else:
            sequence = max(0, info["state"]["first_seq"] - 1)
        return self._position_at(sequence, info)

    def _position_at(self, sequence: int, info: Any) -> Delivery:
        return Delivery(sequence, self._time_of(sequence) or _nanoseconds(info["created"]))

    def _time_of(self, sequence: int) -> int:
        """The time of a message, or 0 if it is gone."""
        stored = sequence and self.nats.request(f"STREAM.MSG.GET.{self.stream}", {"seq": sequence}, [NO_MESSAGE])
        return _nanoseconds(stored["message"]["time"]) if stored else 0

    def _start_consumer(self) -> None:
        """Continue after `received`, if the stream is still the same."""
        self._delete_consumer()
        info = self._stream_info()
        if self._is_replaced(self.received, info):
            if self.subscription is not None:  # the sequences belong to the old stream
                self.already_read = {}
                self.first_stored = 0
            problem = f"{self.stream} was recreated or restored, so any unread messages of the old stream are lost"
            self.source.context.report_gap(f"{problem}. Reading continues with the messages that are newer")
            self._advance(self._position_at(self._sequence_before(self.received.time_ns + 1), info))
        self.config = info["config"]
        if (first := info["state"]["first_seq"]) > self.received.sequence + 1:
            self._report_holes([range(self.received.sequence + 1, first)], first)
            self._advance(Delivery(first - 1, self.received.time_ns))
        self.source.stops.setdefault(self.subject, info["state"]["last_seq"])
        start = {"deliver_policy": "by_start_sequence", "opt_start_seq": self.received.sequence + 1}
        self.pending = self._create_consumer(start | ({"filter_subject": self.subject} if self._has_filter else {}))[0]
        self.delivered = self.awaited = 0
        self.owed: float = 0
        self.check_at = self.pull_ends_at = -inf
        arrived: deque[Any] = deque()
        self.arrived = arrived
        wake = self.source.context.wake

        async def arrive(message: Any) -> None:
            arrived.append(message)
            if len(arrived) == 1:
                wake()

        if self.subscription is not None:
            self.nats.run(self.subscription.unsubscribe())
        self.inbox = self.nats.client.new_inbox()
        self.subscription = self.nats.run(self.nats.client.subscribe(self.inbox, cb=arrive))

    @property
    def _has_filter(self) -> bool:
        return self.subject != ALL_SUBJECTS

    def _is_replaced(self, position: Delivery, info: Any) -> bool:
        sequence, time_ns, _ = position
        if sequence > info["state"]["last_seq"]:
            return True
        if stored_ns := self._time_of(sequence):
            return stored_ns != time_ns
        # A mirror has messages that are older than the stream itself.
        first_ns = _nanoseconds(info["state"]["first_ts"]) or inf
        return time_ns < _nanoseconds(info["created"]) <= first_ns and "mirror" not in info["config"]

    def _sequence_before(self, time_ns: int) -> int:
        """The sequence before that of the first message with this time or a later one."""
        seconds, fraction = divmod(max(time_ns, 1), SECOND_NS)
        start = f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{fraction:09}Z"
        _, sequence = self._create_consumer({"deliver_policy": "by_start_time", "opt_start_time": start})
        self._delete_consumer()
        return sequence

    def _create_consumer(self, config: dict[str, Any]) -> tuple[int, int]:
        """Returns the number of its messages, and the sequence after which it starts."""
        request = {"stream_name": self.stream, "config": CONSUMER | config}
        info = self.nats.request(f"CONSUMER.CREATE.{self.stream}", request)
        self.consumer = f"{self.stream}.{info['name']}"
        return info["num_pending"], info["delivered"]["stream_seq"]

    def _delete_consumer(self) -> None:
        if self.consumer:
            with suppress(ConnectionError):  # the server forgets it anyway
                self.nats.run(self.nats.client.request(f"$JS.API.CONSUMER.DELETE.{self.consumer}", b"", CLOSE_S))
            self.consumer = ""

    def _pull(self) -> None:
        """Ask for more, unless a request is still open."""
        now, client = self.source.context.now(), self.nats.client
        if self.awaited <= 0 or now >= self.pull_ends_at:
            self.awaited = PULL_MESSAGES
            self.pull_ends_at = now + PULL_S + CHECK_S
            bytes_max = max(PULL_BYTES, 2 * client.max_payload)
            body = json.dumps({"batch": PULL_MESSAGES, "max_bytes": bytes_max, "expires": PULL_S * SECOND_NS})
            self.nats.run(client.publish(f"$JS.API.CONSUMER.MSG.NEXT.{self.consumer}", body.encode(), self.inbox))

    def _receive(self) -> None:
        if not self.nats.client.is_connected:
            raise self.nats.server.failure("the connection was closed")
        is_intact = self._take_arrived()
        is_at_end = self.source.ends and not (self.pending or self.ready)
        if is_intact and (is_at_end or self.source.context.now() >= self.check_at):
            is_intact = self._check_consumer()
        if not is_intact:
            self._start_consumer()

    def _take_arrived(self) -> bool:
        """Move messages to `ready`. Returns False if one was lost on the way, which the consumer's own count shows."""
        holes: list[range] = []
        for _ in range(len(self.arrived)):
            message = self.arrived.popleft()
            if not message.reply:  # a status, which ends the request
                self._end_pull(message.headers or {})
                continue
            tokens = message.reply.split(".")
            sequence, count, time_ns, self.pending = map(int, tokens[5:9] if len(tokens) == 9 else tokens[7:11])
            if count != self.delivered + 1:
                self._report_holes(holes)
                return False
            self.delivered = count
            self.awaited -= 1
            if sequence > self.received.sequence + 1:
                holes.append(range(self.received.sequence + 1, sequence))
            self._advance(Delivery(sequence, time_ns, message))
        self._report_holes(holes)
        return True

    def _end_pull(self, headers: dict[str, str]) -> None:
        if "Exceeded Max" in headers.get("Description", ""):  # a limit of the server, which no repeat would pass
            raise self.nats.server.failure(f"it rejects the request for messages: {headers['Description']}")
        is_routine = headers.get("Status") == "408" or re.search("MaxBytes|Completed", headers.get("Description", ""))
        if is_routine:
            self.awaited = 0
        else:  # the consumer is gone or has moved
            self.owed = inf

    def _check_consumer(self) -> bool:
        """Returns whether the consumer still works. If it has delivered everything, the position moves to the end."""
        self.check_at = self.source.context.now() + CHECK_S
        stream = self._stream_info()
        info = self.nats.request(f"CONSUMER.INFO.{self.consumer}", allowed=[NO_CONSUMER])
        if info is None or not self._take_arrived() or self.delivered < self.owed:
            return False
        self.config, state = stream["config"], stream["state"]
        self.owed = max(self.owed, info["delivered"]["consumer_seq"])  # which must have arrived by the next check
        self.pending = info["num_pending"] + max(0, info["delivered"]["consumer_seq"] - self.delivered)
        if not self.pending and self.received.sequence < state["last_seq"]:
            # Otherwise retention would pass a quiet subject, which would look like a gap. A replica may lag, so ask.
            last = self.nats.request(f"STREAM.MSG.GET.{self.stream}", {"last_by_subj": self.subject}, [NO_MESSAGE])
            if last is None or last["message"]["seq"] <= self.received.sequence:
                self._report_holes([range(self.received.sequence + 1, state["last_seq"] + 1)], state["first_seq"])
                self._advance(Delivery(state["last_seq"], _nanoseconds(state["last_ts"]) or self.received.time_ns))
        return True

    def _advance(self, delivery: Delivery) -> None:
        if self.ready and self.ready[-1].message is None:
            self.ready.pop()
        self.ready.append(delivery)
        self.received = delivery

    def _report_holes(self, holes: list[range], first: int | None = None) -> None:
        """Report sequences that were not delivered. `first` is the oldest sequence that the stream still has.

        Those of other subjects are no loss, nor are those that a newer message has replaced. But what the stream has
        dropped from its start is unknown, so it counts. If replacing is its only limit, and may explain that, it is
        only a notice: the server keeps no record of a purge.
        """
        replaces = self.config.get("max_msgs_per_subject", 0) > 0 or self.config.get("allow_rollup_hdrs")
        expires = any(self.config.get(limit, 0) > 0 for limit in ("max_age", "max_msgs", "max_bytes", "allow_msg_ttl"))
        is_upper_bound = replaces or self._has_filter or _is_filtered_mirror(self.config)
        if holes and is_upper_bound:
            first = first or self._stream_info()["state"]["first_seq"]
            holes = [range(max(hole.start, self.first_stored), min(hole.stop, first)) for hole in holes]
        if missed := sum(map(len, holes)):
            count = f"up to {missed:,}" if is_upper_bound else f"{missed:,}"
            name = f"{self.stream} ({self.subject})" if self._has_filter else self.stream
            problem = f"{name}: {count} messages expired or were deleted unread, from sequence {holes[0].start} on"
            full_subject = 1 if self.config.get("allow_rollup_hdrs") else self.config.get("max_msgs_per_subject")
            if not replaces or expires or self._stream_info()["state"]["messages"] < full_subject:
                self.source.context.report_gap(problem, missed)
            elif (now := self.source.context.now()) >= self.source.noticed_at + NOTICE_S:
                self.source.noticed_at = now
                self.source.context.task.report_notice(f"{name}: {count} {REPLACED_OR_PURGED}")


def _is_filtered_mirror(config: Any) -> bool:
    """A mirror keeps the sequences of its origin, so with a filter it has holes by design."""
    mirror = config.get("mirror") or {}
    filters = [mirror.get("filter_subject"), *[rule.get("src") for rule in mirror.get("subject_transforms") or ()]]
    return any(name not in (None, "", ALL_SUBJECTS) for name in filters)


def _nanoseconds(text: str) -> int:
    """Parse one of the server's times. An empty stream has the year 1, which becomes 0."""
    fraction = re.search(r"\.(\d+)", text)
    seconds = int(datetime.fromisoformat(re.sub(r"\.\d+", "", text)).timestamp())
    return max(0, seconds * SECOND_NS + int((fraction[1] if fraction else "").ljust(9, "0")))
