"""CassandraSink."""

from __future__ import annotations

from contextlib import closing
from typing import Any

from cassandra.concurrent import execute_concurrent_with_args
from servers.cassandra import Cassandra

from benchmarks.results import WrongCount
from benchmarks.sinks import ROWS
from benchmarks.stores import cpu, memory
from rainband.connectors.cassandra.connection import REQUESTS_AT_ONCE
from rainband.sinks import CassandraSink

FEW_ROWS = 100_000  # so many may wait for a sink, so fewer would not show its limit


def measure(rounds: int) -> dict[str, Any]:
    def created(name: str) -> str:
        session.execute(f"CREATE TABLE {name} (id bigint PRIMARY KEY, item text, cents bigint, weight double)")
        return name

    def sink(name: str) -> CassandraSink:
        return CassandraSink(created(name), key=["id"], url=server.url)

    def check(name: str, rows: int) -> None:
        if (found := sum(1 for _ in session.execute(f"SELECT id FROM {name}"))) != rows:
            raise WrongCount(f"the table {name} has {found:,} rows instead of {rows:,}")

    def bare(batches: list[list[tuple]]) -> None:
        for rows in batches:
            execute_concurrent_with_args(session, insert, rows, REQUESTS_AT_ONCE)

    with closing(Cassandra()) as server:
        server.start()
        session = server.session
        insert = session.prepare(f"INSERT INTO {created('bare')} (id, item, cents, weight) VALUES (?, ?, ?, ?)")
        found = cpu.of_sink(sink("ours"), bare, rounds, batches=1)
        check("ours", len(ROWS))
        found |= memory.of_sink(lambda rows: sink(f"memory{rows}"), FEW_ROWS)
        check(f"memory{10 * FEW_ROWS}", 10 * FEW_ROWS)
    return found
