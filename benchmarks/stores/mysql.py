"""MySqlChanges beside the library mysql-replication. Both turn a backlog of inserts into rows, outside a topology."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from typing import Any

from pymysqlreplication import BinLogStreamReader
from pymysqlreplication.row_event import WriteRowsEvent
from servers.mysql import BinlogMariaDb, BinlogServer, MySql

from benchmarks.results import WrongCount
from benchmarks.stores import cpu
from rainband import TopologyBuilder, TopologyContext
from rainband.sources import MySqlChanges

COLUMNS = {
    "id": "BIGINT PRIMARY KEY",
    "buyer": "INT",
    "item": "VARCHAR(40)",
    "price": "DECIMAL(10,2)",
    "n": "SMALLINT",
    "status": "ENUM('new', 'paid')",
    "at": "DATETIME(6)",
    "note": "VARCHAR(200)",
}
ROW = "({0}, {0} % 977, 'item {0}', {0} / 100, 3, 'paid', '2026-01-02 03:04:05.678', 'leave it at the door')"
BACKLOGS = {"large": (40_000, 1000), "small": (10_000, 1)}  # the number of rows, and those in one transaction


def measure(rounds: int) -> dict[str, Any]:
    figures = {}
    for name, kind in {"mysql": MySql, "mariadb": BinlogMariaDb}.items():
        with closing(kind()) as server:
            server.start()
            figures[name] = {table: compare(server, table, *sizes, rounds) for table, sizes in BACKLOGS.items()}
    return figures


def compare(server: BinlogServer, table: str, rows: int, transaction_rows: int, rounds: int) -> dict[str, float]:
    server.run(f"CREATE TABLE {table} ({', '.join(map(' '.join, COLUMNS.items()))})")
    spout = MySqlChanges(table, url=server.url, outputs=list(COLUMNS), snapshot=False)
    builder = TopologyBuilder("benchmark")
    builder.set_spout("rows", spout)
    plan = builder.create_topology().plan
    source = spout.make_source()
    source.start(spout.source_context(TopologyContext(plan, plan.tasks["rows"].start)))
    with closing(source.open("0", None)) as reader:
        position = reader.position
    file, offset, *_ = server.run("SHOW BINARY LOG STATUS" if isinstance(server, MySql) else "SHOW MASTER STATUS")[0]
    batches = [range(first, first + transaction_rows) for first in range(0, rows, transaction_rows)]
    server.run(*[f"INSERT INTO {table} VALUES {', '.join(map(ROW.format, batch))}" for batch in batches])
    figures = cpu.beside(
        ours=partial(read_with_spout, source, position, rows),
        bare=partial(read_with_library, server, file, offset, rows),
        rows=rows,
        rounds=rounds,
    )
    return {
        "rows per CPU s": round(1e6 / figures["cpu_us"], -3),
        "times the library": round(1 / figures["cpu_ratio"], 1),
    }


def read_with_spout(source: Any, position: Any, rows: int) -> None:
    with closing(source.open("0", position)) as reader:
        while rows > 0:
            if block := reader.read(1000):
                rows -= sum([isinstance(row, tuple) for row in block.decode()])
            else:
                reader.log.stream.wait()


def read_with_library(server: BinlogServer, file: str, offset: int, rows: int) -> None:
    login = {"host": "127.0.0.1", "port": server.port, "user": "admin"}
    stream = BinLogStreamReader(
        login, server_id=77, log_file=file, log_pos=offset, resume_stream=True, only_events=[WriteRowsEvent]
    )
    with closing(stream):
        count = sum([len([tuple(row["values"].values()) for row in event.rows]) for event in stream])
    if count != rows:
        raise WrongCount(f"mysql-replication has read {count} rows, not {rows}")
