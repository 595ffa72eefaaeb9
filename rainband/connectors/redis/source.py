"""`RedisStreamSpout` reads streams of Redis. It joins no consumer group: entry ids are stored in the checkpoints."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, ClassVar, override

from rainband import EventTime, UsageError, Wakeup
from rainband.connectors.addresses import REDIS, Address, checked_names
from rainband.connectors.redis.connection import RedisConnection, StreamBell
from rainband.connectors.redis.stream_identity import (
    Extent,
    Kinship,
    Marks,
    id_in,
    kinship,
    mark_of,
    may_be_lagging,
    order,
    pairs,
)
from rainband.formats import Format
from rainband.formats.fields import Decoded
from rainband.runtime.compatibility.source_changes import start_text
from rainband.sources.contract import Block, Reader, SourceContext
from rainband.sources.messages import MessageSource, MessageSpout, Metadata, Trickle, text_or_bytes, when_readable
from rainband.sources.spout import Model
from rainband.topology.traits.divisions import DIVIDES, ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits

BEGINNING = "0-0"
COUNT_MAX = 10_000  # Redis serves nobody else meanwhile


class RedisStreamSpout(MessageSpout[Model]):
    """Reads a Redis `stream`, or a list of streams, exactly once.

    Entries that were trimmed before they were read are reported.

    `url` has the form `redis://:password@host/0`. Alternatively, `secret` names a secret that contains the URL.
    `rediss://` connects over TLS, using the certificate files in `tls`. `outputs`, `of` and `event_time` work as in
    `SourceSpout`. An entry's fields become the row's fields; with `format`, the row is instead decoded from the entry's
    `field`. `metadata` can add the fields "entry_id", "stream" or "timestamp". `start` specifies where to start
    reading: "earliest", "latest", a datetime, or an entry id to start after.
    """

    def __init__(
        self,
        stream: str | Sequence[str],
        *,
        url: str = "",
        secret: str = "",
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        field: str = "data",
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        start: str | datetime = "earliest",
        tls: Mapping[str, str] | None = None,
    ) -> None:
        who = "RedisStreamSpout"
        with suppress(ValueError):  # SQL has no other way to write it
            start = datetime.fromisoformat(str(start)) if ":" in str(start) else start
        if isinstance(start, datetime) and start.tzinfo is not None:
            start = f"{max(0, round(start.timestamp() * 1000) - 1)}-{2**64 - 1}"
        if not isinstance(start, str) or not re.fullmatch(r"earliest|latest|\d+-\d+", start):
            fix = 'Use "earliest", "latest", a datetime with a time zone, or an entry id'
            raise UsageError(f"{who}: start is {start!r:.80}", fix)
        source = RedisSource(Address(who, REDIS, url, secret, tls), checked_names(who, "stream", stream), field, start)
        super().__init__(source, outputs, of, format, metadata, event_time)


@dataclass
class RedisSource(MessageSource):
    """Each stream is a partition. A message is (stream, id), and a record a list of names and values in turn."""

    address: Address
    streams: list[str]
    message_field: str
    begin: str
    awaited: set[str] = field(default_factory=set)  # streams that did not exist, so all their entries are new

    METADATA: ClassVar[Metadata] = {
        "entry_id": lambda entry: entry[1].decode(),
        "stream": lambda entry: entry[0],
        "timestamp": lambda entry: order(entry[1].decode())[0] / 1000,
    }
    blocking = True
    _takes_each = False  # its records and dead letters are lists of fields

    @override
    def _describe_source(self) -> SourceTraits:
        start = self.begin
        if self.begin.endswith(f"-{2**64 - 1}"):  # the last id before a time
            start = start_text((order(self.begin)[0] + 1) / 1000)
        division = DIVIDES if len(self.streams) > 1 else ONE_PARTITION
        return replace(super()._describe_source(), start=start, has_broker=True, division=division)

    @override
    def _topic_of(self, partition: str) -> str:
        return partition

    def reads_from(self) -> dict[str, str | list[str]]:
        return {**self.address.place(), "stream": self.streams}

    def stop_at_end(self) -> None:
        self.ends = True
        self.stops: dict[str, str] = {}  # the last id of each stream

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.address.check(context.task)
        converters = context.decoder.converters
        self.binary = {each.field.key.encode() for each in converters if each.kind is bytes}
        # Redis has no None, so writers leave such a field out.
        self.absent = {each.field.key for each in converters if each.optional and not each.field.default}

    def partitions(self) -> list[str]:
        return self.streams

    def open(self, partition: str, position: Any) -> Reader:
        return StreamReader(self, partition, position)

    def decode(self, records: Sequence[Any]) -> list[Decoded]:
        decoder = self.context.decoder
        if decoder.format is not None:
            return self._messages(records)
        with suppress(ValueError):  # unless all have the same names, and text
            return decoder.columns(self._columns(records))
        return decoder.mappings([self._completed(self._fields(record), None) for record in records])

    def _columns(self, records: Sequence[list[bytes]]) -> dict[str, Sequence[Any]]:
        columns: dict[str, Sequence[Any]] = {}
        for names, values in pairs(list(zip(*records, strict=True))):
            (name,) = set(names)
            columns[name.decode()] = values if name in self.binary else list(map(bytes.decode, values))
        return self._completed(columns, (None,) * len(records))

    def _completed(self, values: dict[Any, Any], nothing: Any) -> dict[Any, Any]:
        """Add the `absent` fields that `values` has in no spelling."""
        if self.absent <= values.keys():
            return values
        fields = self.context.decoder.fields
        pairs = zip(fields.read, fields.places_in(list(map(str, values))), strict=True)
        return {field.key: nothing for field, places in pairs if field.key in self.absent and not places} | values

    def _fields(self, record: list[bytes]) -> dict[Any, Any]:
        fields = pairs(record)
        return {text_or_bytes(name): value if name in self.binary else text_or_bytes(value) for name, value in fields}

    def _messages(self, records: Sequence[list[bytes]]) -> list[Decoded]:
        name = self.message_field.encode()
        messages = [record[1] if record[0] == name else dict(pairs(record)).get(name) for record in records]
        rows = iter(super().decode([message for message in messages if message is not None]))
        lacking = ValueError(f"it has no field {self.message_field!r}. Specify the one with the message in field=")
        return [lacking if message is None else next(rows) for message in messages]


class StreamReader(Reader):
    """Its position is the last id, how many entries the stream has had up to it or None if that is not known, and the
    `Marks` by which it knows the stream."""

    def __init__(self, source: RedisSource, stream: str, position: tuple[Any, ...] | None) -> None:
        self.source = source
        self.stream = stream
        self.redis = RedisConnection(source.address.server(source.context.task))
        self.trickle = Trickle()
        self.bell = StreamBell(self.redis)
        self.info = ("XINFO", "STREAM", stream)
        self.verified_on = -1  # the number of the last connection on which the stream had reached the position
        try:
            if self.redis.run(("TYPE", stream)) != [b"stream"]:
                source.awaited.add(stream)
                raise self.redis.server.failure(f"there is no stream {stream!r}. Correct its name, or add an entry")
            self.position = position or self._first_position()
            if source.ends:
                source.stops.setdefault(stream, Extent.of(*self.redis.run(self.info)).last)
        except Exception:
            self.close()
            raise

    def read(self, limit: int) -> Block | tuple[()]:
        if self.trickle.skips_read():
            return ()
        stream, limit = self.stream, min(limit, COUNT_MAX)
        last, known = self.position[0], Marks(*self.position[2:])
        # All in one transaction, because the stream can be replaced at any moment, and redis-py reconnects unasked.
        looks = [("XRANGE", stream, at, at) for at in (id_in(known.oldest) or last, id_in(known.first) or last, last)]
        info, new, *marked = self.redis.run(self.info, ("XREAD", "COUNT", limit, "STREAMS", stream, last), *looks)
        extent, entries = Extent.of(info), new[0][1] if new else []
        found = Marks(*[mark_of(each[0]) if each else "" for each in marked])
        if last == self.source.begin and order(extent.last) < order(last):  # its start has not come yet
            self.ended = self.source.ends
            return ()
        if (change := kinship(known, found, last, extent)) is not Kinship.SAME:
            if self.verified_on != self.redis.connects and may_be_lagging(known, found, last, extent):
                self._refuse_replica(last)
            self._follow(change, extent)
            return self.read(limit)
        self.verified_on = self.redis.connects
        stop = order(self.source.stops[stream]) if self.source.ends else None
        is_cut_off = False
        if stop is not None and entries and order(entries[-1][0].decode()) > stop:
            # The position must stay before the later entries, because the next run continues there.
            entries = [entry for entry in entries if order(entry[0].decode()) <= stop]
            is_cut_off = True
        count = self._count_before(extent)
        if count is not None:
            count += len(entries)
        if len(entries) == limit or is_cut_off:
            end = entries[-1][0].decode() if entries else last
        else:
            if count is not None and extent.added is not None:
                self._report_missed(extent.added - count)
            end, count = extent.last, extent.added
        newest = mark_of(entries[-1]) if entries else found.newest
        first = extent.first_mark or known.first
        self.position = (end, count, known.oldest or first, first, newest if id_in(newest) == end else "")
        if stop is not None:
            self.ended = len(entries) < limit or order(end) >= stop
        self.trickle.note_read(len(entries), is_emptied=len(entries) < limit)
        if not entries:
            return ()
        ids, records = zip(*entries, strict=True)
        messages = list(zip([stream] * len(ids), ids, strict=True))
        block = self.source.block(messages, records, lambda entry: f"{stream} entry {entry[1].decode()}")
        if self.source.context.decoder.format is None:
            block.keys = lambda index: [name.decode(errors="replace") for name in records[index][::2]]
        return block

    def wakeup(self) -> Wakeup | None:
        self.trickle.sleeps = True
        return when_readable(self.bell.socket_for(self.stream, self.position[0], self.source.context.now()))

    def lag(self) -> int | None:
        added, count = Extent.of(*self.redis.run(self.info)).added, self.position[1]
        return None if added is None or count is None else max(0, added - count)

    def close(self) -> None:
        self.bell.close()
        self.redis.close()

    def _refuse_replica(self, last: str) -> None:
        """Raise ConnectionError if the server is a replica, or has just caught up. HELLO needs no permission."""
        hello, info = self.redis.replies([("HELLO", 2), self.info])
        is_replica = isinstance(hello, list) and dict(pairs(hello)).get(b"role") == b"replica"
        if is_replica or (isinstance(info, list) and order(Extent.of(info).last) >= order(last)):
            problem = f"it is a replica that has not caught up with {self.stream} entry {last}"
            raise self.redis.server.failure(f"{problem}. If this lasts, check whether its primary has lost entries")

    def _first_position(self) -> tuple[str, int | None]:
        extent, begin = Extent.of(*self.redis.run(self.info)), self.source.begin
        if begin not in ("earliest", "latest"):
            return begin, None
        if begin == "latest" and self.stream not in self.source.awaited:
            return extent.last, extent.added
        return BEGINNING, extent.added and extent.added - extent.length

    def _count_before(self, extent: Extent) -> int | None:
        """How many entries came before the next one. If the last one that was read is gone, it looks what else is."""
        last, count = self.position[:2]
        if last == extent.last or (extent.first is not None and order(extent.first) <= order(last)):
            return None if count is None else int(count)
        removed = extent.added and extent.added - extent.length
        if removed is not None and count is not None:
            self._report_missed(removed - count)
        elif last not in (BEGINNING, self.source.begin):
            self.source.context.report_gap(f"{self.stream} was trimmed beyond {last}, so entries may be missing")
        return removed

    def _report_missed(self, missed: int) -> None:
        report = self.source.context.report_gap
        if missed > 0:
            report(f"{self.stream}: {missed:,} entries were trimmed or deleted unread", missed)
        elif missed < 0:
            report(f"{self.stream} was recreated or restored: its data after {self.position[0]} is lost")

    def _follow(self, change: Kinship, extent: Extent) -> None:
        """Report that the stream is no longer the one that was read, and find a position in what it is now."""
        context, last = self.source.context, self.position[0]
        if change is Kinship.ANEW:
            lost = f"its data after {last} is lost, and it is read from its beginning"
            context.report_gap(f"{self.stream} was recreated: {lost}")
            self.position = (BEGINNING, extent.added and extent.added - extent.length)
            return
        end = min(last, extent.last, key=order)
        how = f"has gone back from {last} to {end}" if end != last else f"has lost entries that were read, up to {end}"
        fix = f"To read all of it, submit with --drop-state {context.task.component}"
        skipped = extent.length if change is Kinship.UNKNOWN and end == extent.last else 0
        context.report_gap(f"{self.stream} {how}. Entries up to that point are treated as read. {fix}", skipped)
        self.position = (end, extent.added if end == extent.last else None)
