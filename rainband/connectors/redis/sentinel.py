"""Finds the primary of a Redis service through Sentinel, by redis-py."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

from rainband import UsageError
from rainband.connectors.addresses import Server
from rainband.connectors.freshness import Freshness

PORT = 26379
ANSWER_S = 3  # short, because the sentinels are asked in turn
PATH = re.compile(r"/(?P<service>[^/]+)(?:/(?P<database>\d*))?")


class Sentinels:
    """The sentinels in a `redis+sentinel://` URL. `client` asks them for the primary whenever it connects."""

    def __init__(self, server: Server, defaults: dict[str, Any]) -> None:
        import redis

        if (path := PATH.fullmatch(server.parts.path)) is None:
            fix = "Use the form redis+sentinel://host1:26379,host2:26379/SERVICE/0"
            raise UsageError(f"the URL of {server.name} must end with the name of the service in Sentinel", fix)
        login = server.parts.netloc.rpartition("@")[0]
        given = redis.connection.parse_url(f"redis://{login}@/{path['database'] or 0}?{server.parts.query}")
        sentinel_login = {name: given.pop(f"sentinel_{name}", None) for name in ("username", "password")}
        fixed = {"ssl": server.has_tls, "protocol": 2, "decode_responses": False}
        fixed["retry"] = redis.retry.Retry(redis.backoff.NoBackoff(), 0)
        options = defaults | {"socket_timeout": ANSWER_S, "socket_connect_timeout": ANSWER_S} | given
        transport = {name: value for name, value in options.items() if name.startswith(("socket_", "ssl_"))}
        hosts = server.list_hosts(PORT)
        manager = redis.Sentinel(hosts, sentinel_kwargs=transport | sentinel_login | fixed)
        self.by_host = dict(zip(hosts, manager.sentinels, strict=True))
        self.client = manager.master_for(unquote(path["service"]), **(defaults | given | fixed))
        self.errors = (redis.RedisError, OSError)
        self.freshness = Freshness()

    def follow_primary(self) -> None:
        """Ask again every few seconds, because a replaced primary accepts writes until a sentinel has told it."""
        if self.freshness.is_stale:
            with suppress(*self.errors):  # the primary may still work without its sentinels
                self.client.connection_pool.get_master_address()  # which closes the connections to a former one
            self.freshness = Freshness()

    def explain(self, error: str) -> str:
        """Rewrite redis-py's error for a missing primary. It quotes each client's options, which may have passwords."""
        for (host, port), sentinel in self.by_host.items():
            error = error.replace(repr(sentinel), f"{host}:{port}")
        return f"{error.rstrip('.')}. Unless a failover is in progress, check the service name and sentinel_password"

    def close(self) -> None:
        for sentinel in self.by_host.values():
            sentinel.close()
