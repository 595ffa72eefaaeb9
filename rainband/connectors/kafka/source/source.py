"""The source under `KafkaSpout`. One consumer fetches for all partitions of a task, and joins no group."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from itertools import compress, groupby
from math import inf
from operator import attrgetter, not_
from typing import Any, NamedTuple, override

from rainband import UsageError, Wakeup
from rainband.connectors.kafka.connection import release
from rainband.connectors.kafka.secret import read_secret_settings
from rainband.connectors.kafka.source.messages import Messages
from rainband.connectors.kafka.source.offsets import (
    COMMITTED,
    TIMEOUT_S,
    End,
    Extent,
    Subscription,
    Watcher,
    topic_and_number,
)
from rainband.connectors.kafka.source.settings import DEFAULTS, FIXED, WITHOUT_TRACE, overruled_settings
from rainband.connectors.kafka.source.waiting import Waiter
from rainband.errors.extras import missing_extra
from rainband.formats.fields import Decoded
from rainband.runtime.compatibility.source_changes import start_text
from rainband.sources.abilities import ReaderAbility
from rainband.sources.built_in import BuiltInSource
from rainband.sources.contract import Block, Reader, SourceContext
from rainband.sources.items import limit_messages
from rainband.topology.traits.divisions import DIVIDES
from rainband.topology.traits.source_traits import SourceTraits

TAKEN_MIN, TAKEN_MAX = 1024, 16_384
FEW = 256
HIDDEN_S = 0.2  # between two looks for messages behind open transactions
# librdkafka tells only in the text of its error that a partition has lost messages, and where the rest ends.
TRUNCATION = "log truncation detected"
COMMON_END = re.compile(TRUNCATION + r" at .* broker end offset is (\d+)")


class Position(NamedTuple):
    """`offset` is the next one in the topic and cluster with these ids. What is not known yet is "" or -1.

    The last message that was read ends at `behind`, and was written in the leader `epoch`. By these two, the broker
    can tell whether it still has that message. Only what transactions leave behind lies between there and `offset`.
    """

    offset: int
    topic_id: str = ""
    cluster: str = ""
    behind: int = -1
    epoch: int = -1


class KafkaSource(BuiltInSource):
    """A partition is "TOPIC-NUMBER", and its position a `Position`, as a plain tuple."""

    follow_s = 0.1  # it only looks at what the watcher has found
    _division = DIVIDES

    def __init__(self, wanted: Subscription, messages: Messages, settings: dict[str, Any], secret: str, group: str):
        self.wanted = wanted
        self.messages = messages
        self._takes_each = messages.spout is None
        self.settings = settings
        self.secret = secret
        self.group = group
        self.readers: dict[str, KafkaReader] = {}
        self.filled: dict[str, KafkaReader] = {}  # the readers that have messages
        self.watched: object = None  # what the watcher knew when the readers were last told to check
        self.begun: set[str] = set()
        self.clusters: set[str] = set()  # in which its positions were taken
        self.has_fetched = self.was_cut_off = False  # both about the present consumer
        self.taken = 0  # batches, by any reader
        self.emptied_at: float | None = None  # the turn in which the consumer last had only a few messages
        self.stops: dict[str, int] = {}  # the offset at which each partition ends, as far as that is known
        self.is_bounded = False
        self.renewals = 0  # of the watcher's clients, when the present consumer was created
        self.login_error = ""
        self.hidden: dict[str, bool] = {}  # what the engine was last told
        self.hidden_at = -inf

    def reads_from(self) -> dict[str, str | list[str]]:
        servers = str(self.settings.get("bootstrap.servers") or "").lower().replace(",", " ").split()
        pattern = self.wanted.pattern.pattern if self.wanted.pattern is not None else ""
        return {"system": "Kafka", "topic": self.wanted.topics, "pattern": pattern, "server": servers}

    @override
    def _describe_source(self) -> SourceTraits:
        confirms_rows = bool(self.group) and self.wanted.start == COMMITTED
        start = start_text(self.wanted.start)
        return SourceTraits(
            start=start,
            consumer_group=self.group or "",
            confirms_rows=confirms_rows,
            has_broker=True,
            division=self._division,
        )

    @override
    def _topic_of(self, partition: str) -> str:
        return topic_and_number(partition)[0]

    def stop_at_end(self) -> None:
        self.ends = self.is_bounded = True

    def start(self, context: SourceContext) -> None:
        try:
            import confluent_kafka
        except ImportError:
            raise missing_extra("KafkaSpout", "confluent-kafka", "kafka") from None
        self.context = self.messages.context = context
        self.kafka: Any = confluent_kafka
        task = context.task
        for warning in overruled_settings(read_secret_settings(task, self.secret), self.wanted.start, self.group):
            task.report_notice(f"in the secret '{self.secret}', {warning}")
        self.consumer = self._new_consumer()
        self.waiter = Waiter(self.consumer, context.wake)
        self.watcher = Watcher(self.read_settings, self.wanted, self.begun, self.is_own)

    def read_settings(self) -> dict[str, Any]:
        """The settings of a new client, with the present content of the secret."""
        task = self.context.task
        settings = DEFAULTS | self.settings | read_secret_settings(task, self.secret) | FIXED
        settings |= WITHOUT_TRACE if self.is_bounded else {}
        settings["group.id"] = self.group or settings.get("group.id", f"{task.topology}-{task.component}")
        return settings

    def resume(self, positions: Mapping[str, Any]) -> None:
        self.begun.update([topic_and_number(name)[0] for name in positions])
        wanted = [Position(*at) for name, at in positions.items() if self.wanted.has(topic_and_number(name)[0])]
        self.clusters = {at.cluster for at in wanted if at.cluster}

    def partitions(self) -> list[str] | None:
        watcher = self.watcher
        if watcher.ident is None:
            watcher.start()
        if watcher.errors:
            self.context.task.report_error(watcher.errors.pop())
        names = list(watcher.extents) if watcher.looks else None
        self._is_read_by_others = watcher.is_read_by_others
        topic_ids = set(map(attrgetter("topic_id"), watcher.extents.values()))
        watched = (watcher.problem, watcher.has_failed, watcher.cluster, names, topic_ids)
        if watched != self.watched:
            self.watched = watched
            for reader in self.readers.values():
                reader.is_checked = False
                reader.on_news(reader.name)
        self.check_cluster()
        if watcher.problem:
            raise ConnectionError(watcher.problem)
        if self.is_bounded and not self.stops:
            self.stops = {name: extent.high for name, extent in watcher.extents.items()}
        elif not self.ends and watcher.stops is not None:
            # Until the end has passed, the topics can gain partitions, so they are listed like any others.
            self.ends = True
            self.stops = watcher.stops | self.stops
            self._report_hidden({})  # a partition ends before an open transaction
            for reader in self.readers.values():
                reader.on_news(reader.name)
            return list(self.stops)
        if not self.ends and self.context.now() >= self.hidden_at + HIDDEN_S:
            self.hidden_at = self.context.now()
            self.waiter.call_soon(self._note_written)
            self._report_hidden(self._find_hidden())
        return names

    def _note_written(self) -> None:
        """The answer to each fetch has the partition's true end, so this costs no request."""
        for reader in list(self.readers.values()):  # this may run on the waiter's thread
            if reader.is_assigned:
                reader.written = self.consumer.get_watermark_offsets(reader.topic_partition, cached=True)[1]

    def _find_hidden(self) -> dict[str, bool]:
        """The partitions with messages beyond their position, and whether all of those are behind an open transaction.

        When that ends, its partition stays listed until the messages have arrived, or they could be late after all.
        """
        hidden = {}
        extents = self.watcher.extents
        for name, reader in self.readers.items():
            if reader.written > max(0, reader.at.offset) and name in extents:
                hidden[name] = reader.at.offset >= extents[name].high
        return hidden

    def _report_hidden(self, hidden: dict[str, bool]) -> None:
        if hidden != self.hidden and self.context.feed is not None:
            self.hidden = hidden
            self.context.feed.await_hidden(hidden)

    def check_cluster(self) -> str:
        """The id of the cluster. Raises UsageError if it is another one, whose offsets mean something else."""
        cluster = self.watcher.cluster
        if not cluster or self.clusters == {cluster}:
            return cluster
        if others := self.clusters - {cluster}:
            servers, name = self.watcher.settings["bootstrap.servers"], self.context.task.component
            problem = f"Kafka at {servers} is the cluster {cluster}, but the offsets belong to {min(others)}"
            raise UsageError(problem, f"Correct the address, or begin at `start` there with --drop-state {name}")
        self.clusters.add(cluster)
        return cluster

    def task_of(self, partition: str, tasks: int) -> int:
        # Stored positions rely on this, also when a new version reads more topics.
        return topic_and_number(partition)[1] % tasks

    def open(self, partition: str, position: Any) -> Reader:
        start = (self.watcher.starts or {}).pop(partition, self.kafka.OFFSET_BEGINNING)
        self.readers[partition] = reader = KafkaReader(self, partition, Position(*position or [start]))
        reader.check()
        return reader

    def decode_again(self, raw: Any, state: Any) -> Decoded:
        return self.messages.decode_again(raw, state)

    def close(self) -> None:
        self.watcher.stopped.set()
        self.waiter.close()
        release(self.consumer.close)
        if self.watcher.looks and not self.watcher.problem:
            self.watcher.join(TIMEOUT_S / 2)  # for the last commit

    def fetch(self, asking: KafkaReader, limit: int) -> None:
        """Hand out what has arrived, once all was read that came before. So no partition can fill the memory."""
        unread = [reader for reader in self.filled.values() if reader.is_assigned] if self.filled else ()
        if unread and asking.asked_at != self.taken:
            asking.asked_at = self.taken
            return
        for reader in unread:  # they had their turn and were not read, so they are held back
            reader.unassign()
        messages, kind = self.waiter.take(min(max(limit, TAKEN_MIN), TAKEN_MAX)), self.kafka.Message
        self.emptied_at = self.context.now() if len(messages) < FEW else None
        # While the watcher fails, a new consumer would have to wait for it, and this one may still reach some brokers.
        if (self.login_error or self.renewals != self.watcher.renewals) and not self.watcher.problem:
            self.was_cut_off = True
        if self.was_cut_off:  # librdkafka goes on by itself, with whatever answers at that address now
            for reader in self.readers.values():
                reader.await_look()
            if self.login_error:
                self.context.task.report_error(ConnectionError(self.login_error))
                self.login_error = ""
            return
        self.has_fetched |= bool(messages)
        topics = self.wanted.topics
        # At a steady rate the partitions alternate, so that a run has only a few messages.
        by_partition: dict[tuple[str, int], list[Any]] = {}
        for topic, some in [(topics[0], messages)] if len(topics) == 1 else groupby(messages, kind.topic):
            for number, run in groupby(some, kind.partition):
                by_partition.setdefault((topic, number), []).extend(run)
        for (topic, number), arrived in by_partition.items():
            receiver = self.readers.get(f"{topic}-{number}")
            if receiver is not None and receiver.is_assigned:
                receiver.receive(arrived)
                if receiver.messages:
                    self.filled[receiver.name] = receiver

    def reconnect(self) -> None:
        """Start with a consumer that has the present credentials, and knows no topic or leader that is gone."""
        renewals = self.watcher.renewals
        consumer = self._new_consumer()  # first, because it fails while a certificate is being replaced
        self.waiter.close()
        release(self.consumer.close)
        self.consumer = consumer
        self.waiter = Waiter(consumer, self.context.wake)
        self.has_fetched = self.was_cut_off = False
        self.renewals = renewals
        self.login_error = ""
        for reader in self.readers.values():
            reader.is_assigned = False
            reader.on_news(reader.name)

    def _new_consumer(self) -> Any:
        return self.kafka.Consumer(self.read_settings() | {"error_cb": self._hear_error})

    def _hear_error(self, error: Any) -> None:
        # A new consumer also reports that when only the first address of a broker has failed.
        self.was_cut_off |= self.has_fetched and error.code() == self.kafka.KafkaError._ALL_BROKERS_DOWN
        if error.code() in (self.kafka.KafkaError._AUTHENTICATION, self.kafka.KafkaError._SSL):
            self.login_error = f"Kafka: {error.str()}"
        if users_own := self.settings.get("error_cb"):
            users_own(error)


class KafkaReader(Reader, ReaderAbility):
    """`messages` have arrived but were not read. `end` is the offset behind them, if the partition has no more."""

    def __init__(self, source: KafkaSource, name: str, position: Position) -> None:
        self.source = source
        self.name = name
        self.topic_partition = source.kafka.TopicPartition(*topic_and_number(name))
        self.at = position
        self.messages: list[Any] = []
        self.end: int | None = None
        self.written = 0  # the end of the partition, including open transactions
        self.error: Exception | None = None
        self.is_assigned = False
        self.has_moved = False  # in the last read, so the partition counts as unread until the next one
        self.asked_at = -1
        self.fresh_from = 0  # the look of the watcher that can explain an offset out of range
        self.refusal = ""  # why the broker does not go on at the position
        self.is_checked = False  # against what the watcher knows
        self.on_news: Callable[[str], None] = lambda name: None

    @property
    def position(self) -> tuple[Any, ...]:
        return tuple(self.at)

    def read(self, limit: int) -> Block | tuple[()]:
        source = self.source
        if not self.messages and not self._has_fetched_all() and self.check():
            source.fetch(self, limit)
        limit = limit_messages(source.context, limit, (message.value() for message in self.messages))
        if self.name in source.stops:
            self._stop_at(source.stops[self.name], limit)
        taken, self.messages = self.messages[:limit], self.messages[limit:]
        if not self.messages:
            source.filled.pop(self.name, None)
        is_at_end = self.end is not None and not self.messages
        self.has_unread = not is_at_end or source.watcher.has_failed
        self.has_moved = is_at_end and (bool(taken) or self.end != self.at.offset)
        if taken:
            behind, epoch = taken[-1].offset() + 1, taken[-1].leader_epoch()
            self.at = Position(behind, self.at.topic_id, self.at.cluster, behind, -1 if epoch is None else epoch)
        if is_at_end and self.end != self.at.offset:  # the end is behind the markers of transactions
            self.at = self.at._replace(offset=self.end or 0)
        source.taken += bool(taken)
        return source.messages.block(self.name, taken) if taken else ()

    def _has_fetched_all(self) -> bool:
        """Whether any reader has emptied the consumer in this turn, so that this one need not ask it again."""
        is_fetching = self.is_assigned and self.is_checked and self.error is None
        return is_fetching and self.source.emptied_at == self.source.context.now()

    @override
    def _park_until_news(self, on_news: Callable[[str], None]) -> bool:
        """Whether a read would find and change nothing until `on_news` is called with the partition's name."""
        self.on_news = on_news
        is_reported = self.has_unread == (self.end is None) and self.end in (None, self.at.offset)
        return is_reported and not self.has_moved and not self.messages and self._has_fetched_all()

    def wakeup(self) -> Wakeup | None:
        if self.messages or self.error is not None:  # another reader has fetched them
            return Wakeup(at=0.0)
        if not self.is_assigned:  # it waits for the watcher
            return None
        self.source.waiter.begin()
        return Wakeup()

    def lag(self) -> int | None:
        extent = self.source.watcher.extents.get(self.name)
        if extent is None:
            return None
        return max(0, self.source.stops.get(self.name, extent.high) - max(self.at.offset, extent.low))

    def commit(self, position: Any) -> None:
        if self.source.group and position[0] >= 0:
            self.source.watcher.commits.append((self.name, position[0]))

    def close(self) -> None:
        del self.source.readers[self.name]
        self.source.filled.pop(self.name, None)
        self.unassign()

    def check(self) -> bool:
        """Compare the position with what the broker has, and fetch from there. Returns whether it is fetching."""
        if self.error is not None:
            raise self.error
        source, watcher = self.source, self.source.watcher
        is_fresh, extent = watcher.looks >= self.fresh_from, watcher.extents.get(self.name)
        cluster = source.check_cluster()  # afterwards, because the watcher notes it before the extents
        if extent is None:  # its topic was deleted, and may come back
            self.unassign()
            self.end = self.at.offset
        elif is_fresh and (not self.is_assigned or extent.topic_id not in ("", self.at.topic_id)):
            self.unassign()
            if source.was_cut_off:
                source.reconnect()
            at = self._position_in(extent)
            self.at = at = at._replace(topic_id=extent.topic_id or at.topic_id, cluster=cluster or at.cluster)
            self.end, self.refusal = None, ""
            offset, epoch = (at.behind, at.epoch) if at.epoch >= 0 and at.behind >= extent.low else (at.offset, -1)
            partition = source.kafka.TopicPartition(*topic_and_number(self.name), offset, leader_epoch=epoch)
            source.waiter.stop()
            source.consumer.incremental_assign([partition])
            self.is_assigned = True
        self.is_checked = True
        return self.is_assigned

    def await_look(self) -> None:
        """Fetch no more until the watcher has looked again."""
        self.unassign()
        self.fresh_from = self.source.watcher.looks + 2  # the next look may have begun already

    def unassign(self) -> None:
        self.on_news(self.name)
        if self.is_assigned:
            self.is_assigned = False
            self.source.waiter.forget(*topic_and_number(self.name))
            self.source.consumer.incremental_unassign([self.topic_partition])

    def receive(self, messages: list[Any]) -> None:
        """Take messages, and the events that Kafka returns among them."""
        kafka, end_before = self.source.kafka, self.end
        self.end = None
        self.on_news(self.name)
        errors = list(map(kafka.Message.error, messages))
        if self.source.wanted.end is not None:
            self._find_stop(self.source.wanted.end, messages)
        if not any(errors):
            self.messages += messages
            return
        if {error.code() for error in filter(None, errors)} == {kafka.KafkaError._PARTITION_EOF}:
            self.messages += compress(messages, map(not_, errors))
            self.end = None if errors[-1] is None else messages[-1].offset()
            return
        self.end = end_before
        for message, error in zip(messages, errors, strict=True):
            if error is None:
                self.messages.append(message)
                self.end = None
            elif error.code() == kafka.KafkaError._PARTITION_EOF:
                self.end = message.offset()
            elif error.code() != kafka.KafkaError.GROUP_AUTHORIZATION_FAILED:  # fetching needs no group
                self.end = None
                self.await_look()
                self.refusal = error.str() if error.code() == kafka.KafkaError._AUTO_OFFSET_RESET else ""
                self.error = None if self.refusal else ConnectionError(f"{self.name}: {error.str()}")
                return

    def _find_stop(self, end: End, messages: list[Any]) -> None:
        """Note the first message from the end on. While the end lies ahead, the watcher cannot know it in time."""
        stops, end_ms = self.source.stops, end.milliseconds
        if self.source.ends and not self.source.is_bounded:
            return
        for message in messages:
            if message.error() is None and message.timestamp()[1] >= end_ms:
                stops[self.name] = min(message.offset(), stops.get(self.name, message.offset()))
                return

    def _stop_at(self, stop: int, limit: int) -> None:
        """Leave out the messages from the offset `stop` on, and end with the read that takes the last one before it."""
        if self.messages and self.messages[-1].offset() + 1 >= stop:
            self.messages, self.end = [each for each in self.messages if each.offset() < stop], stop
        if self.end is not None and self.end >= stop:  # a later version may continue at the position
            self.end = max(stop, self.at.offset)
        # A bounded run does not wait for an open transaction, or for a topic that was deleted.
        is_at_stop = self.end is not None and (self.end >= stop or self.source.is_bounded)
        if (is_at_stop or self.at.offset >= stop) and len(self.messages) <= limit:
            self.ended = True
            self.unassign()
        elif self.source.watcher.problem and not self.messages:  # the partitions are not listed again
            raise ConnectionError(self.source.watcher.problem)

    def _position_in(self, extent: Extent) -> Position:
        """Where to go on. It reports what is gone."""
        (offset, topic_id, *_), report = self.at, self.source.context.report_gap
        is_other = topic_id and extent.topic_id and topic_id != extent.topic_id
        # Without ids, a shorter partition may also be that of a new topic.
        if topic_id and topic_id == extent.topic_id and (common_end := COMMON_END.search(self.refusal)):
            end = max(min(int(common_end[1]), offset), extent.low)
            report(f"{self.name} was truncated at offset {end}: later messages are lost. Reading resumes there")
            return Position(end)
        if is_other or (self.refusal and offset > extent.high):
            how = "was deleted and recreated" if is_other else "was truncated or recreated"
            report(f"{self.name} {how}: its data from offset {offset} on is lost, and it is read from its beginning")
            self.source.reconnect()
            return Position(extent.low)
        if 0 <= offset < extent.low:
            missed = extent.low - offset
            report(f"{self.name}: {missed:,} messages from offset {offset} on were deleted unread", missed)
        elif TRUNCATION in self.refusal:
            report(f"{self.name} was truncated or restored: before offset {offset}, it may have unread messages")
            return Position(offset)
        return self.at._replace(offset=max(offset, extent.low))
