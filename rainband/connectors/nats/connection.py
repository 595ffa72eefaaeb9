"""A connection to NATS. It uses nats-py only as a transport, and speaks JetStream's JSON API itself."""

from __future__ import annotations

import asyncio
import json
import os
import socket
import ssl
import threading
from collections.abc import Collection, Coroutine
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, NamedTuple
from urllib.parse import unquote

from rainband import UsageError
from rainband.connectors.addresses import TIMEOUT_S, Server, System

NATS = System("NATS", ("nats", "tls"), "nats", "nats")
SUBJECT_BYTES_MAX = 1000  # a longer one may exceed the server's limit for a line of its protocol
CLOSE_S = 1.0
PORT = 4222


class Node(NamedTuple):
    """One address of a host in the URL. Its certificate must match `name`."""

    name: str
    address: str


_failed_at: dict[Node, float] = {}  # shared, because each failure is followed by a new connection


def is_valid_subject(subject: object, allows_wildcards: bool = False) -> bool:
    """The client does not check everything, and the server would take text after a line break for a command."""
    if not isinstance(subject, str) or not subject.isprintable() or " " in subject:
        return False
    tokens = subject.split(".")
    forbidden = {"", ">"} & set(tokens[:-1]) if allows_wildcards else {"", "*", ">"} & set(tokens)
    return bool(tokens[-1]) and not forbidden and len(subject.encode()) <= SUBJECT_BYTES_MAX


class NatsConnection:
    """Runs the asynchronous client on a thread, where it answers pings while its task is held back.

    It never reconnects, so that a new connection reads the secret and the files again. Raises ConnectionError.
    """

    def __init__(self, server: Server, credentials: str) -> None:
        import nats

        parts = server.parts
        if parts.query or parts.path.strip("/"):
            raise UsageError(f"the URL of {server.name} has a path or options", "End it after the port")
        options: dict[str, Any] = {"tls": server.tls_context()} if server.has_tls else {}
        if credentials:
            if not os.path.isfile(credentials):
                raise UsageError(f"there is no credentials file {credentials}", "Put it on each worker host")
            options["user_credentials"] = credentials
        if parts.password:
            options |= {"user": unquote(parts.username or ""), "password": unquote(parts.password)}
        elif parts.username:
            options["token"] = unquote(parts.username)
        self.server = server
        self.errors = nats.errors
        failures: list[ConnectionError] = []
        for node in sorted(_resolve_nodes(server), key=lambda node: _failed_at.get(node, 0.0)):
            try:
                self._connect(node, options)
                return
            except ConnectionError as error:  # a rejected login or certificate says more than a node that is down
                has_answered = isinstance(self.last_error, nats.errors.Error | ssl.SSLError)
                failures.insert(0 if has_answered else len(failures), error)
        raise failures[0]

    def _connect(self, node: Node, options: dict[str, Any]) -> None:
        """Connect to one node. Given several, the client would give up at the first that hangs."""
        import nats

        self.node = node
        self.last_error: Exception | None = None
        self.client = nats.NATS()
        # A subject may have any bytes, but the client stops reading at one that is not UTF-8.
        build = self.client._build_message
        self.client._build_message = lambda sid, name, *rest: build(sid, name.decode(errors="replace").encode(), *rest)
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, name="nats", daemon=True)
        self.thread.start()
        connecting = self.client.connect(
            f"{self.server.parts.scheme}://{node.address}",
            tls_hostname=node.name,
            name="rainband",
            connect_timeout=TIMEOUT_S,
            allow_reconnect=False,
            max_reconnect_attempts=1,
            reconnect_time_wait=0,
            error_cb=self._note_error,
            **options,
        )
        try:
            self.run(connecting, 3 * TIMEOUT_S)
        except Exception:
            self.close()
            raise

    def run(self, coroutine: Coroutine[Any, Any, Any], timeout_s: float = TIMEOUT_S) -> Any:
        """Run a coroutine on the client's loop, and return its result."""
        try:
            return asyncio.run_coroutine_threadsafe(asyncio.wait_for(coroutine, timeout_s), self.loop).result()
        except self.errors.NoRespondersError:
            raise self.failure("JetStream does not answer. Check that it is enabled for this account") from None
        except (self.errors.Error, OSError) as error:
            # A refused connection or a missing permission only reaches the callback.
            reason = str(self.last_error or error).removeprefix("nats: ")
            raise self.failure(reason or "it does not answer") from None

    def request(self, operation: str, body: object = None, allowed: Collection[int] = ()) -> Any:
        """Call JetStream's API. Returns None after an error whose code is `allowed`."""
        payload = b"" if body is None else json.dumps(body).encode()
        response = json.loads(self.run(self.client.request(f"$JS.API.{operation}", payload, TIMEOUT_S)).data)
        if "error" not in response:
            return response
        if response["error"].get("err_code") in allowed:
            return None
        raise self.failure(f"{operation}: {response['error'].get('description')}")

    def failure(self, why: str) -> ConnectionError:
        """The error to raise. New connections try this node last, because it may be hung or cut off from the rest."""
        _failed_at[self.node] = datetime.now(UTC).timestamp()
        return self.server.failure(why)

    def close(self) -> None:
        if self.loop.is_closed():
            return
        with suppress(Exception):  # the connection may be broken, or may never have been made
            self.run(self.client.close(), CLOSE_S)
        asyncio.run_coroutine_threadsafe(_cancel_other_tasks(), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()

    async def _note_error(self, error: Exception) -> None:
        self.last_error = error


def _resolve_nodes(server: Server) -> list[Node]:
    """All addresses of all hosts. Raises ConnectionError if there is none."""
    nodes = []
    for name, port in server.list_hosts(PORT):
        try:
            addresses: list[Any] = [entry[4][:2] for entry in socket.getaddrinfo(name, port, type=socket.SOCK_STREAM)]
        except (OSError, UnicodeError) as error:  # in Kubernetes, a pod that is down has no name
            failure = server.failure(error)
            continue
        nodes += [Node(name, f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}") for ip, port in addresses]
    if not nodes:
        raise failure
    return nodes


async def _cancel_other_tasks() -> None:
    if tasks := asyncio.all_tasks() - {asyncio.current_task()}:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks, timeout=CLOSE_S)
