"""`RedisSink` writes tuples to a stream or to hashes of Redis."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta
from itertools import chain, islice
from typing import Any, override

from msgspec import UNSET

from rainband import Batch, FailTuple, TopologyContext, Tuple, UsageError
from rainband.connectors.addresses import REDIS, Address, checked_count
from rainband.connectors.redis.connection import RedisConnection
from rainband.core.durations import in_seconds
from rainband.formats import Format, MessageEncoder, text_of
from rainband.formats.encoding import MESSAGE_FORMATS, checked_format
from rainband.sinks.keys import field_names
from rainband.sinks.refused_rows import encode_batch
from rainband.sinks.table_sink import TableSink

BATCHES = "rainband:batches"
# Redis serves nobody else during a script, and takes no command above 1 GB, or before version 7 a million arguments.
PART_ROWS = 1000
SCANS_MAX = 1000  # of PART_ROWS keys each, in the search for hashes of an earlier run
ALWAYS_FITS_BYTES = 1 << 20  # the lowest proto-max-bulk-len
# A stored number is that of the batch, and how many of its parts are still to come, if any: "7 2", "7 1", "7".
PARSED = """
local function parsed(text)
    local batch, to_come = string.match(text, '(%S+) ?(%d*)')
    if batch == '-1' then return '', 0 end
    -- Padded text, because a number of Lua has only 53 bits.
    return string.rep('0', 20 - #batch) .. batch, tonumber(to_come) or 0
end
"""
# Redis never rolls back, and MULTI would store the number even if every row failed. So a script checks the types and
# its right to store the number first. ARGV has writer, number and type, and then each command behind its length.
WRITE_ONCE = f"""{PARSED}
local stored = redis.call('HGET', KEYS[1], ARGV[1]) or '-1'
local stored_batch, stored_to_come = parsed(stored)
local batch, to_come = parsed(ARGV[2])
if stored_batch > batch or (stored_batch == batch and stored_to_come <= to_come) then return end
for at = 2, #KEYS do
    local kind = redis.call('TYPE', KEYS[at]).ok
    if kind ~= 'none' and kind ~= ARGV[3] then
        return redis.error_reply('ERR the key ' .. KEYS[at] .. ' holds a ' .. kind .. ', not a ' .. ARGV[3])
    end
end
redis.call('HSET', KEYS[1], ARGV[1], stored)
local at = 4
while at <= #ARGV do
    local last = at + ARGV[at]
    redis.call(unpack(ARGV, at + 1, last))
    at = last + 1
end
redis.call('HSET', KEYS[1], ARGV[1], ARGV[2])
"""
# Deletes keys for a batch that truncates, unless a part of that batch or a later one has been written.
DELETE_BEFORE = f"""{PARSED}
local stored = redis.call('HGET', KEYS[1], ARGV[1]) or '-1'
if parsed(stored) < parsed(ARGV[2]) then redis.call('DEL', unpack(KEYS, 2)) end
"""
# A replica refuses this. It changes no number, and needs no permission that WRITE_ONCE does not need.
CHECK_WRITABLE = "redis.call('HSET', KEYS[1], ARGV[1], redis.call('HGET', KEYS[1], ARGV[1]) or '-1')"

Command = tuple[Any, ...]


class RedisSink(TableSink):
    """Appends each tuple exactly once to the Redis stream `name`. With `key`, it updates the hash `name:KEY` instead.

    `url` has the form `redis://:password@host/0`. Alternatively, `secret` names a secret that contains the URL.
    `rediss://` connects over TLS, using the certificate files in `tls`. Each field of the tuple becomes a Redis field;
    with `format`, the whole tuple is encoded into `field`. A stream is trimmed to about `maxlen` entries. A hash
    expires `ttl_s` after its last update, and is deleted by a tuple whose fields match `delete_if`. A tuple that
    matches `truncate_if` deletes all `name:*` hashes. With `owns_table=True`, a new topology deletes existing hashes
    first; with False, it does not warn about them.
    """

    _store = "Redis"
    _deletes_by_key_fields = True
    delete_if: Mapping[str, object]
    allows_at_least_once = True
    _commits_cheaply = True
    _commits_atomically = True  # in parts, but a retry skips those that are committed

    def __init__(
        self,
        name: str,
        *,
        url: str = "",
        secret: str = "",
        key: Sequence[str] = (),
        format: Format | None = None,
        field: str = "data",
        maxlen: int | None = None,
        ttl_s: int | timedelta | None = None,
        delete_if: Mapping[str, object] | None = None,
        tls: Mapping[str, str] | None = None,
        owns_table: bool | None = None,
        truncate_if: Mapping[str, object] | None = None,
    ) -> None:
        self._set_table_options("RedisSink", field_names(key), delete_if, truncate_if, owns_table)
        if owns_table and not key:
            raise UsageError("RedisSink: owns_table is for hashes, which need key=", "Leave it out")
        if maxlen if key else (ttl_s or delete_if):
            problem = "RedisSink: maxlen applies only to streams, and ttl_s and delete_if only to hashes"
            raise UsageError(problem, "Pass key= to write hashes, or omit it to write a stream")
        self.name = name
        self.address = Address("RedisSink", REDIS, url, secret, tls)
        self.format = format and checked_format("RedisSink", format, MESSAGE_FORMATS)
        self.field = field
        self.trimming = () if maxlen is None else ("MAXLEN", "~", checked_count("RedisSink", "maxlen", maxlen))
        self.expiry_s = None if ttl_s is None else checked_count("RedisSink", "ttl_s", in_seconds(ttl_s))
        self.redis: RedisConnection | None = None

    def writes_to(self) -> Sequence[str]:
        return self.name, "Redis", self.address.url, self.address.secret

    def prepare(self, context: TopologyContext) -> None:
        self.address.check(context)
        self.context = context
        self.encoder = MessageEncoder(self.format, self.name, (*self.key, *self.delete_if), context)
        if self.key:
            self._start_table(context)

    @property
    @override
    def _table_name(self) -> str:
        return f"{self.name}:*" if self.key else self.name

    def _table_has_rows(self) -> bool:
        return any(islice(self._hashes(), SCANS_MAX))

    def _empty_table(self) -> None:
        for names in filter(None, self._hashes()):
            self._connected().run(("DEL", *names))

    def _hashes(self) -> Iterator[list[bytes]]:
        """Their names, in parts that may be empty."""
        pattern, cursor = re.sub(r"[][*?\\]", r"\\\g<0>", self.name) + ":*", None
        while cursor != 0:
            scan = ("SCAN", cursor or 0, "MATCH", pattern, "COUNT", PART_ROWS, "TYPE", "hash")
            ((cursor, names),) = self._connected().run(scan)
            cursor = int(cursor)
            yield [name for name in names if name != BATCHES.encode()]

    def write(self, tups: Sequence[Tuple], batch: Batch) -> None:
        truncates, tups = self._deletions.after_truncation(tups)
        try:
            parts = encode_batch(tups, self._parts) or [[]]  # without rows, the number of the batch is still stored
            if batch.previous and not self._has_written(Batch(batch.previous)):
                self._connected().run(("EVAL", CHECK_WRITABLE, 1, BATCHES, batch.writer))  # a replica may be lagging
                if not self._has_written(Batch(batch.previous)):  # it may have been promoted just now
                    self._report_lost_rows(self.context)
            if truncates:
                for names in filter(None, self._hashes()):
                    keys = [BATCHES, *names]
                    self._connected().run(("EVAL", DELETE_BEFORE, len(keys), *keys, batch.writer, batch.number))
            for done, commands in enumerate(parts, 1):
                self._connected().run(self._script(commands, batch, len(parts) - done))
        except ConnectionError as error:
            self.cleanup()
            if self.key and "not a hash" in str(error):
                self._refuse_other_types(tups[(done - 1) * PART_ROWS :])
            raise

    def _has_written(self, batch: Batch) -> bool:
        """False for a batch that was written, if Redis was flushed or restarted from an older file since."""
        (stored,) = self._connected().run(("HGET", BATCHES, batch.writer))
        if stored is None:
            return False
        number, _, parts_to_come = stored.partition(b" ")
        return int(number) > batch.number or (int(number) == batch.number and not parts_to_come)

    def _refuse_other_types(self, unwritten: Sequence[Tuple]) -> None:
        """Without these tuples, the parts that were written already still begin and end at the same rows."""
        keys = list(map(self._key_of, unwritten))
        kinds = self._connected().replies([("TYPE", key) for key in keys])
        refused = {
            tup: f"the key {key.decode(errors='replace'):.200} holds a {kind.decode()}, not a hash"
            for tup, key, kind in zip(unwritten, keys, kinds, strict=True)
            if isinstance(kind, bytes) and kind not in (b"none", b"hash")
        }
        if refused:
            raise FailTuple("its Redis key holds a different type", tups=refused)

    def cleanup(self) -> None:
        if self.redis is not None:
            self.redis.close()
            self.redis = None

    def _connected(self) -> RedisConnection:
        if self.redis is None:
            self.redis = RedisConnection(self.address.server(self.context))
            self.redis.run(("TYPE", BATCHES))  # without a password, a long command would be a "protocol error"
        return self.redis

    def _check_size(self, size: int) -> None:
        """Redis hangs up for a value above its limit. Few users may read the setting, but GETBIT has the same limit."""
        if size > ALWAYS_FITS_BYTES:
            try:
                self._connected().run(("GETBIT", BATCHES, 8 * size - 1))
            except ConnectionError as error:
                if "out of range" in str(error):
                    raise ValueError(f"a value has {size:,} bytes, more than Redis's proto-max-bulk-len") from None

    def _script(self, commands: list[Command], batch: Batch, to_come: int) -> Command:
        keys = [BATCHES, *{command[1] for command in commands}]
        number = f"{batch.number} {to_come}" if to_come else batch.number
        head = (len(keys), *keys, batch.writer, number, "hash" if self.key else "stream")
        return ("EVAL", WRITE_ONCE, *head, *chain.from_iterable([(len(each), *each) for each in commands]))

    def _parts(self, tups: Sequence[Tuple]) -> list[list[Command]]:
        return [self._commands(tups[at : at + PART_ROWS]) for at in range(0, len(tups), PART_ROWS)]

    def _commands(self, tups: Sequence[Tuple]) -> list[Command]:
        if self.format is None:
            rows = list(map(self._fields, tups))
        else:
            rows = [{self.field: message} for message in self.encoder.encode(tups)]
        self._check_size(max(map(len, filter(None, chain.from_iterable(map(dict.values, rows)))), default=0))
        if not self.key:
            return list(map(self._to_stream, rows))
        return list(chain.from_iterable(map(self._to_hash, tups, rows, self._deletions.deleted(tups))))

    def _fields(self, tup: Tuple) -> dict[str, bytes | None]:
        pairs = zip(tup.fields, tup.values, strict=True)
        return {name: _bytes(value) for name, value in pairs if value is not UNSET and name not in self.delete_if}

    def _to_stream(self, row: Mapping[str, bytes | None]) -> Command:
        if not (filled := _filled(row)):
            raise ValueError("an entry needs a field that is not None")
        return ("XADD", self.name, *self.trimming, "*", *filled)

    def _to_hash(self, tup: Tuple, row: Mapping[str, bytes | None], deletes: bool) -> list[Command]:
        key = self._key_of(tup)
        if deletes:
            return [("DEL", key)]
        arguments: dict[str, Sequence[object]] = {
            "HSET": _filled(row),
            "HDEL": [name for name, value in row.items() if value is None],
            "EXPIRE": [self.expiry_s] if self.expiry_s else [],
        }
        return [(command, key, *rest) for command, rest in arguments.items() if rest]

    def _key_of(self, tup: Tuple) -> bytes:
        if (name := hash_name(self.name, [tup[name] for name in self.key])) is None:
            raise ValueError("a field of its key is None")
        return name


def hash_name(name: str, key: Sequence[object]) -> bytes | None:
    """Where the row with these values in its key is. None if one of them is None."""
    parts = [part for value in key if (part := _bytes(value)) is not None]
    if len(parts) < len(key):
        return None
    if len(parts) > 1:  # or ("a:b", "c") and ("a", "b:c") would be one key
        parts = [part.replace(b"\\", b"\\\\").replace(b":", b"\\:") for part in parts]
    return b":".join([name.encode(), *parts])


def _bytes(value: object) -> bytes | None:
    if type(value) in (str, int):
        return str(value).encode()
    return value if isinstance(value, bytes | None) else text_of(value).encode()


def _filled(row: Mapping[str, bytes | None]) -> list[object]:
    return [part for pair in row.items() if pair[1] is not None for part in pair]
