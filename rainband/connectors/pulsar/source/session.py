"""One connection of a task to its Pulsar subscription."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Sequence
from typing import Any, NamedTuple

from rainband.connectors.addresses import Server
from rainband.connectors.pulsar.connection import PulsarConnection

CONSUMER_TYPES = {"exclusive": "Exclusive", "failover": "Failover", "key_shared": "KeyShared", "shared": "Shared"}
DEFAULT_QUEUE_SIZE = 1000
SAFE_QUEUE_SIZE_MAX = 3  # the client asks for more after half a queue, so up to this size it asks after each chunk
GATHER_MS = 2
GATHER_BYTES = 4 << 20


class Subscription(NamedTuple):
    """What a spout reads. `kind` is a key of CONSUMER_TYPES, and `start` is "earliest" or "latest"."""

    topics: Sequence[str]
    name: str
    kind: str
    start: str
    prefetch: int | None = None


class Session:
    """Subscribes to the partitions of one task. Everything raises ConnectionError.

    `arrived` has the client's messages that were received, but not yet handed on. `queue_size` is how many the client
    buffers for each partition.
    """

    def __init__(self, server: Server, subscription: Subscription, task: int, tasks: int, batch_max: int) -> None:
        self.subscription = subscription
        self.task = task
        self.tasks = tasks
        self.batch_max = min(batch_max, subscription.prefetch or batch_max)  # or each batch would wait for more
        self.topic_names = " or ".join(subscription.topics)
        self.arrived: deque[Any] = deque()
        self.closed = threading.Event()
        self.gathering = threading.Lock()  # `batch_receive` never returns if the client is shut down meanwhile
        self.pulsar = PulsarConnection(server)
        try:
            self.partitions = self._list_own_partitions()
            self.queue_size = self._choose_queue_size()
            self.consumer = self._subscribe() if self.partitions else None
        except BaseException:
            self.pulsar.abandon()
            raise

    @property
    def may_lose_chunks(self) -> bool:
        """Whether a full queue can end inside a chunked message. The client acks such chunks after a minute or two."""
        return self.queue_size > SAFE_QUEUE_SIZE_MAX

    def receive(self, wait_s: float) -> None:
        """Add up to `batch_max` messages to `arrived`."""
        import pulsar

        if self.consumer is None:
            self.closed.wait(wait_s)
            return
        with self.pulsar.calling(self.topic_names):
            try:
                # Keep it even if the next call fails. Behind newer messages, it would later be skipped as a repeat.
                self._keep([self.consumer.receive(int(1000 * wait_s))])
                with self.gathering:
                    if self.batch_max > 1 and not self.closed.is_set():
                        self._keep(self.consumer.batch_receive())
            except pulsar.Timeout:
                return
            except pulsar.PulsarException:
                if self.closed.is_set():
                    return
                raise

    def acknowledge(self, handles: list[Any]) -> None:
        """The client sends acks in groups, and does not say whether they have arrived."""
        if self.consumer is not None:
            with self.pulsar.calling(self.topic_names):
                for handle in handles:
                    self.consumer.acknowledge(handle)

    def is_current(self) -> bool:
        """Ask the broker whether the task's partitions are still the same."""
        if self.consumer is not None and not self.consumer.is_connected():
            raise self.pulsar.server.failure("the connection is lost")
        return self._list_own_partitions() == self.partitions

    def is_topic_empty(self) -> bool:
        """Whether the task reads a whole topic without partitions, and that has no messages."""
        if self.consumer is None or self.partitions != list(self.subscription.topics[:1]):
            return False
        with self.pulsar.calling(self.topic_names):
            return bool(self.consumer.get_last_message_id().entry_id() < 0)

    def close(self, is_broken: bool) -> None:
        with self.gathering:
            self.closed.set()
        if is_broken:
            self.pulsar.abandon()
        else:
            self.pulsar.close()

    def _keep(self, messages: list[Any]) -> None:
        self.arrived += [message._message for message in messages]  # the wrapper lacks the schema's version number

    def _list_own_partitions(self) -> list[str]:
        """An exclusive subscription has one consumer per partition. New partitions leave the others where they are."""
        return [
            partition
            for first, topic in enumerate(self.subscription.topics)
            for number, partition in enumerate(self.pulsar.list_partitions(topic), first)
            if self.subscription.kind != "exclusive" or number % self.tasks == self.task
        ]

    def _choose_queue_size(self) -> int:
        """The client's own limit across partitions does not apply to a list of them, and a size of 0 is unsupported."""
        if self.subscription.prefetch is None:
            return min(DEFAULT_QUEUE_SIZE, 2 * self.batch_max)
        return max(1, self.subscription.prefetch // max(1, len(self.partitions)))

    def _subscribe(self) -> Any:
        import pulsar

        subscription = self.subscription
        with self.pulsar.calling(self.topic_names):
            return self.pulsar.client.subscribe(
                self.partitions if len(self.partitions) > 1 else self.partitions[0],
                subscription.name,
                consumer_type=getattr(pulsar.ConsumerType, CONSUMER_TYPES[subscription.kind]),
                initial_position=getattr(pulsar.InitialPosition, subscription.start.title()),
                receiver_queue_size=self.queue_size,
                batch_receive_policy=pulsar.ConsumerBatchReceivePolicy(self.batch_max - 1, GATHER_BYTES, GATHER_MS),
                max_pending_chunked_message=0,  # no limit, beyond which it would skip messages
                crypto_failure_action=pulsar.ConsumerCryptoFailureAction.CONSUME,  # or it would skip them in silence
            )
