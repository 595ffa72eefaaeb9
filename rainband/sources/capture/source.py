"""The base class of the sources that read tables and then their changes from a database's log."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from copy import copy
from typing import Any, Self

from rainband import TopologyContext, UsageError
from rainband.checkpoints.source_changes import CHANGES_ONLY
from rainband.formats.fields import Decoded, plain_name
from rainband.sources.capture.changes import DELETE, TRUNCATE, Change
from rainband.sources.capture.rows import RowMaker, values_of
from rainband.sources.contract import Block, SourceContext
from rainband.sources.messages import MessageSource

NEW_SNAPSHOT = (
    "the spout starts with a new snapshot, so rows that were deleted since it last ran may stay in a mirror. "
    "For an exact mirror, set owns_table on its sink, and deploy with --drop-state '*'"
)


class CaptureSource(MessageSource):
    """Makes rows of the `Change` objects that its reader gets from the log. One task reads all `tables`."""

    tables: list[str]
    op_field: str
    as_dict: bool
    snapshot: bool
    rows: RowMaker
    reader_key: Sequence[str] = ()
    """The columns by which a query replaces and deletes its rows."""
    parts: Mapping[str, Self] = {}
    """In the result of `shared_by`, the source of each table."""

    blocking = True
    _captures_changes = True

    def _describe_start(self) -> str:
        return "" if self.snapshot else CHANGES_ONLY

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.rows = RowMaker(context.decoder, self.op_field, as_dict=self.as_dict)

    def shared_by(self, parts: Sequence[Self]) -> Self:
        """Return a copy that reads the tables of several sources from one log, so that their changes have one order.

        The `parts` must be started first. Each makes its own rows of the `records` of a block.
        """
        shared = copy(self)
        shared.parts = {name: part for part in parts for name in part.tables}
        shared.tables = list(shared.parts)
        return shared

    @property
    def shows_only_commits(self) -> bool:
        """Whether results are shown only while the reader `is_at_commit`."""
        return bool(self.parts)

    def of_table(self, name: str) -> Self:
        """The source that makes the rows of one of its `tables`."""
        return self.parts.get(name, self)

    def reader_columns(self, columns: Iterable[str]) -> set[str]:
        """Those of a table's columns that are in `reader_key`."""
        wanted = set(map(plain_name, self.reader_key))
        return {name for name in columns if plain_name(name) in wanted}

    def wanted_columns(self, table: str, columns: Iterable[str]) -> list[str]:
        """Those of the `columns` that the rows of one of its `tables` are made of."""
        names = list(columns)
        rows = self.of_table(table).rows
        if rows.as_dict:
            return names
        return [names[place] for places in rows.decoder.fields.places_in(names) for place in places]

    def vanished_columns(self, table: str, before: Iterable[str], now: Iterable[str]) -> list[str]:
        """The wanted columns that a table no longer has in any spelling."""
        present = set(map(plain_name, now))
        return [name for name in self.wanted_columns(table, before) if plain_name(name) not in present]

    def describe_misfit(self, table: str, columns: Iterable[str]) -> str:
        """Why the fields cannot be read from these columns of one of its `tables`, or ""."""
        try:
            self.of_table(table).rows.check(table, list(columns), [])
        except UsageError as error:
            return str(error)
        return ""

    def report_new_snapshot(self, task: TopologyContext) -> None:
        """Call this when a reader starts without a position. At a topology's first start, the sinks report old rows."""
        if self.snapshot and task._follows_drop and not task.is_first_start:
            task.report_notice(NEW_SNAPSHOT)

    def origin(self, change: Change) -> str:
        """Where a change comes from, for its dead letter."""
        raise NotImplementedError

    def block_of(self, changes: list[Change]) -> Block:
        block = self.block(changes, changes, self.origin)
        block.raw = lambda index: _raw(changes[index])
        block.is_inconclusive = lambda index: _is_inconclusive(changes[index])
        return block

    def decode(self, records: Sequence[Any]) -> list[Decoded]:
        if not isinstance(records[0], dict):
            return self.rows.rows(records)
        again = RowMaker(self.context.decoder, self.op_field, as_dict=self.as_dict)
        return [again.row(**raw) for raw in records]


def _is_inconclusive(change: Change) -> bool:
    return change.op in (DELETE, TRUNCATE) or change.relation.is_outdated


def _raw(change: Change) -> dict[str, Any]:
    values = values_of(change.relation, change.cells)
    return {"table": change.relation.name, "op": change.op, "is_whole": change.is_whole, "values": values}
