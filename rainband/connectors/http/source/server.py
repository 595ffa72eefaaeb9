"""The HTTP server of a `WebhookSpout`."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
import threading
from base64 import b64decode
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from hmac import compare_digest
from typing import TYPE_CHECKING, Any

import uvicorn
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse
from starlette.types import Receive, Scope, Send

from rainband.connectors.http.source.bodies import TooManyRecords, gunzipped, records_of
from rainband.connectors.http.source.budget import BodyBudget
from rainband.connectors.http.source.refusals import Refusal, RefusalReports
from rainband.formats.json.items import splitter_of

if TYPE_CHECKING:
    from rainband.connectors.http.source.spout import WebhookSource

TAKEN_S = 2.0
WAIT_S = 30.0  # for a body, and for its rows to be safe
STOP_S = 1
KEEP_ALIVE_S = 75  # longer than most senders and proxies, whose requests would otherwise meet a closing connection
LARGE_BODY_BYTES = 16 << 10
LATER = {"Retry-After": "1"}
DROPPED = "The sender has probably dropped its rows"
MUST_RETRY = "The sender must retry it, or its rows are lost"
TIMEOUT_FIX = "Raise the sender's timeout, or send smaller batches"


class Rejection(Exception):
    """Ends a request with an error `status`. The sender is told the `reason`. With a `fix`, so is the user."""

    def __init__(self, status: int, reason: str, fix: str = "", headers: dict[str, str] | None = None) -> None:
        super().__init__(reason)
        self.status = status
        self.reason = reason
        self.fix = fix
        self.headers = headers


class Post:
    """A request that waits until its records are safe. Its metadata never has the token."""

    def __init__(self, request: Request, records: list[Any]) -> None:
        self.request = request
        self.records = records
        self.sender = _sender_of(request)
        self.timestamp = datetime.now(UTC).timestamp()
        self.is_safe = False
        self.settled = asyncio.Event()

    @property
    def age_s(self) -> float:
        return datetime.now(UTC).timestamp() - self.timestamp

    @property
    def headers(self) -> dict[str, str]:
        return _joined(self.request.headers.items(), ", ", without="authorization")

    @property
    def query(self) -> dict[str, str]:
        return _joined(self.request.query_params.multi_items(), ",", without="token")

    async def wait(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.settled.wait()


class WebhookServer:
    """Serves on its own thread. Whoever removes a post from `untaken` owns it, so the two threads need no lock."""

    def __init__(self, source: WebhookSource, refusals: RefusalReports) -> None:
        self.source = source
        self.refusals = refusals
        self.budget = BodyBudget(source.max_bytes)
        self.untaken: deque[Post] = deque()
        self.waiting: set[Post] = set()
        self.in_flight = 0
        self.read_tokens()
        host, tls = source.host, source.tls
        config = uvicorn.Config(
            self.respond, interface="asgi3", lifespan="off", ws="none", log_config=None, log_level="warning",
            access_log=False, server_header=False, proxy_headers=False, timeout_graceful_shutdown=STOP_S,
            ssl_certfile=tls.get("cert"), ssl_keyfile=tls.get("key"), ssl_ca_certs=tls.get("ca"),
            ssl_cert_reqs=ssl.CERT_REQUIRED if "ca" in tls else ssl.CERT_NONE, timeout_keep_alive=KEEP_ALIVE_S,
        )  # fmt: skip
        self.tls_changed_at = _changed_at(tls.values())
        try:
            config.load()
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            self.socket = socket.create_server((host, source.port), family=family)
        except OSError as error:
            files = f" with {tls}" if tls else ""
            raise ConnectionError(f"cannot listen on {host}:{source.port}{files}: {error}") from None
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.server = uvicorn.Server(config)
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self._serve, name="webhook", daemon=True)
        self.thread.start()

    # For the spout

    def read_tokens(self) -> None:
        self.tokens = self.source.tokens()

    def renew_certificates(self) -> None:
        """Use the TLS files for new connections if they have changed, as soon as they are complete and match."""
        tls, context = self.source.tls, self.server.config.ssl
        if context is None or (changed_at := _changed_at(tls.values())) == self.tls_changed_at:
            return
        with suppress(OSError):
            # A scratch context comes first, because a failed load would leave the real one without a key.
            for target in ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), context:
                target.load_cert_chain(tls["cert"], tls.get("key"))
                if "ca" in tls:
                    target.load_verify_locations(tls["ca"])
            self.tls_changed_at = changed_at

    def take(self) -> Post | None:
        try:
            return self.untaken.popleft()
        except IndexError:
            return None

    def confirm(self, posts: list[Post]) -> None:
        self.loop.call_soon_threadsafe(self._confirm, posts)

    def close(self) -> None:
        self.loop.call_soon_threadsafe(self._stop)
        self.thread.join(2 * STOP_S)
        self.socket.close()

    # On its own thread

    async def respond(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        try:
            self._check_access(request)
            response = JSONResponse({"rows": await self._accept(request)})
        except Rejection as rejection:
            if rejection.fix:
                self.refusals.add(Refusal(rejection.status, _sender_of(request), rejection.reason, rejection.fix))
            response = JSONResponse({"error": rejection.reason}, rejection.status, rejection.headers)
        except ClientDisconnect:
            self.refusals.add(Refusal(None, _sender_of(request), "while it was sending a body", TIMEOUT_FIX))
            return
        await response(scope, receive, send)

    def _check_access(self, request: Request) -> None:
        """These are not reported, because scanners and health checks get them on any public port."""
        if self.tokens and not any(compare_digest(token, _token_of(request)) for token in self.tokens):
            challenge = {"WWW-Authenticate": 'Basic realm="rainband"'}
            raise Rejection(401, "the token is missing or wrong", headers=challenge)
        if not self.tokens and "origin" in request.headers:  # any web page can make a browser post to loopback
            raise Rejection(403, "browsers may post only to a webhook with a token")
        if request.scope["path"].strip("/") != self.source.path:
            raise Rejection(404, "there is no webhook at this path")
        if request.method not in ("POST", "PUT"):
            raise Rejection(405, "send rows with POST", headers={"Allow": "POST, PUT"})

    def _check_size(self, size: int) -> None:
        if size > self.source.max_bytes:
            fix = f"{DROPPED}. Raise max_bytes, or send smaller batches"
            raise Rejection(413, f"the body exceeds {self.source.max_bytes} bytes", fix)

    def _hold(self, request: Request, size: int, rows: int = 0) -> None:
        self._check_size(size)
        if not self.budget.hold(request, size, rows):
            reason = f"the bodies of all requests exceed {self.budget.bytes_max} bytes"
            raise Rejection(429, reason, f"{MUST_RETRY}. Send fewer requests at once", LATER)

    async def _accept(self, request: Request) -> int:
        self._check_size(int(request.headers.get("content-length", 0)))
        if self.in_flight >= self.source.in_flight:
            raise Rejection(429, f"{self.in_flight} requests are waiting", f"{MUST_RETRY}. Or raise in_flight", LATER)
        self.in_flight += 1
        try:
            if records := self._records(request, self._content(request, await self._body(request))):
                await self._hand_over(Post(request, records))
            splitter = splitter_of(self.source.context.decoder.format)
            return sum([len(run.values) for run in splitter.split(records)]) if splitter else len(records)
        finally:
            self.in_flight -= 1
            self.budget.release(request)

    async def _body(self, request: Request) -> bytes:
        body = bytearray()
        with suppress(TimeoutError):
            async with asyncio.timeout(WAIT_S):
                async for chunk in request.stream():
                    body += chunk
                    self._hold(request, len(body))
                # After a large body uvicorn stops reading until it is asked again, so it would miss a disconnect.
                if len(body) >= LARGE_BODY_BYTES:
                    await _has_disconnected(request)
                return bytes(body)
        raise Rejection(408, "the body did not arrive in time", f"Send batches that take less than {WAIT_S:.0f} s")

    def _content(self, request: Request, body: bytes) -> bytes:
        encoding = request.headers.get("content-encoding", "").lower()
        if encoding in ("", "identity"):
            return body
        if encoding != "gzip":
            reason = f"the body is compressed with {encoding!r:.40}, not with gzip"
            raise Rejection(415, reason, f"{DROPPED}. Set its compression to gzip or none", {"Accept-Encoding": "gzip"})
        try:
            content = gunzipped(body, self.source.max_bytes + 1)
        except ValueError as error:
            raise Rejection(400, str(error), f"{DROPPED}. Check its Content-Encoding") from None
        self._hold(request, len(content))
        return content

    def _records(self, request: Request, body: bytes) -> list[Any]:
        decoder = self.source.context.decoder
        content_type = request.headers.get("content-type", "")
        rows_max = self.budget.count_fitting_rows(len(body))
        try:
            records = records_of(body, decoder.format, decoder.fields, content_type, rows_max)
        except TooManyRecords:
            raise Rejection(413, f"the body has over {rows_max} rows", f"{DROPPED}. Send smaller batches") from None
        except ValueError as error:
            raise Rejection(400, str(error), f"{DROPPED}. Check the charset in its Content-Type") from None
        self._hold(request, len(body), len(records))
        return records

    async def _hand_over(self, post: Post) -> None:
        if self.server.should_exit:
            raise Rejection(503, "the webhook is closing", headers=LATER)
        self.waiting.add(post)
        self.untaken.append(post)
        self.source.context.wake(at_once=True)  # its sender waits for the answer
        try:
            await self._wait_until_safe(post)
        finally:
            self.waiting.remove(post)
        if await _has_disconnected(post.request):
            when = f"on a request that took {post.age_s:.1f} s. Its rows count again each time it is repeated"
            self.refusals.add(Refusal(None, post.sender, when, TIMEOUT_FIX))
        elif not post.is_safe and not self.server.should_exit:
            fix = "Its rows count again each time it is repeated. Unless the topology is stuck, send smaller batches"
            self.refusals.add(Refusal(503, post.sender, f"its rows were not safe within {WAIT_S:.0f} s", fix))
        if not post.is_safe:
            raise Rejection(503, "the rows are not known to be safe", headers=LATER)

    async def _wait_until_safe(self, post: Post) -> None:
        """Raises Rejection if the spout does not even take the post."""
        await post.wait(TAKEN_S)
        if post.is_safe:
            return
        with suppress(ValueError):  # the spout has it
            self.untaken.remove(post)
            fix = "" if self.server.should_exit else MUST_RETRY
            raise Rejection(429, "the topology is not accepting rows", fix, LATER)
        await post.wait(WAIT_S)

    def _confirm(self, posts: list[Post]) -> None:
        for post in posts:
            post.is_safe = True
            post.settled.set()

    def _stop(self) -> None:
        self.server.should_exit = True
        for post in self.waiting:
            post.settled.set()

    def _serve(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self.loop) as runner:
            runner.run(self.server.serve([self.socket]))


async def _has_disconnected(request: Request) -> bool:
    """For a request whose body has been read. Starlette's `is_disconnected` costs several times as much."""
    with suppress(TimeoutError):
        async with asyncio.timeout(0):
            return bool((await request.receive())["type"] == "http.disconnect")
    return False


def _sender_of(request: Request) -> str:
    return request.client.host if request.client else "somewhere"


def _joined(pairs: list[tuple[str, str]], separator: str, without: str) -> dict[str, str]:
    """The values of a name that is repeated are joined, so that each value of the dict is a text."""
    values: dict[str, list[str]] = {}
    for name, value in pairs:
        values.setdefault(name, []).append(value)
    return {name: separator.join(each) for name, each in values.items() if name != without}


def _token_of(request: Request) -> bytes:
    """Many senders let users set only a URL, so it may also be the password or the parameter `token`."""
    if "token" in request.query_params:
        return request.query_params["token"].encode()
    scheme, _, given = request.headers.get("authorization", "").encode("latin-1").partition(b" ")
    if scheme.lower() == b"basic":
        with suppress(ValueError):
            return b64decode(given).partition(b":")[2]
    return given.strip() if scheme.lower() == b"bearer" else b""


def _changed_at(paths: Iterable[str]) -> list[int]:
    try:
        return [os.stat(path).st_ctime_ns for path in paths]
    except OSError:
        return []
