"""`MongoChanges` emits the documents of collections, and then each change to them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, ClassVar, NamedTuple, Self

from rainband import EventTime, TopologyContext, UsageError
from rainband.connectors.mongodb.connection import MongoAddress, collection_names
from rainband.errors.kinds import with_reason
from rainband.formats.bson_values import python_value, python_values
from rainband.formats.fields import Decoded, find_needs
from rainband.formats.source_options import Needs
from rainband.sources.capture.rows import WHOLE, RowMaker
from rainband.sources.capture.source import SnapshotSource
from rainband.sources.contract import Block, Reader, SourceContext
from rainband.sources.deletions import Deletions
from rainband.sources.messages import MessageSpout, Metadata
from rainband.sources.spout import Model


class Change(NamedTuple):
    """Its values are pymongo's. `exact` says how to convert them. Unless it `is_whole`, it has at most the `_id`."""

    table: str
    op: str
    document: dict[str, Any]
    before: dict[str, Any] | None
    time: datetime
    is_whole: bool
    exact: bool

    def raw(self) -> dict[str, Any]:
        """What a dead letter keeps."""
        values = python_value(self.document, self.exact)
        return {"table": self.table, "op": self.op, "is_whole": self.is_whole, "values": values}


class MongoChanges(MessageSpout[Model]):
    """Reads the change stream of a MongoDB `collection`, or of several, exactly once.

    With `snapshot`, existing documents are emitted first.

    The fields are those in `outputs` or `of`, or else "table" and the dict "row". They are followed by `op_field`,
    whose value is "snapshot", "insert", "update", "delete" or "truncate". `metadata` can add "table", "_id", "before"
    or "timestamp". `event_time` names the field that has each row's time. ObjectIds are converted to strings. With
    `exact_values`, ObjectIds and other types that have no Python equivalent are kept as values that only `MongoSink`
    understands. This is the default if the spout has no model and only such sinks consume it.

    `url` has the form `mongodb://user:password@host/shop`. Alternatively, `secret` names a secret that contains the
    URL.
    """

    def __init__(
        self,
        collection: str | Sequence[str],
        *,
        url: str = "",
        secret: str = "",
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        snapshot: bool = True,
        op_field: str = "op",
        exact_values: bool | None = None,
    ) -> None:
        who, as_dict = "MongoChanges", not (outputs or of or self.outputs)
        if type(snapshot) is not bool:
            raise UsageError(f"{who}: snapshot is {snapshot!r:.80}", "Use true or false, without quotes")
        address, names = MongoAddress(who, url, secret), collection_names(who, collection)
        source = MongoSource(address, names, op_field, snapshot, as_dict, exact_values)
        super().__init__(source, WHOLE if as_dict else outputs, of, None, metadata, event_time)
        own = [name for name in self.default_fields() if name not in metadata]
        self.__added = [] if op_field in own else [op_field]
        self.outputs = (*own, *self.__added, *metadata)

    def as_table(self, is_only_reader: bool) -> tuple[Self, Deletions]:
        source = self.make_source()
        assert isinstance(source, MongoSource)
        return self, Deletions(op_field=source.op_field)

    def source_context(self, task: TopologyContext, without: Collection[str] = ()) -> SourceContext:
        return super().source_context(task, [*without, *self.__added])


@dataclass
class MongoSource(SnapshotSource):
    """One task reads the stream. `said` has the notices that were given."""

    address: MongoAddress
    collections: list[str]
    op_field: str
    snapshot: bool
    as_dict: bool
    exact_values: bool | None
    said: set[str] = field(default_factory=set)

    METADATA: ClassVar[Metadata] = {
        "table": lambda change: change.table,
        "_id": lambda change: python_value(change.document.get("_id"), change.exact),
        "before": lambda change: python_value(change.before, change.exact),
        "timestamp": lambda change: change.time.replace(tzinfo=UTC),
    }

    @property
    def reader_key(self) -> Sequence[str]:
        """The fields by which a query replaces and deletes its rows. Setting others raises UsageError."""
        return ["_id"]

    @reader_key.setter
    def reader_key(self, names: Sequence[str]) -> None:
        if list(names) != ["_id"] or len(self.collections) > 1:
            problem = "MongoDB identifies a deleted document only by its _id, so that must be the PRIMARY KEY"
            raise UsageError(problem, "Declare _id VARCHAR PRIMARY KEY, and one table for each collection")

    def reads_from(self) -> dict[str, str | list[str]]:
        return {**self.address.place(), "collection": self.collections}

    def stop_at_end(self) -> None:
        if not self.snapshot:
            fix = "With snapshot=True, it reads the existing documents"
            raise with_reason(UsageError("a change stream has no end", fix), "needs_snapshot")
        self.ends = True

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.address.check(context.task)
        if self.exact_values is None:
            components, name = context.task.plan.components.values(), context.task.component
            readers = {each.lasting_type for each in components if name in [one.component for one in each.inputs]}
            self.exact_values = context.decoder.fields.model is None and readers == {"rainband:MongoSink"}

    def open(self, partition: str, position: Any) -> Reader:
        from rainband.connectors.mongodb.source.reader import ChangeReader  # which imports pymongo

        return ChangeReader(self, position)

    def say_once(self, notice: str) -> None:
        if notice not in self.said:
            self.said.add(notice)
            self.context.task.report_notice(notice)

    def block_of(self, changes: list[Change]) -> Block:
        block = self.block(changes, changes, lambda each: f"{each.table}, _id {each.document.get('_id')!r:.80}")
        block.raw = lambda index: changes[index].raw()
        block.is_inconclusive = lambda index: not changes[index].is_whole
        return block

    def decode(self, records: Sequence[Any]) -> list[Decoded]:
        decoder, op_field = self.context.decoder, self.op_field
        maker = RowMaker(decoder, op_field, as_dict=self.as_dict)
        if isinstance(records[0], dict):  # of dead letters
            return [maker.row(**raw) for raw in records]
        documents, ops = [each.document for each in records], [each.op for each in records]
        if not maker.adds_op and any(op_field in document for document in documents):
            self.say_once(f"documents have their own field {op_field}, which is hidden. Give op_field another name")
        keys = {each.key for each in decoder.fields.read} - {op_field}
        # Documents may lack any field. Only a model says whether that is an error, and knows other spellings.
        needs_documents = self.as_dict or find_needs(decoder.fields) is not Needs.COLUMNS
        if needs_documents or (
            decoder.fields.model is not None
            and not all(each.is_whole and keys <= each.document.keys() for each in records)
        ):
            return [maker.row(**each.raw()) for each in records]
        columns = {key: python_values([each.get(key) for each in documents], records[0].exact) for key in keys}
        rows = decoder.columns(columns | {op_field: ops})
        if not maker.adds_op:
            return rows
        return [row + (op,) if isinstance(row, tuple) else row for row, op in zip(rows, ops, strict=True)]
