"""Reads tables as they are now, for a bounded run. It needs no slot and no publication."""

from __future__ import annotations

from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, override

import psycopg

from rainband.connectors.postgres.catalog import Catalog, connect
from rainband.connectors.postgres.pgoutput import lsn_number
from rainband.connectors.postgres.publication import Publication
from rainband.connectors.postgres.snapshot import Snapshot
from rainband.sources.abilities import ReaderAbility
from rainband.sources.contract import Block, Reader

if TYPE_CHECKING:
    from rainband.connectors.postgres.spout import ChangeSource

END_OF_LOG = "SELECT (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END)::text"


class PresentReader(Reader, ReaderAbility):
    """Its position has the last key of each table by its oid, or None after the last."""

    def __init__(self, source: ChangeSource, position: tuple[tuple[int, object], ...] | None) -> None:
        self.source = source
        self.server = source.address.server(source.context.task)
        self.position = position
        try:
            with ExitStack() as self.connections:
                self._open()
                self.connections = self.connections.pop_all()
        except psycopg.Error as error:
            raise self.server.failure(error) from None

    def _open(self) -> None:
        source = self.source
        connection = self.connections.enter_context(closing(connect(self.server)))
        catalog = Catalog(connection, exact=bool(source.exact_values))
        catalog.find_json_columns = source.find_json_columns
        tables = {table.oid: table for table in [catalog.table(name, needs_key=True) for name in source.tables]}
        for table in tables.values():
            generated = list(catalog.types(table.oid, generated=True))
            source.of_table(table.name).rows.check(table.name, list(table.types), generated)
        self.copied = {oid: dict(self.position or ()).get(oid, ()) for oid in tables}
        unfinished = [(tables[oid], last) for oid, last in self.copied.items() if last is not None]
        filters = Publication(catalog, source.publication).filters()
        self.snapshot = Snapshot(catalog, lsn_number(catalog.rows(END_OF_LOG)[0][0]), "", unfinished, filters)
        self.ended = not unfinished

    def read(self, limit: int) -> Block | tuple[()]:
        try:
            oid, rows = self.snapshot.read(limit)
        except psycopg.Error as error:
            raise self.server.failure(error) from None
        self.copied[oid] = rows[-1].key if rows else None
        self.position, self.ended = tuple(self.copied.items()), not self.snapshot.relations
        return self.source.block_of(rows) if rows else ()

    @property
    @override
    def _is_in_snapshot(self) -> bool:
        return not self.ended

    @property
    def is_at_commit(self) -> bool:
        return self.ended

    def lag(self) -> int:
        return max(1, self.snapshot.estimated_rows)

    def close(self) -> None:
        self.connections.close()
