"""Writes each batch to a Kafka topic in one transaction.

The transaction also commits the number of the batch, as the offset of a consumer group that is named like the task. So
a retry, or the successor of a process that died, can find out whether a batch was written.

A batch may take longer than a transaction may last, as under a quota. So after a failure it is written in parts, each
in a transaction. Until the last one, the metadata of that offset says how many of its rows are written.

`send_offsets_to_transaction` ignores its timeout, and never returns if the group's coordinator has left the cluster
since the last transaction (librdkafka's issues 5456 and 5511). Such a producer is abandoned, and a new one fences it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from operator import length_hint
from sys import maxsize
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition, libversion

from rainband import Batch, FailTuple, Tuple, UsageError
from rainband.connectors.freshness import Freshness
from rainband.connectors.kafka.connection import call_with_deadline, committed_offsets, is_transient, release
from rainband.connectors.kafka.sink.timeouts import NO_GROUPS, NO_TRANSACTIONS, BrokerErrors
from rainband.connectors.kafka.sink.topics import DEFAULT_BYTES, TopicRules, describe_topics
from rainband.sinks.refused_rows import find_refused, reason_of_value

TIMEOUT_S = 30.0
TRANSACTION_MS = 60_000  # librdkafka's transaction.timeout.ms
ABORT_S = 5.0
OFFSETS_S = 10.0  # after this timeout the next attempt gets TIMEOUT_S, in case the broker is only slow
POLL_S = 0.1
LIBRARY_VERSION = tuple(map(int, re.findall(r"\d+", str(libversion()))[:2]))  # 2.12.0 returns text, not a tuple
# A producer that bootstraps again forgets its brokers, and would have to be abandoned. Older versions lack the setting.
NO_REBOOTSTRAP = {"metadata.recovery.strategy": "none"} if LIBRARY_VERSION >= (2, 11) else {}
ROW_ERRORS = {
    KafkaError.MSG_SIZE_TOO_LARGE: "larger than the setting message.max.bytes, or than the topic's max.message.bytes",
    KafkaError.RECORD_LIST_TOO_LARGE: "larger than the topic's segment.bytes",
    **{code: KafkaError(code).str() for code in (KafkaError.INVALID_RECORD, KafkaError.INVALID_TIMESTAMP)},
}
ANY_PARTITION = -1
OVERHEAD_BYTES = 100  # more than a message or a header needs beside its content

Encode = Callable[[Sequence[Tuple]], list[list[Any]]]
"""Gives the topics, values and keys of the messages, and perhaps their timestamps and headers."""


class TopicProducer:
    """Sends messages to a topic, in or outside a transaction. `client` has the settings of librdkafka."""

    def __init__(self, topic: str, client: Mapping[str, Any]) -> None:
        self.topic = topic
        self.client = client
        self.batch_bytes = int(client.get("batch.size", DEFAULT_BYTES))
        self.topics: dict[str, TopicRules] = {}
        self.freshness = Freshness()
        # librdkafka's default partitioner spreads empty keys at random. Their CRC is 0, so that is their partition.
        is_spread = client.get("partitioner", "consistent_random") == "consistent_random"
        self.empty_key_partition = 0 if is_spread else ANY_PARTITION
        self.producer_settings: dict[str, Any] = {}
        self.producer: Any = None
        self.group: Any = None
        self.broker_errors = BrokerErrors(client.get("error_cb"))

    def fit_to_topics(self, names: Iterable[str]) -> bool:
        """Look up the topics that are new. Returns whether `producer_settings` have changed to suit them."""
        new = set(names).difference(self.topics)
        if not new:
            return False
        self.topics |= describe_topics(self.client, sorted(new), self.topic)
        before = self.producer_settings
        # The client itself should refuse most of what the topics would, but nothing that one of them takes.
        limits = [topic.bytes_max for topic in self.topics.values()]
        own = {"batch.size": min(self.batch_bytes, *limits)}
        is_compressed = self.client.get("compression.type", self.client.get("compression.codec", "none")) != "none"
        largest = min(max(*limits, DEFAULT_BYTES if is_compressed else 1000), 10**9)
        self.producer_settings = {"message.max.bytes": largest, **self.client, **own}
        return self.producer_settings != before

    def fit_to_messages(self, messages: list[list[Any]]) -> bool:
        """As `fit_to_topics`, but it also looks up known topics again if stale rules may reject a message."""
        names = set(messages[0])
        if self.freshness.is_stale and self._may_reject(names, messages):
            self.topics = {name: rules for name, rules in self.topics.items() if name not in names}
            self.freshness = Freshness()
        return self.fit_to_topics(names)

    def _may_reject(self, names: set[str], messages: list[list[Any]]) -> bool:
        _, values, keys, *more = messages
        known = [self.topics[name] for name in names.intersection(self.topics)]
        if any(rules.refusal or (rules.needs_keys and None in keys) for rules in known):
            return True
        size = OVERHEAD_BYTES + _most_bytes(values) + _most_bytes(keys)
        if more:
            size += max(map(_header_bytes, more[1]), default=0)
        return size > int(self.producer_settings["message.max.bytes"])

    def refresh_topics(self) -> None:
        """Forget what is known, because a topic may have been changed or deleted."""
        self.topics = {}
        self.freshness = Freshness()
        self.fit_to_topics([self.topic])
        if refusal := self.topics[self.topic].refusal:
            raise UsageError(refusal, "Check its name")

    def check_messages(self, tups: Sequence[Tuple], messages: list[list[Any]]) -> None:
        """Raises FailTuple for the messages that their topics are known to refuse."""
        names, _, keys, *_ = messages
        if not any(topic.refusal or (topic.needs_keys and None in keys) for topic in self.topics.values()):
            return
        refused = {}
        for tup, name, key in zip(tups, names, keys, strict=True):
            topic = self.topics[name]
            if topic.refusal or (topic.needs_keys and key is None):
                refused[tup] = topic.refusal or "a compacted topic does not accept messages without a key"
        if refused:
            raise FailTuple("rejected by Kafka", tups=refused)

    def produce(self, tups: Sequence[Tuple], messages: list[list[Any]]) -> dict[Tuple, str]:
        """Queue the messages of these tuples. Returns those that the client refuses."""
        topics, values, keys, *more = messages
        produce = self.producer.produce
        refused: dict[Tuple, str] = {}
        for at, value in enumerate(values):
            topic, key = topics[at], keys[at]
            partition = ANY_PARTITION if key or key is None else self.empty_key_partition
            while True:
                try:
                    if more:
                        produce(topic, value, key, partition, timestamp=more[0][at], headers=more[1][at])
                    else:
                        produce(topic, value, key, partition)
                except BufferError:
                    self._wait_for_room()
                    continue
                except Exception as error:
                    if (reason := reason_of(error)) is None:
                        self._raise_failure()
                        raise
                    refused[tups[at]] = reason
                break
        return refused

    def _wait_for_room(self) -> None:
        """Let the client send, because its queue is full."""
        queued = len(self.producer)
        for _ in range(round(TIMEOUT_S / POLL_S)):
            self.producer.poll(POLL_S)
            if len(self.producer) < queued:
                return
        raise TimeoutError(f"Kafka has not confirmed any message in {TIMEOUT_S:g} s")

    def _group_settings(self, writer: str) -> dict[str, Any]:
        return {**self.client, "group.id": writer, "enable.auto.commit": False, "error_cb": self.broker_errors.hear}

    def _read_offset(self) -> Any:
        """Return the offset that the task's consumer group has committed."""
        with self._explaining_timeout(NO_GROUPS):
            (offset,) = committed_offsets(self.group, [TopicPartition(self.topic, 0)], TIMEOUT_S)
        return offset

    @contextmanager
    def _explaining_timeout(self, usual_reason: str) -> Iterator[None]:
        """Replace a timeout in the block, which librdkafka does not explain, with one that names its likely reason."""
        self.broker_errors.forget()
        try:
            yield
        except (KafkaException, TimeoutError) as error:
            if not is_transient(error):
                raise
            if self.producer is not None:
                self.producer.poll(0)  # which delivers the errors of its connections
            reason = self.broker_errors.describe() or usual_reason
            cause = error.args[0].str() if isinstance(error, KafkaException) else error
            raise TimeoutError(f"{reason} ({cause})") from None

    def _drop_producer(self) -> None:
        last_reference = [self.producer]  # its destructor waits for the client's threads
        self.producer = None
        release(last_reference.clear)

    def _drop_group(self) -> None:
        if self.group is not None:
            with suppress(KafkaException, RuntimeError):  # it refuses while an abandoned call is using it
                release(self.group.close)
        self.group = None

    def _raise_failure(self) -> None:
        """Raise the earlier error that has made `produce` fail, if there is one."""


class TopicWriter(TopicProducer):
    """It connects at the first batch, and again after each error."""

    def __init__(self, topic: str, client: Mapping[str, Any], prefix: str, notify: Callable[[str], None]) -> None:
        super().__init__(topic, client)
        self.notify = notify
        self.has_reported_group = False
        self.prefix = prefix
        self.transactional_id = ""
        self.writer: str | None = None
        self.number = 0  # of the last batch that was begun
        self.rows_written: int | None = None  # of that batch, unless it is complete
        self.part_rows = maxsize
        self.offsets_s = OFFSETS_S
        self.abandoned: list[Any] = []  # producers that are blocked in a call, and not fenced yet
        self.flush_s = max(1, int(min(TIMEOUT_S, int(client.get("transaction.timeout.ms", TRANSACTION_MS)) / 2000)))

    def write(self, tups: Sequence[Tuple], batch: Batch, encode: Encode) -> None:
        """Write the tuples that are not written yet. Raises FailTuple with those that are refused.

        Those come behind all that were written, so the count still holds when the batch comes again without them.
        """
        try:
            if batch.writer != self.writer:
                self.refresh_topics()
                self._connect(batch.writer)
                self._check_group(batch)
            while batch.number > self.number or (batch.number == self.number and self.rows_written is not None):
                start = (self.rows_written or 0) if batch.number == self.number else 0
                part = tups[start : start + self.part_rows]
                messages, end = encode(part), start + len(part)
                if self.fit_to_messages(messages):
                    self._connect(batch.writer)  # a new producer fences others, so ask again what is written
                    continue
                self.check_messages(part, messages)
                self._commit(part, messages, batch.number, end if end < len(tups) else None, encode)
        except FailTuple:
            raise
        except BaseException:
            self.writer = None  # the batch may have been written nevertheless, so ask before the next attempt
            raise

    def close(self) -> None:
        """A transaction that a failure has left open would hold back all readers of the topic until its timeout."""
        if self.producer is not None and self.writer is None:
            with suppress(KafkaException, TimeoutError):
                self._call("abort_transaction", ABORT_S, timeout_s=ABORT_S)
        self._disconnect()

    def _disconnect(self) -> None:
        self.writer = None
        self._drop_group()
        self._drop_producer()

    def _call(self, method: str, *arguments: Any, timeout_s: float = TIMEOUT_S) -> None:
        """Call a method of the producer, and abandon the producer if it does not return."""
        try:
            call_with_deadline(timeout_s, getattr(self.producer, method), *arguments)
        except TimeoutError:
            self.abandoned.append(self.producer)
            self.producer = None
            self.offsets_s = TIMEOUT_S
            raise

    def _connect(self, writer: str) -> None:
        """End the transaction that another process may have left open, and find out which batches are written."""
        self._disconnect()
        self.transactional_id = self.prefix + writer
        self._start_over()
        self.group = Consumer(self._group_settings(writer))
        found = self._read_offset()
        self.writer, self.number = writer, int(found.offset)
        self.rows_written = int(found.metadata) if (found.metadata or "").isdigit() else None

    def _check_group(self, batch: Batch) -> None:
        """Report it if the group has no offset, although an earlier batch has committed one."""
        previous = Batch(batch.previous)
        has_committed = previous.writer == batch.writer and not previous.is_at_least_once
        if has_committed and self.number < 0 and not self.has_reported_group:
            self.has_reported_group = True
            self.notify(
                f"the consumer group '{batch.writer}', in which this sink records its batches, has no offset for "
                f"'{self.topic}'. Unless the topic is new, the group was deleted or has expired, and an interrupted "
                "batch may be written twice. Do not delete the group, and set Kafka's offsets.retention.minutes above "
                "the longest downtime"
            )

    def _start_over(self) -> None:
        """Abort any open transaction with a new producer. After a refusal, the old one has a gap in its sequence."""
        self.writer = None
        self._drop_producer()
        settings = {**NO_REBOOTSTRAP, **self.producer_settings, "transactional.id": self.transactional_id}
        self.producer = Producer({**settings, "error_cb": self.broker_errors.hear})
        with self._explaining_timeout(NO_TRANSACTIONS):
            self._call("init_transactions", TIMEOUT_S)
        self._end_abandoned()

    def _end_abandoned(self) -> None:
        """Let each fenced producer try a message. The broker's refusal is fatal, which ends its call and frees it."""
        for producer in self.abandoned:
            with suppress(KafkaException, BufferError):  # it has failed already
                producer.produce(self.topic, b"", b"")
        self.abandoned.clear()

    def _commit(
        self, tups: Sequence[Tuple], messages: list[list[Any]], number: int, rows_written: int | None, encode: Encode
    ) -> None:
        try:
            waited_s = self._send(tups, messages)
            self._send_number(number, rows_written)
            self._call("commit_transaction", TIMEOUT_S)
        except (KafkaException, TimeoutError) as error:
            if reason_of(error) is None:
                self.part_rows = max(1, len(tups) // 4)
                raise
            self._start_over()
            if refused := find_refused(tups, partial(self._attempt, encode), reason_of):
                raise FailTuple("rejected by Kafka", tups=refused) from None
            self.batch_bytes = max(1, self.batch_bytes // 4)  # each message fits, but not so many together
            raise
        self.number, self.rows_written = number, rows_written
        self.offsets_s = OFFSETS_S
        if waited_s <= self.flush_s / 10:
            self.part_rows = max(self.part_rows, 2 * len(tups))

    def _attempt(self, encode: Encode, tups: Sequence[Tuple]) -> None:
        """Find out whether the broker takes these messages, and take them back."""
        try:
            self._send(tups, encode(tups))
            self._raise_failure()
        except KafkaException:
            self._start_over()
            raise
        self._call("abort_transaction", TIMEOUT_S)

    def _raise_failure(self) -> None:
        """Raise the error that has spoilt the transaction, if there is one. Only calls about transactions do."""
        self._send_number(max(0, self.number), self.rows_written)

    def _send_number(self, number: int, rows_written: int | None) -> None:
        offset = TopicPartition(self.topic, 0, number, "" if rows_written is None else str(rows_written))
        arguments = [offset], self.group.consumer_group_metadata(), self.offsets_s
        send = partial(self._call, "send_offsets_to_transaction", *arguments, timeout_s=self.offsets_s)
        try:
            send()
        except KafkaException as error:
            if error.args[0].code() == KafkaError._TIMED_OUT:
                self.offsets_s = TIMEOUT_S
            if error.args[0].code() != KafkaError._STATE:
                raise
            send()  # it was spoilt during the call: now it says why

    def _send(self, tups: Sequence[Tuple], messages: list[list[Any]]) -> int:
        """Begin a transaction with these messages, and return how many seconds they took to be confirmed.

        Raises FailTuple for those that the client itself refuses.
        """
        self.broker_errors.forget()
        self._call("begin_transaction")
        refused = self.produce(tups, messages)
        waited_s = self._flush()
        if refused:
            self._raise_failure()
            self._call("abort_transaction", TIMEOUT_S)
            raise FailTuple("rejected by the Kafka client", tups=refused)
        return waited_s

    def _flush(self) -> int:
        for waited_s in range(self.flush_s):
            if not self.producer.flush(1):
                return waited_s
            self._raise_failure()  # messages behind a refused one would wait for ever
        problem = f"Kafka has not confirmed the messages in {self.flush_s} s"
        if unreachable := self.broker_errors.describe():
            raise TimeoutError(f"{problem}: {unreachable}")
        raise TimeoutError(f"{problem}, so fewer are sent at a time")


def _most_bytes(parts: list[Any]) -> int:
    """An upper bound for the size of these values or keys. A character takes up to four bytes."""
    return max(map(length_hint, parts), default=0) * (4 if str in map(type, parts) else 1)


def _header_bytes(headers: list[tuple[str, bytes | None]]) -> int:
    return sum([OVERHEAD_BYTES + 4 * len(str(name)) + len(value or b"") for name, value in headers])


def reason_of(error: Exception) -> str | None:
    """Why a message is refused, or None if the error is not about a message."""
    if not isinstance(error, KafkaException):
        return reason_of_value(error)
    return ROW_ERRORS.get(error.args[0].code())
