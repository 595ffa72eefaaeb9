"""What a queue must implement to be read by `LeasedSpout`."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

from rainband.core.durations import Seconds
from rainband.sources.contract import SourceContext

NO_METADATA: Mapping[str, object] = MappingProxyType({})


class Message(NamedTuple):
    """A message from a `LeasedQueue`.

    `id` is the same for each delivery of the `body`, whereas `receipt` identifies this delivery to the queue.
    `metadata` has the values of the fields that the queue offers. Messages with the same non-empty `group` are
    processed in order.
    """

    id: str
    body: bytes
    receipt: Any
    metadata: Mapping[str, object] = {}
    group: str = ""


class LeasedQueue:
    """The base class for queues that hide a received message until it is deleted, or until its lease expires.

    Implement `receive`, `extend` and `delete`, and pass an instance to `LeasedSpout`. Each task has its own copy.
    `receive` runs on one thread, and the other calls on a second one. If a call raises, the error is shown as an outage
    and the call is retried, so connect on demand and read secrets for each new connection.

    `extend` and `delete` get a list of `receipts`, and return those that are worth retrying, if any. They must ignore
    stale receipts. `lease_s` is the duration of a lease, counted from the call.
    """

    batch_max: int = 10
    """The maximum number of messages or receipts in one call."""
    expires: bool = True
    """False if messages return to the queue only when the connection ends. `extend` and `release` are then unused."""
    first_lease_s: Seconds | None = None
    """The shortest lease that a received message may have, if `receive` cannot choose it."""
    is_ordered: bool = False
    """Whether the server holds back a group until its earlier messages are deleted. Checkpoints then start early."""
    metadata: Collection[str] = ()
    """The keys of `Message.metadata`."""
    needs_metadata: bool = True
    """False if the spout uses none of those keys, so that `receive` may omit them."""

    context: SourceContext
    """The context that was passed to `start`."""

    def reads_from(self) -> Mapping[str, str | Sequence[str]]:
        """Identify the queue, as `Source.reads_from` does."""
        return {}

    def start(self, context: SourceContext) -> None:
        """Called first when the task starts. If it raises, the topology does not start."""
        self.context = context

    def receive(self, limit: int, lease_s: int, wait_s: int) -> Sequence[Message]:
        """Lease up to `limit` messages. If there are none, wait up to about `wait_s` for one."""
        raise NotImplementedError(f"{type(self).__name__} must define receive(self, limit, lease_s, wait_s)")

    def extend(self, receipts: list[Any], lease_s: int) -> Collection[Any] | None:
        """Renew the leases of messages."""
        raise NotImplementedError(f"{type(self).__name__} must define extend(self, receipts, lease_s)")

    def delete(self, receipts: list[Any]) -> Collection[Any] | None:
        """Delete messages that have been processed or dead-lettered."""
        raise NotImplementedError(f"{type(self).__name__} must define delete(self, receipts)")

    def release(self, receipts: list[Any]) -> None:
        """Return unprocessed messages to the queue. By default, this sets their leases to zero."""
        self.extend(receipts, 0)

    def records(self, body: bytes) -> Sequence[bytes]:
        """Return the records inside the envelope `body`. If this raises, the message is dead-lettered."""
        return (body,)

    def check_connection(self) -> None:
        """Raise an error if the server is down or does not respond. It is shown as an outage until a call returns.

        Implement this if the client hides outages, so that `receive` just returns nothing. Each task calls it every
        5 seconds, also while it has no room for messages. Set a timeout, because deletions wait for it.
        """

    def backlog(self) -> int | None:
        """Return the number of messages that wait in the queue, if known. One task calls it every 15 seconds."""
        return None

    def max_deliveries(self) -> int | None:
        """Return how many deliveries a message gets before the queue gives it up, if known. A low limit gets a notice.

        One task calls it once, before its first `receive`.
        """
        return None

    def close(self) -> None:
        """Release connections. This is called again once the last `receive` has returned."""
