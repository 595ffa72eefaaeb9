"""Joins a snapshot and the binlog, so that each row and each change counts once.

The snapshot takes no lock and holds no long transaction. For each chunk of a table, the reader

1. waits until the tables show all that it has read from the log, which is ahead of them,
2. selects the rows behind the last key that it has copied, and then asks where the log ends,
3. reads the log up to there. It emits the changes of copied keys, applies those in the chunk's range to the chunk, and
   drops the rest,
4. emits the chunk, which now equals the table at this very place in the log.
"""

from __future__ import annotations

from contextlib import ExitStack, closing
from itertools import compress
from typing import TYPE_CHECKING, Any, override

from rainband import UsageError, Wakeup
from rainband.connectors.mysql.source.binlog import Place, Statement, UnreadableLog
from rainband.connectors.mysql.source.catalog import Catalog, ColumnType, StatementsOf, Table
from rainband.connectors.mysql.source.log import Log
from rainband.connectors.mysql.source.position import KnownTable, Position, position_of
from rainband.connectors.mysql.source.renames import DROPPED, Moves, follow_moves, name_after, with_aliases
from rainband.connectors.mysql.source.servers import log_server
from rainband.connectors.mysql.source.snapshot import CHUNK_ROWS, Chunk, are_up_to, estimate_rows, key_of, read_chunk
from rainband.connectors.mysql.source.statements import Effect, Kind
from rainband.sources.abilities import ReaderAbility
from rainband.sources.capture.changes import DELETE, TRUNCATE, Change, Relation, Transaction
from rainband.sources.contract import Block, Reader
from rainband.sources.messages import Trickle

if TYPE_CHECKING:
    from rainband.connectors.mysql.source.spout import MySqlSource

FIRST_CHUNK_ROWS = 500  # until the size of the rows is known
LOG_BYTES_PER_ROW = 200  # a guess, for the lag
CHECK_S = 5.0
HAPPENINGS = {
    Kind.DROPPED: "was dropped or renamed",
    Kind.REPLACED: "was replaced by another table",
    Kind.REWRITTEN: "has gained or lost rows that the binlog does not show",
}


class ChangeReader(Reader, ReaderAbility):
    """Reads the snapshot of its source's tables, and all changes to them."""

    unsure_until = 0  # the log has whole rows, so no value is ever newer than its transaction

    def __init__(self, source: MySqlSource, position: Any) -> None:
        self.source = source
        self.context = context = source.context
        self.start_over = source.start_over
        self.chunk: Chunk | None = None
        self.chunk_end: Place = (0, 0)
        self.chunk_rows = min(FIRST_CHUNK_ROWS, CHUNK_ROWS)
        self.check_at = context.now() + CHECK_S
        self.trickle = Trickle()
        self.aliased: dict[Relation, Relation] = {}  # as each is read, until the next statement
        try:
            with ExitStack() as self.connections:
                self._open(None if position is None else position_of(position))
                self.connections = self.connections.pop_all()
        except UnreadableLog as error:
            raise UsageError(str(error), self.start_over) from None

    def _open(self, position: Position | None) -> None:
        self.connection = self.connections.enter_context(closing(self.source.connect()))
        self.server = server = log_server(self.connection)
        server.check_settings(self.source.tables)
        self.log = Log(server, position, self.source.connect)  # first, so that it has any later change to the catalog
        stored = {known.name: known for known in position.tables} if position else {}
        self.catalog = Catalog(
            self.connection,
            self.source,
            ignores_case=server.ignores_case,
            moves={name: dict(known.moves) for name, known in stored.items()},
            ascending={name for name, known in stored.items() if known.last and " DESC" not in known.key_order},
        )
        self.catalog.check_columns()
        self.copied: dict[str, KnownTable] = {}
        for name in self.source.tables:
            known = stored.get(name) or _known(self.catalog.existing(name), ())
            self.copied[name] = known if self.source.snapshot else known._replace(last=None)
        uncopied = filter(None, map(self.catalog.tables.get, self._uncopied()))
        self.uncopied_rows = sum([estimate_rows(self.connection, table) for table in uncopied])
        self.first_end = server.end_of_log()
        self.log.follow(self.connections.enter_context(closing(self.source.connect())), self.catalog)
        self._report_health()
        self._report_update_cascades([name for name in self.source.tables if name not in stored])
        self._note_position()
        if position is None:
            self.source.report_new_snapshot(self.context.task)

    def read(self, limit: int) -> Block | tuple[()]:
        if self.trickle.skips_read():
            return ()
        try:
            changes = self._restart_reordered_tables() or self._advance(limit)
        except UnreadableLog as error:
            raise UsageError(str(error), self.start_over) from None
        self._note_position()
        self.outage_reason = next(iter(self.catalog.misfits.values()), "")
        is_behind = not self.log.is_idle or not self.log.is_emptied or not self.log.has_reached(self.first_end)
        self.has_unread = is_behind or not self.is_at_commit
        self.trickle.note_read(len(changes), is_emptied=not self.has_unread)
        return self.source.block_of(changes) if changes else ()

    def wakeup(self) -> Wakeup | None:
        self.trickle.sleeps = True
        if self.outage_reason and self.log.parser.items:
            return None
        can_copy = self._next_table() is not None if self.chunk is None else self.log.has_reached(self.chunk_end)
        if can_copy or self.log.parser.items or not self.log.is_emptied:
            return Wakeup(at=0.0)
        return Wakeup(readable=self.log.stream.socket.fileno())

    @property
    @override
    def _is_in_snapshot(self) -> bool:
        return bool(self._uncopied())

    @property
    def is_at_commit(self) -> bool:
        """Whether all that was read so far gives the tables as they were after some transaction."""
        return self.log.unfinished is None and not self._uncopied()

    def lag(self) -> int:
        if self.context.now() >= self.check_at:
            self.check_at = self.context.now() + CHECK_S
            self.server.check_settings(self.source.tables)
            for name in self.source.tables:
                self.catalog.refresh(name)
            self._report_health()
        parser = self.log.parser
        file, offset = self.server.end_of_log()
        files_behind = file - parser.file if parser.file else 0
        unread_bytes = files_behind * int(self.server.settings["max_binlog_size"]) + offset - parser.offset
        uncopied_rows = max(1, self.uncopied_rows) if self._uncopied() else 0
        return uncopied_rows + len(parser.items) + max(0, unread_bytes) // LOG_BYTES_PER_ROW

    def close(self) -> None:
        self.connections.close()

    def _note_position(self) -> None:
        log = self.log
        self.position = Position(
            gtids=str(log.gtids),
            latest=log.latest,
            unfinished=log.unfinished.mark if log.unfinished else None,
            emitted=tuple(log.unfinished.taken.items()) if log.unfinished else (),
            prepared=tuple(log.prepared),
            tables=tuple(self.copied.values()),
        ).stored()

    # The snapshot

    def _uncopied(self) -> list[str]:
        return [name for name, known in self.copied.items() if known.last is not None]

    def _next_table(self) -> Table | None:
        """The table from which a chunk can be selected now."""
        if self.log.unfinished is not None or self.catalog.misfits:
            return None
        return next(filter(None, map(self.catalog.tables.get, self._uncopied())), None)

    def _advance(self, limit: int) -> list[Change]:
        if self.chunk is None and (table := self._next_table()) is not None:
            if not self.log.is_visible():
                return []  # without reading on, or a busy log would always be ahead
            after = self.copied[table.name].last or ()
            self.chunk = read_chunk(self.catalog, table, after, self.chunk_rows, self.context.wall())
            self.chunk_end = self.server.end_of_log()
            self.chunk_rows = min(CHUNK_ROWS, 4 * max(len(self.chunk.rows), 1))
        if self.chunk is not None and self.log.has_reached(self.chunk_end):
            return self._emit_chunk(self.chunk, limit)
        self.log.receive(limit)
        taken = self.log.take(limit, self.catalog.must_wait if self.catalog.misfits else None)
        while self.log.unread_xids:
            xid = self.log.unread_xids.pop()
            self._report_unlogged(f"the XA transaction {xid} was prepared before the first start, so it was not read")
        if isinstance(taken, Statement):
            return self._apply(taken)
        for change in taken:
            change.relation = self.aliased.get(change.relation) or self._apply_aliases(change.relation)
            if change.relation.is_outdated and change.op == DELETE and not change.relation.lacks_key:
                change.is_whole = False  # a deletion needs only its key
        for name in self._uncopied():
            taken = self._sort_out(taken, name)
        return taken

    def _apply_aliases(self, relation: Relation) -> Relation:
        """Return the relation with the names by which the fields find its renamed columns."""
        name = relation.name
        moves = self.catalog.moves[name]
        aliases = {moves[old]: old for old in self.source.wanted_columns(name, moves)}
        if not relation.is_outdated:  # changes that lack a required column before its rename are dead letters
            aliases = self._find_later_renames(relation) | aliases
        self.aliased[relation] = relation
        if aliases := self.source.useful_aliases(name, aliases, relation.columns):
            self.aliased[relation] = with_aliases(relation, aliases)
            self.catalog.annotate(self.aliased[relation])
        return self.aliased[relation]

    def _find_later_renames(self, relation: Relation) -> Moves:
        """Look ahead in the log if a field would get its default, although its column may just have an old name."""
        table = self.catalog.tables[relation.name]
        if table is None or not self.source.vanished_columns(table.name, table.columns, relation.columns):
            return {}
        renames = {name: name for name in relation.columns if name not in table.columns}
        for statement in self.log.peek_statements(StatementsOf(self.catalog, table.name)) if renames else ():
            renames = {old: name_after(statement.effect, new) for old, new in renames.items()}
            if all(new == DROPPED or new in table.columns for new in renames.values()):
                break
        return renames

    def _emit_chunk(self, chunk: Chunk, limit: int) -> list[Change]:
        """Emit the next part of a chunk. Rows that were inserted meanwhile may take it above `limit`."""
        part = chunk.split_off(self.connection, limit)
        if part is chunk:
            self.chunk = None
        known = self.copied[chunk.table.name]
        if not known.last:
            known = _known(chunk.table, ())._replace(moves=known.moves)
        self.copied[known.name] = known._replace(last=part.last)
        self.uncopied_rows -= len(part.rows)
        return part.current_rows()

    def _sort_out(self, changes: list[Change], name: str) -> list[Change]:
        """Remove the changes to rows of a table that were not copied yet, and give the chunk those in its range."""
        table = self.catalog.tables[name]
        last = self.copied[name].last
        chunk = self.chunk if self.chunk is not None and self.chunk.table.name == name else None
        ahead = [change for change in changes if change.relation.name == name]
        if ahead and (last or chunk):
            relations = {change.relation for change in ahead}
            if table is None or not all(set(table.key) <= set(relation.columns) for relation in relations):
                # These changes are older than the table's key, so they cannot be compared with it.
                return [change for change in changes if change.relation.name != name] + self._copy_again(name)
            keys = {change: key_of(table, change) for change in ahead}
            are_copied = are_up_to(self.connection, table, list(keys.values()), last)
            ahead = [change for change, is_copied in zip(ahead, are_copied, strict=True) if not is_copied]
            if chunk is not None:
                are_inside = are_up_to(self.connection, table, [keys[change] for change in ahead], chunk.last)
                chunk.newer.update([(keys[change], change) for change in compress(ahead, are_inside)])
        if not self.context.task.plan.has_state:  # without checkpoints, more may have been emitted than `last` says
            return changes
        dropped = set(ahead)
        return [change for change in changes if change not in dropped]

    def _restart_reordered_tables(self) -> list[Change]:
        """A snapshot cannot continue behind a key once its table has another kind of key."""
        for name in self._uncopied():
            table = self.catalog.tables[name]
            order = "" if table is None else table.key_order
            if self.chunk is not None and self.chunk.table.name == name and self.chunk.table.key_order != order:
                self.chunk = None
            if self.copied[name].last and self.copied[name].key_order != order:
                return self._copy_again(name)
        return []

    def _copy_again(self, name: str) -> list[Change]:
        """Start an unfinished snapshot over, with a truncate if it has emitted rows."""
        self.chunk = None
        if not self.copied[name].last:
            return []
        self.copied[name] = self.copied[name]._replace(last=())
        self.context.task.report_notice(f"the key of {name} has changed during its snapshot, which starts over")
        return [_truncate(name, Transaction(0, self.context.wall()))]

    # Statements

    def _apply(self, statement: Statement) -> list[Change]:
        name = statement.name
        kind = statement.effect.kind
        if kind is Kind.WRITTEN:
            self._report_logged_write(statement)
            return []
        if self.chunk is not None and self.chunk.table.name == name:
            self.chunk = None  # it may be from before or after the statement
        old = self.copied[name]
        replaced = self._follow_columns(name, statement.effect)
        table = self.catalog.refresh(name)
        changes = []
        if kind in (Kind.ALTERED, Kind.MIGRATED):
            if table is not None:
                # The type of a renamed column is kept, because the rename may be undone.
                renamed = {column for column, new in self.catalog.moves[name].items() if new != DROPPED}
                absent = renamed.difference(table.columns)
                columns = (*_known(table, None).columns, *[column for column in old.columns if column[0] in absent])
                self.copied[name] = self.copied[name]._replace(columns=columns)
                if old.last != ():
                    self._report_alterations(table, old, statement, replaced)
        elif kind is Kind.REWRITTEN and not self.source.snapshot:
            self._report_unlogged(f"the table {name} {HAPPENINGS[kind]}")
        else:
            is_copied_again = kind is not Kind.TRUNCATED and table is not None and self.source.snapshot
            self.copied[name] = self.copied[name]._replace(last=() if is_copied_again else None)
            changes.append(_truncate(name, statement.transaction))
            if kind is Kind.REPLACED and not self.source.snapshot:
                self._report_unlogged(f"the table {name} {HAPPENINGS[kind]}, whose rows only a snapshot would emit")
            elif kind is not Kind.TRUNCATED:
                then = " and a new snapshot" if is_copied_again else ""
                self.context.task.report_notice(f"the table {name} {HAPPENINGS[kind]}, so it gets a truncate{then}")
        self._report_health()
        if statement.effect.adds_foreign_key or kind is Kind.REPLACED:
            self._report_update_cascades([name])
        return changes

    def _follow_columns(self, name: str, effect: Effect) -> list[str]:
        """Update the moves of a table. Returns the names that other columns have taken."""
        moves = {} if effect.kind in (Kind.DROPPED, Kind.REPLACED) else self.catalog.moves[name]
        wanted = self.source.wanted_columns(name, [*effect.dropped, *effect.renamed_from])
        self.catalog.moves[name], replaced = follow_moves(moves, effect, wanted)
        self.copied[name] = self.copied[name]._replace(moves=tuple(self.catalog.moves[name].items()))
        self.aliased.clear()
        return replaced

    def _report_logged_write(self, statement: Statement) -> None:
        if statement.name:
            raise UnreadableLog(
                f"the transaction {statement.transaction.gtid_text} has changed {statement.name} with a statement "
                "that was logged without its rows, although binlog_format must be ROW"
            )
        if not self.source.has_seen_logged_writes:
            self.source.has_seen_logged_writes = True
            self.context.task.report_notice(
                "a session logs its writes to other tables as statements. Any changes that they make to "
                f"{', '.join(self.source.tables)} through a trigger, a view or a function are missed"
            )

    def _report_alterations(self, table: Table, old: KnownTable, statement: Statement, replaced: list[str]) -> None:
        """ALTER TABLE logs no rows, even if it changes all of them."""
        effect = statement.effect
        old_types = {column[0]: ColumnType(*column[1:]) for column in old.columns}
        stated_types = {column.lower(): text for column, text in effect.redefined}
        added = [column for column in table.columns if column.lower() in map(str.lower, effect.added)]
        dropped = [*effect.dropped, *[column for column, new in old.moves if new and not name_after(effect, new)]]
        notices = []
        if effect.kind is Kind.MIGRATED:
            added = [column for column in table.columns if column not in old_types]
            dropped = self.source.vanished_columns(table.name, old_types, table.columns)
            notices.append("was swapped by an online migration, and is assumed to have the same rows")
        converted = [
            column
            for column, new in table.columns.items()
            if column in old_types
            and new.may_convert(old_types[column], stated_types.get(column.lower(), ""), is_strict=statement.is_strict)
        ]
        replaced = [column for column in replaced if column.lower() not in map(str.lower, added)]
        altered = {"added": added, "converted": converted, "replaced": replaced}
        if not self.source.describe_misfit(table.name, table.columns):  # which is an outage already
            altered["dropped"] = dropped
        for verb, columns in altered.items():
            if wanted := self.source.wanted_columns(table.name, columns):
                what = f"ALTER TABLE has {verb} the column {', '.join(wanted)} of {table.name}"
                self._report_unlogged(f"{what}, for which the binlog has no changes")
        if unread := [column for column in added if not self.source.wanted_columns(table.name, [column])]:
            notices.append(f"has the new column {', '.join(unread)}, which the spout does not read")
        familiar = {column.lower() for column in [*replaced, *dict(old.moves)]}  # a gap already, or an undone rename
        renamed = [column for column in effect.renamed if column.lower() not in familiar]
        if renamed := self.source.wanted_columns(table.name, renamed):
            notices.append(f"has a column that was renamed to {', '.join(renamed)}. Earlier rows are not emitted again")
        for notice in notices:
            self.context.task.report_notice(f"the table {table.name} {notice}")

    def _report_unlogged(self, problem: str) -> None:
        self.context.report_gap(f"{problem}. If that has changed rows: {self.start_over}")
        if self.source.has_keyed_copy:
            self.source.stale_reason = problem

    def _report_update_cascades(self, names: list[str]) -> None:
        """Give one notice for ON UPDATE CASCADE. It is common, and harmless as long as the parent's key stays."""
        tables = filter(None, map(self.catalog.tables.get, names))
        names = [table.name for table in tables if table.has_update_cascade]
        if names and not self.server.logs_cascades:
            self.context.task.report_notice(
                f"the binlog lacks the changes that ON UPDATE CASCADE or SET NULL makes to {', '.join(names)}. That is "
                "harmless unless the key of a parent row changes. If one does, start over with a new snapshot"
            )

    def _report_health(self) -> None:
        reasons = [self.source.stale_reason]
        for name, table in self.catalog.tables.items():
            if table is None:
                reasons.append(f"the table {name} no longer exists")
            elif table.cascades and not self.server.logs_cascades:
                problem = f"the binlog lacks the changes that the foreign key {table.cascades[0]} makes to {name}"
                reasons.append(f"{problem}. Change those rows explicitly, instead of with CASCADE or SET NULL")
        self.context.task.report_degraded("; ".join(filter(None, reasons)))


def _known(table: Table, last: tuple[str, ...] | None) -> KnownTable:
    columns = tuple([(name, *column) for name, column in table.columns.items()])
    return KnownTable(table.name, last, table.key_order, columns)


def _truncate(name: str, transaction: Transaction) -> Change:
    change = Change(TRUNCATE, Relation(0, name, {}, ()), (), transaction)
    change.is_whole = False
    return change
