"""Stages the batches of one task, and commits staged batches. The package's docstring says why that is exact."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

import pyarrow as arrow

from rainband import Batch, FailTuple, RainbandError, Tuple
from rainband.connectors.files.sink.folders import Folder, find_merged_folder
from rainband.connectors.lake.sink.rows import adopt_table, change_of, columns_to_stage, staged_rows, with_current_names
from rainband.connectors.lake.sink.schema_evolution import Rules, Shaper
from rainband.connectors.lake.sink.staged import Head, batches_in, file_of, read_staged, stage
from rainband.connectors.lake.sink.table import CREATED, Change, Conflict, LakeTable
from rainband.formats.plain import Columns
from rainband.sinks.refused_rows import VALUE_ERRORS
from rainband.topology.rows.table_rows import TableRows

LIST_STAGED = "It will be retried. To list or discard those rows, see: rainband staged --help"
CONFLICTS_MAX = 50  # in a row. Each means that another writer has got ahead


class LakeWriter:
    """After an error other than FailTuple, use a new one. `on_loss` is called if the table lacks written rows."""

    def __init__(
        self, table: LakeTable, rules: Rules, on_loss: Callable[[], None], notify: Callable[[str], None]
    ) -> None:
        self.table = table
        self.rules = rules
        self.on_loss = on_loss
        self.notify = notify
        self.shaper = Shaper(table, rules, notify)
        self.folder: Folder | None = None  # None while the table does not exist
        self.last: dict[str, Batch] = {}  # of each writer, the last batch that was staged here
        self.staged_bytes = 0
        self.skipped = ""
        self.publish(of_all=True)

    def write(self, tups: Sequence[Tuple], batch: Batch) -> None:
        rules = self.rules
        truncates, tups = rules.deletions.after_truncation(tups)
        if self.folder is None or (rules.key and batch.writer not in self.last):
            self.publish(of_all=True)
        previous = "" if batch.previous == self.skipped else str(batch.previous)
        if self.folder is None and not tups:  # it only truncates a table that does not exist
            if previous:
                self.on_loss()
            self.skipped = batch
            return
        rows = self._convert(tups)
        assert self.folder is not None
        stage(self.folder, batch, rows, Head(previous, [*rules.key], truncates, self.table.identity()))
        self.last[batch.writer] = batch
        self.staged_bytes += rows.nbytes
        if self.staged_bytes >= rules.commit_bytes:
            self.publish()

    def _convert(self, tups: Sequence[Tuple]) -> Any:
        """Return the rows to stage. The first ones create the table."""
        rules = self.rules
        if isinstance(tups, TableRows) and self.folder is not None and not rules.deletions.delete_if:
            fit = partial(self.shaper.fitted, schema=self.table.schema_with_ids(), misfits=())
            with suppress(*VALUE_ERRORS):  # the table is changed below, or the refused rows are found
                return adopt_table(tups, self.table, fit)
        columns = columns_to_stage(tups, rules.key, rules.deletions)
        if self.folder is None:
            self._create(*self.shaper.first_schema(tups, columns))
            self.folder = self.table.folder()
        try:
            return self._staged_rows(tups, columns)
        except FailTuple:
            schema = self.table.schema()
            if not self.table.load() or self.table.schema() == schema:  # or else a user has just widened a column
                raise
            return self._staged_rows(tups, columns)

    def _staged_rows(self, tups: Sequence[Tuple], whole: Columns) -> Any:
        rules, shaper = self.rules, self.shaper
        schema = shaper.schema_for(whole)
        misfits = shaper.misfits(whole, schema)
        # Another task may have added them, and the table is loaded only if there is something to add.
        if misfits and shaper.additions(misfits, schema) and self.table.load():
            self._until_no_conflict(lambda: shaper.add_columns(whole))
            self._repair()
            schema = shaper.schema_for(whole)
        shaper.report_case_clashes(whole, schema)

        def columns_of(some: Sequence[Tuple]) -> Columns:
            columns = whole if some is tups else columns_to_stage(some, rules.key, rules.deletions)
            return shaper.fitted(columns, schema, misfits)

        return staged_rows(tups, columns_of, schema, self.table, rules.key, rules.deletions)

    def publish(self, *, of_all: bool = False) -> None:
        """Commit the batches of the writers of this task, or of all writers."""
        if self.folder is None:
            if not self.table.load():
                return
            self.folder = self.table.folder()
        # A listing may miss a file that appears meanwhile and show a later one. The next one has all before those.
        newest = {batch.writer: batch.number for batch in batches_in(self.folder)}
        staged = batches_in(self.folder)
        exists = self.table.load()
        if exists:
            self.table.check(upserts=bool(self.rules.key))
            self._repair()
        for last in self.last.values():
            if last not in staged and not (exists and self._is_marked(last)):
                self.on_loss()
        for writer in sorted(newest.keys() if of_all else newest.keys() & self.last.keys()):
            own = [batch for batch in staged if batch.writer == writer and batch.number <= newest[writer]]
            if own and not exists:  # it was dropped since these were staged
                self._create(self._read(own[-1])[0].schema, {})
                exists = True
            try:
                self._commit_all(own, staged)
            except Exception as error:
                if writer in self.last:
                    raise
                problem = f"rows that '{writer}' has staged for '{self.table.name}' cannot be committed"
                raise RainbandError(f"{problem}: {error}", LIST_STAGED) from error
        self.folder = self.table.folder() if exists else None  # a new table may be elsewhere, and credentials expire
        self.staged_bytes = 0

    def has_rows(self) -> bool:
        return self.folder is not None and any(map(len, self.table.scan()))

    def delete_all(self) -> None:
        if self.folder is not None:
            self._until_no_conflict(self._truncate)

    def _truncate(self) -> None:
        no_rows = arrow.Table.from_batches([], self.table.schema())  # `empty_table` fails for a nested UUID
        self.table.commit(Change(no_rows, None, True), None)

    def _commit_all(self, batches: list[Batch], staged: Collection[Batch]) -> None:
        assert self.folder is not None
        while not all(map(self._is_marked, batches)):
            self._until_no_conflict(lambda: self._commit_some(batches, staged))
        self.folder.remove(list(map(file_of, batches)))

    def _until_no_conflict(self, commit: Callable[[], None]) -> None:
        for _ in range(CONFLICTS_MAX):
            with suppress(Conflict):
                return commit()
            if not self.table.load():
                break
        raise RainbandError(
            f"other writers keep changing the table '{self.table.name}' during commits", "It will be retried"
        )

    def _commit_some(self, batches: list[Batch], staged: Collection[Batch]) -> None:
        """Commit the first batches that the table lacks, as many as `commit_bytes` allows in memory."""
        parts: list[Any] = []
        heads: list[Head] = []
        last, has_written = None, False
        for batch in [each for each in batches if not self._is_marked(each)]:
            try:
                rows, head = self._read(batch)
            except FileNotFoundError:
                if self.table.load() and self._is_marked(batch):  # by another task
                    raise Conflict from None
                raise
            rows, head.key = with_current_names(rows, head.key, self.table, head.table == self.table.identity())
            if heads and head.key != heads[0].key:
                break
            has_written |= bool(head.previous) and last is None
            if head.previous and head.previous not in staged and not self._is_marked(Batch(head.previous)):
                self.on_loss()
            parts, heads, last = ([rows], [head], batch) if head.truncates else ([*parts, rows], [*heads, head], batch)
            if sum([part.nbytes for part in parts]) >= self.rules.commit_bytes:
                break
        if last is not None:
            if has_written and self.table.was_rolled_back():
                self.on_loss()
            change = change_of(parts, self.table.schema(), heads[0].key, heads[0].truncates, self.table.scan)
            self.table.commit(change, last)
            if any(find_merged_folder(path.rpartition("/")[0]) for path in self.table.written_files):
                self.notify(
                    f"partitions of '{self.table.name}' share a folder, because its disk ignores case. A full VACUUM "
                    "or a removal of orphan files would delete their rows. Normalize the field, or use another disk"
                )

    def _is_marked(self, batch: Batch) -> bool:
        return batch.number <= self.table.mark(batch.writer)

    def _read(self, batch: Batch) -> tuple[Any, Head]:
        assert self.folder is not None
        return read_staged(self.folder, batch)

    def _create(self, schema: Any, properties: dict[str, str]) -> None:
        columns = [field.remove_metadata() for field in schema if not field.name.startswith("rainband.")]
        fields = [each.with_nullable(each.name not in self.rules.key) for each in columns]
        try:
            self.table.create(arrow.schema(fields), {CREATED: "true", **properties})
        except Exception:
            if not self.table.load():  # or else another task has created it
                raise
        self._repair()

    def _repair(self) -> None:
        def repair() -> None:
            for notice in self.table.repair():
                self.notify(notice)

        if CREATED in self.table.properties():
            self._until_no_conflict(repair)
