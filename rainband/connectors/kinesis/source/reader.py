"""Reads one shard of Kinesis."""

from __future__ import annotations

from datetime import UTC, datetime
from math import ceil, inf
from typing import TYPE_CHECKING, Any, NamedTuple

from rainband.connectors.kinesis.connection import THROTTLED, KinesisError
from rainband.connectors.kinesis.source.aggregates import MARK, Packed, unpacked
from rainband.formats import Json
from rainband.formats.kinds import is_plain_json
from rainband.sources.contract import Block, Impasse, Reader
from rainband.sources.items import limit_messages

if TYPE_CHECKING:
    from rainband.connectors.kinesis.source.spout import KinesisSource

BEHIND_POLL_S = 0.25  # a shard answers five times a second, for all its consumers together
THROTTLED_S, THROTTLED_MAX_S = 1.0, 30.0
PAGES_RECORDS, PAGE_RECORDS_MIN = 10_000, 1000  # in the memory of a task, and for each of its shards
QUIET_S = 600.0  # how often the position of a quiet shard moves
REMINDER_S = 600.0


class Position(NamedTuple):
    """Behind the record `sequence`, or behind `taken` of those that it packs. All before the time `read_to` is read."""

    sequence: str
    taken: int
    read_to: float
    has_ended: bool = False


class Record(NamedTuple):
    """`taken` is that of the position behind it."""

    data: bytes
    key: str | None
    sequence: str
    arrival: datetime
    shard: str
    taken: int = 0


class ShardReader(Reader):
    """`page` has the records that were fetched but not read. Its end is `behind_s` before that of the shard."""

    def __init__(self, source: KinesisSource, partition: str, position: tuple[Any, ...] | None) -> None:
        self.source = source
        self.partition = partition
        self.shard = partition.rpartition("/")[2]
        self.opened_at = source.stream.now()
        self.iterator: str | None = None
        self.page: list[Record] = []
        self.is_last_page = False
        self.behind_s = inf
        self.rate = 0.0
        self.fetch_at = self.remind_at = -inf
        self.throttled_at = inf
        self._move(Position(*position) if position else Position("", 0, self.opened_at))
        self.ended = self.at.has_ended

    def read(self, limit: int) -> Block | tuple[()]:
        if not (self.page or self.ended) and self.source.context.now() >= self.fetch_at:
            self._fetch()
        limit = limit_messages(self.source.context, limit, (record.data for record in self.page))
        records, self.page = self.page[:limit], self.page[limit:]
        if records:
            last = records[-1]
            self._move(Position(last.sequence, last.taken, last.arrival.timestamp()))
        if self.is_last_page and not self.page:
            self._move(self.at._replace(has_ended=True))
            self.ended = True
        self.has_unread = not self.ended and (bool(self.page) or self.behind_s > 0)
        if not records:
            return ()
        data = [record.data for record in records]
        block = self.source.block(records, data, lambda record: f"{record.shard} record {record.sequence}")
        if is_plain_json(self.source.context.decoder.format) and not self.source.metadata and all(data):
            block.layout = Json()
        return block

    def lag(self) -> int | None:
        """Kinesis tells only the time, so the rest of the shard is taken to be as dense as the last page."""
        if self.behind_s == inf:
            return None
        return len(self.page) + (max(1, ceil(self.behind_s * self.rate)) if self.behind_s else 0)

    def _move(self, position: Position) -> None:
        self.at, self.position = position, tuple(position)
        self.source.note(self.partition, position.has_ended)

    def _fetch(self) -> None:
        source, now = self.source, self.source.context.now()
        self.fetch_at = now + BEHIND_POLL_S
        is_listed = True
        try:
            is_listed = self.iterator is not None or source.is_listed(self.partition)
            if not self.partition.startswith(source.prefix):
                self._end_with_gap(f"was deleted and recreated, so the rest of its old {self.shard} is lost")
                return
            self.iterator = self.iterator or self._new_iterator()
            limit = max(PAGE_RECORDS_MIN, PAGES_RECORDS // max(1, len(source.unfinished)))
            stream = source.stream
            answer = stream.call("get_records", ShardIterator=self.iterator, Limit=limit, **stream.arn_if_known)
        except KinesisError as error:
            if error.code in THROTTLED:
                self.fetch_at, self.throttled_at = now + THROTTLED_S, min(self.throttled_at, now)
                self.outage_reason = str(error) if now >= self.throttled_at + THROTTLED_MAX_S else ""
            elif error.code == "ExpiredIteratorException":
                self.iterator = None
            elif error.code == "ResourceNotFoundException" and not is_listed:
                self._end_with_gap(f"has lost {self.shard}, which expired before it was fully read")
                return
            else:
                raise
            self.behind_s = self.behind_s or inf
            return
        self.throttled_at, self.outage_reason = inf, ""
        self._check_retention(now)
        self._take(answer)

    def _new_iterator(self) -> str:
        at, since = self.at, self.source.since
        where: dict[str, Any] = {"ShardIteratorType": "TRIM_HORIZON"}
        if at.sequence:
            kind = "AT_SEQUENCE_NUMBER" if at.taken else "AFTER_SEQUENCE_NUMBER"
            where = {"ShardIteratorType": kind, "StartingSequenceNumber": at.sequence}
        elif since:
            where = {"ShardIteratorType": "AT_TIMESTAMP", "Timestamp": datetime.fromtimestamp(since, UTC)}
        stream = self.source.stream
        return str(stream.call("get_shard_iterator", ShardId=self.shard, **stream.address, **where)["ShardIterator"])

    def _take(self, answer: dict[str, Any]) -> None:
        self.iterator = answer.get("NextShardIterator")
        self.behind_s = answer.get("MillisBehindLatest", 0) / 1000 if self.iterator else 0.0
        self.page = page = []
        for found in answer["Records"]:
            data, sequence, arrival = found["Data"], found["SequenceNumber"], found["ApproximateArrivalTimestamp"]
            if not (data.startswith(MARK) and (parts := unpacked(data))):
                page.append(Record(data, found.get("PartitionKey"), sequence, arrival, self.shard))
                continue
            if self._drops(parts):
                if not page:
                    self._move(Position(sequence, 0, arrival.timestamp()))
                continue
            packed = [
                Record(one.data, one.key, sequence, arrival, self.shard, number % len(parts))
                for number, one in enumerate(parts, 1)
            ]
            page += packed[self.at.taken if sequence == self.at.sequence else 0 :]
        if page:
            self.rate = len(page) / max(1.0, (page[-1].arrival - page[0].arrival).total_seconds())
        elif (read_to := self.source.stream.now() - self.behind_s) > self.at.read_to + QUIET_S:
            self._move(self.at._replace(read_to=read_to))
        has_passed_start = page[-1].arrival.timestamp() > self.opened_at if page else not self.behind_s
        self.is_last_page = self.iterator is None or (self.source.ends and has_passed_start)
        if not (self.behind_s or self.source.ends):
            self.fetch_at += self.source.poll_s - BEHIND_POLL_S

    def _drops(self, aggregate: list[Packed]) -> bool:
        """The Producer Library sends an aggregate's records again if one of them has landed in the wrong shard."""
        source = self.source
        hash_keys = source.hash_keys.get(self.partition)
        if source.keep_misplaced or hash_keys is None or all(one.hash_key in hash_keys for one in aggregate):
            return False
        if source.ignores_keys():
            raise Impasse(
                f"the stream {source.stream.name} ignores partition keys (AUTO), so it is unknown whether the producer "
                f"has sent an aggregate in {self.shard} again",
                "If it never resends aggregates, set keep_misplaced to true. If it resends those in the wrong shard, "
                "as the Kinesis Producer Library may, change the stream's strategy to USER_PARTITION_KEY",
            )
        source.context.task.counter("misplaced_records_dropped").inc(len(aggregate))
        if not source.has_dropped:
            source.has_dropped = True
            source.context.task.report_notice(
                f"{self.shard} of {source.stream.name} has an aggregate with keys of another shard. Such aggregates "
                "are dropped, because the Kinesis Producer Library sends their records again. If your producer does "
                "not, set keep_misplaced to true"
            )
        return True

    def _check_retention(self, now: float) -> None:
        if self.source.stream.now() > self.at.read_to + self.source.retention_s and now >= self.remind_at:
            self.remind_at = now + REMINDER_S
            read_to, hours = datetime.fromtimestamp(self.at.read_to, UTC), self.source.retention_s // 3600
            self.source.context.report_gap(
                f"{self.shard} of {self.source.stream.name} was read up to {read_to:%Y-%m-%d %H:%M} UTC, but keeps "
                f"records for {hours} hours. Any in between have expired unread"
            )

    def _end_with_gap(self, what: str) -> None:
        self.source.context.report_gap(f"the stream {self.source.stream.name} {what}")
        self.is_last_page, self.behind_s = True, 0.0
