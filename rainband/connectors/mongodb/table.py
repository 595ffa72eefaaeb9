"""`MongoTable` reads documents of MongoDB by their keys."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import product
from typing import Any
from uuid import UUID

from rainband import TopologyContext, UsageError
from rainband.connectors.mongodb.connection import MongoAddress, MongoConnection, collection_names, key_fields
from rainband.formats.bson_values import bson_value, object_id, python_value
from rainband.tables.contract import Found, ServerTable, TableUnavailable

UUID_TEXT = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
KEYS_MAX = 1000  # in one query
KEY_BYTES_MAX = 8000  # so that they fit into it


class MongoTable(ServerTable):
    """Looks up documents in a MongoDB `collection`. `key` is an indexed field, or a list of fields for tuple keys.

    `url` has the form `mongodb://user:password@host/shop`. Alternatively, `secret` names a secret that contains the
    URL. Each row is the document as a dict, or an instance of `of`. An ObjectId or UUID can also be looked up by its
    string form.
    """

    def __init__(
        self,
        collection: str,
        *,
        key: str | Sequence[str] = "_id",
        url: str = "",
        secret: str = "",
        of: type[Any] | None = None,
    ) -> None:
        if not isinstance(collection, str):
            raise UsageError(f"MongoTable: collection is {collection!r:.80}", "Use one name")
        super().__init__(collection_names("MongoTable", collection)[0], of)
        self.key = key_fields("MongoTable", key)
        self.address = MongoAddress("MongoTable", url, secret)
        self._mongo: MongoConnection | None = None

    def prepare(self, context: TopologyContext) -> None:
        super().prepare(context)
        self.address.check(context)

    def cleanup(self) -> None:
        if self._mongo is not None:
            self._mongo.close()
            self._mongo = None

    def find(self, keys: Sequence[Any]) -> Found:
        try:
            self._mongo = mongo = self._mongo or self.address.connect(self.context)
            with mongo.asking():
                parts = [keys[at : at + KEYS_MAX] for at in range(0, len(keys), KEYS_MAX)]
                found = [pair for part in parts for pair in self._found(mongo, part)]
                if not found and not mongo.collections([self.name]):  # a query does not tell
                    raise mongo.failure(f"the database {mongo.database.name} has no such collection")
                return found
        except (ConnectionError, UsageError) as error:
            self.cleanup()
            raise TableUnavailable(f"the table {self.name} cannot be read: {error}") from None

    def _found(self, mongo: MongoConnection, keys: Sequence[Any]) -> Iterator[tuple[Any, Any]]:
        import bson

        asked, spellings = defaultdict[Any, list[Any]](list), list[tuple[Any, ...]]()
        for key in keys:
            parts = key if len(self.key) > 1 else (key,)
            if not isinstance(parts, tuple) or len(parts) != len(self.key):
                yield key, ValueError(f"the key {key!r:.80} is not a tuple of {', '.join(self.key)}")
                continue
            with suppress(ValueError, TypeError, bson.errors.BSONError):  # no document can have such a key
                stored = [bson_value(part) for part in parts]
                if len(encoded := bson.encode({"v": stored})) > KEY_BYTES_MAX:
                    yield key, ValueError(f"the key {key!r:.80} is longer than {KEY_BYTES_MAX:,} bytes")
                    continue
                asked[_comparable(bson.decode(encoded, mongo.codec)["v"])].append(key)
                spellings += product(*map(_spellings, stored))
        # A collation, or an array that contains the key, finds more. Those documents match no key below.
        for document in mongo.database[self.name].find(self._query(spellings)) if spellings else ():
            for key in asked.get(_comparable([document.get(name) for name in self.key]), ()):
                yield key, python_value(document)

    def _query(self, keys: list[tuple[Any, ...]]) -> dict[str, Any]:
        """With `$eq`, a dict is never taken for an operator. `$in` is faster, but refuses such dicts."""
        if len(self.key) == 1 and not any(type(value) is dict for (value,) in keys):
            return {self.key[0]: {"$in": [value for (value,) in keys]}}
        return {"$or": [{name: {"$eq": value} for name, value in zip(self.key, key, strict=True)} for key in keys]}


def _spellings(value: Any) -> list[Any]:
    """SQL asks for a UUID by its text, and collections hold UUIDs in both forms."""
    if type(text := _comparable(value)) is str and UUID_TEXT.fullmatch(text):
        return [text, bson_value(UUID(text))]
    return [value] if (other := object_id(value)) is value else [value, other]


def _comparable(value: Any) -> Any:
    """Equal for values that MongoDB takes for equal, and for an ObjectId or a UUID and its text. True is not 1."""
    if type(value) is list:
        return tuple([_comparable(item) for item in value])
    if type(value := python_value(value)) is dict:
        return dict, tuple([(name, _comparable(item)) for name, item in value.items()])
    if type(value) is UUID:
        return str(value)
    return (bool, value) if type(value) is bool else value
