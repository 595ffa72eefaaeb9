"""Reads tables as they were at one LSN, in the order of their keys."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from itertools import repeat

from rainband.connectors.postgres.catalog import TRANSACTION_SETTINGS, Catalog, Table, cells_of, listed, server_pid
from rainband.sources.capture.changes import SNAPSHOT, Cells, Change, Relation, Transaction

ROWS_AT_ONCE = 10_000


class Snapshot:
    """`catalog` has a connection of its own. Each table is read from behind a key, or whole if that is empty.

    `name` is that of an exported snapshot, or "" for the present moment. `filters` are conditions, by table.
    """

    def __init__(
        self, catalog: Catalog, lsn: int, name: str, tables: Iterable[tuple[Table, Cells]], filters: Mapping[int, str]
    ) -> None:
        self.connection = connection = catalog.connection
        self.lsn = lsn
        connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
        if name:
            connection.execute(f"SET TRANSACTION SNAPSHOT '{name}'")
        connection.execute(TRANSACTION_SETTINGS)  # behind a pooler, the session lacks them
        self.pid = server_pid(connection)
        self.transaction = Transaction(lsn, catalog.rows("SELECT now()")[0][0].timestamp())
        self.relations: deque[Relation] = deque()
        self.estimated_rows = 0
        # All cursors take their locks now, because a table that is rewritten meanwhile would look empty.
        for table, last in tables:
            key = listed(table.key)
            where = f"WHERE ({filters.get(table.oid, 'true')})"
            where += f" AND ({key}) > {catalog.key_literal(table, last)}" if last else ""
            query = f"SELECT {listed(table.types)} FROM {table.target} {where} ORDER BY {key}"
            connection.execute(f"DECLARE rows_{table.oid} NO SCROLL CURSOR FOR {query}")
            self.estimated_rows += catalog.rows(f"EXPLAIN (FORMAT JSON) {query}")[0][0][0]["Plan"]["Plan Rows"]
            self.relations.append(catalog.relation(table, table.types))

    def read(self, limit: int) -> tuple[int, list[Change]]:
        """The oid of a table and its next rows. There are none at its end."""
        relation = self.relations[0]
        rows = cells_of(self.connection.execute(f"FETCH {min(limit, ROWS_AT_ONCE)} FROM rows_{relation.oid}"))
        self.estimated_rows -= len(rows)
        if not rows:
            self.relations.popleft()
        return relation.oid, list(map(Change, repeat(SNAPSHOT), repeat(relation), rows, repeat(self.transaction)))
