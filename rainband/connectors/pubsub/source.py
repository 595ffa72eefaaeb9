"""`PubSubSpout` reads a subscription of Google Pub/Sub.

It uses unary pulls, because the streaming client manages leases by itself, and gives up on them after an hour.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from rainband import EventTime
from rainband.connectors.addresses import TIMEOUT_S, checked_count
from rainband.connectors.pubsub.connection import INVALID, TIMED_OUT, PubSubConnection, PubSubError
from rainband.core.durations import Seconds, in_seconds
from rainband.formats import Format
from rainband.sources.contract import SourceContext
from rainband.sources.leased.queue import NO_METADATA, LeasedQueue, Message
from rainband.sources.leased.spout import LeasedSpout
from rainband.sources.spout import Model

LEASE_MAX_S = 600
DEFAULT_DELIVERIES = 5


class PubSubSpout(LeasedSpout[Model]):
    """Reads a Google Pub/Sub `subscription` at least once. Each message is acked after its rows have been processed.

    `subscription` has the form `projects/PROJECT/subscriptions/NAME`. `secret` names a secret with the JSON key of a
    service account, which overrides the default credentials. `endpoint` overrides Google's, and `tls` names certificate
    files. An endpoint with `http://` is an emulator, and gets no credentials. Messages with the same ordering key are
    processed in order, unless `ordered` is False. `metadata` can add the fields "message_id", "attributes",
    "ordering_key", "receive_count" or "timestamp". `outputs`, `of`, `format`, `event_time`, `lease_s` and `in_flight`
    work as in `LeasedSpout`.
    """

    def __init__(
        self,
        subscription: str,
        *,
        endpoint: str = "",
        secret: str = "",
        ordered: bool = True,
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        lease_s: Seconds = 60,
        in_flight: int = 1000,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(
            Subscription(PubSubConnection("PubSubSpout", "subscription", subscription, endpoint, secret, tls), ordered),
            outputs=outputs,
            of=of,
            format=format,
            metadata=metadata,
            event_time=event_time,
            lease_s=checked_count("PubSubSpout", "lease_s", in_seconds(lease_s), LEASE_MAX_S),
            in_flight=in_flight,
        )


class Subscription(LeasedQueue):
    batch_max = 1000
    first_lease_s = 10  # a pull gets the subscription's own deadline, which is at least this
    metadata = ("attributes", "ordering_key", "receive_count", "timestamp")

    def __init__(self, pubsub: PubSubConnection, keeps_order: bool) -> None:
        self.pubsub = pubsub
        self.keeps_order = keeps_order

    def reads_from(self) -> dict[str, str]:
        return {"system": "Pub/Sub", "subscription": self.pubsub.path}

    def start(self, context: SourceContext) -> None:
        self.pubsub.prepare(context.task)

    def receive(self, limit: int, lease_s: int, wait_s: int) -> list[Message]:
        try:
            response = self.pubsub.call("pull", wait_s + TIMEOUT_S, max_messages=limit)
        except PubSubError as error:
            if error.code != TIMED_OUT:
                raise
            return []
        messages = []
        for received in type(response).pb(response).received_messages:  # the wrappers cost more than all the rest
            message = received.message
            metadata = _read_metadata(received) if self.needs_metadata else NO_METADATA
            group = message.ordering_key if self.keeps_order else ""
            messages.append(Message(message.message_id, message.data, received.ack_id, metadata, group))
            if group:
                self.is_ordered = True  # asking the subscription would need another permission
        return messages

    def extend(self, receipts: list[str], lease_s: int) -> list[str]:
        return self._call_for_each("modify_ack_deadline", receipts, ack_deadline_seconds=lease_s)

    def delete(self, receipts: list[str]) -> list[str]:
        return self._call_for_each("acknowledge", receipts)

    def max_deliveries(self) -> int | None:
        policy = self.pubsub.call("get_subscription", TIMEOUT_S).dead_letter_policy
        return (policy.max_delivery_attempts or DEFAULT_DELIVERIES) if policy.dead_letter_topic else None

    def close(self) -> None:
        self.pubsub.close()

    def _call_for_each(self, method: str, receipts: list[str], **arguments: int) -> list[str]:
        """Return the receipts that have failed, unless they are stale. Only exactly-once subscriptions report that."""
        try:
            self.pubsub.call(method, TIMEOUT_S, ack_ids=receipts, **arguments)
        except PubSubError as error:
            if error.code != INVALID and error.details.keys().isdisjoint(receipts):
                raise
            return [receipt for receipt in receipts if error.details.get(receipt, "").startswith("TRANSIENT")]
        return []


def _read_metadata(received: Any) -> dict[str, object]:
    message = received.message
    return {
        "attributes": dict(message.attributes),
        "ordering_key": message.ordering_key or None,
        "receive_count": received.delivery_attempt or None,
        "timestamp": message.publish_time.ToMicroseconds() / 1e6,
    }
