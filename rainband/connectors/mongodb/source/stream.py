"""A change stream of one database, by plain commands.

pymongo's own stream hides where its batches end, and resumes by itself on a server that nobody has checked. A time is
that of the oplog, as one number: seconds in the upper 32 bits, and a counter in the lower.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from bson import Timestamp

from rainband.connectors.mongodb.connection import MongoConnection

ROW_EVENTS = ("insert", "update", "replace", "delete")
ENDINGS = ("drop", "rename")
EVENTS_MAX = 2000
WAIT_MS = 50
EVENT_BYTES_MAX = 16_000_000
SIZES = [{"$ifNull": [{"$bsonSize": name}, 0]} for name in ("$fullDocument", "$fullDocumentBeforeChange")]
# An event that is larger than a document would end the stream for ever. So it has no second copy of its values.
KEPT = {
    **dict.fromkeys(("operationType", "clusterTime", "wallTime", "ns", "to", "collectionUUID", "documentKey"), 1),
    "fullDocument": 1,
    "before": {"$cond": [{"$gt": [{"$add": SIZES}, EVENT_BYTES_MAX]}, None, "$fullDocumentBeforeChange"]},
}


def number_of(time: Timestamp) -> int:
    return int(time.time << 32 | time.inc)


def timestamp_of(time: int) -> Timestamp:
    return Timestamp(time >> 32, time & 0xFFFFFFFF)


def time_in(token: str) -> int:
    """A token is in hexadecimal, and begins with a byte for the type, and the time."""
    return int(token[2:18], 16)


class ChangeStream:
    """The events of certain `kinds` in the collections `names`, after the token `start`, or from that time on."""

    def __init__(
        self, mongo: MongoConnection, session: Any, names: Sequence[str], kinds: Sequence[str], start: str | int
    ) -> None:
        self.mongo = mongo
        self.session = session
        wanted = {"$or": [{"ns.coll": {"$in": list(names)}}, {"to.coll": {"$in": list(names)}}]}
        self.match = {"$or": [{"operationType": "invalidate"}, {"operationType": {"$in": list(kinds)}, **wanted}]}
        self.events: deque[Any] = deque()
        self.complete_until = 0  # all events up to this time have arrived
        self.cursor, self.token = 0, ""
        self._open(start)

    def receive(self, wait_ms: int = WAIT_MS) -> None:
        """Get more `events`, if none are left. Blocks until one arrives. `token` is then the one after them."""
        if self.events:
            return
        if not self.cursor:  # the database was dropped
            self._open(self.token)
        command = {
            "getMore": self.cursor,
            "collection": "$cmd.aggregate",
            "batchSize": EVENTS_MAX,
            "maxTimeMS": wait_ms,
        }
        reply = self.mongo.run(command, self.session)["cursor"]
        self.cursor, self.token, events = reply["id"], reply["postBatchResumeToken"]["_data"], reply["nextBatch"]
        self.events += [event for event in events if event["operationType"] != "invalidate"]
        # The events of a transaction share one time, and a batch may end among them.
        self.complete_until = time_in(self.token) - bool(events)

    def has_event_until(self, time: int) -> bool:
        """Waits until that is known."""
        while not self.events and self.complete_until < time:
            self.receive()
        return bool(self.events) and number_of(self.events[0]["clusterTime"]) <= time

    def close(self) -> None:
        with suppress(*self.mongo.errors):
            self.mongo.run({"killCursors": "$cmd.aggregate", "cursors": [self.cursor]}, self.session)

    def _open(self, start: str | int) -> None:
        options: dict[str, Any] = dict.fromkeys(("fullDocument", "fullDocumentBeforeChange"), "whenAvailable")
        if isinstance(start, str):
            options["startAfter"] = {"_data": start}
        else:
            options["startAtOperationTime"] = timestamp_of(start)
        pipeline = [
            {"$changeStream": {**options, "showExpandedEvents": True}},
            {"$match": self.match},
            {"$project": KEPT},
        ]
        reply = self.mongo.run({"aggregate": 1, "pipeline": pipeline, "cursor": {"batchSize": 0}}, self.session)[
            "cursor"
        ]
        self.cursor, self.token = reply["id"], reply["postBatchResumeToken"]["_data"]
