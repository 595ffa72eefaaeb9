"""`StompSink` sends tuples to ActiveMQ Classic or Artemis, and waits for the broker's receipts."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from rainband import UsageError
from rainband.connectors.activemq.connection import StompConnection
from rainband.connectors.addresses import STOMP, Address, Server
from rainband.formats import Format
from rainband.sinks.messages import PLACE, Message, MessageSink, Outcome, Sender, media_type

UNCONFIRMED_MAX = 500
RECEIPT_S = 30
SYNTAX = re.compile(r"[,*>#?/\0]|::")  # with these, a name means several destinations, or has options
TOO_LARGE = re.compile(r"frame size|maximum data length|too large", re.IGNORECASE)
FORBIDDEN = re.compile(r"not authorized|does not have permission|does not exist")


class StompSink(MessageSink):
    """Sends each tuple at least once to a `queue` of ActiveMQ Classic or Artemis, as a persistent message.

    In `queue`, "{name}" is replaced by the value of that field, and the prefix "/topic/" names a topic. `url`, `secret`
    and `tls` work as in `StompSpout`. Messages are JSON objects unless you set `format`. A repeated message has the
    same header `rainband_id`, except after a crash with at-least-once delivery.
    """

    delivery_guarantee = "each row is sent at least once, and a repeat has the same rainband_id"

    def __init__(
        self,
        queue: str,
        *,
        url: str = "",
        secret: str = "",
        format: Format | None = None,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        if type(queue) is not str or not queue:
            raise UsageError(f"StompSink: queue is {queue!r:.80}", "Use the name of one queue")
        super().__init__(Address("StompSink", STOMP, url, secret, tls), format, queue)

    def connect(self, server: Server) -> Sender:
        return Producer(self, server)

    def check_route(self, route: str) -> None:
        if not route or SYNTAX.findall(route) != SYNTAX.findall(PLACE.sub("x", self.route)):
            raise ValueError(f"its destination {route!r:.80} is not the plain name of a queue")


class Producer:
    def __init__(self, sink: StompSink, server: Server) -> None:
        self.sink = sink
        self.server = server
        self.content_type = media_type(sink.format)
        self.stomp = StompConnection(server)

    def is_alive(self) -> bool:
        return not self.stomp.problem

    def send(self, messages: Sequence[Message], outcome: Outcome) -> None:
        """An error does not always say which message it is about. So after a refusal, they are sent one by one."""
        unsent = outcome.open(messages)
        count = UNCONFIRMED_MAX
        while unsent:
            try:
                self._send_and_confirm(unsent[:count], outcome)
                unsent = unsent[count:]
            except ConnectionError as error:
                if not self._is_refusal(self.stomp.problem):
                    raise
                if count == 1:
                    outcome.refused[unsent[0]] = str(error)
                count = UNCONFIRMED_MAX if count == 1 else 1
                self.stomp.close()
                self.stomp = StompConnection(self.server)
                unsent = outcome.open(unsent)

    def close(self) -> None:
        self.stomp.close()

    def _is_refusal(self, problem: str) -> bool:
        """Whether the problem lies in one row. If the queue is the same for all rows, they wait for it instead."""
        return bool(TOO_LARGE.search(problem) or (self.sink.required_input_fields and FORBIDDEN.search(problem)))

    def _send_and_confirm(self, messages: Sequence[Message], outcome: Outcome) -> None:
        stomp = self.stomp
        stomp.receipts.clear()
        by_receipt = {stomp.make_receipt(): message for message in messages}
        for receipt, message in by_receipt.items():
            headers = {"receipt": receipt, "persistent": "true", "rainband_id": outcome.id_of(message)}
            if stomp.is_artemis:
                headers["destination-type"] = "MULTICAST" if message.route.startswith("/topic/") else "ANYCAST"
            if not self._is_text(message.body):  # JMS consumers get a TextMessage only without this header
                headers["content-length"] = str(len(message.body))
            stomp.protocol.send(stomp.destination_of(message.route), message.body, self.content_type, headers)
        try:
            stomp.flush()
            while (confirmed := len(stomp.receipts)) < len(messages):
                stomp.wait(lambda: len(stomp.receipts) > confirmed, RECEIPT_S)
        finally:
            outcome.taken.update(by_receipt[receipt] for receipt in stomp.receipts.copy())

    def _is_text(self, body: bytes) -> bool:
        if self.content_type == "application/octet-stream" or b"\0" in body:
            return False
        return body.decode(errors="ignore").encode() == body
