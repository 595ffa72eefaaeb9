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
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse
from starlette.types import Receive, Scope, Send

from rainband.formats.items import splitter_of
from rainband.sources.webhook.bodies import gunzipped, records_of

if TYPE_CHECKING:
    from rainband.sources.webhook.spout import WebhookSource

TAKEN_S = 2.0
WAIT_S = 30.0  # for a body, and for its rows to be safe
STOP_S = 1
KEEP_ALIVE_S = 75  # longer than most senders and proxies, whose requests would otherwise meet a closing connection
LATER = {"Retry-After": "1"}


class Post:
    """A request that waits until its records are safe. Its metadata never has the token."""

    def __init__(self, request: Request, records: list[Any]) -> None:
        self.request = request
        self.records = records
        self.sender = request.client.host if request.client else "somewhere"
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

    def __init__(self, source: WebhookSource) -> None:
        self.source = source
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
            self._check(request)
            response = JSONResponse({"rows": await self._accept(request)})
        except HTTPException as refusal:
            response = JSONResponse({"error": refusal.detail}, refusal.status_code, refusal.headers)
        except ClientDisconnect:
            return
        await response(scope, receive, send)

    def _check(self, request: Request) -> None:
        if self.tokens and not any(compare_digest(token, _token_of(request)) for token in self.tokens):
            raise HTTPException(401, "the token is missing or wrong", {"WWW-Authenticate": 'Basic realm="rainband"'})
        if not self.tokens and "origin" in request.headers:  # any web page can make a browser post to loopback
            raise HTTPException(403, "browsers may post only to a webhook with a token")
        if request.scope["path"].strip("/") != self.source.path:
            raise HTTPException(404, "there is no webhook at this path")
        if request.method not in ("POST", "PUT"):
            raise HTTPException(405, "send rows with POST", {"Allow": "POST, PUT"})
        self._check_size(int(request.headers.get("content-length", 0)))
        if self.in_flight >= self.source.in_flight:
            raise HTTPException(429, f"{self.in_flight} requests are waiting", LATER)

    def _check_size(self, size: int) -> None:
        if size > self.source.max_bytes:
            raise HTTPException(413, f"the body exceeds {self.source.max_bytes} bytes")

    async def _accept(self, request: Request) -> int:
        self.in_flight += 1
        try:
            body = self._content(await self._body(request), request.headers.get("content-encoding", "").lower())
            if records := self._records(body, request.headers.get("content-type", "")):
                await self._hand_over(Post(request, records))
            splitter = splitter_of(self.source.context.decoder.format)
            return sum([len(run.values) for run in splitter.split(records)]) if splitter else len(records)
        finally:
            self.in_flight -= 1

    async def _body(self, request: Request) -> bytes:
        body = bytearray()
        with suppress(TimeoutError):
            async with asyncio.timeout(WAIT_S):
                async for chunk in request.stream():
                    body += chunk
                    self._check_size(len(body))
                return bytes(body)
        raise HTTPException(408, "the body did not arrive in time")

    def _content(self, body: bytes, encoding: str) -> bytes:
        if encoding in ("", "identity"):
            return body
        if encoding != "gzip":
            raise HTTPException(415, "send the body uncompressed, or with gzip", {"Accept-Encoding": "gzip"})
        try:
            content = gunzipped(body, self.source.max_bytes + 1)
        except ValueError as error:
            raise HTTPException(400, str(error)) from None
        self._check_size(len(content))
        return content

    def _records(self, body: bytes, content_type: str) -> list[Any]:
        decoder = self.source.context.decoder
        try:
            return records_of(body, decoder.format, decoder.fields, content_type)
        except ValueError as error:
            raise HTTPException(400, str(error)) from None

    async def _hand_over(self, post: Post) -> None:
        if self.server.should_exit:
            raise HTTPException(503, "the webhook is closing", LATER)
        self.waiting.add(post)
        self.untaken.append(post)
        self.source.context.wake(at_once=True)  # its sender waits for the answer
        try:
            await post.wait(TAKEN_S)
            if post.is_safe:
                return
            with suppress(ValueError):  # the spout has it
                self.untaken.remove(post)
                raise HTTPException(429, "the topology is not accepting rows", LATER)
            await post.wait(WAIT_S)
        finally:
            self.waiting.remove(post)
        if not post.is_safe:
            raise HTTPException(503, "the rows are not known to be safe", LATER)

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
