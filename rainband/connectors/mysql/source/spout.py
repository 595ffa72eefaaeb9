"""`MySqlChanges` emits the rows of tables in MySQL or MariaDB, and then each change to them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Self

from rainband import EventTime, TopologyContext, UsageError
from rainband.connectors.addresses import checked_names
from rainband.connectors.database.mysql_connection import Connection, MySqlAddress
from rainband.errors.kinds import with_reason
from rainband.formats.fields import Decoded
from rainband.sources.capture.changes import Change
from rainband.sources.capture.rows import WHOLE, values_of
from rainband.sources.capture.source import CaptureSource
from rainband.sources.contract import Block, Reader, SourceContext
from rainband.sources.deletions import Deletions
from rainband.sources.messages import MessageSpout, Metadata
from rainband.sources.spout import Model


class MySqlChanges(MessageSpout[Model]):
    """Reads the changes to a `table` of MySQL or MariaDB, or to several, exactly once from the server's binlog.

    With `snapshot`, existing rows are emitted first. A table in another database is named "database.table".

    The fields are the columns in `outputs` or `of`, or else "table" and the dict "row". They are followed by
    `op_field`, whose value is "snapshot", "insert", "update", "delete" or "truncate". `metadata` can add "table",
    "before", "gtid" or "timestamp". `event_time` names the field that has each row's time.

    `url` has the form `mysql://user:password@host/shop`. Alternatively, `secret` names a secret that contains the URL.
    `tls` requires an encrypted connection to a verified server. It may have the paths "ca", "cert" and "key".

    >>> builder = TopologyBuilder("changes")
    >>> changes = MySqlChanges("orders", url="mysql://reader@localhost/shop", outputs=["id", "item"])
    >>> builder.set_spout("orders", changes)
    >>> _ = builder.set_bolt("count", Count()).fields_grouping("orders", ["op"])
    >>> rows = {"orders": [[1, "tea", "insert"], [1, "jam", "update"]]}  # in a test, these replace the database
    >>> complete_topology(builder.create_topology(), rows).state("count", "update")
    {'value': 1}
    """

    def __init__(
        self,
        table: str | Sequence[str],
        *,
        url: str = "",
        secret: str = "",
        tls: Mapping[str, str] | None = None,
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        snapshot: bool = True,
        op_field: str = "op",
    ) -> None:
        who = "MySqlChanges"
        if type(snapshot) is not bool:
            raise UsageError(f"{who}: snapshot is {snapshot!r:.80}", "Use true or false, without quotes")
        source = MySqlSource(
            address=MySqlAddress(who, url, secret, tls),
            tables=checked_names(who, "table", table),
            op_field=op_field,
            snapshot=snapshot,
            as_dict=not (outputs or of or self.outputs),
        )
        super().__init__(source, WHOLE if source.as_dict else outputs, of, None, metadata, event_time)
        columns = [name for name in self.default_fields() if name not in metadata]
        self.__op_field = op_field
        self.__added = [] if op_field in columns else [op_field]
        self.outputs = (*columns, *self.__added, *metadata)

    def as_table(self, is_only_reader: bool) -> tuple[Self, Deletions]:
        return self, Deletions(op_field=self.__op_field)

    def source_context(self, task: TopologyContext, without: Collection[str] = ()) -> SourceContext:
        return super().source_context(task, [*without, *self.__added])


@dataclass
class MySqlSource(CaptureSource):
    """One task reads the binlog."""

    address: MySqlAddress
    tables: list[str]
    op_field: str
    snapshot: bool
    as_dict: bool
    stale_reason: str = ""
    """Why a copy of the tables may differ from them, once that was found."""
    has_seen_logged_writes: bool = False
    is_mariadb: bool = False

    METADATA: ClassVar[Metadata] = {
        "table": lambda change: change.relation.name,
        "before": lambda change: change.before and values_of(change.relation, change.before),
        "gtid": lambda change: change.transaction.gtid_text,
        "timestamp": lambda change: change.transaction.time,
    }

    def reads_from(self) -> dict[str, str | list[str]]:
        return {**self.address.place(), "table": self.tables}

    def stop_at_end(self) -> None:
        if not self.snapshot:
            fix = "With snapshot=True, it reads the tables' current rows"
            raise with_reason(UsageError("a binlog has no end", fix), "needs_snapshot")
        self.ends = True

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.address.check(context.task)

    def open(self, partition: str, position: Any) -> Reader:
        from rainband.connectors.mysql.source.bounded_read import PresentReader  # most programs never need the parser
        from rainband.connectors.mysql.source.reader import ChangeReader

        return (PresentReader if self.ends else ChangeReader)(self, position)

    def connect(self) -> Connection:
        """Open a connection with the secret and the certificates as they are now."""
        connection = self.address.connect(self.address.server(self.context.task))
        for table in self.tables:
            self.of_table(table).is_mariadb = "MariaDB" in connection.version
        return connection

    def origin(self, change: Change) -> str:
        return f"{change.relation.name} at {change.transaction.gtid_text or 'its snapshot'}"

    def block_of(self, changes: list[Change]) -> Block:
        block = super().block_of(changes)
        block.raw = lambda index: _raw(changes[index])
        block.has_json_text = self.is_mariadb
        return block

    def decode(self, records: Sequence[Any]) -> list[Decoded]:
        """A value that cannot be loaded, such as text that is invalid in its character set, spoils only its row."""
        if isinstance(records[0], dict) and "undecoded" in records[0]:
            return [ValueError("this row has a value that cannot be decoded: correct it in its table")]
        try:
            return super().decode(records)
        except Exception as error:
            if len(records) == 1:
                return [ValueError(f"a value cannot be decoded: {error}")]
            return [row for record in records for row in self.decode([record])]


def _raw(change: Change) -> dict[str, Any]:
    """What a dead letter keeps. A value that cannot be loaded stays in bytes."""
    raw: dict[str, Any] = {"table": change.relation.name, "op": change.op, "is_whole": change.is_whole, "values": {}}
    for name, load, cell in zip(change.relation.columns, change.relation.loaders, change.cells, strict=True):
        try:
            raw["values"][name] = None if cell is None else load(cell)
        except Exception:
            raw.setdefault("undecoded", {})[name] = cell
    return raw
