"""Keeps the timestamps of batches in the table `rainband_batches`.

A writer's row is changed by a lightweight transaction, so two copies of a task agree. It also has the id of the sink's
table, which shows one that was made anew.
"""

from __future__ import annotations

from uuid import NAMESPACE_URL, uuid5

from rainband import Batch
from rainband.connectors.cassandra.connection import CassandraConnection, quoted
from rainband.sinks.batch_clock import ALL_WRITERS, BatchClock

BATCHES = "rainband_batches"
COLUMNS = "target text, writer text, number bigint, stamp bigint, id uuid, PRIMARY KEY ((target, writer))"
TABLE_ID = "SELECT id FROM system_schema.tables WHERE keyspace_name = %s AND table_name = %s"
ROW = "WHERE target = %s AND writer = %s"


class CassandraClock(BatchClock):
    """The clock of one connection's table, in microseconds."""

    def __init__(self, cassandra: CassandraConnection) -> None:
        self.cassandra = cassandra
        self.batches = f"{quoted(cassandra.keyspace)}.{BATCHES}"
        self.target = cassandra.table.name
        if BATCHES not in cassandra.tables:
            # With one id, tasks that create it at the same time on different nodes create the same table.
            batches_id = uuid5(NAMESPACE_URL, self.batches)
            cassandra.run(f"CREATE TABLE IF NOT EXISTS {self.batches} ({COLUMNS}) WITH ID = {batches_id}")
        ((self.table_id,),) = cassandra.run(TABLE_ID, cassandra.keyspace, self.target)

    def has_batch(self, batch: Batch) -> bool:
        """Whether this very table has got the batch."""
        rows = self.cassandra.run(f"SELECT number, id FROM {self.batches} {ROW}", self.target, batch.writer)
        return any(number >= batch.number and table_id == self.table_id for number, table_id in rows)

    def read(self, writer: str) -> tuple[int, int] | None:
        rows = self.cassandra.run(f"SELECT number, stamp FROM {self.batches} {ROW}", self.target, writer)
        if not rows:
            return None
        ((number, stamp),) = rows
        return number or 0, stamp  # the row of all writers has no number

    def replace(self, writer: str, old: tuple[int, int] | None, new: tuple[int, int]) -> bool:
        claim = f"UPDATE {self.batches} SET number = %s, stamp = %s, id = %s {ROW} IF number = %s"
        old_number = None if old is None else old[0]
        return bool(self.cassandra.run(claim, *new, self.table_id, self.target, writer, old_number)[0][0])

    def now(self) -> int:
        ((now_ms,),) = self.cassandra.run("SELECT toUnixTimestamp(now()) FROM system.local")
        return int(1000 * now_ms)

    def _raise_highest(self, timestamp: int) -> None:
        """It is written with itself as the timestamp, so the highest one stays without a transaction."""
        update = f"UPDATE {self.batches} USING TIMESTAMP %s SET stamp = %s {ROW}"
        self.cassandra.run(update, timestamp, timestamp, self.target, ALL_WRITERS)
