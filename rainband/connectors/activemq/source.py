"""`StompSpout` reads a queue of ActiveMQ Classic or Artemis."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import override

from rainband import EventTime, UsageError
from rainband.connectors.activemq.session import PREFETCH_MAX, Receipt, Session, SubscriptionLimit
from rainband.connectors.addresses import STOMP, Address, checked_count
from rainband.core.durations import Seconds, in_seconds
from rainband.formats import Format
from rainband.sources.abilities import QueueAbility
from rainband.sources.contract import SourceContext
from rainband.sources.leased.consumer import serializes_groups
from rainband.sources.leased.queue import LeasedQueue, Message
from rainband.sources.leased.spout import LeasedSpout
from rainband.sources.spout import Model


class StompSpout(LeasedSpout[Model]):
    """Reads a `queue` of ActiveMQ Classic or Artemis at least once. Messages are acked after they have been processed.

    `url` has the form `stomp://user:password@host:port`, and may list standby hosts after commas. Alternatively,
    `secret` names a secret that contains the URL. `stomps://` connects over TLS, using the certificate files in `tls`.
    Messages with the same `JMSXGroupID` are processed in order, unless `ordered` is False. Set `exclusive` if the queue
    serves only one consumer. A message without a body or `content-type` stays in the queue, because it may be a
    `MapMessage`, unless you set `read_empty`. `metadata` can add the fields "message_id", "headers" or "timestamp".
    `outputs`, `of`, `format`, `event_time` and `in_flight` work as in `LeasedSpout`. `lease_s` only limits the pauses
    between retries, because the broker holds a message for as long as its connection.
    """

    def __init__(
        self,
        queue: str,
        *,
        url: str = "",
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
        exclusive: bool = False,
        read_empty: bool = False,
    ) -> None:
        if type(queue) is not str or not queue:
            raise UsageError(f"StompSpout: queue is {queue!r:.80}", "Use the name of one queue")
        if queue.startswith(("/topic/", "/temp-")):
            problem = f"StompSpout: {queue!r:.80} keeps no messages while the spout is disconnected"
            raise UsageError(problem, "Read a queue that the broker fills from it")
        checked_count("StompSpout", "in_flight", in_flight, PREFETCH_MAX)
        address = Address("StompSpout", STOMP, url, secret, tls)
        super().__init__(
            StompQueue(address, queue, in_flight, keeps_order=ordered, is_exclusive=exclusive, reads_empty=read_empty),
            outputs=outputs,
            of=of,
            format=format,
            metadata=metadata,
            event_time=event_time,
            lease_s=in_seconds(lease_s),
            in_flight=in_flight,
        )


class StompQueue(LeasedQueue, QueueAbility):
    """A receipt is stale once its session has ended."""

    batch_max = 1000
    expires = False  # and a NACK is no release: it drops the message, or dead-letters it
    metadata = ("headers", "timestamp")
    session: Session | None = None

    def __init__(
        self, address: Address, name: str, in_flight: int, *, keeps_order: bool, is_exclusive: bool, reads_empty: bool
    ) -> None:
        self.address = address
        self.name = name
        self.in_flight = in_flight
        self.keeps_order = keeps_order
        self.is_exclusive = is_exclusive
        self.reads_empty = reads_empty

    def reads_from(self) -> dict[str, str | list[str]]:
        return {**self.address.place(), "queue": self.name}

    def start(self, context: SourceContext) -> None:
        self.address.check(context.task)
        self.notices: deque[str] = deque()

    def receive(self, limit: int, lease_s: int, wait_s: int) -> list[Message]:
        try:
            if (session := self.session) is None:
                session = self.session = self._connect()
            return session.receive(limit, wait_s, self.needs_metadata)
        except SubscriptionLimit:
            self.is_exclusive = True
            self.close()
            return []
        except ConnectionError:
            self.close()
            raise

    def delete(self, receipts: list[Receipt]) -> None:
        if (session := self.session) is not None:
            with suppress(ConnectionError):  # the receipts are stale then, and `receive` reports why
                session.acknowledge([receipt for receipt in receipts if receipt.session is session])

    def close(self) -> None:
        session, self.session = self.session, None
        if session is not None:
            session.close()

    @override
    def _is_stale(self, receipt: Receipt) -> bool:
        return bool(receipt.session.stomp.problem)

    @override
    def _take_notice(self) -> str:
        return self.notices.popleft() if self.notices else ""

    def _connect(self) -> Session:
        task = self.context.task
        return Session(
            self.address.server(task),
            self.name,
            in_flight=self.in_flight,
            needs_groups=self.keeps_order and serializes_groups(task),
            is_exclusive=self.is_exclusive,
            reads_empty=self.reads_empty,
            is_first_task=task.task_index == 0,
            notify=self.notices.append,
        )
