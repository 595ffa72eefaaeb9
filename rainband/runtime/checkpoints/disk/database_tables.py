"""The tables of a `StateDatabase`. Rows are stored under their ids, which begin with their key groups.

So the groups that a task gains are added side by side, and those that it loses are one range to delete. If the id of a
row is taken by another key, the row is *displaced*: it gets a free id in its group, in which the bit DISPLACED is set.

SQLite has no checksums. So each row has the CRC-32 of its data, and its id vouches for its key. A row that fails either
check makes the worker build the database again, before the row reaches a call or a checkpoint file.
"""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Iterator, Sequence
from itertools import count, starmap
from math import inf
from operator import itemgetter
from typing import Any

from rainband.messaging.checksums import crc32
from rainband.runtime.checkpoints.disk.database import StateDatabase, TableContents
from rainband.state.disk.stored import DATED, GROUP_SHIFT, HASH_BITS, PLAIN, Block, id_of
from rainband.state.key_group_sets import flags_of, runs_of, unpacked

STATEMENT_ROWS = 2048
STATEMENT_BYTES = 1 << 20  # a cached statement keeps a copy of its last values
LOADED_ROWS = 100  # records differ in size, and each size of statement must be compiled
PAGE_ROWS = 64
KEYS_AT_ONCE = 32
DISPLACED = 1 << HASH_BITS
UPSERT = "DO UPDATE SET data = excluded.data, due = excluded.due, rank = excluded.rank"
UNCHECKED = -1  # in the place of the checksum, in tables that earlier releases have made
IS_OWN = f"substr(?1, (id >> {GROUP_SHIFT}) + 1, 1) = x'31'"


def id_ranges(groups: int) -> list[tuple[int, int]]:
    """The first and the last id of each run of groups."""
    return [(first << GROUP_SHIFT, (last + 1 << GROUP_SHIFT) - 1) for first, last in runs_of(groups)]


def with_column(values: list[Any], width: int, column: list[int]) -> list[Any]:
    """Rows of `width` values each, with one more at their end."""
    longer = values + column
    for at in range(width):
        longer[at :: width + 1] = values[at::width]
    longer[width :: width + 1] = column
    return longer


def create_table(database: StateDatabase, index: int) -> int:
    """Call it in a transaction. Returns the number of the table."""
    number = max(database.contents.tables, default=-1) + 1
    name, group = f"rows_{number}", f"id >> {GROUP_SHIFT}"
    added = f"INSERT INTO sizes VALUES ({number}, new.{group}, 1) ON CONFLICT (number, key_group) DO UPDATE SET"
    deleted = f"UPDATE sizes SET size = size - 1 WHERE number = {number} AND key_group = old.{group}"
    for statement in (
        f"CREATE TABLE {name} (id INTEGER PRIMARY KEY, key, data BLOB, due REAL, rank REAL, crc INTEGER)",
        f"CREATE INDEX due_{name} ON {name} (due, rank) WHERE due IS NOT NULL",
        f"CREATE INDEX displaced_{name} ON {name} (key) WHERE id & {DISPLACED}",
        # Counting the rows of some groups at a start would take as long as they are large.
        f"CREATE TRIGGER added_{name} AFTER INSERT ON {name} BEGIN {added} size = size + 1; END",
        f"CREATE TRIGGER deleted_{name} AFTER DELETE ON {name} BEGIN {deleted}; END",
    ):
        database.writer.execute(statement)
    database.contents.tables[number] = TableContents(index)
    return number


def delete_groups(database: StateDatabase, number: int, groups: int, limit: int) -> int:
    """Delete up to `limit` rows, or all if it is -1. Call it in a transaction. Returns how many."""
    statement = f"DELETE FROM rows_{number} WHERE id IN (SELECT id FROM rows_{number} WHERE id BETWEEN ? AND ? LIMIT ?)"
    deleted = 0
    for first, last in id_ranges(groups):
        deleted += database.writer.execute(statement, (first, last, limit - deleted)).rowcount
    return deleted


def delete_stray_rows(database: StateDatabase, limit: int) -> bool:
    """Delete up to `limit` rows outside the loaded ranges, and tables without any. Returns whether more may be left."""
    with database.transaction():
        for number, contents in list(database.contents.tables.items()):
            found = database.writer.execute("SELECT key_group FROM sizes WHERE number = ? AND size > 0", (number,))
            stray = sum([1 << group for (group,) in found])
            for loaded in contents.loaded_ranges:
                stray &= ~unpacked(loaded.groups)
            limit -= delete_groups(database, number, stray, limit)
            if limit == 0:
                return True
            if not contents.loaded_ranges:
                database.writer.execute(f"DROP TABLE rows_{number}")
                database.writer.execute("DELETE FROM sizes WHERE number = ?", (number,))
                del database.contents.tables[number]
    return False


class DatabaseTable:
    """A `StoredTable` that shows the rows of some key `groups`, and can also be written. Call `open` first."""

    def __init__(self, database: StateDatabase, groups: int) -> None:
        self.database = database
        self.groups = groups
        self.flags = flags_of(groups)
        self.ranges = id_ranges(groups)
        self.number = -1
        self.name = self.find = self.data = ""  # `data` selects the data and its checksum
        self.has_checksums = True
        self.displaced: dict[tuple[int, object], int] = {}  # by group and key

    def open(self, number: int) -> None:
        """Use the table with this number. Call it in a transaction."""
        self.number, self.name = number, f"rows_{number}"
        columns = self.database.writer.execute(f"SELECT name FROM pragma_table_info('{self.name}')").fetchall()
        self.has_checksums = ("crc",) in columns
        self.data = "data, crc" if self.has_checksums else f"data, {UNCHECKED}"
        self.find = f"SELECT key, {self.data} FROM {self.name} WHERE id = ?"
        statement = f"SELECT id, key FROM {self.name} INDEXED BY displaced_{self.name} WHERE id & {DISPLACED}"
        self.displaced = {(at >> GROUP_SHIFT, key): at for at, key in self.database.writer.execute(statement)}

    @property
    def contents(self) -> TableContents:
        return self.database.contents.tables[self.number]

    def damaged(self, error: Exception) -> Exception:
        with contextlib.suppress(OSError):
            self.database.bad_row_note.touch()
        return self.database.damaged(error)

    # Reading

    def _checked(self, data: object, check: object) -> bytes:
        if not isinstance(data, bytes) or (check != crc32(data) and self.has_checksums):
            raise self.database.damaged(ValueError("a row has an invalid checksum"))
        return data

    def _check_key(self, row_id: int, key: object) -> None:
        if not isinstance(key, int | str) or not (row_id & DISPLACED or id_of(row_id >> GROUP_SHIFT, key) == row_id):
            raise self.database.damaged(
                ValueError("a row is stored in the wrong place, so its key may have appeared to have no state")
            )

    def size(self) -> int:
        """The number of rows. Call it in a transaction."""
        statement = "SELECT total(size) FROM sizes WHERE number = ?2 AND substr(?1, key_group + 1, 1) = x'31'"
        return int(self.database.writer.execute(statement, (self.flags, self.number)).fetchone()[0])

    def get(self, row_id: int, key: object) -> bytes | None:
        if self.displaced:
            row_id = self.displaced.get((row_id >> GROUP_SHIFT, key), row_id)
        found = self.database.find(self.find, row_id)
        if found is None:
            return None
        if found[0] == key:
            return self._checked(found[1], found[2])
        self._check_key(row_id, found[0])
        return None

    def get_many(self, ids: list[int], keys: list[object]) -> list[bytes | None]:
        found: dict[object, bytes] = {}
        statement = f"SELECT id, key, {self.data} FROM {self.name} WHERE id IN (?{',?' * (KEYS_AT_ONCE - 1)})"
        ids = self._placed(ids, keys)
        asked = dict(zip(ids, keys, strict=True))
        padded = ids + ids[-1:] * (-len(ids) % KEYS_AT_ONCE)  # so that one compiled statement serves all
        with self.database.reading() as reader:
            for start in range(0, len(ids), KEYS_AT_ONCE):
                for at, key, data, check in reader.execute(statement, padded[start : start + KEYS_AT_ONCE]):
                    if asked[at] != key:
                        self._check_key(at, key)
                    found[key] = self._checked(data, check)
        return list(map(found.get, keys))

    def _placed(self, ids: list[int], keys: Sequence[object]) -> list[int]:
        if not self.displaced:
            return ids
        return [self.displaced.get((at >> GROUP_SHIFT, key), at) for at, key in zip(ids, keys, strict=True)]

    def with_prefix(self, prefix: str, group: int | None) -> Iterator[bytes]:
        # In pages, because an open cursor would keep the writer waiting.
        condition = "id BETWEEN ? AND ? AND key > ? AND key < ?"
        statement = f"SELECT id, {self.data} FROM {self.name} WHERE {condition} ORDER BY id LIMIT {PAGE_ROWS}"
        for first, last in self.ranges if group is None else id_ranges(self.groups & 1 << group):
            after = first - 1
            while page := list(self.database.read(statement, (after + 1, last, prefix, prefix + "\x7f"))):
                after = page[-1][0]
                yield from [self._checked(data, check) for _, data, check in page]

    def page_from(self, start: int, limit: int) -> list[Any]:
        condition = f"id BETWEEN ? AND ? AND NOT id & {DISPLACED}"
        statement = f"SELECT id, key, {self.data} FROM {self.name} WHERE {condition} ORDER BY id LIMIT ?"
        page: list[Any] = []
        for first, last in self.ranges:
            if last >= start and len(page) < limit:
                rows = self.database.read(statement, (max(first, start), last, limit - len(page)))
                page += [(at, key, self._checked(data, check)) for at, key, data, check in rows]
        end = page[-1][0] if len(page) == limit else inf
        for group, key in list(self.displaced):
            is_here = self.groups >> group & 1 and start <= id_of(group, key) <= end
            if is_here and (data := self.get(id_of(group, key), key)) is not None:
                page.append((id_of(group, key), key, data))
        return sorted(page, key=itemgetter(0))

    def due_after(self, position: tuple[float, float, int], until: float, limit: int) -> list[Any]:
        # SQLite would search a comparison of all three by the time alone, and millions of rows may have one time.
        found: list[Any] = []
        for condition in ("due = ?2 AND rank = ?3 AND id > ?4", "due = ?2 AND rank > ?3", "due > ?2 AND due <= ?5"):
            statement = f"{self._due(f'due, rank, id, {self.data}', condition)} ORDER BY 1, 2, 3 LIMIT ?6"
            found += self.database.read(statement, (self.flags, *position, until, limit - len(found)))
        return [(due, rank, at, self._checked(data, check)) for due, rank, at, data, check in found]

    def first_due(self, after: float) -> float:
        found = list(self.database.read(f"{self._due('due', 'due > ?2')} ORDER BY 1 LIMIT 1", (self.flags, after)))
        return float(found[0][0]) if found else inf

    def due_before(self, time: float) -> Iterator[bytes]:
        statement = f"{self._due(self.data, 'due < ?2')} ORDER BY due DESC"
        return starmap(self._checked, self.database.read(statement, (self.flags, time)))

    def _due(self, columns: str, condition: str) -> str:
        return f"SELECT {columns} FROM {self.name} INDEXED BY due_{self.name} WHERE {condition} AND {IS_OWN}"

    def rows_from(self, start: int, size: int) -> tuple[Block, int]:
        """About `size` bytes of neighbouring rows from the id `start` on, and the id after the last of them."""
        width = DATED if self.contents.has_dated else PLAIN
        columns = f"id, key, {self.data}" if width == PLAIN else f"id, key, {self.data}, due, rank"
        statement = f"SELECT {columns} FROM {self.name} WHERE id BETWEEN ? AND ? ORDER BY id"
        values: list[Any] = []
        for first, last in self.ranges:
            if last < start:
                continue
            with self.database.reading() as reader:
                rows = reader.execute(statement, (max(first, start), last))
                for row in rows:
                    values += row
                    self._check_key(row[0], row[1])
                    size -= len(self._checked(row[2], row[3]))
                    if size <= 0:
                        break
                rows.close()
            if values:
                del values[3 :: width + 1]
                start = values[-width] + 1
                break
        if self.displaced:  # another database may have to displace other rows
            rows_here = zip(values[::width], values[1::width], strict=True)
            values[::width] = [id_of(at >> GROUP_SHIFT, key) if at & DISPLACED else at for at, key in rows_here]
        return Block(False, width, values), start

    # Writing, always in a transaction

    def date_all(self) -> None:
        """Let rows from a version without a time to live be found as those whose time has yet to begin."""
        if self.contents.has_undated:
            self.database.writer.execute(f"UPDATE {self.name} SET due = ?, rank = 0 WHERE due IS NULL", (inf,))
            self.contents.has_dated, self.contents.has_undated = True, False

    def load(self, block: Block) -> None:
        """As `write`, where no other thread competes."""
        self.write(block, LOADED_ROWS)

    def write(self, block: Block, rows_max: int = STATEMENT_ROWS) -> None:
        """Store or delete rows, each of which has another key."""
        width, values, name = block.width, block.values.copy(), self.name
        ids = values[::width] = self._placed(values[::width], values[1::width])
        if block.is_deleted:
            del values[2::width]
            found = f"SELECT id FROM (VALUES {{}}) CROSS JOIN {name} ON id = column1 AND key = column2"
            self._run(f"DELETE FROM {name} WHERE id IN ({found})", "(?,?)", values, rows_max)
        elif values:
            self._note(block)
            if self._insert(values, width, rows_max) < len(ids):
                self._displace(values, width)

    def _note(self, block: Block) -> None:
        contents, ranks = self.contents, block.values[4::DATED] if block.width == DATED else [None]
        contents.has_dated |= block.width == DATED
        contents.has_undated |= None in ranks
        contents.last_rank = max(contents.last_rank, max(filter(None, ranks), default=0.0))

    def _insert(self, values: list[Any], width: int, rows_max: int) -> int:
        data = values[2::width]
        # A power of two, because each size of statement must be compiled.
        fitting = STATEMENT_BYTES >> (sum(map(len, data)) // len(data)).bit_length()
        if fitting >= rows_max:
            values[2::width] = map(bytearray, data)  # sqlite3 binds bytes more slowly than it takes to copy a few
        marks, upsert = "?,?,?,?,?" if width == DATED else "?,?,?,NULL,NULL", UPSERT
        if self.has_checksums:
            marks, upsert = f"{marks},?", f"{upsert}, crc = excluded.crc"
            values = with_column(values, width, list(map(crc32, data)))
        # With FAIL, SQLite keeps no copy of each page to undo just this statement.
        statement = f"INSERT OR FAIL INTO {self.name} VALUES {{}} ON CONFLICT (id) {upsert} WHERE key = excluded.key"
        return self._run(statement, f"({marks})", values, min(rows_max, fitting))

    def _displace(self, values: list[Any], width: int) -> None:
        """Store the rows whose ids other keys have."""

        def key_at(at: int) -> object:
            found = self.database.writer.execute(f"SELECT key FROM {self.name} WHERE id = ?", (at,)).fetchone()
            return None if found is None else found[0]

        for start in range(0, len(values), width):
            at, key, *rest = values[start : start + width]
            if key_at(at) != key:
                group = at >> GROUP_SHIFT
                free = next(at for at in count(group << GROUP_SHIFT | DISPLACED) if key_at(at) is None)
                self.displaced[group, key] = free
                self._insert([free, key, *rest], width, 1)

    def _run(self, statement: str, marks: str, values: list[object], rows_max: int) -> int:
        """One statement takes many rows, because after each this thread waits for the GIL. Returns the changes."""
        changes, writer, width = 0, self.database.writer, marks.count("?")
        count = width * max(1, min(rows_max, writer.getlimit(sqlite3.SQLITE_LIMIT_VARIABLE_NUMBER) // width))
        for start in range(0, len(values), count):
            some = values[start : start + count]
            changes += writer.execute(statement.format(",".join([marks] * (len(some) // width))), some).rowcount
        return changes
