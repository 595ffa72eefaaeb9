"""A connection to Redis, by redis-py."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from rainband.connections.addresses import TIMEOUT_S, Server

TLS_OPTIONS = {"ca": "ssl_ca_certs", "cert": "ssl_certfile", "key": "ssl_keyfile"}
SHAPING_REPLIES = re.compile(r"(?<=[?&])(protocol|decode_responses)=[^&]*")  # in a URL, they would win over arguments


class RedisConnection:
    """Replies are as Redis sends them: lists, bytes and numbers. It connects when it is used."""

    def __init__(self, server: Server) -> None:
        import redis

        options: dict[str, Any] = {"socket_timeout": TIMEOUT_S, "socket_connect_timeout": TIMEOUT_S, "protocol": 2}
        if server.parts.scheme != "unix" and not re.fullmatch(r"/*\d*/*", server.parts.path):  # redis-py would take 0
            raise server.failure("its databases have numbers, not names. End the URL with /0, or with the port")
        if server.tls:
            server.tls_context()  # redis-py would not say which file is wrong
        if server.has_tls:
            options |= {"ssl_check_hostname": True} | {TLS_OPTIONS[name]: path for name, path in server.tls.items()}
        self.server = server
        self.errors = (redis.RedisError, OSError)
        self.client = redis.Redis.from_url(SHAPING_REPLIES.sub("", server.url), **options)
        self.client.response_callbacks.clear()

    def run(self, *commands: tuple[Any, ...]) -> list[Any]:
        """The replies to commands that run as one transaction. Raises ConnectionError."""
        replies = self.replies(commands, transaction=len(commands) > 1)
        for reply in replies:
            if isinstance(reply, Exception):
                raise self.server.failure(reply)
        return replies

    def replies(self, commands: Sequence[tuple[Any, ...]], *, transaction: bool = False) -> list[Any]:
        """For each command its reply, which may be an error. Raises ConnectionError."""
        pipeline = self.client.pipeline(transaction=transaction)
        for command in commands:
            pipeline.execute_command(*command)
        try:
            replies: list[Any] = pipeline.execute(raise_on_error=False)  # its own error would quote all rows
        except self.errors as error:
            raise self.server.failure(error) from None
        return replies

    def close(self) -> None:
        self.client.close()
