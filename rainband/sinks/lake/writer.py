"""Stages the batches of one task, and commits staged batches. The package's docstring says why that is exact."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec
import pyarrow as arrow

from rainband import Batch, FailTuple, RainbandError, Tuple, UsageError
from rainband.sinks.arrow_tables import arrow_schema
from rainband.sinks.folders import Folder
from rainband.sinks.lake.rows import change_of, columns_to_stage, staged_rows
from rainband.sinks.lake.table import Change, Conflict, LakeTable, storable
from rainband.sinks.staging import STAGED, staged_in
from rainband.sinks.table_sink import Deletions

HEAD = b"rainband"
CONFLICTS_MAX = 50  # in a row. Each means that another writer has got ahead


class Rules(NamedTuple):
    """The arguments of the sink that say how rows are written."""

    key: tuple[str, ...]
    partition_by: tuple[str, ...]
    of: type | None
    deletions: Deletions
    commit_bytes: int


class Head(msgspec.Struct):
    """Stored with a staged batch, because a sink with other arguments may commit it."""

    previous: str
    key: list[str]
    truncates: bool


class LakeWriter:
    """After an error other than FailTuple, use a new one. `on_loss` is called if the table lacks written rows."""

    def __init__(self, table: LakeTable, rules: Rules, on_loss: Callable[[], None]) -> None:
        self.table = table
        self.rules = rules
        self.on_loss = on_loss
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
        if self.folder is None:
            self._create(self._first_schema(tups))
            self.folder = self.table.folder()
        columns = columns_to_stage(tups, rules.key, rules.deletions)
        self._add_columns(tups, columns.keys())
        try:
            rows = staged_rows(tups, columns, self.table, rules.key, rules.deletions)
        except FailTuple:
            schema = self.table.schema()
            if not self.table.load() or self.table.schema() == schema:  # or else a user has just widened a column
                raise
            rows = staged_rows(tups, columns, self.table, rules.key, rules.deletions)
        rows = rows.replace_schema_metadata({HEAD: msgspec.json.encode(Head(previous, [*rules.key], truncates))})
        with self.folder.writing(_file_of(batch)) as file, arrow.ipc.new_stream(file, rows.schema) as stream:
            stream.write_table(rows)
        self.last[batch.writer] = batch
        self.staged_bytes += rows.nbytes
        if self.staged_bytes >= rules.commit_bytes:
            self.publish()

    def publish(self, *, of_all: bool = False) -> None:
        """Commit the batches of the writers of this task, or of all writers."""
        if self.folder is None:
            if not self.table.load():
                return
            self.folder = self.table.folder()
        # A listing may miss a file that appears meanwhile and show a later one. The next one has all before those.
        newest = {batch.writer: batch.number for batch in sorted(staged_in(self.folder), key=_number_of)}
        staged = sorted(staged_in(self.folder), key=_number_of)
        exists = self.table.load()
        for last in self.last.values():
            if last not in staged and not (exists and self._is_marked(last)):
                self.on_loss()
        for writer in sorted(newest.keys() if of_all else newest.keys() & self.last.keys()):
            own = [batch for batch in staged if batch.writer == writer and batch.number <= newest[writer]]
            if own and not exists:  # it was dropped since these were staged
                self._create(self._read(own[-1]).schema)
                exists = True
            self._commit_all(own, staged)
        self.folder = self.table.folder() if exists else None  # a new table may be elsewhere, and credentials expire
        self.staged_bytes = 0

    def has_rows(self) -> bool:
        return self.folder is not None and any(map(len, self.table.scan()))

    def delete_all(self) -> None:
        if self.folder is not None:
            self._until_no_conflict(
                lambda: self.table.commit(Change(self.table.schema().empty_table(), None, True), None)
            )

    def _commit_all(self, batches: list[Batch], staged: Collection[Batch]) -> None:
        assert self.folder is not None
        while not all(map(self._is_marked, batches)):
            self._until_no_conflict(lambda: self._commit_some(batches, staged))
        self.folder.remove(list(map(_file_of, batches)))

    def _until_no_conflict(self, commit: Callable[[], None]) -> None:
        for _ in range(CONFLICTS_MAX):
            with suppress(Conflict):
                return commit()
            if not self.table.load():
                break
        raise RainbandError(f"others keep changing the table '{self.table.name}' during commits", "It is tried again")

    def _commit_some(self, batches: list[Batch], staged: Collection[Batch]) -> None:
        """Commit the first batches that the table lacks, as many as `commit_bytes` allows in memory."""
        parts: list[Any] = []
        heads: list[Head] = []
        last, has_written = None, False
        for batch in [each for each in batches if not self._is_marked(each)]:
            try:
                rows = self._read(batch)
            except FileNotFoundError:
                if self.table.load() and self._is_marked(batch):  # by another task
                    raise Conflict from None
                raise
            head = msgspec.json.decode(rows.schema.metadata[HEAD], type=Head)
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

    def _is_marked(self, batch: Batch) -> bool:
        return batch.number <= self.table.mark(batch.writer)

    def _read(self, batch: Batch) -> Any:
        assert self.folder is not None
        return arrow.ipc.open_stream(self.folder.read(_file_of(batch))).read_all()

    def _chosen(self, tups: Sequence[Tuple], omitted: Collection[str]) -> dict[str, Any]:
        """The types of new columns, with None for one that has no value to choose by."""
        types = {}
        for field in arrow_schema(tups, self.rules.of, omitted=omitted):
            is_text = field.name in self.rules.key and arrow.types.is_nested(field.type)
            kind = arrow.string() if is_text else storable(field.type, self.table.types)
            types[field.name] = None if arrow.types.is_null(field.type) else kind
        return types

    def _first_schema(self, tups: Sequence[Tuple]) -> Any:
        types = self._chosen(tups, self.rules.deletions.delete_if)
        if untyped := [name for name in self.rules.key if types.get(name) is None]:
            raise FailTuple(f"the key '{untyped[0]}' is None", tups=tups)
        needed = types if all(kind is None for kind in types.values()) else self.rules.partition_by
        types |= {name: arrow.string() for name in needed if types.get(name) is None}
        return arrow.schema({name: kind for name, kind in types.items() if kind is not None})

    def _create(self, schema: Any) -> None:
        columns = [field for field in schema if not field.name.startswith("rainband.")]
        try:
            self.table.create(arrow.schema([each.with_nullable(each.name not in self.rules.key) for each in columns]))
        except Exception:
            if not self.table.load():  # or else another task has created it
                raise

    def _add_columns(self, tups: Sequence[Tuple], fields: Collection[str]) -> None:
        known = {*self.table.schema().names, *self.rules.deletions.delete_if}
        if known.issuperset(fields):
            return
        if not self.table.is_own():
            unknown = next(name for name in fields if name not in known)
            problem = f"the table '{self.table.name}' has no column '{unknown}'"
            raise UsageError(problem, "Add it, or emit no such field")

        def add() -> None:
            if lacking := {name: new[name] for name in new if name not in self.table.schema().names}:
                self.table.add_columns(arrow.schema(lacking))

        new = {name: kind for name, kind in self._chosen(tups, known).items() if kind is not None}
        if new and self.table.load():
            self._until_no_conflict(add)


def _file_of(batch: Batch) -> str:
    return f"{STAGED}/.{batch}"


def _number_of(batch: Batch) -> int:
    return batch.number
