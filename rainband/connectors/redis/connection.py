"""A connection to Redis, by redis-py."""

from __future__ import annotations

import re
from collections.abc import Sequence
from math import inf
from typing import Any

from rainband.connectors.addresses import TIMEOUT_S, Server
from rainband.connectors.redis.sentinel import Sentinels
from rainband.core.durations import double_delay

TLS_OPTIONS = {"ca": "ssl_ca_certs", "cert": "ssl_certfile", "key": "ssl_keyfile"}
BLOCK_MS = 5000  # then it asks again, because the stream may have been replaced by one with lower ids
RETRY_MIN_S, RETRY_MAX_S = 0.1, 30.0
SHAPING_REPLIES = re.compile(r"(?<=[?&])(protocol|decode_responses)=[^&]*")  # in a URL, they would win over arguments
# Newer versions of redis-py move the code from the text of an error to its class.
MOVED = re.compile(r"(?:\bMOVED |\bASK |^(?:Moved|Ask)Error .*?)\d+ (\S*:\d+)$")
NO_CLUSTER = "Redis Cluster is not supported, except for reading keys from the node that has them"


class RedisConnection:
    """Replies are as Redis sends them: lists, bytes and numbers. It connects when it is used."""

    def __init__(self, server: Server) -> None:
        import redis

        options: dict[str, Any] = {"socket_timeout": TIMEOUT_S, "socket_connect_timeout": TIMEOUT_S, "protocol": 2}
        is_plain = server.parts.scheme != "unix" and not server.has_sentinels
        if is_plain and not re.fullmatch(r"/*\d*/*", server.parts.path):  # redis-py would take 0
            raise server.failure("its databases are numbered, not named. End the URL with /0, or with the port")
        if server.tls:
            server.tls_context()  # redis-py would not say which file is wrong
        if server.has_tls:
            options |= {"ssl_check_hostname": True} | {TLS_OPTIONS[name]: path for name, path in server.tls.items()}
        self.server = server
        self.errors = (redis.RedisError, OSError)
        self.connects = 0  # after each, another server may be answering
        options["redis_connect_func"] = self._log_in
        self.sentinels = Sentinels(server, options) if server.has_sentinels else None
        if self.sentinels is not None:
            self.client = self.sentinels.client
        else:
            self.client = redis.Redis.from_url(SHAPING_REPLIES.sub("", server.url), **options)
        self.client.response_callbacks.clear()

    def run(self, *commands: tuple[Any, ...]) -> list[Any]:
        """The replies to commands that run as one transaction. Raises ConnectionError."""
        replies = self.replies(commands, transaction=len(commands) > 1)
        for reply in replies:
            if isinstance(reply, Exception):
                raise self.failure(reply)
        return replies

    def replies(self, commands: Sequence[tuple[Any, ...]], *, transaction: bool = False) -> list[Any]:
        """For each command its reply, which may be an error. Raises ConnectionError."""
        if self.sentinels is not None:
            self.sentinels.follow_primary()
        pipeline = self.client.pipeline(transaction=transaction)
        for command in commands:
            pipeline.execute_command(*command)
        try:
            replies: list[Any] = pipeline.execute(raise_on_error=False)  # its own error would quote all rows
        except self.errors as error:
            raise self.failure(error) from None
        return replies

    def failure(self, error: Exception) -> ConnectionError:
        """The error to raise for one of redis-py's, with an explanation for those of Redis Cluster and Sentinel."""
        text = f"{type(error).__name__} {error}"
        if moved := MOVED.search(text):
            return self.server.failure(f"a key is on the cluster node {moved[1]} (MOVED). {NO_CLUSTER}")
        if "hash to the same slot" in text:
            return self.server.failure(f"the keys are in different hash slots (CROSSSLOT). {NO_CLUSTER}")
        if self.sentinels is not None and "No master found" in text:
            return self.server.failure(self.sentinels.explain(str(error)))
        return self.server.failure(error)

    def close(self) -> None:
        self.client.close()
        if self.sentinels is not None:
            self.sentinels.close()

    def _log_in(self, connection: Any) -> None:
        self.connects += 1
        connection.on_connect()


class StreamBell:
    """A connection of its own with a blocking XREAD, so that its socket becomes readable when a stream grows."""

    def __init__(self, redis: RedisConnection) -> None:
        self.errors = redis.errors
        self.connection = redis.client.connection_pool.make_connection()
        self.asked_at: float | None = None  # of the XREAD that has no reply yet
        self.retry_at = -inf
        self.retry_s = RETRY_MIN_S

    def socket_for(self, stream: str, last: str, now: float) -> Any:
        """The socket to wait for, until there is an entry after `last`. None for a while after a failure."""
        if now < self.retry_at:
            return None
        try:
            if self.asked_at is not None and self.connection.can_read(0):
                self.connection.read_response()
                self.asked_at, self.retry_s = None, RETRY_MIN_S
            if self.asked_at is None:
                self.connection.connect()  # sending would connect too, but without asking the sentinels
                self.connection.send_command("XREAD", "COUNT", 1, "BLOCK", BLOCK_MS, "STREAMS", stream, last)
                self.asked_at = now
            elif now > self.asked_at + 2 * BLOCK_MS / 1000:  # a firewall drops a connection without closing it
                self._retry_later(now)
        except self.errors:  # if the server is down, the next read says so
            self._retry_later(now)
        return getattr(self.connection, "_sock", None)

    def _retry_later(self, now: float) -> None:
        """Back off, because some servers and proxies never allow a blocking read."""
        self.close()
        self.retry_at = now + self.retry_s
        self.retry_s = double_delay(self.retry_s, RETRY_MAX_S)

    def close(self) -> None:
        self.connection.disconnect()
        self.asked_at = None
