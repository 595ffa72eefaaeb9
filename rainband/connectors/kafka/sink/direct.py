"""Writes the batches of an at-least-once sink to a Kafka topic without transactions, which would double their delay.

Brokers fence only transactional producers. So each generation claims the topic instead, by committing the lowest of
its batch numbers as the offset of the task's consumer group. A writer reads that offset again every `LEASE_S`, and
sends nothing once it has been passed. Its successor waits as long before its first message.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from math import inf
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from rainband import Batch, FailTuple, Tuple
from rainband.connectors.kafka.connection import call_with_deadline, release
from rainband.connectors.kafka.sink.transactions import TIMEOUT_S, Encode, TopicProducer, reason_of
from rainband.sinks.refused_rows import find_refused

LEASE_S = 0.5


class DirectWriter(TopicProducer):
    """A write returns when the broker has confirmed all its messages."""

    def __init__(self, topic: str, client: Mapping[str, Any]) -> None:
        super().__init__(topic, client)
        self.writer: str | None = None
        self.passed = -1  # no batch up to this number may be sent
        self.checked_at = -inf
        self.failures: list[Any] = []

    def write(self, tups: Sequence[Tuple], batch: Batch, encode: Encode) -> None:
        """Raises FailTuple with the tuples that are refused."""
        try:
            if batch.writer != self.writer:
                self._connect(batch.writer)
            messages = encode(tups)
            if self.fit_to_messages(messages):
                self._start_over()
            self.check_messages(tups, messages)
            if not self._may_send(batch):
                return
            refused = self._deliver(tups, messages, encode)
        except FailTuple:
            raise
        except BaseException:
            self.close()
            raise
        if len(refused) < len(tups):  # otherwise the engine may keep the rows, and try them again
            self.passed = batch.number
        if refused:
            raise FailTuple("rejected by Kafka", tups=refused, rest_is_written=True)

    def close(self) -> None:
        self._drop_producer()
        self._drop_group()
        self.writer = None

    def _connect(self, writer: str) -> None:
        self.close()
        self.refresh_topics()
        self._start_over()
        self.group = Consumer(self._group_settings(writer))
        self.writer, self.passed, self.checked_at = writer, -1, -inf

    def _drop_producer(self) -> None:
        if self.producer is not None:
            release(self.producer.purge)  # or its unconfirmed messages could arrive behind newer ones
        super()._drop_producer()

    def _start_over(self) -> None:
        self._drop_producer()
        self.failures = failures = []
        # Idempotence keeps the messages of a key in order when the client retries.
        own = {"enable.idempotence": True, "delivery.report.only.error": True, "error_cb": self.broker_errors.hear}
        self.producer = Producer(
            {**self.producer_settings, **own, "on_delivery": lambda error, _: failures.append(error)}
        )

    def _may_send(self, batch: Batch) -> bool:
        """Renew the lease if it has ended. False if the batch is written, or a later generation has taken over."""
        number, claim = batch.number, batch._first_of_generation
        has_lease = claim <= self.passed and 0 <= _now() - self.checked_at < LEASE_S
        if number > self.passed and not has_lease:
            self.checked_at = _now()
            found = self._read_offset()
            if found.offset < claim:
                self._claim(claim, has_predecessor=found.offset >= 0)
            self.passed = max(self.passed, claim, found.offset)
        return number > self.passed

    def _claim(self, claim: int, has_predecessor: bool) -> None:
        offsets = [TopicPartition(self.topic, 0, claim)]
        (answer,) = call_with_deadline(TIMEOUT_S, self.group.commit, offsets=offsets, asynchronous=False)
        if answer.error is not None:
            raise KafkaException(answer.error)
        claimed_at = _now()
        while has_predecessor and 0 <= (waited_s := _now() - claimed_at) < LEASE_S:
            self.group.poll(LEASE_S - waited_s)

    def _deliver(self, tups: Sequence[Tuple], messages: list[list[Any]], encode: Encode) -> dict[Tuple, str]:
        """Send the messages. Returns the tuples that the client or the broker has refused."""
        refused = self.produce(tups, messages)
        try:
            self._confirm()
        except KafkaException as error:
            if reason_of(error) is None:
                raise
            # The broker refuses whole requests, so find the bad messages by halves. The others may be repeated.
            rest = [tup for tup in tups if tup not in refused]
            refused |= find_refused(rest, partial(self._attempt, encode), reason_of)
        return refused

    def _attempt(self, encode: Encode, tups: Sequence[Tuple]) -> None:
        self.produce(tups, encode(tups))
        self._confirm()

    def _confirm(self) -> None:
        """Wait for the broker's answers, and raise the first failure."""
        waiting = self.producer.flush(1)
        while waiting and not self.failures:
            before, waiting = waiting, self.producer.flush(TIMEOUT_S)
            if waiting == before:
                problem = f"Kafka has not confirmed any message in {TIMEOUT_S:g} s"
                unreachable = self.broker_errors.describe()
                raise TimeoutError(f"{problem}: {unreachable}" if unreachable else problem)
        if self.failures:
            error = KafkaException(self.failures[0])
            self._start_over()
            raise error


def _now() -> float:
    """The wall clock, because it also counts the time for which a machine was suspended."""
    return datetime.now(UTC).timestamp()
