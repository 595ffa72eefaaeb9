"""Joins a snapshot and the change stream, so that each document and each change counts once.

A position is a resume token, and for each collection the `_id` up to which its documents were emitted, as they were at
that token. MongoDB keeps a snapshot for only five minutes, and its oplog may be short. So the reader goes in rounds:

    choose the server's present time
    up to that time    emit the changes of documents that were emitted. The snapshot has the effect of all others
    at that time       emit the documents behind the last `_id`, for some seconds

Only the server compares `_id`s, because their order depends on their types and on the collection's collation.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import astuple, dataclass
from datetime import datetime
from itertools import compress
from math import inf
from typing import Any, override

import bson
from pymongo.errors import OperationFailure

from rainband import UsageError, Wakeup
from rainband.connectors.mongodb.source.spout import Change, MongoSource
from rainband.connectors.mongodb.source.stream import (
    ENDINGS,
    ROW_EVENTS,
    WAIT_MS,
    ChangeStream,
    number_of,
    time_in,
    timestamp_of,
)
from rainband.sources.abilities import ReaderAbility
from rainband.sources.contract import Block, Reader

ROUND_S = 10.0
QUIET_AFTER_S = 2.0
QUIET_WAIT_MS = 400  # a read returns with the first event. Only a pause or the end has to wait this long
DOCUMENTS_MAX = 5000
WIRE_VERSION_MIN = 17  # MongoDB 6.0
HISTORY_LOST, TOKEN_NOT_FOUND = 286, 280
SNAPSHOT_GONE = (239, 246)
NUMBERS = dict.fromkeys(("int", "Int64", "float", "Decimal128"), "number")
IMAGES = "For every update as it was made, enable changeStreamPreAndPostImages on the collection"


def date_change(event: Any) -> datetime:
    """Return the wall time of an event, but no time before its second in the oplog, which the watermark follows.

    The server may read its clock long before the change gets its place there, and a new primary's clock may be slow.
    """
    time: datetime = max(event["wallTime"], event["clusterTime"].as_datetime())
    return time


@dataclass
class Known:
    """A collection. `last` is the BSON of the last `_id` that was copied, in hexadecimal: "" before the first, and None
    after the last. `uuid` is "" after a drop, until the next event names one."""

    name: str
    uuid: str
    last: str | None

    def last_id(self, codec: Any) -> Any:
        return bson.decode(bytes.fromhex(self.last or ""), codec)["_id"]


class ChangeReader(Reader, ReaderAbility):
    """`event` has the time and the collection of the last event. `copy_time` is that of the present round, or 0."""

    def __init__(self, source: MongoSource, position: Any) -> None:
        self.source = source
        self.context = context = source.context
        self.start_over = source.start_over
        token, event_time, event_name, known = position or ("", 0, "", ())
        self.token: str = token
        self.event = (event_time, event_name)
        self.known = {each[0]: Known(*each) for each in known if each[0] in source.collections}
        self.copy_time, self.copy_until = 0, inf
        self.id_types: dict[str, set[str]] = {name: set() for name in source.collections}
        self.uncopied = 0
        self.passed_second = 0  # of the oplog, as last given to the watermark
        self.changed_at = context.now()
        self.sleeps = False  # the spout has asked for a wake-up, which it never does under a virtual clock
        self.exact = bool(source.exact_values)
        self.mongo = source.address.connect(context.task)
        with ExitStack() as stack, self._asking():
            stack.callback(self.mongo.close)
            self.session = self.mongo.client.start_session()
            self._open()
            stack.pop_all()
        self._note_position()
        if position is None:
            source.report_new_snapshot(context.task)

    def read(self, limit: int) -> Block | tuple[()]:
        with self._asking():
            if self._unfinished() and (not self.copy_time or self.context.now() > self.copy_until):
                self.copy_time, self.copy_until = self._server_time(), inf
                self.stream.complete_until = 0  # a token may lie just ahead of the oplog, so ask again
            changes = self._copy(limit) if self._is_at_copy_time() else self._receive(limit)
        if changes:
            self.changed_at = self.context.now()
        self._note_position()
        self.has_unread = bool(self._unfinished() or self.stream.events)
        self.ended = self.source.ends and not self._unfinished()
        return self.source.block_of(changes) if changes else ()

    @property
    @override
    def _is_in_snapshot(self) -> bool:
        return bool(self._unfinished())

    @override
    def _take_complete_time(self) -> float | None:
        """Even an empty batch says how far the server has searched its oplog, in which an idle primary writes too."""
        second = timestamp_of(self.stream.complete_until).time
        if second <= self.passed_second or self.stream.events or self._unfinished():
            return None
        self.passed_second = second
        return float(second) if self.source.is_dated_by_commits else None

    def wakeup(self) -> Wakeup | None:
        """The read itself waits for the server, on the spout's thread."""
        self.sleeps = True
        return None if self._unfinished() else Wakeup(at=0.0)

    def _wait_ms(self) -> int:
        is_quiet = self.context.now() >= self.changed_at + QUIET_AFTER_S and not self._unfinished()
        return QUIET_WAIT_MS if is_quiet and self.sleeps else WAIT_MS

    def lag(self) -> int:
        """Of the changes, it knows only those that have arrived."""
        return (max(1, self.uncopied) if self._unfinished() else 0) + len(self.stream.events)

    def close(self) -> None:
        self.mongo.close()  # which ends the session, and with it the stream

    # The start

    def _open(self) -> None:
        mongo, names = self.mongo, self.source.collections
        hello = mongo.check_replica_set()
        if "setName" not in hello or hello["maxWireVersion"] < WIRE_VERSION_MIN:
            raise mongo.failure("MongoChanges needs a replica set of version 6.0 or later, and no sharded cluster")
        now = self._server_time()
        found = mongo.collections(names)
        if self.token:
            self._check_server(found, self._server_time())
        for name in names:
            if found.get(name, {}).get("type", "collection") != "collection":
                raise UsageError(
                    f"{name} is a {found[name]['type']}, which has no changes", "Specify a plain collection"
                )
            if name not in self.known:
                if name not in found:
                    raise UsageError(f"the database {mongo.database.name} has no collection {name}", "Create it")
                uuid = "" if self.token else found[name]["info"]["uuid"].hex()  # the stream may begin before it did
                self.known[name] = Known(name, uuid, "" if self.source.snapshot else None)
            ends = [mongo.database[name].find_one({}, ["_id"], sort=[("_id", order)]) for order in (1, -1)]
            self._note_ids(name, [each["_id"] for each in ends if each])
            self._warn_of_unique_indexes(name, found.get(name, {}).get("options", {}))
            if self.known[name].last is not None:
                self.uncopied += mongo.database[name].estimated_document_count()
        # The stream must contain the event of its token, even if a deploy has removed that collection.
        watched = [*names, self.event[1]] if self.event[1] else names
        self.stream = ChangeStream(mongo, self.session, watched, ROW_EVENTS + ENDINGS, self.token or now + 1)
        self.token = self.token or self.stream.token

    def _warn_of_unique_indexes(self, name: str, options: dict[str, Any]) -> None:
        if self.source.ends or options.get("changeStreamPreAndPostImages", {}).get("enabled"):
            return
        with suppress(OperationFailure):  # a user may lack the right to list them
            if any(index.get("unique") for index in self.mongo.database[name].list_indexes()):
                self.source.say_once(
                    f"{name} has a unique index but no post-images. If documents exchange such values, a copy with the "
                    f"same index may reject their updates as dead letters. {IMAGES}"
                )

    def _check_server(self, found: dict[str, Any], now: int) -> None:
        """MongoDB would resume in silence on another server, or on one that was restored."""
        if time_in(self.token) > now + 1:
            if self.mongo.run({"hello": 1}).get("secondary"):  # which only directConnection reaches
                raise self.mongo.failure("it is a secondary that has not caught up with the position")
            raise UsageError(f"{self.mongo.name} is behind the position, possibly after a restore", self.start_over)
        for name, known in self.known.items():
            is_same = not known.uuid or known.uuid == found.get(name, {}).get("info", {}).get("uuid", b"").hex()
            if not is_same and not self._has_event(name, ENDINGS, time_in(self.token), now):
                raise UsageError(
                    f"{name} is not the collection that was read, possibly on another server", self.start_over
                )
        time, name = self.event
        try:
            if name and not self._has_event(name, ROW_EVENTS + ENDINGS, time, time):
                raise UsageError(
                    f"{self.mongo.name} lacks changes that were read, possibly after a restore", self.start_over
                )
        except OperationFailure as error:
            if error.code != HISTORY_LOST:  # the last event of an idle collection may be older than the oplog
                raise

    def _has_event(self, name: str, kinds: tuple[str, ...], start: int, end: int) -> bool:
        with closing(ChangeStream(self.mongo, self.session, [name], kinds, start)) as stream:
            return stream.has_event_until(end)

    def _server_time(self) -> int:
        """The newest that a majority has confirmed."""
        command = {
            "find": self.source.collections[0],
            "filter": {"_id": {"$in": []}},
            "readConcern": {"level": "majority"},
        }
        return number_of(self.mongo.run(command)["operationTime"])

    # The snapshot

    def _unfinished(self) -> list[Known]:
        return [known for known in self.known.values() if known.last is not None]

    def _is_at_copy_time(self) -> bool:
        if not self.copy_time or not self._unfinished():
            self.copy_time = 0
            return False
        events = self.stream.events
        return (number_of(events[0]["clusterTime"]) - 1 if events else self.stream.complete_until) >= self.copy_time

    def _copy(self, limit: int) -> list[Change]:
        known, limit = self._unfinished()[0], min(limit, DOCUMENTS_MAX)
        if not self.source.ends:  # a bounded run stays at one time for as long as the server keeps it
            self.copy_until = min(self.copy_until, self.context.now() + ROUND_S)
        # Outside $expr, $gt finds only values of the same type.
        behind = {"$expr": {"$gt": ["$_id", {"$literal": known.last_id(self.mongo.codec)}]}} if known.last else {}
        command = {"find": known.name, "filter": behind, "sort": {"_id": 1}, "limit": limit, "batchSize": limit}
        command |= {
            "singleBatch": True,
            "readConcern": {"level": "snapshot", "atClusterTime": timestamp_of(self.copy_time)},
        }
        try:
            documents = self.mongo.run(command)["cursor"]["firstBatch"]
        except OperationFailure as error:
            if error.code not in SNAPSHOT_GONE:
                raise
            self.copy_time = 0
            return []
        known.last = bson.encode({"_id": documents[-1]["_id"]}).hex() if documents else None
        self.uncopied -= len(documents)
        self._note_ids(known.name, [each["_id"] for each in documents])
        time = timestamp_of(self.copy_time).as_datetime()
        return [Change(known.name, "snapshot", document, None, time, True, self.exact) for document in documents]

    def _of_copied_documents(self, events: list[Any]) -> list[Any]:
        kept = [self.known[event["ns"]["coll"]].last is None for event in events]
        for known in self._unfinished():
            own = [
                {"at": at, **event["documentKey"]}
                for at, event in enumerate(events)
                if event["ns"]["coll"] == known.name
            ]
            if known.last and own:
                is_copied = {"$expr": {"$lte": ["$_id", {"$literal": known.last_id(self.mongo.codec)}]}}
                options = self.mongo.collections([known.name]).get(known.name, {}).get("options", {})
                pipeline = [{"$documents": {"$literal": own}}, {"$match": is_copied}]
                for each in self.mongo.database.aggregate(pipeline, collation=options.get("collation")):
                    kept[each["at"]] = True
        return list(compress(events, kept))

    # The changes

    def _receive(self, limit: int) -> list[Change]:
        stream, events, ending = self.stream, list[Any](), None
        stream.receive(self._wait_ms())
        while stream.events and len(events) < limit and not ending and not (self.copy_time and self._is_at_copy_time()):
            events.append(event := stream.events.popleft())
            ending = event if event["operationType"] in ENDINGS else None
        if events:
            self.token, self.event = event["_id"]["_data"], (number_of(event["clusterTime"]), event["ns"]["coll"])
        if not stream.events:  # this token moves on with the oplog, also while only other collections change
            self.token = stream.token
        events = [event for event in events if event["ns"]["coll"] in self.known and event is not ending]
        for name, known in self.known.items():
            uuids = (event["collectionUUID"].hex() for event in events if event["ns"]["coll"] == name)
            known.uuid = known.uuid or next(uuids, "")
        # Without checkpoints, more may have been emitted than the position says.
        if self._unfinished() and (self.context.task.plan.has_state or self.source.ends):
            events = self._of_copied_documents(events)
        changes = self._changes(events)
        return changes + self._truncations(ending) if ending else changes

    def _changes(self, events: list[Any]) -> list[Change]:
        for name in {event["ns"]["coll"] for event in events}:
            own = [event for event in events if event["ns"]["coll"] == name]
            self._note_ids(name, [event["documentKey"]["_id"] for event in own])
            if lacking := [each for each in own if each["operationType"] == "update" and not each.get("fullDocument")]:
                self._complete(name, lacking)
        changes = []
        for event in events:
            name, op, before, time = (
                event["ns"]["coll"],
                event["operationType"],
                event.get("before"),
                date_change(event),
            )
            if op == "delete":
                changes.append(Change(name, op, before or event["documentKey"], None, time, bool(before), self.exact))
            elif document := event["fullDocument"]:
                changes.append(
                    Change(name, op if op == "insert" else "update", document, before, time, True, self.exact)
                )
            else:
                self.context.task.counter("updates_left_out").inc()
                self.source.say_once(f"an update of {name} is skipped, because its document no longer exists. {IMAGES}")
        return changes

    def _complete(self, name: str, updates: list[Any]) -> None:
        """Fetch their documents. If one is newer or gone, the change that has made it so follows in the stream."""
        query = {"_id": {"$in": [event["documentKey"]["_id"] for event in updates]}}
        documents = self.mongo.database[name].find(query, session=self.session)
        found = {bson.encode({"_id": document["_id"]}): document for document in documents}
        for event in updates:
            event["fullDocument"] = found.get(bson.encode(event["documentKey"]))

    def _truncations(self, event: Any) -> list[Change]:
        """A name loses its documents by a drop or a rename. One that a rename gives to a collection gets a snapshot."""
        old, new, changes = event["ns"]["coll"], event.get("to", {}).get("coll"), []
        for known in filter(None, map(self.known.get, (old, new))):
            changes.append(Change(known.name, "truncate", {}, None, date_change(event), False, self.exact))
            known.uuid = event["collectionUUID"].hex() if known.name == new else ""
            known.last = "" if known.name == new and self.source.snapshot else None
            self.id_types[known.name].clear()
            what = f"{old} was renamed to {new}" if new else f"{old} was dropped"
            if known.name == new and not self.source.snapshot:
                self.context.report_gap(f"the collection {what}. Without a snapshot, its documents are not emitted")
            else:
                self.context.task.report_notice(f"the collection {what}, so the spout emits a truncate of {known.name}")
        return changes

    def _note_ids(self, name: str, ids: list[Any]) -> None:
        types = self.id_types[name]
        types.update([NUMBERS.get(kind.__name__, kind.__name__) for kind in set(map(type, ids))])
        if len(types) > 1 and not self.exact:
            problem = f"the _id of {name} has several types. Two that look alike, as an ObjectId and its text do"
            self.source.say_once(f"{problem}, or 1 and '1' in a text field, are one key in the topology")

    def _note_position(self) -> None:
        self.position = (self.token, *self.event, tuple([astuple(known) for known in self.known.values()]))

    @contextmanager
    def _asking(self) -> Iterator[None]:
        with self.mongo.asking():
            try:
                yield
            except OperationFailure as error:
                if error.code not in (HISTORY_LOST, TOKEN_NOT_FOUND):
                    raise
                problem = f"the oplog of {self.mongo.name} no longer has the position, so changes were lost"
                raise UsageError(problem, self.start_over) from None
