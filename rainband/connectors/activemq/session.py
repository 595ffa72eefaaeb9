"""One connection of a `StompSpout`, with its subscriptions."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from rainband.connectors.activemq.connection import BROWSER, StompConnection
from rainband.connectors.activemq.starvation import StarvationWatch
from rainband.connectors.addresses import TIMEOUT_S, Server
from rainband.sources.leased.consumer import CLOCK
from rainband.sources.leased.queue import Message

GROUP = "_AMQ_GROUP_ID"  # how Artemis passes on JMSXGroupID. Classic omits it
# Classic still tells whether a message has a group, by the subscription that gets it. All of those form one group.
HAS_GROUP, HAS_NO_GROUP = "JMSXGroupID IS NOT NULL", "JMSXGroupID IS NULL"
ANY_GROUP = "*"
PREFETCH_MAX = 32_766  # Classic's limit
MESSAGE_BYTES = 1024  # assumed for the first window on Artemis
HEADER_BYTES = 20  # for the name and framing of a header. It is generous, so that a full window is not overlooked
LOWEST_PRIORITY = -128
ACK_S = 60
BROWSE_S = 2
CANNOT_SUBSCRIBE = "AMQ339016"  # Artemis does not say why
WITHHELD = (
    "a message without a group is waiting in its queue, but does not arrive. If the queue has an exclusive consumer, "
    "pass exclusive=True, or ordered=False if the order does not matter"
)
NO_BODY = (
    "message {} came without a body, so it stays in the queue, like any further one. ActiveMQ sends only the "
    "body of a TextMessage or BytesMessage over STOMP. Move or remove such messages. If they are just empty, pass "
    "read_empty=True"
)
PREFETCH_FULL = (
    "messages without a body have filled its prefetch, so others may no longer arrive. Move or remove them. If they "
    "are just empty, pass read_empty=True"
)


class Receipt(NamedTuple):
    """What acknowledges a message. `share` is its part of the session's window."""

    session: Session
    ack_id: str
    share: int


class SubscriptionLimit(ConnectionError):
    """The broker has refused a further subscription, as for a queue with `max-consumers`."""


class Session:
    """A connection with its subscriptions. The broker sends messages until a `window` of them is unacknowledged.

    Classic counts messages, and Artemis bytes. The spout may need more than the window: if messages are large, or if it
    looks for a good record after bad ones. A window cannot be changed, so another subscription then doubles it, unless
    the queue `is_exclusive`.
    """

    def __init__(
        self,
        server: Server,
        name: str,
        *,
        in_flight: int,
        needs_groups: bool,
        is_exclusive: bool,
        reads_empty: bool,
        is_first_task: bool,
        notify: Callable[[str], None],
    ) -> None:
        self.stomp = StompConnection(server)
        self.destination = self.stomp.destination_of(name)
        self.is_artemis = self.stomp.is_artemis
        self.needs_groups = needs_groups
        self.is_exclusive = is_exclusive
        self.reads_empty = reads_empty
        self.notify = notify
        self.uses_selectors = needs_groups and not self.is_artemis and not is_exclusive
        self.selectors: dict[str, str] = {}  # by subscription
        self.starvation = StarvationWatch(CLOCK.now())
        if not (self.uses_selectors and is_first_task):
            self.starvation.stop()
        self.first_window = in_flight * (MESSAGE_BYTES if self.is_artemis else 1)
        self.window = 0
        self.received = 0
        self.acknowledged = 0
        self.left_in_queue = 0  # the shares of the messages without a body
        self.lock = threading.Lock()  # for writing frames

    def receive(self, limit: int, wait_s: int, needs_metadata: bool) -> list[Message]:
        frames = self.stomp.messages
        if not self.window:
            self._add_window(self.first_window)
        elif not frames and self.received - self.acknowledged >= self.window and not self.is_exclusive:
            self._widen_window()
        if not frames and CLOCK.now() >= self.starvation.look_at:
            self._check_starvation()
        self.stomp.poll(lambda: frames, min(wait_s, self.starvation.look_at - CLOCK.now()))
        messages = [self._make_message(frames.popleft(), needs_metadata) for _ in range(min(limit, len(frames)))]
        return [message for message in messages if message is not None]

    def acknowledge(self, receipts: list[Receipt]) -> None:
        """Return once the broker has confirmed them. Until then, a crash of the broker brings their messages back."""
        if not receipts:
            return
        confirmation = self.stomp.make_receipt()
        with self.lock:
            for receipt in receipts:
                self.stomp.protocol.ack(receipt.ack_id, receipt=confirmation if receipt is receipts[-1] else None)
                self.acknowledged += receipt.share
            self.stomp.flush()
        self.stomp.wait(lambda: confirmation in self.stomp.receipts, ACK_S)
        self.stomp.receipts.remove(confirmation)

    def close(self) -> None:
        with self.lock:
            self.stomp.close()

    def _widen_window(self) -> None:
        try:
            self._add_window(self.window)
        except ConnectionError as error:
            if CANNOT_SUBSCRIBE in self.stomp.problem:
                raise SubscriptionLimit(error) from None
            raise

    def _add_window(self, window: int) -> None:
        if self.uses_selectors:
            self._subscribe(window, HAS_GROUP)
            self._subscribe(window, HAS_NO_GROUP)
        else:
            self._subscribe(window)
        self.window += window

    def _subscribe(self, window: int, selector: str = "") -> None:
        receipt = self.stomp.make_receipt()
        headers: dict[str, object] = {}
        if self.is_artemis:
            headers["consumer-window-size"] = window
            if "::" not in self.destination:  # Artemis would add this routing type to the address of a topic
                headers["subscription-type"] = "ANYCAST"
        else:
            headers["activemq.prefetchSize"] = min(window, PREFETCH_MAX)
        if selector:
            headers["selector"] = self.selectors[receipt] = selector
        with self.lock:
            self.stomp.protocol.subscribe(self.destination, receipt, "client-individual", headers, receipt=receipt)
            self.stomp.flush()
        self.stomp.wait(lambda: receipt in self.stomp.receipts, TIMEOUT_S)

    def _check_starvation(self) -> None:
        first_id = self._browse()
        if self.starvation.note_look(first_id, CLOCK.now()):
            self.notify(WITHHELD)

    def _browse(self) -> str:
        """Return the ID of the first message without a group in Classic's queue, or "".

        The browser is not unsubscribed, because an exclusive queue changes its consumer whenever one leaves.
        """
        browser = BROWSER + self.stomp.make_receipt()
        headers = {"browser": "true", "selector": HAS_NO_GROUP, "activemq.priority": LOWEST_PRIORITY}
        self.stomp.browsed.clear()
        with self.lock:
            self.stomp.protocol.subscribe(self.destination, browser, "auto", headers)
            self.stomp.flush()
        self.stomp.poll(lambda: browser in self.stomp.browsed, BROWSE_S)
        first = self.stomp.browsed.get(browser, {})
        return "" if first.get("browser") == "end" else first.get("message-id", "")

    def _make_message(self, frame: Any, needs_metadata: bool) -> Message | None:
        """Return None for a message that must stay in the queue, because a dead letter would not have its content."""
        headers = frame.headers
        message_id = headers["message-id"]
        if self.is_artemis:
            size = len(frame.body) + sum(map(len, headers.values())) + HEADER_BYTES * len(headers)
            receipt = Receipt(self, message_id, size)  # the header `ack` may be a property of the message
            message_id = message_id.rpartition(",")[2]  # Artemis puts the number of the consumer first
        else:
            receipt = Receipt(self, headers["ack"], 1)
        self.received += receipt.share
        selector = self.selectors.get(headers["subscription"])
        if selector == HAS_NO_GROUP:
            self.starvation.stop()
        if not (frame.body or self.reads_empty) and headers.keys().isdisjoint(("content-length", "content-type")):
            self._leave_in_queue(message_id, receipt.share)
            return None
        metadata = _read_metadata(headers, needs_metadata)
        return Message(message_id, frame.body, receipt, metadata, self._find_group(headers, selector))

    def _leave_in_queue(self, message_id: str, share: int) -> None:
        """Tell the user of the first such message, and when they fill a subscription that a group may be tied to."""
        if not self.left_in_queue:
            self.notify(NO_BODY.format(message_id))
        if self.left_in_queue < self.first_window <= self.left_in_queue + share:
            self.notify(PREFETCH_FULL)
        self.left_in_queue += share

    def _find_group(self, headers: Mapping[str, str], selector: str | None) -> str:
        if not self.needs_groups or selector == HAS_NO_GROUP:
            return ""
        return headers.get(GROUP, "") if self.is_artemis else ANY_GROUP


def _read_metadata(headers: Mapping[str, str], needs_headers: bool) -> dict[str, object]:
    """The timestamp is always there, because it tells a new message from a processed one with the same ID."""
    sent_ms = headers.get("timestamp", "")
    timestamp = int(sent_ms) / 1000 if sent_ms.isdecimal() else None
    return {"headers": headers if needs_headers else None, "timestamp": timestamp}
