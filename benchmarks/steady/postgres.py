"""A mirror from PostgreSQL to PostgreSQL on two worker processes. A row's delay ends when a query can see its copy."""

from __future__ import annotations

import os
import time
from contextlib import closing

import psycopg
from servers.postgres import LogicalPostgres

from benchmarks.peers.processes import cpu_seconds
from benchmarks.steady.traffic import TICK_S, Figures, Traffic
from rainband import LocalCluster, Topology, TopologyBuilder
from rainband.sinks import SqlSink
from rainband.sources import PostgresChanges


class Inserts(Traffic):
    """The rows that are due at one moment are one transaction."""

    def __init__(self, writer: psycopg.Connection, reader: psycopg.Connection) -> None:
        super().__init__()
        self.writer, self.reader = writer, reader
        self.first_missing = 0

    def send(self, rows: range) -> None:
        insert = "INSERT INTO orders SELECT n, 'c' || n %% 1000, 250 FROM generate_series(%s::bigint, %s::bigint) n"
        self.writer.execute(insert, (rows[0], rows[-1]))

    def receive(self) -> list[int]:
        time.sleep(TICK_S)
        while self.first_missing in self.arrived_at:
            self.first_missing += 1
        return [row for (row,) in self.reader.execute("SELECT id FROM copies WHERE id >= %s", (self.first_missing,))]


def mirror(url: str, delivery: str) -> Topology:
    builder = TopologyBuilder("mirror", {"topology.workers": 2, "topology.sink.delivery": delivery})
    builder.set_spout("orders", PostgresChanges("orders", url=url, outputs=["id", "customer", "cents"]))
    sink = SqlSink("copies", url=url, key=["id"], delete_if={"op": "delete"})
    builder.set_bolt("copies", sink, 2).fields_grouping("orders", ["id"])
    return builder.create_topology()


def run(delivery: str, seconds: float) -> Figures:
    """The CPU is that of the workers and the daemons, without the server. Raises WrongCount."""
    with closing(LogicalPostgres()) as server:
        server.start()
        with (
            psycopg.connect(server.url, autocommit=True) as writer,
            psycopg.connect(server.url, autocommit=True) as reader,
            LocalCluster(processes=True, supervisors=1, slots=2) as cluster,
        ):
            for table in ("orders", "copies"):
                writer.execute(f"CREATE TABLE {table} (id bigint PRIMARY KEY, customer text, cents bigint)")
            assert server.process is not None
            server_pid = server.process.pid
            cluster.submit(mirror(server.url, delivery))

            def cpu_s() -> float:
                ours = cpu_seconds([os.getpid()], descendants=True) - cpu_seconds([os.getpid()])
                return ours - cpu_seconds([server_pid], descendants=True)

            return Inserts(writer, reader).measure(cpu_s, seconds)
