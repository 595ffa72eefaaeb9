"""What a sink costs its process per row, as a multiple of a bare loop with the same library."""

from __future__ import annotations

import sqlite3
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import msgspec
import psycopg
from confluent_kafka import Producer

from benchmarks.results import WrongCount
from rainband import Batch, FailTuple, ReliableSpout, Sink, TopologyBuilder, TopologyContext
from rainband.sinks import KafkaSink, SqlSink
from rainband.topology.tuples import Source, Tuple

FIELDS = ("id", "item", "cents", "weight")
ROWS = [(n, f"item-{n % 977}", n % 5000, n / 8) for n in range(10_000)]
WITH_BAD_ROW = [*ROWS[:6180], (6180, "item", -1, 0.0), *ROWS[6181:]]
COLUMNS = "(id bigint, item text, cents bigint CHECK (cents >= 0), weight double precision)"
BATCHES = 5  # in each round

Write = Callable[[], object]
encode = msgspec.json.Encoder().encode


class Orders(ReliableSpout):
    outputs = FIELDS

    def next_tuple(self) -> None:
        self.finish()


def through(sink: Sink, stack: ExitStack, rows: list[Any] = ROWS) -> Write:
    """Writes a batch as the engine does: again without the rows that were refused."""
    builder = TopologyBuilder("orders")
    builder.set_spout("orders", Orders())
    builder.set_bolt("sink", sink).global_grouping("orders")
    plan = builder.create_topology().plan
    sink.prepare(TopologyContext(plan, plan.tasks["sink"].start))
    stack.callback(sink.cleanup)
    source, numbers = Source("orders", "default", 1, FIELDS), count(1)
    tups = [Tuple(row, source) for row in rows]

    def write() -> None:
        batch = Batch(f"{id(sink)}-{next(numbers)}")
        try:
            sink.write(tups, batch)
        except FailTuple as error:
            sink.write([tup for tup in tups if tup not in error.reasons], batch)

    return write


def bare_sqlite(database: sqlite3.Connection) -> None:
    with database:
        database.executemany("INSERT INTO bare VALUES (?, ?, ?, ?)", ROWS)


def bare_copy(database: Any) -> None:
    with database.transaction(), database.cursor().copy("COPY bare FROM STDIN") as copy:
        for row in ROWS:
            copy.write_row(row)


def bare_kafka(producer: Any) -> None:
    producer.begin_transaction()
    for a, b, c, d in ROWS:
        producer.produce("orders", encode({"id": a, "item": b, "cents": c, "weight": d}), b)
    producer.commit_transaction()


def seconds_of(write: Write) -> tuple[float, float]:
    cpu, wall = time.process_time(), time.perf_counter()
    for _ in range(BATCHES):
        write()
    return time.process_time() - cpu, time.perf_counter() - wall


def ratio(ours: Write, base: Write, rounds: int) -> dict[str, float]:
    """Medians of interleaved rounds, after one that pays for imports and connections."""
    times = [(*seconds_of(ours), *seconds_of(base)) for _ in range(1 + rounds)][1:]
    cpu, wall, base_cpu, base_wall = map(statistics.median, zip(*times, strict=True))
    found = {"cpu_us": cpu * 1e6 / BATCHES / len(ROWS), "cpu_ratio": cpu / base_cpu, "elapsed_ratio": wall / base_wall}
    return {name: round(figure, 2) for name, figure in found.items()}


def of_database(name: str, url: str, database: Any, bare: Callable[[Any], None], rounds: int) -> dict[str, Any]:
    with closing(database), ExitStack() as stack:
        for table in "bare", "clean", "bad":
            database.execute(f"CREATE TABLE {table} {COLUMNS}")
        clean, bad = through(SqlSink("clean", url=url), stack), through(SqlSink("bad", url=url), stack, WITH_BAD_ROW)
        found = {
            name: ratio(clean, partial(bare, database), rounds),
            f"{name}, own table": ratio(through(SqlSink("own", url=url), stack), partial(bare, database), rounds),
            f"{name}, one bad row against none": ratio(bad, clean, rounds),
        }
        (stored,) = database.execute("SELECT count(*) FROM bad").fetchone()
    if stored != (1 + rounds) * BATCHES * (len(ROWS) - 1):
        raise WrongCount(f"{name} has {stored:,} rows")
    return found


def compare(rounds: int) -> dict[str, Any]:
    sys.path.append(str(Path(__file__).parent.parent / "examples"))
    from servers.kafka import KafkaBroker
    from servers.postgres import Postgres

    with ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        found = of_database("sqlite", f"sqlite:///{home}/db", sqlite3.connect(home / "db"), bare_sqlite, rounds)
        with closing(Postgres()) as server:
            server.start()
            database = psycopg.connect(server.url, autocommit=True)
            found |= of_database("postgres", server.url, database, bare_copy, rounds)
        broker = KafkaBroker(home)
        stack.callback(broker.kill)
        broker.start()
        broker.create_topic("orders", 4)
        producer = Producer({"bootstrap.servers": broker.servers, "transactional.id": "bare", "log_level": 0})
        producer.init_transactions(60)
        sink = through(KafkaSink("orders", servers=broker.servers, key=["item"]), stack)
        return found | {"kafka": ratio(sink, partial(bare_kafka, producer), rounds)}
