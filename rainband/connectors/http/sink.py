"""`HttpSink` posts tuples to a URL."""

from __future__ import annotations

import logging
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple, override

from rainband import UsageError
from rainband.connectors.addresses import HTTP, Address, Server, checked_count, token_headers
from rainband.core.durations import Seconds, in_seconds
from rainband.errors.retry_after import retry_after_s
from rainband.formats import Csv, Format, Json, Lines
from rainband.formats.kinds import uses_registry
from rainband.sinks.messages import Message, MessageSink, Outcome, Sender, media_type

ABOUT_ROWS = (400, 413, 422)
MULTI_STATUS = 207
SHOWN_CHARACTERS = 300  # of a response
SHOWN_LIST_CHARACTERS = 4000  # of one that may list failed rows
QUIET_WAIT_S = 20  # a longer one is shown as an outage
REFUSALS_MAX = 3  # with Retry-After a refusal may be temporary, but some servers add that header to every error
ANSWER_BYTES_MAX = 1 << 16  # a longer answer is not read to its end


class HttpSink(MessageSink):
    """Sends tuples to an HTTP endpoint at `url`, up to `batch_rows` at a time, as a JSON array or in `format`.

    With a batch size of 1, it sends single objects. `method` is the HTTP method, and `timeout_s` limits each request.

    A retried request carries the same `Idempotency-Key`. If the response status is in `refusals`, the batch is split in
    half repeatedly until the rejected rows are isolated, and these are dead-lettered. After any other failure, rows
    wait for at least as long as `Retry-After` specifies. A 207 response may list failed rows, so all rows of that
    request are dead-lettered, unless you set `accepts_207`.

    `secret` names a secret that contains a bearer token, or the value for `token_header`. If you omit `url`, the secret
    contains the URL instead. `headers` are sent with each request. `tls` specifies the certificate files for
    `https://`.
    """

    delivery_guarantee = "each row is sent at least once, and a repeated request has the same Idempotency-Key"
    _commits_atomically = True  # up to `batch_rows`, which fit into one request
    __refusals: Sequence[int] = ABOUT_ROWS
    __accepts_207 = False

    def __init__(
        self,
        url: str = "",
        *,
        secret: str = "",
        token_header: str = "",
        headers: Mapping[str, str] | None = None,
        format: Format | None = None,
        batch_rows: int = 500,
        method: str = "POST",
        timeout_s: Seconds = 20.0,
        tls: Mapping[str, str] | None = None,
        refusals: Sequence[int] = ABOUT_ROWS,
        accepts_207: bool = False,
    ) -> None:
        timeout_s = in_seconds(timeout_s)
        if not isinstance(refusals, list | tuple | set) or not all(each in range(400, 600) for each in refusals):
            raise UsageError(f"HttpSink: refusals is {refusals!r:.80}", "Use a list of statuses, like [400, 409]")
        if type(timeout_s) not in (int, float) or timeout_s <= 0:
            raise UsageError(f"HttpSink: timeout_s is {timeout_s!r:.80}", "Use a number of seconds")
        if type(accepts_207) is not bool:
            raise UsageError(f"HttpSink: accepts_207 is {accepts_207!r:.80}", "Use true or false, without quotes")
        self.__refusals = tuple(refusals)
        self.__accepts_207 = accepts_207
        super().__init__(Address("HttpSink", HTTP, url, "" if url else secret, tls), format, "")
        self.token_secret = secret if url else ""
        self.token_header = token_header
        self.headers = {"content-type": media_type(self.format)}
        self.headers |= {name.lower(): str(value) for name, value in (headers or {}).items()}
        can_join = isinstance(self.format, Json | Csv | Lines) and not uses_registry(self.format)
        self.batch_rows = checked_count("HttpSink", "batch_rows", batch_rows) if can_join else 1
        self.method = method
        self.timeout_s = timeout_s
        self.not_before = 0.0
        self.last_answer = ""

    def connect(self, server: Server) -> Sender:
        return Poster(self, server, self.headers | token_headers(self.context, self.token_secret, self.token_header))

    @override
    def _merged_rows_max(self) -> int:
        return self.batch_rows

    def is_refusal(self, status: int) -> bool:
        return status in self.__refusals

    def _may_list_failures(self, status: int) -> bool:
        return status == MULTI_STATUS and not self.__accepts_207

    def check_body(self, body: bytes) -> None:
        if self.batch_rows > 1 and isinstance(self.format, Lines) and (b"\n" in body or b"\r" in body):
            raise ValueError("text with a line break would become several rows: write Json() or Csv()")

    def body_of(self, messages: Sequence[Message]) -> bytes:
        bodies = [message.body for message in messages]
        if self.batch_rows == 1:
            return bodies[0]
        if isinstance(self.format, Json) and "ndjson" not in self.headers["content-type"]:
            return b"[%b]" % b",".join(bodies)
        return b"\n".join([*bodies, b""])


class Answer(NamedTuple):
    """`text` has the status and the beginning of the body."""

    status: int
    text: str
    retry_after_s: float | None

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300


class Poster:
    def __init__(self, sink: HttpSink, server: Server, headers: Mapping[str, str]) -> None:
        import httpx

        logging.getLogger("httpx").setLevel(logging.WARNING)  # it would log each URL, which may be a secret
        self.sink = sink
        self.server = server
        self.errors = httpx.HTTPError
        verify = server.tls_context() if server.tls else True
        self.client = httpx.Client(headers=httpx.Headers(headers, "utf-8"), timeout=sink.timeout_s, verify=verify)

    def is_alive(self) -> bool:
        return not self.client.is_closed

    def send(self, messages: Sequence[Message], outcome: Outcome) -> None:
        # A retry divides all messages as before, so that a request whose answer was lost has the same key.
        for at in range(0, len(messages), self.sink.batch_rows):
            self._settle(messages[at : at + self.sink.batch_rows], outcome)

    def close(self) -> None:
        self.client.close()

    def _settle(self, messages: Sequence[Message], outcome: Outcome) -> None:
        key = outcome.id_of(*messages)
        if len(outcome.open(messages)) == len(messages) and outcome.strikes[key] < REFUSALS_MAX:
            answer = self._post(self.sink.body_of(messages), key, outcome)
            if self.sink._may_list_failures(answer.status):  # another request would repeat the rows that succeeded
                for number, message in enumerate(messages, 1):
                    outcome.refused[message] = (
                        f"it may have failed as row {number} of {len(messages)} in its request (if the status 207 "
                        f"means success, set accepts_207): {self.server.name} returned {answer.text}"
                    )
            elif answer.is_success:
                outcome.taken.update(messages)
            elif len(messages) == 1:
                outcome.refused[messages[0]] = f"{self.server.name} returned {answer.text}"
        if outcome.open(messages):
            self._settle(messages[: len(messages) // 2], outcome)
            self._settle(messages[len(messages) // 2 :], outcome)

    def _post(self, body: bytes, key: str, outcome: Outcome) -> Answer:
        """An answer that takes the rows, or refuses them for good. Raises ConnectionError."""
        sink, has_waited = self.sink, False
        while True:
            if (wait_s := sink.not_before - _now()) > QUIET_WAIT_S:
                raise self.server.failure(f"it returned {sink.last_answer}, and asked to wait another {wait_s:.0f} s")
            threading.Event().wait(wait_s)
            answer = self._request(body, key)
            if answer.is_success:
                return answer
            sink.not_before, sink.last_answer = _now() + (answer.retry_after_s or 0.0), answer.text
            if sink.is_refusal(answer.status):
                outcome.strikes[key] += 1
                if answer.retry_after_s is None or outcome.strikes[key] >= REFUSALS_MAX:
                    return answer
            elif has_waited or answer.retry_after_s is None:  # one wait is a rate limit, and not an outage
                raise self.server.failure(f"it returned {answer.text}")
            else:
                has_waited = True

    def _request(self, body: bytes, key: str) -> Answer:
        content, headers = b"", {"Idempotency-Key": key}
        try:
            with self.client.stream(self.sink.method, self.server.url, content=body, headers=headers) as response:
                with suppress(self.errors):  # the status counts, also if what follows it is broken
                    for piece in response.iter_bytes():
                        if len(content := content + piece) > ANSWER_BYTES_MAX:
                            break
        except self.errors as error:
            raise self.server.failure(error) from None
        shown = SHOWN_LIST_CHARACTERS if response.status_code == MULTI_STATUS else SHOWN_CHARACTERS
        said = " ".join(content[:ANSWER_BYTES_MAX].decode(errors="replace")[:shown].split())
        text = f"{response.status_code} {response.reason_phrase}" + (f": {said}" if said else "")
        return Answer(response.status_code, text, retry_after_s(response.headers.get("Retry-After", ""), _now()))


def _now() -> float:
    return datetime.now(UTC).timestamp()
