"""`MongoSink` writes tuples as documents.

A transaction must be small and short, so a batch takes several. Each also stores, in the collection `rainband_batches`,
how many rows of the batch are done. A repeated batch continues there, and of two copies of a task that write the same
rows, only one can commit. A refused document aborts its transaction. Then the rows before it are written again, along
with a note of the refusal, which a repeated batch must report again. A batch of which all rows were refused has
written nothing, so it is tried anew.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from typing import TYPE_CHECKING, Any, NamedTuple, override

from msgspec import UNSET

from rainband import Batch, FailTuple, TopologyContext, Tuple, UsageError
from rainband.connectors.mongodb.connection import MongoAddress, MongoConnection, collection_names, key_fields
from rainband.formats.bson_values import SAME, bson_value, object_id, with_longs
from rainband.sinks.keys import field_names
from rainband.sinks.table_sink import TableSink

if TYPE_CHECKING:
    from rainband.connectors.mongodb.sink.swaps import LastRows, Swap

BATCHES = "rainband_batches"
ROWS_MAX, BYTES_MAX = 2000, 4 << 20  # of one transaction
DOCUMENT_BYTES_MAX = 16 << 20
UNAUTHORIZED = 13
LISTS = {"insert": "documents", "update": "updates", "delete": "deletes"}
# Codes of the errors that are about one document: duplicate keys, validation, and what an index or an _id cannot hold.
REFUSALS = {2, 14, 15, 52, 53, 54, 56, 57, 66, 121, 171, 10334, 11000, 16755, 16756, 16766, 17261, 17262, 17419, 17420}


class Step(NamedTuple):
    """What a row does. `command` is one in LISTS, with its BSON as `body`, "truncate", "refuse" with the reason, or
    "swap" with further steps.
    """

    command: str
    body: Any
    size: int = 0


def refusal_of(reason: str) -> Step:
    """The reason is stored, but may quote text that is no valid Unicode, or that the server has cut in a character."""
    return Step("refuse", reason[:500].encode(errors="replace").decode())


class MongoSink(TableSink):
    """Inserts each tuple exactly once into a MongoDB `collection`, as a document with its fields.

    With `key`, a tuple replaces the document with the same key. It deletes that document instead if its fields match
    `delete_if`, such as `{"op": "delete"}`, and all documents if they match `truncate_if`. `url` has the form
    `mongodb://user:password@host/shop`. Alternatively, `secret` names a secret that contains the URL. `owns_table`
    works as in `SqlSink`.

    With `document_field`, the document consists of the dict in that field, plus the key. Strings in the `object_ids`
    fields are stored as ObjectIds. Timestamps with sub-millisecond precision are rejected unless you set `cut_times`.
    Integers in the `longs` fields are always stored as 64-bit values.
    """

    _store = "MongoDB"
    delete_if: Mapping[str, object]
    allows_at_least_once = True
    _commits_cheaply = True
    _commits_atomically = True  # in parts, but a retry skips those that are committed

    def __init__(
        self,
        collection: str,
        *,
        url: str = "",
        secret: str = "",
        key: Sequence[str] = (),
        delete_if: Mapping[str, object] | None = None,
        truncate_if: Mapping[str, object] | None = None,
        owns_table: bool | None = None,
        document_field: str = "",
        object_ids: Sequence[str] = (),
        cut_times: bool = False,
        longs: Sequence[str] = (),
    ) -> None:
        who = "MongoSink"
        if not isinstance(collection, str):
            raise UsageError(f"{who}: collection is {collection!r:.80}", "Use one name")
        (self.collection,) = collection_names(who, collection)
        self.address = MongoAddress(who, url, secret)
        self._set_table_options(who, tuple(key_fields(who, key) if key else ()), delete_if, truncate_if, owns_table)
        if type(cut_times) is not bool:
            raise UsageError(f"{who}: cut_times is {cut_times!r:.80}", "Use true or false, without quotes")
        self.document_field = document_field
        self.object_ids = field_names(object_ids)
        self.cut_times = cut_times
        self.longs = field_names(longs)
        needed = [document_field] if document_field else self.object_ids
        self.required_input_fields = (*self.required_input_fields, *needed)
        self._writer: DocumentWriter | None = None

    def writes_to(self) -> Sequence[str]:
        return self.collection, "MongoDB", self.address.url, self.address.secret

    def prepare(self, context: TopologyContext) -> None:
        self.address.check(context)
        self.context = context
        self._start_table(context)

    @property
    @override
    def _table_name(self) -> str:
        return self.collection

    def _table_has_rows(self) -> bool:
        return self._call("find_one") is not None

    def _empty_table(self) -> None:
        self._call("delete_many")

    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        self._writer = writer = self._writer or DocumentWriter(self, self.address.connect(self.context))
        try:
            with writer.mongo.asking():
                previous = Batch(getattr(batch, "previous", ""))
                if previous and not writer.has_written(previous):
                    self._report_lost_rows(self.context)
                refused = writer.write(tups, Batch(batch))
                writer.note_collection(Batch(batch))
        except BaseException:
            self.cleanup()
            raise
        if refused:
            raise FailTuple("rejected by MongoDB", tups=refused, rest_is_written=True)

    def cleanup(self) -> None:
        writer, self._writer = self._writer, None
        if writer is not None:
            writer.mongo.close()

    def statement(self, row: dict[str, Any]) -> tuple[str, dict[str, Any]]:
        """Return the command for `row`, and its entry in that command. Raises ValueError or TypeError."""
        if self.delete_if:
            deletions = self._deletions
            marks = {name: row.pop(name) for name in self.delete_if}
            if deletions.truncates(marks):
                return "truncate", {}
            if deletions.deletes(marks):
                return "delete", {"q": self._query(self._document({name: row[name] for name in self.key})), "limit": 1}
        if self.document_field:
            if not isinstance(whole := row[self.document_field], dict):
                raise TypeError(f"field '{self.document_field}' is not a dict")
            row = whole | {name: row[name] for name in self.key}
        document = self._document(row)
        if not self.key:
            return "insert", document
        update: Any = document
        # Only inside $literal is no name and no value taken for an operator.
        if len(document) < len(row):
            update = [{"$replaceWith": {"$mergeObjects": ["$$ROOT", {"$literal": document}]}}]
        elif any(name[:1] == "$" for name in document):
            update = [{"$replaceWith": {"$literal": document}}]
        return "update", {"q": self._query(document), "u": update, "upsert": True}

    def _document(self, row: dict[str, Any]) -> dict[str, Any]:
        """Without the fields that are UNSET."""
        document = dict(row)
        for name, value in row.items():
            if value is UNSET:
                del document[name]
            elif type(value) not in SAME or (type(value) is int and value.bit_length() > 63):
                try:
                    document[name] = bson_value(value, self.cut_times)
                except (ValueError, TypeError) as error:
                    raise ValueError(f"field '{name}': {error}") from None
        for name in self.object_ids:
            if name in document:
                document[name] = object_id(document[name])
        for name in self.longs:
            if name in document:
                document[name] = with_longs(document[name])
        return document

    def _query(self, document: dict[str, Any]) -> dict[str, Any]:
        query = {}
        for name in self.key:
            if type(value := document.get(name, [])) is list:  # a query for one of its items would find it too
                raise ValueError(f"the key '{name}' is a list, or has no value")
            query[name] = {"$eq": value} if value is not None else {"$eq": None, "$exists": True}
        return query

    def _call(self, method: str) -> Any:
        """Call a method of the collection for all documents."""
        mongo = self.address.connect(self.context)
        try:
            with mongo.asking():
                return getattr(mongo.database[self.collection], method)({})
        finally:
            mongo.close()


class Refusal(Exception):
    """Aborts a transaction at the step `at`. `taken` has the values that a unique index already holds, if any."""

    def __init__(self, at: int, reason: str, taken: dict[str, Any] | None) -> None:
        self.at, self.reason, self.taken = at, reason, taken


class DocumentWriter:
    """The transactions of one connection. `rows_max` shrinks while documents are refused, since each costs a retry."""

    def __init__(self, sink: MongoSink, mongo: MongoConnection) -> None:
        self.sink = sink
        self.mongo = mongo
        self.batches = mongo.database[BATCHES]
        self.session = mongo.client.start_session()
        self.writers: set[str] = set()
        self.rows_max = ROWS_MAX
        self.last_rows: LastRows | None = None  # of the current batch, once one of its rows has collided
        self.noted: dict[str, object] = {}  # by writer, the collection's UUID as it is stored in BATCHES

    def write(self, tups: Sequence[Tuple], batch: Batch) -> dict[Tuple, str]:
        """Write what is not written yet. Returns all refused rows of the batch."""
        if batch.writer not in self.writers:
            self._take_over(batch.writer)
        done, steps = self.progress(batch), list[Step]()
        while done is not None and done < len(tups):
            steps += self._steps(tups, done + len(steps), steps)
            reached = self._advance(batch, done, steps, tups)
            steps = steps[reached - done :] if reached is not None and reached >= done else []
            done = reached
        self.last_rows = None
        refused = self._in_transaction(self._conclude, batch, len(tups)) if tups else {}
        return self.write(tups, batch) if refused is None else {tups[at]: why for at, why in refused.items()}

    def progress(self, batch: Batch) -> int | None:
        """How many rows of the batch are done, or None if all are."""
        mark = self.batches.find_one({"_id": batch.writer}, session=self.session)
        if mark is None or mark["number"] < batch.number:
            return 0
        return mark["done"] if mark["number"] == batch.number else None

    def has_written(self, batch: Batch) -> bool:
        """False for a batch that was written, if the database was restored or the collection dropped since."""
        if self.progress(batch) is not None:
            # A secondary refuses this write, which changes nothing. A new primary first lets a majority catch up.
            self.batches.update_one({"_id": {"$in": []}}, {"$set": {"number": 0}})
            if self.progress(batch) is not None:
                return False
        note = self.batches.find_one({"_id": f"{batch.writer} collection"})
        if note is not None and note["uuid"] != self._collection_uuid():
            self.noted.clear()
            return False
        return True

    def note_collection(self, batch: Batch) -> None:
        """Store which collection has the writer's rows. One that is created again has another UUID."""
        if self.noted.get(batch.writer) is None:
            uuid = self.noted[batch.writer] = self._collection_uuid()
            note = {"_id": f"{batch.writer} collection"}
            if uuid is None:
                self.batches.delete_one(note)
            else:
                self.batches.replace_one(note, {"uuid": uuid}, upsert=True)

    def _collection_uuid(self) -> object:
        """None if it does not exist, or if this user may not list collections."""
        from pymongo.errors import OperationFailure

        try:
            found = list(self.mongo.database.list_collections(filter={"name": self.sink.collection}))
        except OperationFailure as error:
            if error.code != UNAUTHORIZED:
                raise
            return None
        return found[0]["info"].get("uuid") if found else None

    def _take_over(self, writer: str) -> None:
        mongo, sink = self.mongo, self.sink
        mongo.check_replica_set()
        # The transaction of a process that was killed would keep its locks for a minute.
        own = {"$set": {"session": self.session.session_id}}
        if before := self.batches.find_one_and_update({"_id": f"{writer} session"}, own, upsert=True):
            mongo.client.admin.command("killSessions", [before["session"]])
        collection = mongo.database[sink.collection]
        indexed = [set(list(index["key"])[: len(sink.key)]) for index in collection.list_indexes()]
        if sink.key and "_id" not in sink.key and set(sink.key) not in indexed:  # or each row would scan them all
            collection.create_index(list(sink.key))
        self.writers.add(writer)

    def _steps(self, tups: Sequence[Tuple], start: int, earlier: list[Step]) -> list[Step]:
        """Those of the rows from `start` on that fit into one transaction with the `earlier` ones."""
        import bson
        from bson.raw_bson import RawBSONDocument

        steps, room = [], BYTES_MAX - sum([step.size for step in earlier])
        for tup in tups[start : start + max(0, self.rows_max - len(earlier))]:
            if room <= 0:
                break
            try:
                command, body = self.sink.statement(dict(zip(tup.fields, tup.values, strict=True)))
                if (size := len(encoded := bson.encode(body))) > DOCUMENT_BYTES_MAX:
                    raise ValueError(f"its document has {size:,} bytes, but MongoDB allows only 16 MiB")
                steps.append(Step(command, RawBSONDocument(encoded), size))
                room -= size
            except (ValueError, TypeError, OverflowError, bson.errors.BSONError) as error:
                steps.append(refusal_of(str(error)))
        return steps

    def _advance(self, batch: Batch, done: int, steps: list[Step], tups: Sequence[Tuple]) -> int | None:
        """Commit some of the steps, which begin at the row `done`. Returns the progress of the batch."""
        # A large document goes alone, because a command may not be much larger than that.
        count = min(self.rows_max, len(steps) - (len(steps) > 1 and steps[-1].size > BYTES_MAX))
        swap = None
        while True:
            try:
                reached: int | None = self._in_transaction(self._attempt, batch, done, steps[:count], len(tups))
            except Refusal as refusal:
                at = refusal.at
                count = self.rows_max = at + 1
                if refusal.taken and self.sink.key:
                    if at:  # who holds the values is known only once the rows before this one are committed
                        count = at
                        continue
                    swap = swap or self._new_swap(tups, done)
                    if swap.add_holder(refusal.taken):
                        steps = [Step("swap", [Step(*each) for each in swap.statements()])]
                        continue
                steps = [*steps[:at], refusal_of(refusal.reason)]  # not for later, when the document may be accepted
                continue
            self.rows_max = min(2 * self.rows_max, ROWS_MAX)
            return reached

    def _new_swap(self, tups: Sequence[Tuple], at: int) -> Swap:
        from rainband.connectors.mongodb.sink.swaps import LastRows, Swap  # which imports pymongo

        self.last_rows = self.last_rows or LastRows(self.sink, tups)
        collection = self.mongo.database.get_collection(self.sink.collection, self.mongo.codec)
        return Swap(collection, self.last_rows, at)

    def _attempt(self, batch: Batch, done: int, steps: list[Step], total: int, session: Any) -> int | None:
        if (stored := self.progress(batch)) != done:  # another copy of this task was faster
            return stored
        steps = steps[: self._run(steps)]
        if refused := [(at, step.body) for at, step in enumerate(steps, done) if step.command == "refuse"]:
            self.batches.insert_one({"_id": f"{batch}/{done}", "refused": refused}, session=session)
        reached = done + len(steps) if done + len(steps) < total else None
        # Each transaction changes the mark, so that two at the same time conflict.
        mark = {"$set": {"number": batch.number, "done": reached}, "$inc": {"transactions": 1}}
        self.batches.update_one({"_id": batch.writer}, mark, upsert=True, session=session)
        return reached

    def _conclude(self, batch: Batch, total: int, session: Any) -> dict[int, str] | None:
        """Why rows of the batch were refused, by their place. None if another copy has begun it anew."""
        if self.progress(batch) is not None:
            return None
        notes = {"_id": {"$gt": f"{batch}/", "$lt": f"{batch}0"}}
        found = self.batches.find(notes, session=session)
        refused = {at: why for note in found for at, why in note["refused"] if at < total}
        if len(refused) == total:  # the engine keeps such rows until the sink or the collection is corrected
            mark, anew = {"_id": batch.writer, "number": batch.number}, {"$set": {"done": 0}}
            if self.batches.update_one(mark, anew, session=session).matched_count:
                self.batches.delete_many(notes, session=session)
        return refused

    def _in_transaction(self, work: Callable[..., Any], *arguments: object) -> Any:
        from pymongo.errors import ConnectionFailure

        def attempt(session: Any) -> Any:
            try:
                return work(*arguments, session)
            except ConnectionFailure as error:  # pymongo would try again for two minutes, and nobody would be told
                raise self.mongo.failure(error) from None

        database = self.mongo.database
        return self.session.with_transaction(attempt, database.read_concern, database.write_concern)

    def _run(self, steps: list[Step]) -> int:
        """Returns how many are complete. A truncate may take many transactions. Raises Refusal."""
        name, at = self.sink.collection, 0
        for command, run in groupby(steps, attrgetter("command")):
            bodies = [step.body for step in run]
            if command == "truncate" and self._delete_some():
                return at
            if command == "swap":
                try:
                    self._run(bodies[0])
                except Refusal as refusal:
                    raise Refusal(at, refusal.reason, refusal.taken) from None
            if command in LISTS:
                reply = self.mongo.run({command: name, LISTS[command]: bodies}, self.session)
                for error in reply.get("writeErrors", ()):
                    if error["code"] not in REFUSALS:
                        raise self.mongo.failure(error["errmsg"])
                    reason = f"{error['errmsg']} {error.get('errInfo', '')}".strip()
                    raise Refusal(at + error["index"], reason, error.get("keyValue"))
            at += len(bodies)
        return at

    def _delete_some(self) -> bool:
        """Returns whether documents may be left."""
        collection = self.mongo.database[self.sink.collection]
        ids = [each["_id"] for each in collection.find({}, ["_id"], limit=ROWS_MAX, session=self.session)]
        collection.delete_many({"_id": {"$in": ids}}, session=self.session)
        return len(ids) == ROWS_MAX
