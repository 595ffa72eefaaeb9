"""Reads tables as they are now, for a bounded run. It needs no binlog."""

from __future__ import annotations

from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, Any, override

from rainband.connectors.mysql.source.catalog import Catalog
from rainband.connectors.mysql.source.snapshot import CHUNK_ROWS, Key, estimate_rows, read_chunk
from rainband.sources.abilities import ReaderAbility
from rainband.sources.contract import Block, Reader

if TYPE_CHECKING:
    from rainband.connectors.mysql.source.spout import MySqlSource

IN_INDEX_ORDER = ("", None)  # in a position, unless release 0.7.0 began its tables, in ascending order


class PresentReader(Reader, ReaderAbility):
    """Reads all tables in one transaction. Its position has the last key of each, or None after the last."""

    def __init__(self, source: MySqlSource, position: Any) -> None:
        self.source = source
        self.position = position
        self.copied: dict[str, Key | None] = {name: dict(position or ()).get(name, ()) for name in source.tables}
        self.ended = all(last is None for last in self.copied.values())
        self.is_ascending = bool(position) and IN_INDEX_ORDER not in position
        self.connection = source.connect()
        with ExitStack() as stack:
            stack.enter_context(closing(self.connection))
            self.catalog = Catalog(self.connection, source, ascending=source.tables if self.is_ascending else ())
            self.catalog.check_columns()
            self.rows_left = sum([estimate_rows(self.connection, self.catalog.existing(name)) for name in self.copied])
            self.connection.run("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
            stack.pop_all()

    def read(self, limit: int) -> Block | tuple[()]:
        name, after = next((name, last) for name, last in self.copied.items() if last is not None)
        table = self.catalog.existing(name)
        chunk = read_chunk(self.catalog, table, after, min(limit, CHUNK_ROWS), self.source.context.wall())
        self.copied[name] = chunk.last
        self.position = tuple(self.copied.items()) if self.is_ascending else (*self.copied.items(), IN_INDEX_ORDER)
        self.ended = all(last is None for last in self.copied.values())
        self.rows_left -= len(chunk.rows)
        return self.source.block_of(chunk.rows) if chunk.rows else ()

    @property
    @override
    def _is_in_snapshot(self) -> bool:
        return not self.ended

    @property
    def is_at_commit(self) -> bool:
        return self.ended

    def lag(self) -> int:
        return max(1, self.rows_left)

    def close(self) -> None:
        self.connection.close()
