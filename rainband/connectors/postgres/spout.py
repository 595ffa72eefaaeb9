"""`PostgresChanges` emits the rows of tables, and then each change to them."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from contextlib import closing, suppress
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, ClassVar, NoReturn, Self, override

from rainband import EventTime, TopologyContext, UsageError
from rainband.connectors.addresses import POSTGRES, Address, checked_names
from rainband.connectors.database.source.copies import is_copied
from rainband.connectors.postgres.pgoutput import lsn_text
from rainband.errors.kinds import with_reason
from rainband.runtime.compatibility.replication_slots import name_slot
from rainband.sources.capture.changes import Change
from rainband.sources.capture.rows import WHOLE, values_of
from rainband.sources.capture.source import CaptureSource
from rainband.sources.contract import Impasse, Reader, SourceContext
from rainband.sources.deletions import Deletions
from rainband.sources.messages import MessageSpout, Metadata
from rainband.sources.spout import Model
from rainband.topology.traits.source_traits import SourceTraits

if TYPE_CHECKING:
    from rainband.connectors.postgres.catalog import Table

SLOT = re.compile(r"[a-z0-9_]{0,63}")


class PostgresChanges(MessageSpout[Model]):
    """Reads the changes to a PostgreSQL `table`, or to several, exactly once via logical replication.

    With `snapshot`, existing rows are emitted first.

    The fields are the columns in `outputs` or `of`, or else "table" and the dict "row". They are followed by
    `op_field`, whose value is "snapshot", "insert", "update", "delete" or "truncate". `metadata` can add "table",
    "before", "lsn" or "timestamp". `event_time` names the field that has each row's time. A large value that an update
    left unchanged is emitted as `msgspec.UNSET`; with `fetch_unchanged`, it is read from the table instead. This is the
    default if the topology has any sink other than a keyed `SqlSink`, which keeps the previous value. With
    `exact_values`, intervals and arrays that Python cannot represent exactly are kept in PostgreSQL's text format. This
    is the default if the fields come from `outputs` and are written only to `SqlSink`.

    `url` has the form `postgresql://user:password@host/shop?sslmode=verify-full`. Alternatively, `secret` names a
    secret that contains the URL. The `slot` and the `publication` are created if they do not exist, and their names
    default to rainband_TOPOLOGY_SPOUT. With `failover`, standbys of PostgreSQL 17 or later can synchronize the slot, so
    that it survives a promotion. If the URL lists several hosts, the spout connects to the primary.

    >>> builder = TopologyBuilder("changes")
    >>> changes = PostgresChanges("orders", url="postgresql://localhost/shop", outputs=["id", "item"])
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
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
        snapshot: bool = True,
        slot: str = "",
        publication: str = "",
        fetch_unchanged: bool | None = None,
        op_field: str = "op",
        exact_values: bool | None = None,
        failover: bool = False,
    ) -> None:
        who, as_dict = "PostgresChanges", not (outputs or of or self.outputs)
        if not SLOT.fullmatch(slot):
            raise UsageError(f"{who}: slot is {slot!r:.80}", "Use up to 63 lowercase letters, digits and underscores")
        if type(failover) is not bool:
            raise UsageError(f"{who}: failover is {failover!r:.80}", "Use true or false, without quotes")
        source = ChangeSource(
            Address(who, POSTGRES, url, secret), checked_names(who, "table", table), slot, publication, op_field,
            snapshot=snapshot, fetch_unchanged=fetch_unchanged, as_dict=as_dict, exact_values=exact_values,
            failover=failover,
        )  # fmt: skip
        super().__init__(source, WHOLE if as_dict else outputs, of, None, metadata, event_time)
        own = [name for name in self.default_fields() if name not in metadata]
        self.__added = [] if op_field in own else [op_field]
        self.outputs = (*own, *self.__added, *metadata)

    def as_table(self, is_only_reader: bool) -> tuple[Self, Deletions]:
        spout = deepcopy(self)
        source = spout.make_source()
        assert isinstance(source, ChangeSource)
        if source.fetch_unchanged is None:  # each row replaces the whole one before it
            source.fetch_unchanged = True
        return spout, Deletions(op_field=source.op_field)

    def source_context(self, task: TopologyContext, without: Collection[str] = ()) -> SourceContext:
        return super().source_context(task, [*without, *self.__added])


@dataclass
class ChangeSource(CaptureSource):
    """One task reads the slot."""

    address: Address
    tables: list[str]
    slot: str
    publication: str
    op_field: str
    snapshot: bool
    fetch_unchanged: bool | None
    as_dict: bool
    exact_values: bool | None = None
    reader_key: Sequence[str] = ()
    failover: bool = False

    METADATA: ClassVar[Metadata] = {
        "table": lambda change: change.relation.name,
        "before": lambda change: change.before and values_of(change.relation, change.before),
        "lsn": lambda change: change.transaction.lsn,
        "timestamp": lambda change: change.transaction.time,
    }

    @override
    def _describe_source(self) -> SourceTraits:
        return replace(super()._describe_source(), confirms_rows=True, forgets_committed=True)  # the slot advances

    def reads_from(self) -> dict[str, str | list[str]]:
        tables = [table.removeprefix("public.") for table in self.tables]
        return {**self.address.place(), "table": tables, "slot": self.slot}

    def stop_at_end(self) -> None:
        if not self.snapshot:
            fix = "With snapshot=True, it reads the tables' current rows"
            error = UsageError("changes cannot be read without advancing a replication slot", fix)
            raise with_reason(error, "needs_snapshot")
        self.ends = True

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.address.check(context.task)
        self.slot = self.slot or name_slot(context.task.topology, context.task.component)
        self.owns_publication = not self.publication
        self.publication = self.publication or self.slot
        if self.exact_values is None:
            self.exact_values = not self.as_dict and is_copied(context)
        if any(field.is_derived for field in context.decoder.fields.read):  # a model needs whole rows to compute those
            self.fetch_unchanged = True
        elif self.fetch_unchanged is None:
            sinks = [each for each in context.task.plan.components.values() if each.sink_key is not None]
            self.fetch_unchanged = not all(each.sink_key and each.writes_columns for each in sinks)
        if context.task.is_first_start and self.needs_existing_slot:
            self._check_slot_before_wait()

    @property
    def needs_existing_slot(self) -> bool:
        """Whether it has `after` and no snapshot, so that only a slot can keep the changes of its wait."""
        task = self.context.task
        return not self.snapshot and bool(task.plan.components[task.component].after)

    def refuse_missing_slot(self) -> NoReturn:
        problem = f"the slot {self.slot} does not exist, so with after, the changes during the wait would be skipped"
        fix = "Take a snapshot, or create the publication and then the slot before you export the history"
        raise Impasse(problem, fix)

    def _check_slot_before_wait(self) -> None:
        """Spare the user a wait for the whole history. After an outage, the reader still checks the slot."""
        import psycopg

        from rainband.connectors.postgres.catalog import SLOT as FIND_SLOT
        from rainband.connectors.postgres.catalog import connect

        server = self.address.server(self.context.task)
        with suppress(ConnectionError, psycopg.OperationalError), closing(connect(server, needs_primary=True)) as link:
            if not link.execute(FIND_SLOT, [self.slot]).fetchall():
                self.refuse_missing_slot()

    def open(self, partition: str, position: Any) -> Reader:
        from rainband.connectors.postgres.bounded_read import PresentReader  # these import psycopg
        from rainband.connectors.postgres.reader import ChangeReader

        return (PresentReader if self.ends else ChangeReader)(self, position)

    def check_key(self, task: TopologyContext, table: Table, *, has_begun: bool) -> None:
        """Unless the log has whole old rows, it names them only by the table's own key. Raises Impasse."""
        if self.reader_key and not table.is_full and not self.reader_columns(table.types) <= table.key.keys():
            problem = (
                f"the query identifies the rows of {table.name} by ({', '.join(self.reader_key)}), but in PostgreSQL "
                f"it has the key ({', '.join(table.key)}), so deleted and replaced rows would stay in the results"
            )
            fix = "Declare the same PRIMARY KEY, or set REPLICA IDENTITY FULL"
            if table.key and not has_begun:  # without a key, PostgreSQL allows only inserts
                raise Impasse(problem, fix)
            task.report_notice(f"{problem}. {fix}")
        has_before_validator = self.rows.decoder.fields.record_use.has_before_validator
        may_compute_key = has_before_validator and self.has_keyed_copy and not table.is_full
        if may_compute_key and (unread := table.key.keys() - self.wanted_columns(table.name, table.types)):
            task.report_notice(
                f"the model has no field for the key column {min(unread)} of {table.name}, and its validators do not "
                "run on deletes. So deleted rows stay in a copy. Add that field, or set REPLICA IDENTITY FULL"
            )

    def origin(self, change: Change) -> str:
        return f"{change.relation.name} at {lsn_text(change.transaction.lsn)}"
