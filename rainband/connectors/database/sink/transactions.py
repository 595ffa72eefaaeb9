"""Writes several tables of one database in one transaction, and shows rows only when they are published.

Until then, rows wait in the table `rainband_staged`, so their number is not limited by memory. They are spread over
parts by their keys. Publishing reads a few parts at a time, and so writes each key once: not even a trigger sees a
value in between, unless rows have to be parked (see `conflicts.py`).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Any

import sqlalchemy as sql
from sqlalchemy import Connection

from rainband import Batch, FailTuple, RainbandError, Tuple, UsageError, stable_hash
from rainband.connectors.database.sink.changes import Change
from rainband.connectors.database.sink.conflicts import Conflicts, Pending, write_accepted
from rainband.connectors.database.sink.constraints import Constraints
from rainband.connectors.database.sink.schema_evolution import create_missing
from rainband.connectors.database.sink.writer import ALTERATIONS_MAX, TableWriter
from rainband.messaging.codec.values import decode_rows, encode_rows

STAGED = "rainband_staged"
PARTS = 256
ROWS_AT_ONCE = 50_000
LONG_BYTES = 1 << 31  # without a length, MariaDB would take only 64 kB

Row = tuple[Any, ...]
Rows = Mapping[str, Sequence[Tuple]]
"""By the component that has emitted them. Each component stands for one table."""


class Target:
    """A table, and the `fields` of the rows that `component` emits for it. `refused` has keys to leave out."""

    def __init__(self, writer: TableWriter, component: str, fields: Sequence[str]) -> None:
        self.writer = writer
        self.component = component
        self.fields = fields
        self.name = f"{writer.table.quoted} {component}"
        self.key_of = itemgetter(*map(fields.index, writer.table.key))
        self.refused: set[object] = set()
        self.has_staged = False

    def by_part(self, tups: Sequence[Tuple]) -> dict[int, dict[object, Row]]:
        """The newest row of each key."""
        parts: dict[int, dict[object, Row]] = defaultdict(dict)
        for key, row in {self.key_of(row): row for row in [tup.values for tup in tups]}.items():
            parts[stable_hash(key) % PARTS][key] = row
        return parts

    def tuples(self, rows: Mapping[object, Row]) -> list[Tuple]:
        return [Tuple.of(row, self.fields, self.component) for key, row in rows.items() if key not in self.refused]

    def split(self, tups: list[Tuple]) -> tuple[list[Tuple], list[Tuple]]:
        """The upserts and the deletions."""
        marks = self.writer.delete_if
        if not marks or not marks.keys() <= set(self.fields):
            return tups, []
        mark_of, mark = itemgetter(*map(self.fields.index, marks)), itemgetter(*marks)(marks)
        upserts: list[Tuple] = []
        deletions: list[Tuple] = []
        for tup in tups:
            (deletions if mark_of(tup.values) == mark else upserts).append(tup)
        return upserts, deletions


class MustAlter(Exception):
    """A table has to be created or widened, which needs a transaction of its own."""

    def __init__(self, writer: TableWriter, changes: Sequence[Change]) -> None:
        self.writer = writer
        self.changes = changes


class TransactionWriter:
    """Staged rows are found by the names of their table and component, so a deploy finds those of its predecessor."""

    def __init__(self, targets: Sequence[Target]) -> None:
        self.targets = targets
        self.first = first = targets[0].writer
        self.engine = first.engine
        self.constraints: Constraints | None = None
        self.staged = sql.Table(
            STAGED,
            sql.MetaData(),
            sql.Column("target", sql.String(255), primary_key=True),
            sql.Column("part", sql.Integer, primary_key=True, autoincrement=False),
            sql.Column("number", sql.BigInteger, primary_key=True, autoincrement=False),
            sql.Column("row_count", sql.Integer),
            sql.Column("content", sql.LargeBinary(LONG_BYTES)),
            schema=first.table.schema,
        )
        create_missing(self.engine, first.batches)
        create_missing(self.engine, self.staged)

    def forget_staged(self) -> None:
        """For a new topology: an earlier one may have ended in the middle of a transaction."""
        with self.engine.begin() as connection:
            for target in self.targets:
                connection.execute(self.staged.delete().where(self._of(target)))

    def write(self, published: Rows | None, staged: Rows, batch: Batch) -> None:
        """Show all that was staged and then `published`, unless that is None. Then stage further rows.

        Raises FailTuple with the rows that are refused. The next call leaves them out.
        """
        # Deferred constraints allow more orders, but only immediate ones show which row breaks them.
        for by_halves, defers in ((False, True), (True, True), (True, False)):
            try:
                self._write_or_alter(published, staged, batch, by_halves=by_halves, defers=defers)
                break
            except FailTuple:
                raise
            except Exception as error:
                if not defers or all(target.writer.reason_of(error) is None for target in self.targets):
                    raise
            for target in self.targets:
                target.writer.table.columns = {}  # read them again: a user may have made room for this value
        for target in self.targets:
            target.refused.clear()

    def _write_or_alter(
        self, published: Rows | None, staged: Rows, batch: Batch, *, by_halves: bool, defers: bool
    ) -> None:
        for _ in range(ALTERATIONS_MAX * len(self.targets)):
            try:
                return self._write(published, staged, batch, by_halves=by_halves, defers=defers)
            except MustAlter as wish:
                shaper = wish.writer.shaper
                (shaper.alter if wish.writer.table.columns else shaper.create)(self.engine, wish.changes)
        raise UsageError("the columns of the tables keep changing", "Create the tables yourself")

    def _write(self, published: Rows | None, staged: Rows, batch: Batch, *, by_halves: bool, defers: bool) -> None:
        with self.engine.connect() as connection:
            for writer in [target.writer for target in self.targets]:
                table = writer.table
                if table.columns or sql.inspect(connection).has_table(table.name, table.schema):
                    table.read(connection)
                    writer.check_definition(connection, batch, STAGED)
            if not self.first.is_new(connection, batch):
                return
            self.first.table.begin(connection, by_halves=by_halves)
            if defers:
                self.first.table.defer_constraints(connection)
            refused = {} if published is None else self._publish(connection, published, by_halves)
            for target in self.targets:
                self._stage(connection, target, staged.get(target.component, ()))
            if refused:
                raise FailTuple("rejected by the database", tups=refused, were_staged=True)
            connection.commit()

    def _publish(self, connection: Connection, newest: Rows, by_halves: bool) -> dict[Tuple, str]:
        """Returns the rows that are refused.

        Parents are written before their children, and deleted after them. Their deletions come last of all, because a
        child may be about to get another parent.
        """
        if self.constraints is None or self.constraints.is_outdated or by_halves:
            self.constraints = Constraints(connection, [target.writer.table for target in self.targets])
        by_table = {target.writer.table: target for target in self.targets}
        targets = [by_table[table] for table in self.constraints.parents_first]
        pending: list[Pending] = []
        postponed: dict[Target, None] = {}
        for target in targets:
            is_parent = self.constraints.is_parent(target.writer.table)
            for upserts, deletions in self._changes(connection, target, newest):
                if is_parent and deletions:
                    postponed[target] = None
                else:
                    pending += self._apply(connection, target, deletions, by_halves, deletes=True)
                pending += self._apply(connection, target, upserts, by_halves, deletes=False)
        for target in reversed(postponed):
            for _, deletions in self._changes(connection, target, newest):
                if any(not rows.deletes for rows in pending):
                    pending.append(Pending(target.writer, True, dict.fromkeys(deletions, "")))
                else:
                    pending += self._apply(connection, target, deletions, by_halves, deletes=True)
        refused: dict[Tuple, str] = {}
        for writer, _, reasons in Conflicts(connection, self.constraints).resolve(pending):
            target = by_table[writer.table]
            target.refused.update([target.key_of(tup.values) for tup in reasons])
            refused |= reasons
        for target in targets:
            if target.has_staged:
                connection.execute(self.staged.delete().where(self._of(target)))
        return refused

    def _changes(
        self, connection: Connection, target: Target, newest: Rows
    ) -> Iterator[tuple[list[Tuple], list[Tuple]]]:
        """The upserts and the deletions of a table, some at a time."""
        for tups in map(target.tuples, self._merged(connection, target, newest.get(target.component, ()))):
            if tups and not target.writer.table.columns:
                raise MustAlter(target.writer, target.writer.changes_of(tups))
            yield target.split(tups)

    def _apply(
        self, connection: Connection, target: Target, tups: Sequence[Tuple], by_halves: bool, *, deletes: bool
    ) -> list[Pending]:
        """Returns the rows that are refused for now."""
        if not tups:
            return []
        writer, table = target.writer, target.writer.table
        changes = writer.changes_of(tups)
        if writer.shaper.alterations(connection, changes):
            raise MustAlter(writer, changes)
        refused = {}
        if by_halves:
            refused = write_accepted(connection, writer, tups)
        else:
            writer.apply(connection, changes)
        if table.current_version(connection) != table.version:  # only now is it locked
            raise RainbandError(f"the table '{table.name}' was altered while a batch was written")
        return [Pending(writer, deletes, refused)] if refused else []

    def _merged(self, connection: Connection, target: Target, newest: Sequence[Tuple]) -> Iterator[dict[object, Row]]:
        """The last row of each key among the staged and the `newest` ones, for some parts at a time."""
        column, own = self.staged.c, self._of(target)
        sizes = sql.select(column.part, sql.func.sum(column.row_count)).where(own).group_by(column.part)
        counts = {part: count for part, count in connection.execute(sizes)}  # noqa: C416 (a result has `keys`)
        target.has_staged = bool(counts)
        if not counts:
            yield {target.key_of(tup.values): tup.values for tup in newest}
            return
        later, start, size = target.by_part(newest), 0, 0
        for end in range(PARTS):
            size += counts.get(end, 0)
            if size >= ROWS_AT_ONCE or end == PARTS - 1:
                rows: dict[object, Row] = {}
                chosen = sql.select(column.content).where(own, column.part.between(start, end))
                for content in connection.execute(chosen.order_by(column.number)).scalars():
                    rows.update({target.key_of(row): row for row in decode_rows(content)})
                for part in range(start, end + 1):
                    rows.update(later.get(part, {}))
                yield rows
                start, size = end + 1, 0

    def _stage(self, connection: Connection, target: Target, tups: Sequence[Tuple]) -> None:
        if tups:
            last = connection.execute(sql.select(sql.func.max(self.staged.c.number)).where(self._of(target))).scalar()
            common = {"target": target.name, "number": (last or 0) + 1}
            parts = [
                {**common, "part": part, "row_count": len(rows), "content": encode_rows(list(rows.values()))}
                for part, rows in target.by_part(tups).items()
            ]
            connection.execute(self.staged.insert(), parts)

    def _of(self, target: Target) -> sql.ColumnElement[bool]:
        return self.staged.c.target == target.name
