"""`SqsSink` sends tuples to a queue of Amazon SQS."""

from __future__ import annotations

import re
import threading
from collections import deque
from collections.abc import Mapping, Sequence
from itertools import islice

from rainband import TopologyContext, UsageError
from rainband.connectors.sqs.connection import BATCH_MAX, THROTTLED, SqsConnection, SqsError
from rainband.formats import Avro, Format, Protobuf
from rainband.formats.kinds import uses_registry
from rainband.sinks.keyed_messages import PAUSES_S, KeyedMessageSink
from rainband.sinks.messages import Message, Outcome

MESSAGE_BYTES_MAX = 1 << 20
REQUEST_BYTES = 256 << 10  # which every queue and stand-in accepts. A larger message is sent alone
FORBIDDEN = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")
GROUP = re.compile("[!-~]{1,128}")
# The text of an error includes its code. ElasticMQ has the last of these only in the text.
ABOUT_MESSAGE = re.compile("InvalidMessageContents|InvalidParameterValue|BatchRequestTooLong|MessageTooLong")
ABOUT_QUEUE = re.compile("MessageGroupId|Deduplication")

Lane = deque[Message]
"""Unsent messages that must arrive in this order."""


class SqsSink(KeyedMessageSink):
    """Sends each tuple at least once to an Amazon SQS `queue`, as a JSON object or in the text `format`.

    `queue`, `region`, `endpoint`, `secret` and `tls` work as in `SqsSpout`. The values of the `key` fields become the
    message group. A FIFO queue needs a key. It gets the rows of each key in order, and drops those that the sink
    repeats within five minutes, except after a crash with at-least-once delivery.
    """

    def __init__(
        self,
        queue: str,
        *,
        region: str = "",
        endpoint: str = "",
        secret: str = "",
        key: Sequence[str] = (),
        format: Format | None = None,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        self.sqs = SqsConnection("SqsSink", queue, region, endpoint, secret, tls)
        super().__init__(self.sqs.name, key, format)
        if isinstance(self.format, Avro | Protobuf) or uses_registry(self.format):
            raise UsageError("SqsSink has a binary format, but SQS accepts only text", "Use Json(), Csv() or Lines()")
        if self.sqs.is_fifo:
            if not self.key:
                raise UsageError(f"SqsSink: {self.name} is a FIFO queue, but there is no key", 'Write key=["customer"]')
            self.delivery_guarantee = "each row is written at least once, and the queue drops repeats for five minutes"

    def writes_to(self) -> Sequence[str]:
        return self.name, "SQS", self.sqs.region, self.sqs.endpoint

    def prepare(self, context: TopologyContext) -> None:
        self.sqs.prepare(context)
        super().prepare(context)

    def cleanup(self) -> None:
        self.sqs.close()

    def _accepts_key(self, key: str) -> bool:
        return GROUP.fullmatch(key) is not None

    def _check_body(self, body: bytes) -> None:
        if not 0 < len(body) <= MESSAGE_BYTES_MAX:
            raise ValueError(f"its message has {len(body):,} bytes, but SQS accepts 1 to {MESSAGE_BYTES_MAX:,}")
        if forbidden := FORBIDDEN.search(body.decode()):
            raise ValueError(f"SQS does not allow the character {forbidden[0]!r}")

    def _send(self, messages: list[Message], outcome: Outcome) -> None:
        """Any entry of a request may fail alone. So a request has one message per FIFO group, which keeps its order."""
        by_group: dict[object, Lane] = {}
        for message in messages:
            by_group.setdefault(message.route if self.sqs.is_fifo else message, deque()).append(message)
        lanes = deque(by_group.values())
        pauses_s = iter(PAUSES_S)
        while lanes:
            chosen = _take_lanes(lanes)
            errors = self._send_request([lane[0] for lane in chosen], outcome)
            for lane in chosen:
                if lane[0] not in errors:
                    lane.popleft()
            lanes += filter(None, chosen)
            if len(errors) < len(chosen):
                pauses_s = iter(PAUSES_S)
            if errors:
                if (pause_s := next(pauses_s, None)) is None:
                    raise next(iter(errors.values()))
                threading.Event().wait(pause_s)

    def _send_request(self, messages: list[Message], outcome: Outcome) -> dict[Message, SqsError]:
        """Settle what SQS accepts or refuses, and return the errors of the messages to retry."""
        entries = [self._make_entry(index, message, outcome) for index, message in enumerate(messages)]
        errors: dict[Message, SqsError] = {}
        try:
            for failure in self.sqs.call("send_message_batch", Entries=entries).get("Failed", ()):
                why = f"{failure['Code']}: {failure.get('Message', '')}"
                errors[messages[int(failure["Id"])]] = self.sqs.failure(why, failure["Code"])
        except SqsError as error:
            if _is_refusal(error) and len(messages) > 1:  # it does not say which one
                for message in messages:
                    errors |= self._send_request([message], outcome)
                return errors
            if not (_is_refusal(error) or error.code in THROTTLED):
                raise
            errors = dict.fromkeys(messages, error)
        outcome.taken.update(message for message in messages if message not in errors)
        outcome.refused |= {message: str(error) for message, error in errors.items() if _is_refusal(error)}
        return {message: error for message, error in errors.items() if not _is_refusal(error)}

    def _make_entry(self, index: int, message: Message, outcome: Outcome) -> dict[str, str]:
        entry = {"Id": str(index), "MessageBody": message.body.decode()}
        if self.key:
            entry["MessageGroupId"] = message.route
        if self.sqs.is_fifo:
            entry["MessageDeduplicationId"] = outcome.id_of(message)
        return entry


def _take_lanes(lanes: deque[Lane]) -> list[Lane]:
    """Remove the lanes whose first messages form the next request."""
    count = size = 0
    for lane in islice(lanes, BATCH_MAX):
        size += len(lane[0].body)
        if count and size > REQUEST_BYTES:
            break
        count += 1
    return [lanes.popleft() for _ in range(count)]


def _is_refusal(error: SqsError) -> bool:
    return bool(ABOUT_MESSAGE.search(str(error))) and not ABOUT_QUEUE.search(str(error))
