"""The source under `KafkaSpout`. One consumer fetches for all partitions of a task, and joins no group."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import groupby
from typing import Any

from rainband.extras import missing_extra
from rainband.formats.fields import Decoded
from rainband.sources.contract import Block, Reader, Source, SourceContext
from rainband.sources.kafka.messages import Messages
from rainband.sources.kafka.watching import TIMEOUT_S, Extent, Subscription, Watcher, topic_and_number

TAKEN_MIN, TAKEN_MAX = 1024, 16_384
DEFAULTS = {
    "enable.auto.commit": False,
    "allow.auto.create.topics": False,
    "reconnect.backoff.max.ms": 1000,
    "fetch.queue.backoff.ms": 20,  # by default, a full queue stops fetching for longer than it takes to empty it
    "log_level": 0,  # the watcher reports errors
}
FIXED = {"auto.offset.reset": "error", "enable.partition.eof": True}  # or gaps and ends would pass unnoticed


class KafkaSource(Source):
    """A partition is "TOPIC-NUMBER", and its position the next offset with the id of the topic."""

    follow_s = 0.1  # it only looks at what the watcher has found

    def __init__(self, wanted: Subscription, messages: Messages, settings: dict[str, Any], secret: str, group: str):
        self.wanted = wanted
        self.messages = messages
        self.settings = settings
        self.secret = secret
        self.group = group
        self.readers: dict[str, KafkaReader] = {}
        self.begun: set[str] = set()
        self.taken = 0  # batches, by any reader

    def reads_from(self) -> dict[str, str | list[str]]:
        servers = str(self.settings.get("bootstrap.servers") or "").lower().replace(",", " ").split()
        pattern = self.wanted.pattern.pattern if self.wanted.pattern is not None else ""
        return {"system": "Kafka", "topic": self.wanted.topics, "pattern": pattern, "server": servers}

    def start(self, context: SourceContext) -> None:
        try:
            import confluent_kafka
        except ImportError:
            raise missing_extra("KafkaSpout", "confluent-kafka", "kafka") from None
        self.context = self.messages.context = context
        self.kafka: Any = confluent_kafka
        task = context.task
        self.settings = DEFAULTS | self.settings | context.settings_in(self.secret) | FIXED
        self.settings["group.id"] = self.group or self.settings.get("group.id", f"{task.topology}-{task.component}")
        self.consumer = self.kafka.Consumer(self.settings)
        self.watcher = Watcher(self.settings, self.wanted, self.begun, self.is_own)

    def resume(self, positions: Mapping[str, Any]) -> None:
        self.begun.update([topic_and_number(name)[0] for name in positions])

    def partitions(self) -> list[str] | None:
        watcher = self.watcher
        if watcher.ident is None:
            watcher.start()
        if watcher.errors:
            self.context.task.report_error(watcher.errors.pop())
        if watcher.problem:
            raise ConnectionError(watcher.problem)
        return list(watcher.extents) if watcher.looks else None

    def task_of(self, partition: str, tasks: int) -> int:
        # Stored positions rely on this, also when a new version reads more topics.
        return topic_and_number(partition)[1] % tasks

    def open(self, partition: str, position: Any) -> Reader:
        start = (self.watcher.starts or {}).pop(partition, self.kafka.OFFSET_BEGINNING)
        self.readers[partition] = reader = KafkaReader(self, partition, position or (start, ""))
        reader.check()
        return reader

    def decode_again(self, raw: Any, state: Any) -> Decoded:
        return self.messages.decode_again(raw, state)

    def close(self) -> None:
        self.watcher.stopped.set()
        self.consumer.close()
        if self.watcher.looks and not self.watcher.problem:
            self.watcher.join(TIMEOUT_S / 2)  # for the last commit

    def fetch(self, asking: KafkaReader, limit: int) -> None:
        """Hand out what has arrived, once all was read that came before. So no partition can fill the memory."""
        unread = [reader for reader in self.readers.values() if reader.messages and reader.is_assigned]
        if unread and asking.asked_at != self.taken:
            asking.asked_at = self.taken
            return
        for reader in unread:  # they had their turn and were not read, so they are held back
            reader.unassign()
        messages, kind = self.consumer.consume(min(max(limit, TAKEN_MIN), TAKEN_MAX), 0), self.kafka.Message
        is_one = len(self.wanted.topics) == 1
        by_topic = [messages] if is_one else [list(run) for _, run in groupby(messages, kind.topic)]
        for run in [list(run) for some in by_topic for _, run in groupby(some, kind.partition)]:
            receiver = self.readers.get(f"{run[0].topic()}-{run[0].partition()}")
            if receiver is not None and receiver.is_assigned:
                receiver.receive(run)

    def reconnect(self) -> None:
        """Start with a consumer that knows nothing of a topic that is no more."""
        self.consumer.close()
        self.consumer = self.kafka.Consumer(self.settings)
        for reader in self.readers.values():
            reader.is_assigned = False


class KafkaReader(Reader):
    """`messages` have arrived but were not read. `end` is the offset behind them, if the partition has no more."""

    def __init__(self, source: KafkaSource, name: str, position: tuple[int, str]) -> None:
        self.source = source
        self.name = name
        self.position = position
        self.messages: list[Any] = []
        self.end: int | None = None
        self.error: Exception | None = None
        self.is_assigned = False
        self.asked_at = -1
        self.fresh_from = 0  # the look of the watcher that can explain an offset out of range
        self.was_refused = False

    def read(self, limit: int) -> Block | tuple[()]:
        source = self.source
        if not self.messages and self.check():
            source.fetch(self, limit)
        taken, self.messages = self.messages[:limit], self.messages[limit:]
        is_at_end = self.end is not None and not self.messages
        self.has_unread = not is_at_end or bool(source.watcher.problem)
        if is_at_end or taken:  # the end is behind the markers of transactions
            self.position = (self.end if is_at_end else taken[-1].offset() + 1, self.position[1])
        source.taken += bool(taken)
        return source.messages.block(self.name, taken) if taken else ()

    def lag(self) -> int | None:
        extent = self.source.watcher.extents.get(self.name)
        return None if extent is None else max(0, extent.high - max(int(self.position[0]), extent.low))

    def commit(self, position: Any) -> None:
        if self.source.group:
            self.source.watcher.commits.append((self.name, position[0]))

    def close(self) -> None:
        del self.source.readers[self.name]
        self.unassign()

    def check(self) -> bool:
        """Compare the position with what the broker has, and fetch from there. Returns whether it is fetching."""
        if self.error is not None:
            raise self.error
        source, watcher = self.source, self.source.watcher
        is_fresh, extent = watcher.looks >= self.fresh_from, watcher.extents.get(self.name)
        if extent is None:  # its topic was deleted, and may come back
            self.unassign()
            self.end = self.position[0]
        elif is_fresh and (not self.is_assigned or extent.topic_id not in ("", self.position[1])):
            self.unassign()
            self.position = (self._offset_in(extent), extent.topic_id or self.position[1])
            self.end, self.was_refused = None, False
            partition = source.kafka.TopicPartition(*topic_and_number(self.name), self.position[0])
            source.consumer.incremental_assign([partition])
            self.is_assigned = True
        return self.is_assigned

    def unassign(self) -> None:
        if self.is_assigned:
            self.is_assigned = False
            self.source.consumer.incremental_unassign([self.source.kafka.TopicPartition(*topic_and_number(self.name))])

    def receive(self, messages: list[Any]) -> None:
        """Take messages, and the events that Kafka returns among them."""
        kafka, self.end = self.source.kafka, None
        errors = list(map(kafka.Message.error, messages))
        if not any(errors):
            self.messages += messages
            return
        for message, error in zip(messages, errors, strict=True):
            if error is None:
                self.messages.append(message)
                self.end = None
            elif error.code() == kafka.KafkaError._PARTITION_EOF:
                self.end = message.offset()
            else:
                self.unassign()
                self.was_refused = error.code() == kafka.KafkaError._AUTO_OFFSET_RESET
                self.fresh_from = self.source.watcher.looks + 2  # the next look may have begun already
                self.error = None if self.was_refused else ConnectionError(f"{self.name}: {error.str()}")
                return

    def _offset_in(self, extent: Extent) -> int:
        """Where to go on. It reports what is gone."""
        (offset, topic_id), report = self.position, self.source.context.report_gap
        is_other = topic_id and extent.topic_id and topic_id != extent.topic_id
        if is_other or (offset > extent.high and self.was_refused):
            how = "was deleted and created again" if is_other else "was truncated or created again"
            report(f"{self.name} {how}: what it had from offset {offset} on is lost, and it is read from its beginning")
            self.source.reconnect()
            return extent.low
        if 0 <= offset < extent.low:
            missed = extent.low - offset
            report(f"{self.name}: {missed:,} messages from offset {offset} on were deleted unread", missed)
        return max(int(offset), extent.low)
