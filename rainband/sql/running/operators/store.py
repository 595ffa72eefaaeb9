"""`Store` keeps rows with weights in the state of a bolt, and finds them by the hash of their key.

Each bucket has a few *runs*, which are sorted by hash and cut into *pages*. A page is a record of the state that never
changes, so a checkpoint writes only new ones, and a budget moves old ones to disk. A batch becomes a new run. Runs of
similar size are merged, and that is when a row and its deletion cancel.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, Protocol

import numpy as np

from rainband.sql.database import Connection, empty
from rainband.sql.plan import HASH, INPUT, WEIGHED, WEIGHT, Columns
from rainband.sql.running.execution.statements import Statement
from rainband.sql.running.hashing import stable_order
from rainband.sql.running.tables import Arrow, combined, filtered, from_bytes, to_bytes
from rainband.sql.weights import netted, scan

PAGE_BYTES, DISK_PAGE_BYTES = 4 << 20, 32 << 10
SMALL_ROWS = 256  # a run of so few is always merged with the next batch
CANCEL_ROWS = 64  # fewer are not worth a call of DuckDB
STEP_ROWS = 100_000  # larger merges go step by step, or the worker would pause
MERGE_EFFORT = 8  # how many rows they may move for each one that is added
LAST_HASH = np.uint64(np.iinfo(np.uint64).max)

RESTING, SOURCE, TARGET = range(3)  # the role of a run in such a merge
NUMBER, ROWS, FIRST, LAST = range(4)  # what the index of a run has for each page


class Run(NamedTuple):
    role: int
    pages: Any

    @property
    def rows(self) -> int:
        return int(self.pages[:, ROWS].sum())


class Records(Protocol):
    """The state of the buckets in the current call."""

    def buckets_in(self, hashes: Any) -> Iterator[slice]:
        """Turn to each bucket of these sorted hashes, and say which of them it has."""

    def read(self, record: object) -> bytes: ...

    def write(self, record: object, data: bytes) -> None:
        """Without `data`, delete it."""


class Store:
    """What it returns is not netted: the weights of a row may be spread over several, which add up."""

    def __init__(self, records: Records, name: str, connection: Connection, columns: Columns, page_bytes: int) -> None:
        self.records = records
        self.name = name
        self.page_bytes = page_bytes
        self.no_rows = connection.sql(empty({**columns, **WEIGHED})).to_arrow_table()
        self.netting = Statement(connection, f"SELECT * FROM {netted(scan(INPUT, columns), columns)}")
        self.credit = 0
        self.gained: set[str] = set()  # the columns that a deploy has added since some page was written

    def get(self, hashes: Any) -> Arrow:
        """The rows with these hashes, which are sorted and distinct. Those of one hash come oldest first."""
        found = []
        for part in self.records.buckets_in(hashes):
            wanted = hashes[part]
            for run in self._runs():
                starts = wanted.searchsorted(run.pages[:, FIRST])
                stops = wanted.searchsorted(run.pages[:, LAST], "right")
                for place in np.flatnonzero(starts < stops).tolist():
                    page = self._page(run.pages[place])
                    if len(places := _places(page[HASH].to_numpy(), wanted[starts[place] : stops[place]])):
                        found.append(page.take(places))
        return self._table(found)

    def add(self, rows: Arrow) -> None:
        if not len(rows):
            return
        hashes, merged = np.sort(rows[HASH].to_numpy()), []
        for part in self.records.buckets_in(hashes):
            runs, size = self._runs(), part.stop - part.start
            while runs and runs[-1].role == RESTING and runs[-1].rows <= max(1.5 * size, SMALL_ROWS):
                if runs[-1].rows + size > STEP_ROWS:
                    break
                size += runs[-1].rows
                merged.append(self._remove(runs.pop().pages))
            self._save(runs)
        table = self.sorted(self._table([*[page for pages in reversed(merged) for page in pages], rows]))
        self.credit = min(self.credit, STEP_ROWS) + MERGE_EFFORT * len(rows)
        for part in self.records.buckets_in(table[HASH].to_numpy()):
            runs = self._runs()
            runs.append(Run(RESTING, self._put(table[part], runs)))
            while self.credit > 0 and (runs := _planned(runs)) and any(run.role for run in runs):
                runs = self._merge_step(runs)
            self._save(runs)

    def sorted(self, table: Arrow) -> Arrow:
        """In the order of hashes, and without most of the rows that cancel."""
        hashes = table[HASH].to_numpy()
        order = stable_order(hashes)
        is_deletion = table[WEIGHT].to_numpy()[order] < 0
        if is_deletion.sum() * 2 >= CANCEL_ROWS:
            ordered = hashes[order]
            groups = np.concatenate([[0], np.cumsum(ordered[1:] != ordered[:-1])])
            may_cancel = ((np.bincount(groups, is_deletion) > 0) & (np.bincount(groups) > 1))[groups]
            if may_cancel.sum() >= CANCEL_ROWS:
                table = self._table([table.take(order[~may_cancel]), self.net(table.take(order[may_cancel]))])
                order = stable_order(table[HASH].to_numpy())
        return table.take(order)

    def net(self, table: Arrow) -> Arrow:
        """Equal rows become one, and those whose weights cancel disappear."""
        return self.netting.run({INPUT: table}).to_arrow_table()

    def pass_through(self, after: int, last: int) -> tuple[Arrow, int | None]:
        """For a reader of the current bucket that only moves on: the rows in a range of hashes, and the next hash.

        Pages are deleted once it has passed them.
        """
        found, coming, runs = [], [], []
        for run in self._runs():
            for entry in run.pages[: run.pages[:, LAST].searchsorted(np.uint64(last), "right") + 1]:
                own = (page := self._page(entry))[HASH].to_numpy()
                start, stop = own.searchsorted(np.array([after, last], np.uint64), "right").tolist()
                found.append(page[start:stop])
                coming += own[stop : stop + 1].tolist()
            is_passed = run.pages[:, LAST] <= np.uint64(last)
            self._remove(run.pages[is_passed])
            runs.append(run._replace(pages=run.pages[~is_passed]))
        self._save(runs)
        return self._table(found), min(coming, default=None)

    def everything(self) -> Arrow:
        """All rows of the current bucket."""
        return self._table([self._page(entry) for run in self._runs() for entry in run.pages])

    def clear(self) -> Arrow:
        """Remove all rows of the current bucket, and return them."""
        pages = [page for run in self._runs() for page in self._remove(run.pages)]
        self._save([])
        return self._table(pages)

    def discard(self) -> None:
        """Remove all rows of the current bucket, without reading them."""
        if runs := self._runs():
            for number in [number for run in runs for number in run.pages[:, NUMBER].tolist()]:
                self.records.write((self.name, number), b"")
            self._save([])

    def is_empty(self) -> bool:
        """Whether the current bucket has no rows."""
        return not self.records.read(self.name)

    def read_from(self, start: int, count: int) -> tuple[Arrow, int | None]:
        """Return about `count` rows of the current bucket from the hash `start` on, and where the rest starts."""
        runs, first = self._runs(), np.uint64(start)
        last = _find_last_hash(runs, first, count)
        entries = [entry for run in runs for entry in run.pages if entry[LAST] >= first and entry[FIRST] <= last]
        table = self._table(list(map(self._page, entries)))
        hashes = table[HASH].to_numpy()
        return filtered(table, (first <= hashes) & (hashes <= last)), None if last == LAST_HASH else int(last) + 1

    def take_next(self, count: int) -> Arrow:
        """Remove and return about `count` rows of the current bucket. Each call takes the next range of hashes."""
        cursor = f"{self.name} cursor"
        first = np.uint64(int.from_bytes(self.records.read(cursor)))
        runs = self._runs()
        last = _find_last_hash(runs, first, count)
        self.records.write(cursor, b"" if last == LAST_HASH else (int(last) + 1).to_bytes(8))
        taken = []
        for place, (role, pages) in enumerate(runs):
            start = pages[:, LAST].searchsorted(first)
            stop = pages[:, FIRST].searchsorted(last, "right")
            table = self._table(self._remove(pages[start:stop]))
            hashes = table[HASH].to_numpy()
            is_taken = (first <= hashes) & (hashes <= last)
            taken.append(filtered(table, is_taken))
            rest = self._put(filtered(table, ~is_taken), runs)
            runs[place] = Run(role, np.concatenate([pages[:start], rest, pages[stop:]]))
        self._save(runs)
        return self._table(taken)

    def _merge_step(self, runs: list[Run]) -> list[Run]:
        """Move the lowest hashes from the sources to the target. A reader adds up all runs, so it sees no change."""
        sources = [run for run in runs if run.role == SOURCE]
        reaches = [run.pages[:, ROWS].cumsum().searchsorted(STEP_ROWS // len(sources)) for run in sources]
        ends = [run.pages[at, LAST] for run, at in zip(sources, reaches, strict=True) if at < len(run.pages)]
        limit, moved = min(ends, default=LAST_HASH), []
        for place, run in enumerate(runs):
            if run.role == SOURCE and (count := int((run.pages[:, FIRST] <= np.uint64(limit)).sum())):
                table = self._table(self._remove(run.pages[:count]))
                stop = int(table[HASH].to_numpy().searchsorted(np.uint64(limit), "right"))
                moved.append(table[:stop])
                runs[place] = Run(SOURCE, np.concatenate([self._put(table[stop:], runs), run.pages[count:]]))
        self.credit -= sum(map(len, moved))
        added = self._put(self.sorted(self._table(moved)), runs)
        runs = [Run(TARGET, np.concatenate([run.pages, added])) if run.role == TARGET else run for run in runs]
        if any(run.role == SOURCE and len(run.pages) for run in runs):
            return [run for run in runs if run.role == TARGET or len(run.pages)]
        return [Run(RESTING, run.pages) for run in runs if len(run.pages)]

    def _runs(self) -> list[Run]:
        """Those of the current bucket, oldest first. Their record has the role and the length before each index."""
        entries, runs = np.frombuffer(self.records.read(self.name), np.uint64).reshape(-1, 4), []
        while len(entries):
            role, length = entries[0, :2].tolist()
            runs.append(Run(role, entries[1 : 1 + length]))
            entries = entries[1 + length :]
        return runs

    def _save(self, runs: Sequence[Run]) -> None:
        is_merging = any(run.role == SOURCE and len(run.pages) for run in runs)
        kept = [run for run in runs if len(run.pages) or (is_merging and run.role == TARGET)]
        heads = [np.array([run.role * is_merging, len(run.pages), 0, 0], np.uint64) for run in kept]
        parts = [part.tobytes() for head, run in zip(heads, kept, strict=True) for part in (head, run.pages)]
        self.records.write(self.name, b"".join(parts))

    def _page(self, entry: Any) -> Arrow:
        page = from_bytes(self.records.read((self.name, int(entry[NUMBER]))))
        if page.num_columns < self.no_rows.num_columns:  # `_table` fills them with NULL
            self.gained.update({*self.no_rows.column_names} - {*page.column_names})
        return page

    def _remove(self, entries: Any) -> list[Arrow]:
        pages = list(map(self._page, entries))
        for number in entries[:, NUMBER].tolist():
            self.records.write((self.name, number), b"")
        return pages

    def _put(self, table: Arrow, runs: Sequence[Run]) -> Any:
        """Write sorted rows as pages with numbers that none of the `runs` has. Returns their index."""
        number = max([int(run.pages[:, NUMBER].max()) for run in runs if len(run.pages)], default=0)
        hashes, entries = table[HASH].to_numpy(), []
        size = max(1, self.page_bytes * len(table) // max(1, table.nbytes))
        for start in range(0, len(table), size):
            page, number = table[start : start + size], number + 1
            self.records.write((self.name, number), to_bytes(page))
            entries.append((number, len(page), hashes[start], hashes[start + len(page) - 1]))
        return np.array(entries, np.uint64).reshape(-1, 4)

    def _table(self, parts: Sequence[Arrow]) -> Arrow:
        return combined([self.no_rows, *parts]) if parts else self.no_rows


def _find_last_hash(runs: Sequence[Run], first: Any, count: int) -> Any:
    """Return the end of the range of hashes from `first` on that has about `count` rows."""
    ahead = sorted([(page[LAST], page[ROWS]) for run in runs for page in run.pages if page[LAST] >= first])
    reach = int(np.cumsum([rows for _, rows in ahead]).searchsorted(count))
    return ahead[reach][0] if reach < len(ahead) - 1 else LAST_HASH


def _planned(runs: list[Run]) -> list[Run]:
    """The runs with a merge under way, if there is none yet and neighbours of similar size call for one."""
    if any(run.role for run in runs):
        return runs
    sizes = [run.rows for run in runs]
    for stop in range(len(runs), 1, -1):
        start = stop - 1
        while start and sizes[start - 1] <= 1.5 * sum(sizes[start:stop]):
            start -= 1
        if stop - start > 1:
            sources = [Run(SOURCE, run.pages) for run in runs[start:stop]]
            return [*runs[:start], Run(TARGET, runs[0].pages[:0]), *sources, *runs[stop:]]
    return runs


def _places(own: Any, wanted: Any) -> Any:
    """Where the sorted hashes `own` have one of those that are `wanted`."""
    if len(wanted) == 1:  # as in most of the small pages on disk
        return np.arange(own.searchsorted(wanted[0]), own.searchsorted(wanted[0], "right"))
    starts = own.searchsorted(wanted)
    is_there = own[np.minimum(starts, len(own) - 1)] == wanted
    starts = starts[is_there]
    sizes = own.searchsorted(wanted[is_there], "right") - starts
    return np.repeat(starts - sizes.cumsum() + sizes, sizes) + np.arange(sizes.sum())
