"""`KinesisSpout` reads a stream of Amazon Kinesis. Its positions are in the checkpoints, so it needs no DynamoDB."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from math import inf
from operator import attrgetter
from typing import Any, ClassVar, override

from rainband import EventTime, UsageError
from rainband.connectors.kinesis.connection import THROTTLED, KinesisError, KinesisStream, wall_time
from rainband.connectors.kinesis.source.reader import BEHIND_POLL_S, Position, ShardReader
from rainband.core.durations import Seconds, in_seconds
from rainband.formats import Format, Json
from rainband.runtime.compatibility.source_changes import start_text
from rainband.sources.contract import Reader, SourceContext
from rainband.sources.messages import MessageSource, MessageSpout, Metadata
from rainband.sources.spout import Model
from rainband.topology.traits.divisions import DIVIDES
from rainband.topology.traits.source_traits import SourceTraits

FRESH_S = 1.0  # nobody deletes and creates a stream in less
SINCE_NOTE = "began"  # negative, because the notes of several tasks are merged into the highest


class KinesisSpout(MessageSpout[Model]):
    """Reads an Amazon Kinesis `stream` exactly once, following shard splits and merges in order.

    `stream` is a name or an ARN. `region` and `endpoint` override boto3's defaults. `secret` overrides its credentials,
    and names a secret with the lines `aws_access_key_id=...` and `aws_secret_access_key=...`. `outputs`, `of` and
    `event_time` work as in `SourceSpout`. Records are JSON unless you set `format`. `metadata` can add the fields
    "partition_key", "shard", "sequence_number" or "timestamp". `start` specifies where to start reading: "earliest",
    "latest", or a datetime. A shard without a backlog is polled every `poll_s`.

    An aggregated record with a key that belongs to another shard is dropped, because the Kinesis Producer Library
    resends its records. If your producer does not, set `keep_misplaced`. On a stream that ignores keys (`AUTO`), the
    spout stops before such a record instead.
    """

    def __init__(
        self,
        stream: str,
        *,
        region: str = "",
        endpoint: str = "",
        secret: str = "",
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        start: str | datetime = "earliest",
        poll_s: Seconds = 1.0,
        keep_misplaced: bool = False,
    ) -> None:
        poll_s = in_seconds(poll_s)
        who = "KinesisSpout"
        with suppress(ValueError):  # SQL has no other way to write it
            start = datetime.fromisoformat(str(start))
        if not (start.tzinfo is not None if isinstance(start, datetime) else start in ("earliest", "latest")):
            fix = 'Use "earliest", "latest", or a datetime with a time zone'
            raise UsageError(f"{who}: start is {start!r:.80}", fix)
        if type(poll_s) not in (int, float) or not BEHIND_POLL_S <= poll_s <= 60:
            raise UsageError(f"{who}: poll_s is {poll_s!r:.80}", f"Use a number of seconds from {BEHIND_POLL_S} to 60")
        if type(keep_misplaced) is not bool:
            raise UsageError(f"{who}: keep_misplaced is {keep_misplaced!r:.80}", "Use true or false, without quotes")
        source = KinesisSource(KinesisStream(who, stream, region, endpoint, secret), start, poll_s, keep_misplaced)
        super().__init__(source, outputs, of, format or Json(), metadata, event_time)


class KinesisSource(MessageSource):
    """`shards` has the parents of each listed partition, and `unfinished` those that this task has begun, not ended.

    `since` is the time at which a shard without a position begins, or 0 for its oldest record.
    """

    METADATA: ClassVar[Metadata] = {
        "partition_key": attrgetter("key"),
        "shard": attrgetter("shard"),
        "sequence_number": attrgetter("sequence"),
        "timestamp": lambda record: record.arrival.timestamp(),
    }
    blocking = True
    follow_s = 10.0
    _division = DIVIDES

    def __init__(self, stream: KinesisStream, begin: str | datetime, poll_s: float, keep_misplaced: bool) -> None:
        self.stream = stream
        self.begin = begin
        self.poll_s = poll_s
        self.keep_misplaced = keep_misplaced

    @override
    def _describe_source(self) -> SourceTraits:
        """The position at which a bounded run leaves a shard marks it as ended."""
        traits = super()._describe_source()
        return replace(traits, start=start_text(self.begin), has_broker=True, resumes_bounded_runs=False)

    def reads_from(self) -> dict[str, str]:
        stream = self.stream
        return {"system": "Kinesis", "stream": stream.name, "region": stream.region, "endpoint": stream.endpoint}

    def stop_at_end(self) -> None:
        self.ends = True

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.stream.prepare(context.task)
        self.shards: dict[str, list[str]] = {}
        self.hash_keys: dict[str, range] = {}  # of each listed partition
        self.has_dropped = False
        self.strategy = ""
        self.unfinished: set[str] = set()
        self.prefix, self.retention_s, self.listed_at = "", 0, -inf
        self.since = self.begin.timestamp() if isinstance(self.begin, datetime) else 0.0
        self.started_at = wall_time()
        if self.begin == "latest":
            self._begin_at(self.started_at)

    def resume(self, positions: Mapping[str, Any]) -> None:
        self.unfinished = {name for name, at in positions.items() if self.is_own(name) and not Position(*at).has_ended}
        feed = self.context.feed
        if self.begin == "latest" and feed is not None and SINCE_NOTE in feed.stored_notes:
            self._begin_at(-feed.stored_notes[SINCE_NOTE])

    def _begin_at(self, since: float) -> None:
        """The first start counts, so that a shard which appears during a restart is read whole."""
        self.since = since
        if self.context.feed is not None:
            self.context.feed.notes[SINCE_NOTE] = -since

    def note(self, partition: str, has_ended: bool) -> None:
        (self.unfinished.discard if has_ended else self.unfinished.add)(partition)

    def is_listed(self, partition: str) -> bool:
        """Raises KinesisError."""
        self._refresh()
        return partition in self.shards

    def ignores_keys(self) -> bool:
        """Whether the stream places records in any shard. Raises KinesisError."""
        self._refresh()
        return self.strategy == "AUTO"

    def _refresh(self) -> None:
        if self.context.now() > self.listed_at + FRESH_S:
            self._list()

    def partitions(self) -> list[str]:
        try:
            self._list()
        except KinesisError as error:
            if error.code not in THROTTLED or not self.shards:
                raise
        return [*sorted(self.unfinished - self.shards.keys()), *self.shards]

    def waits_for(self) -> dict[str, list[str]]:
        return self.shards

    def _list(self) -> None:
        summary = self.stream.describe()
        if self.begin == "latest":  # if this host's clock is ahead, the first records would be skipped
            self._begin_at(min(self.since, self.started_at + self.stream.offset_s))
        prefix = f"{summary['StreamCreationTimestamp'].timestamp():.3f}/"
        pages = [self.stream.call("list_shards", **self.stream.address)]
        while token := pages[-1].get("NextToken"):
            pages.append(self.stream.call("list_shards", NextToken=token, **self.stream.arn_if_known))
        self.shards = {
            prefix + shard["ShardId"]: [
                prefix + shard[parent] for parent in ("ParentShardId", "AdjacentParentShardId") if parent in shard
            ]
            for page in pages
            for shard in page["Shards"]
        }
        ranges = {prefix + shard["ShardId"]: shard["HashKeyRange"] for page in pages for shard in page["Shards"]}
        self.hash_keys = {
            name: range(int(keys["StartingHashKey"]), int(keys["EndingHashKey"]) + 1) for name, keys in ranges.items()
        }
        self.prefix, self.retention_s = prefix, summary["RetentionPeriodHours"] * 3600
        self.strategy = summary.get("RecordDistributionStrategy", "")
        self.listed_at = self.context.now()

    def open(self, partition: str, position: Any) -> Reader:
        return ShardReader(self, partition, position)

    def close(self) -> None:
        self.stream.close()
