"""`PulsarSpout` reads topics of Apache Pulsar through a subscription.

By default, the tasks divide the partitions among themselves, and each subscribes exclusively to its own. No other type
keeps a key in order under all conditions. Key_Shared routes a producer's whole batch by its first key, and Failover
hands a partition to a new consumer while the old one still works on it.

The client reconnects in silence, so `Session` asks the broker for the partitions to learn that it still responds.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Literal

from rainband import EventTime, UsageError
from rainband.connectors.addresses import Address, checked_count, checked_names
from rainband.connectors.pulsar.connection import PULSAR, checked_topic
from rainband.connectors.pulsar.source.queue import PulsarQueue
from rainband.connectors.pulsar.source.session import CONSUMER_TYPES, Subscription
from rainband.formats import Format
from rainband.sources.leased.spout import LeasedSpout
from rainband.sources.spout import Model


class PulsarSpout(LeasedSpout[Model]):
    """Reads a Pulsar `topic`, or a list of them, at least once. Messages are acked after they have been processed.

    `url` has the form `pulsar://token:TOKEN@host:6650`, with an optional token. Alternatively, `secret` names a secret
    that contains the URL. `pulsar+ssl://` connects over TLS, using the certificate files in `tls`.

    A missing `subscription` is created, and begins at `start`. With the default `subscription_type`, each partition is
    read by one task. Messages with the same key are processed in order, unless `ordered` is False. `metadata` can add
    the fields "message_id", "key", "properties", "topic", "timestamp" or "event_timestamp". `outputs`, `of`, `format`,
    `event_time` and `in_flight` work as in `LeasedSpout`.

    `prefetch` limits how many more messages each task's client buffers, over all its partitions. By default, it buffers
    up to 1,000 per partition. Use `prefetch=2` if producers send messages in chunks.
    """

    def __init__(
        self,
        topic: str | Sequence[str],
        *,
        subscription: str,
        url: str = "",
        secret: str = "",
        subscription_type: Literal["exclusive", "failover", "key_shared", "shared"] = "exclusive",
        start: Literal["earliest", "latest"] = "earliest",
        ordered: bool = True,
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        in_flight: int = 10_000,
        prefetch: int | None = None,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        who = "PulsarSpout"
        topics = list(dict.fromkeys([checked_topic(who, name) for name in checked_names(who, "topic", topic)]))
        if not subscription or not isinstance(subscription, str):
            raise UsageError(f"{who}: subscription is {subscription!r:.80}", "Use a name, such as that of the topology")
        if subscription_type not in list(CONSUMER_TYPES):
            fix = f"Use one of {list(CONSUMER_TYPES)}"
            raise UsageError(f"{who}: subscription_type is {subscription_type!r:.80}", fix)
        if start not in ("earliest", "latest"):
            raise UsageError(f"{who}: start is {start!r:.80}", 'Write "earliest" or "latest"')
        if prefetch is not None:
            checked_count(who, "prefetch", prefetch)
        queue = PulsarQueue(
            Address(who, PULSAR, url, secret, tls),
            Subscription(topics=topics, name=subscription, kind=subscription_type, start=start, prefetch=prefetch),
            in_flight=checked_count(who, "in_flight", in_flight),
            keeps_order=ordered,
        )
        super().__init__(
            queue,
            outputs=outputs,
            of=of,
            format=format,
            metadata=metadata,
            event_time=event_time,
            in_flight=in_flight,
        )
