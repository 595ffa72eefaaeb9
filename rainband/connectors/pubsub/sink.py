"""`PubSubSink` publishes tuples to a topic of Google Pub/Sub."""

from __future__ import annotations

import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from rainband import TopologyContext
from rainband.connectors.pubsub.connection import INVALID, THROTTLED, PubSubConnection, PubSubError
from rainband.formats import Format
from rainband.sinks.keyed_messages import PAUSES_S, KeyedMessageSink
from rainband.sinks.messages import Message, Outcome

MESSAGE_BYTES_MAX = 10_000_000
REQUEST_MESSAGES = 1000
REQUEST_BYTES = 4_000_000  # with keys and framing, this is still well below the limit. A larger message is sent alone
KEY_BYTES_MAX = 1024
PUBLISH_TIMEOUT_S = 60
CONCURRENT_KEYS = 16


class PubSubSink(KeyedMessageSink):
    """Publishes each tuple at least once to a Google Pub/Sub `topic`, as a JSON object or in `format`.

    `topic` has the form `projects/PROJECT/topics/NAME`. `endpoint`, `secret` and `tls` work as in `PubSubSpout`. The
    values of the `key` fields become the ordering key, and rows with the same key are published in order.
    """

    def __init__(
        self,
        topic: str,
        *,
        endpoint: str = "",
        secret: str = "",
        key: Sequence[str] = (),
        format: Format | None = None,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        self.pubsub = PubSubConnection("PubSubSink", "topic", topic, endpoint, secret, tls)
        super().__init__(self.pubsub.name, key, format)

    def writes_to(self) -> Sequence[str]:
        return self.pubsub.path, "Pub/Sub", self.pubsub.endpoint

    def prepare(self, context: TopologyContext) -> None:
        self.pubsub.prepare(context)
        super().prepare(context)

    def cleanup(self) -> None:
        self.pubsub.close()

    def _accepts_key(self, key: str) -> bool:
        return key.isprintable() and 0 < len(key.encode()) <= KEY_BYTES_MAX

    def _check_body(self, body: bytes) -> None:
        if not 0 < len(body) <= MESSAGE_BYTES_MAX:
            raise ValueError(f"its message has {len(body):,} bytes, but Pub/Sub accepts 1 to {MESSAGE_BYTES_MAX:,}")

    def _send(self, messages: list[Message], outcome: Outcome) -> None:
        """A request may have only one ordering key, so several keys are published concurrently."""
        by_key: dict[str, list[Message]] = {}
        for message in messages:
            by_key.setdefault(message.route, []).append(message)
        with ThreadPoolExecutor(CONCURRENT_KEYS, "rainband-pubsub") as pool:
            # At the first error, `map` cancels the keys that have not begun.
            list(pool.map(partial(self._send_in_order, outcome=outcome), by_key.values()))

    def _send_in_order(self, messages: list[Message], outcome: Outcome) -> None:
        for request in split_into_requests(messages):
            self._settle(request, outcome)

    def _settle(self, messages: list[Message], outcome: Outcome) -> None:
        """One invalid message fails its whole request, so halve that until the message is alone."""
        try:
            self._publish(messages)
        except PubSubError as error:
            if error.code != INVALID and not _is_too_large(error):
                raise
            if len(messages) == 1:
                outcome.refused[messages[0]] = str(error)
                return
            middle = len(messages) // 2
            self._settle(messages[:middle], outcome)
            self._settle(messages[middle:], outcome)
        else:
            outcome.taken.update(messages)

    def _publish(self, messages: list[Message]) -> None:
        entries = [{"data": message.body, "ordering_key": message.route} for message in messages]
        pauses_s = iter(PAUSES_S)
        while True:
            try:
                self.pubsub.call("publish", PUBLISH_TIMEOUT_S, messages=entries)
                return
            except PubSubError as error:
                if error.code != THROTTLED or _is_too_large(error) or (pause_s := next(pauses_s, None)) is None:
                    raise
            threading.Event().wait(pause_s)


def split_into_requests(messages: Sequence[Message]) -> Iterator[list[Message]]:
    request: list[Message] = []
    size = 0
    for message in messages:
        if request and (len(request) == REQUEST_MESSAGES or size + len(message.body) > REQUEST_BYTES):
            yield request
            request = []
            size = 0
        request.append(message)
        size += len(message.body)
    if request:
        yield request


def _is_too_large(error: PubSubError) -> bool:
    """gRPC reports its own size limit with the code of an exhausted quota."""
    return error.code == THROTTLED and "larger than max" in str(error)
