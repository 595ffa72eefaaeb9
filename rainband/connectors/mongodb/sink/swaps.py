"""Writes documents that exchange the values of a unique index, which no order of single writes allows.

Without post-images, a change stream gives each update a later version of its document, and so skips the third value
through which the original made the exchange. If a row collides with a document that the same batch also writes, both
are deleted, and written in their last versions, in one transaction. That may involve further documents.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import bson

from rainband import Tuple
from rainband.formats.bson_values import python_value

if TYPE_CHECKING:
    from rainband.connectors.mongodb.sink import MongoSink

BYTES_MAX = 15 << 20  # of the documents of one swap, which are a single command


class Row(NamedTuple):
    """A tuple's place in its batch, and what `MongoSink.statement` makes of it."""

    at: int
    command: str
    body: dict[str, Any]


class LastRows:
    """The last row of each key in a batch."""

    def __init__(self, sink: MongoSink, tups: Sequence[Tuple]) -> None:
        self.key = sink.key
        self.rows: dict[str, Row] = {}
        self.keys: dict[int, str] = {}  # by the place of a row
        for at, tup in enumerate(tups):
            try:
                command, body = sink.statement(dict(zip(tup.fields, tup.values, strict=True)))
            except ValueError, TypeError:
                continue
            if command != "truncate":
                key = self.keys[at] = self.key_of({name: match["$eq"] for name, match in body["q"].items()})
                self.rows[key] = Row(at, command, body)

    def key_of(self, document: dict[str, Any]) -> str:
        return repr([python_value(document.get(name)) for name in self.key])


class Swap:
    """The documents that must change together, so that the row at the place `at` can be written."""

    def __init__(self, collection: Any, last: LastRows, at: int) -> None:
        self.collection = collection
        self.last = last
        self.at = at
        self.members: dict[str, Row] = {}
        self.size = 0

    def add_holder(self, values: dict[str, Any]) -> bool:
        """Add the document that has these values of a unique index. Returns whether another try may succeed."""
        holder = self.collection.find_one({name: {"$eq": value} for name, value in values.items()}, self.last.key)
        if holder is None or not (self.members or self._add(self.last.keys[self.at])):
            return False
        return self._add(self.last.key_of(holder)) and any(row.at > self.at for row in self.members.values())

    def _add(self, key: str) -> bool:
        row = self.last.rows.get(key)
        if row is None or key in self.members or isinstance(row.body.get("u"), list):  # a list updates only a part
            return False
        if row.command == "update" and (stored := self.collection.find_one(row.body["q"], ["_id"])):
            row = row._replace(body=row.body | {"u": stored | row.body["u"]})  # it keeps its _id
        try:
            self.size += len(bson.encode(row.body))
        except ValueError, OverflowError, bson.errors.BSONError:  # that row will be a dead letter
            return False
        self.members[key] = row
        return self.size <= BYTES_MAX

    def statements(self) -> list[tuple[str, dict[str, Any]]]:
        """The newest member is written first, because it is the likeliest to collide."""
        rows = list(self.members.values())[::-1]
        deletions = [("delete", {"q": row.body["q"], "limit": 1}) for row in rows]
        return deletions + [(row.command, row.body) for row in rows if row.command == "update"]
