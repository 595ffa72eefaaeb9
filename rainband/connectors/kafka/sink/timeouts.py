"""The reasons for a timeout of a cluster whose first broker has answered. librdkafka itself gives none."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from confluent_kafka import KafkaError

NO_TRANSACTIONS = (
    "Kafka cannot start a transaction, because no transaction coordinator is ready. With fewer than three brokers, "
    "set their transaction.state.log.replication.factor, transaction.state.log.min.isr and "
    "offsets.topic.replication.factor to 1"
)
NO_GROUPS = (
    "Kafka has no coordinator ready for the consumer group in which the sink records its batches. With fewer than "
    "three brokers, set their offsets.topic.replication.factor to 1"
)
UNREACHABLE = (
    "cannot reach a broker at the address that Kafka gives for it: {}. "
    "If that broker is running, correct its advertised.listeners"
)


class BrokerErrors:
    """Remembers the last failed connection to an advertised address. `users_own` is the user's `error_cb`."""

    def __init__(self, users_own: Callable[[Any], object] | None) -> None:
        self.users_own = users_own
        self.last = ""

    def hear(self, error: Any) -> None:
        is_unreachable = error.code() in (KafkaError._TRANSPORT, KafkaError._RESOLVE)
        # Brokers also close idle connections, and one address of several in `servers` may be down.
        if is_unreachable and "/bootstrap:" not in error.str() and "in state UP" not in error.str():
            self.last = error.str()
        if self.users_own is not None:
            self.users_own(error)

    def forget(self) -> None:
        self.last = ""

    def describe(self) -> str:
        """Return a sentence about the broker that could not be reached since `forget`, or ""."""
        return UNREACHABLE.format(self.last) if self.last else ""
