"""`RedisTable` reads hashes of Redis by their keys."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any

from rainband import TopologyContext, UsageError
from rainband.connectors.addresses import REDIS, Address
from rainband.connectors.redis.connection import RedisConnection
from rainband.connectors.redis.sink import hash_name
from rainband.formats import Fields
from rainband.formats.fields import plain_name
from rainband.formats.plain import plain_type
from rainband.sources.messages import text_or_bytes
from rainband.tables.contract import Found, ServerTable, TableUnavailable, is_whole, plain


class RedisTable(ServerTable):
    """Looks up each key in the Redis hash `name:KEY`, as written by `RedisSink`. A composite key is a tuple.

    `url` has the form `redis://:password@host/0`. Alternatively, `secret` names a secret that contains the URL.
    `rediss://` connects over TLS, using the certificate files in `tls`. Each row is a dict of strings, or an instance
    of `of`, whose fields define the types.
    """

    def __init__(
        self,
        name: str,
        *,
        url: str = "",
        secret: str = "",
        of: type[Any] | None = None,
        tls: Mapping[str, str] | None = None,
    ) -> None:
        if type(name) is not str or not name or name.endswith((":", "*")):
            raise UsageError(f"RedisTable: name is {name!r:.80}", 'For the hash customers:17, write "customers"')
        super().__init__(name, of)
        self.address = Address("RedisTable", REDIS, url, secret, tls)
        self._redis: RedisConnection | None = None

    def prepare(self, context: TopologyContext) -> None:
        super().prepare(context)
        self.address.check(context)

    def cleanup(self) -> None:
        if self._redis is not None:
            self._redis.close()
            self._redis = None

    def find(self, keys: Sequence[Any]) -> Found:
        parts = {key: key if isinstance(key, tuple) else (key,) for key in keys}
        found, tried = dict[Any, Any](), set[tuple[Any, bytes]]()
        for spell in (plain, _as_int, _as_float):  # 17 and 17.0 are one key, but two names
            names = {key: name for key, own in parts.items() if (name := hash_name(self.name, list(map(spell, own))))}
            names = dict([pair for pair in names.items() if pair not in tried])
            tried.update(names.items())
            found.update(self._hashes(names) if names else ())
            parts = {key: own for key, own in parts.items() if key not in found}
        return list(found.items())

    def _for_fields(self, rows: list[Any], fields: Fields) -> list[Any]:
        """If bytes happen to be text, a field of bytes would take that for Base64."""
        binary = {plain_name(field.key) for field in fields.read if plain_type(field.type) is bytes}

        def stored(name: object, value: Any) -> Any:
            return value.encode() if type(value) is str and plain_name(str(name)) in binary else value

        return [{name: stored(name, value) for name, value in row.items()} for row in rows] if binary else rows

    def _hashes(self, names: dict[Any, bytes]) -> Found:
        try:
            self._redis = redis = self._redis or RedisConnection(self.address.server(self.context))
            replies = redis.replies([("HGETALL", name) for name in names.values()])
            for reply in replies:
                if isinstance(reply, Exception) and not str(reply).startswith("WRONGTYPE"):
                    raise redis.failure(reply)
        except ConnectionError as error:
            self.cleanup()
            raise TableUnavailable(f"the table {self.name} cannot be read: {error}") from None
        return [(key, _row(names[key], reply)) for key, reply in zip(names, replies, strict=True) if reply]


def _as_int(part: Any) -> Any:
    part = plain(part)
    return int(part) if isinstance(part, int | float | Decimal) and is_whole(part) else part


def _as_float(part: Any) -> Any:
    part = _as_int(part)
    return float(part) if type(part) is int and abs(part) <= 2**53 else part


def _row(name: bytes, reply: Any) -> Any:
    if isinstance(reply, Exception):
        return ValueError(f"the Redis key {text_or_bytes(name)!r:.80} is not a hash")
    texts = map(text_or_bytes, reply)
    return dict(zip(texts, texts, strict=True))
