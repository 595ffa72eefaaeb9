"""Reads the snapshot of a table, and then its commits."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

import pyarrow as arrow

from rainband import UsageError, Wakeup
from rainband.connectors.lake.source.changes import CHANGES, Comparison
from rainband.connectors.lake.source.history import Commit, History, Lake, Lost, Piece, Version
from rainband.sources.capture.changes import INSERT, SNAPSHOT
from rainband.sources.contract import Block, Impasse, Reader

if TYPE_CHECKING:
    from rainband.connectors.lake.source.source import LakeSource


class Position(NamedTuple):
    """A place in the snapshot of a version if `is_snapshot`, and otherwise in the commit after that version."""

    table: str
    number: int
    id: int
    records: int
    is_snapshot: bool = False
    piece: str = ""
    row: int = 0

    @property
    def version(self) -> Version:
        return Version(self.number, self.id, self.records)


class LakeReader(Reader):
    """`batch` has the next rows, unless the reader is between two commits. They lead to the version `goal`."""

    def __init__(self, source: LakeSource, lake: Lake, position: Any) -> None:
        self.source = source
        self.lake = lake
        self.history = self._load()
        self.at = self._find_start() if position is None else Position(*position)
        self._check_identity()
        self._report_left_out_commits()
        self.position = tuple(self.at)
        self.goal = self.at.version
        self.batch: Any = None
        self.batches: Iterator[tuple[str, int, Any]] = iter(())
        self.rows_left = 0  # about so many, in the snapshot or commit that it reads
        self.rows_per_commit = 1  # in the last one that had any

    def _load(self) -> History:
        source = self.source
        history = self.lake.load()
        if history is None:
            error_class = Impasse if source.ends else UsageError  # a sink creates its table at the first row
            raise error_class(f"there is no table '{source.name}'", "Create it, or correct its name")
        self.poll_at = inf if source.ends else source.context.now() + source.poll_s
        return history

    def _find_start(self) -> Position:
        source = self.source
        history = self.history
        if source.as_of is not None:
            version = history.find(source.as_of, to_follow=source.reads_commits)
        elif source.missed_at is not None and not source.snapshot:
            # A table that was only unreachable has a version of that time. In a newer one, every commit is unread.
            version = history.find(source.missed_at, to_follow=True) or history.origin
        else:
            version = history.newest
        if version is None:
            problem = f"the table '{source.name}' has no version as of {source.as_of}"
            raise Impasse(problem, "Give as_of a version that the table still has, or leave it out")
        return Position(history.identity, *version, is_snapshot=source.snapshot)

    def _check_identity(self) -> None:
        if self.at.table != self.history.identity:
            problem = f"the table '{self.source.name}' was dropped and created again, or is not the one that was read"
            raise Impasse(problem, self.source.start_over)

    def _report_left_out_commits(self) -> None:
        source = self.source
        if not source.reads_commits and source.as_of is None and self.at.id != self.history.newest.id:
            source.context.task.report_notice(
                f"it resumes at version {self.at.id} of '{source.name}', and leaves out the commits since then. "
                "To read them in each run, set catch_up to true"
            )

    def _poll_if_due(self) -> None:
        if self.source.context.now() >= self.poll_at:
            self.history = self._load()
            self._check_identity()
        self._report_lag()

    def _report_lag(self) -> None:
        self.source.context.task.gauge("lag_commits").set(self._count_unread_commits())

    def _count_unread_commits(self) -> int:
        """A snapshot counts as one."""
        later = self.history.count_commits_after(self.at.version) if self.source.reads_commits else 0
        return later + int(self.at.is_snapshot)

    def lag(self) -> int:
        """Estimate the unread rows. This call also comes while the spout is held back, so both gauges keep up."""
        self._poll_if_due()
        commits = self._count_unread_commits()
        if self.batch is None:
            return commits * self.rows_per_commit
        return max(1, self.rows_left) + max(0, commits - 1) * self.rows_per_commit

    def read(self, limit: int) -> Block | tuple[()]:
        self._poll_if_due()
        try:
            block = self._take(limit)
        except Lost as error:
            raise self._explain_loss(str(error)) from None
        except FileNotFoundError as error:
            raise self._explain_loss(f"a file was deleted, by a vacuum or when it expired ({error})") from None
        self.position = tuple(self.at)
        self.has_unread = self._is_behind()
        self.ended = self.source.ends and not self.has_unread
        self._report_lag()
        return block

    def _explain_loss(self, reason: str) -> Impasse:
        problem = f"the table '{self.source.name}' cannot be read on from version {self.at.id}: {reason}"
        return Impasse(problem, self.source.start_over)

    def wakeup(self) -> Wakeup:
        return Wakeup(at=-inf if self._is_behind() else self.poll_at)

    def close(self) -> None:
        self.lake.close()

    def _is_behind(self) -> bool:
        if self.at.is_snapshot or self.at.piece:
            return True
        return self.source.reads_commits and self.at.id != self.history.newest.id

    def _take(self, limit: int) -> Block | tuple[()]:
        if self.batch is None and self._is_behind():
            self._begin_commit()
        if self.batch is None:
            return ()
        records = self.batch[:limit]
        self.batch = self.batch[limit:]
        where = f"{self.source.name} version {self.goal.id}, {self.at.piece}"
        block = self.source.make_block(records, where, self.at.row + 1)
        self.at = self.at._replace(row=self.at.row + len(records))
        self.rows_left -= len(records)
        if not self.batch:
            self._fetch_batch()
        block.ends_commit = self.batch is None
        return block

    def _fetch_batch(self) -> None:
        piece, row, self.batch = next(self.batches, ("", 0, None))
        if self.batch is None:
            self.at = Position(self.at.table, *self.goal)
        else:
            self.at = self.at._replace(piece=piece, row=row)

    def _begin_commit(self) -> None:
        is_as_of = self.at.is_snapshot and self.source.as_of is not None
        history = self._choose_columns_as_of() if is_as_of else self.history
        columns = self.source.choose_columns(history.schema.names)
        if self.at.is_snapshot:
            commit = Commit(self.at.version, history.list_pieces(self.at.version))
        else:
            commit = history.read_commit_after(self.at.version)
        self.goal = commit.version
        pieces = self._replace_by_changes(commit, columns) if commit.removed else commit.added
        if not self.at.is_snapshot:
            self.rows_per_commit = sum(piece.rows for piece in pieces) or self.rows_per_commit
        pieces = _drop_finished(pieces, self.at.piece)
        self.rows_left = sum(piece.rows for piece in pieces) - self.at.row
        self.batches = self._read_from(self.at, pieces, columns)
        self._fetch_batch()

    def _choose_columns_as_of(self) -> History:
        """Return the history with the columns of the first version, unless the rows need those of the newest."""
        source = self.source
        newest = self.history
        earlier = newest.with_columns_of(self.at.version)
        if not source.reads_commits and not source.needs_newer_columns(earlier.schema.names, newest.schema.names):
            return earlier
        columns = source.choose_columns(newest.schema.names)
        if lacking := [name for name in columns if newest.column_ids[name] not in earlier.column_ids.values()]:
            source.context.task.report_notice(
                f"version {self.at.id} of '{source.name}' has no column {', '.join(map(repr, lacking))}, so its rows "
                f"have None there. Its columns are {', '.join(earlier.schema.names)}"
            )
        return newest

    def _replace_by_changes(self, commit: Commit, columns: list[str]) -> Sequence[Piece]:
        """Return what to emit for a commit that has removed files."""
        source = self.source
        if source.key:
            schema = arrow.schema([self.history.schema.field(name) for name in columns])
            return Comparison(commit, schema, source.find_key(columns), source.op_field).list_pieces()
        if not source.skip_changes:
            problem = f"version {commit.version.id} of the table '{source.name}' deletes or replaces rows"
            fix = "To read such changes, deploy with a key (in SQL, a PRIMARY KEY). To leave them out, set skip_changes"
            raise Impasse(problem, fix)
        source.context.task.counter("commits_skipped").inc()
        if commit.added:
            source.context.task.report_notice(f"skipped commits of '{source.name}' may also have inserted rows")
        return ()

    def _read_from(self, at: Position, pieces: Sequence[Piece], columns: list[str]) -> Iterator[tuple[str, int, Any]]:
        """Yield the batches from `at` on, each after the name of its piece and the number of rows before it."""
        op = SNAPSHOT if at.is_snapshot else INSERT
        for piece in pieces:
            first = at.row if piece.name == at.piece else 0
            row = 0
            for batch in piece.read(columns):
                if rest := batch[max(0, first - row) :]:
                    yield piece.name, max(row, first), self._with_op(rest, op)
                row += len(batch)

    def _with_op(self, batch: Any, op: str) -> Any:
        if not self.source.key or self.source.op_field in batch.schema.names:
            return batch
        return batch.append_column(self.source.op_field, arrow.repeat(op, len(batch)))


def _drop_finished(pieces: Sequence[Piece], current: str) -> Sequence[Piece]:
    """Return the pieces from the one named `current` on. Raises Lost."""
    names = [piece.name for piece in pieces]
    if current in names:
        return pieces[names.index(current) :]
    if current and not current.startswith(CHANGES):
        raise Lost(f"it no longer lists {current}")
    return pieces
