"""A local run without a state directory gets kill -9 while rows are stuck in it, and a new run takes over.

Its offset or slot passes the finished rows and none of the others, so the two runs together write every row. Without
RAINBAND_LONG, only some of the jobs run.
"""

import contextlib
import json
import signal
import sqlite3
import subprocess
import sys
from collections import Counter
from string import Template

import psycopg
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from servers.postgres import LogicalPostgres

from kit.confirming import message, wait_for
from kit.needs import started
from kit.placed import LONG
from rainband.connectors.kafka.connection import committed_offsets

pytestmark = pytest.mark.usefixtures("without_pandas")
FIRST_STUCK = 20
ROWS = 60
REFUSALS = 8  # the pauses between them add up to several checkpoints

PARTS = f"""
import os
from rainband import RetryLater, State, StatefulBolt, TopologyBuilder
from rainband.sinks import DeltaSink, FileSink, IcebergSink
from rainband.sources import KafkaSpout, PostgresChanges
from rainband.streams import StreamBuilder

def check(n: int) -> int:
    if n >= {FIRST_STUCK} and not os.path.exists("$folder/up"):
        with open("$folder/refused", "a") as file:
            print(n, file=file)
        raise RetryLater(0.5)
    return n

class Count(StatefulBolt):
    outputs = ("n",)
    seen = State(0)

    def execute(self, tup):
        self.seen += 1
        self.emit([tup["n"]])

class Ledger(FileSink):
    def write(self, tups, batch):
        for tup in tups:
            check(tup["n"])
        super().write(tups, batch)

def count_into(spout, sink):
    builder = TopologyBuilder("job", {{"topology.workers": 2}})
    builder.set_spout("rows", spout)
    builder.set_bolt("count", Count(), 2).fields_grouping("rows", ["n"])
    builder.set_bolt("out", sink).shuffle_grouping("count")
    return builder.create_topology()

def check_into(spout, sink):
    builder = StreamBuilder("job")
    builder.source(spout).map(lambda row: {{"n": check(row["n"])}}).write(sink)
    return builder.create_topology()
"""
FUNCTION = "CREATE FUNCTION checked AS 'parts.check' LANGUAGE PYTHON;"
INTO_DATABASE = f"""{FUNCTION}
CREATE TABLE numbers (n BIGINT PRIMARY KEY) WITH ($table);
CREATE TABLE out (n BIGINT PRIMARY KEY, m BIGINT) WITH (connector = 'sql', url = 'sqlite:///$folder/out.db');
"""


class Slot:
    """Each transaction has ten rows, because a slot advances only to the end of one."""

    def __init__(self, url, name):
        self.database = psycopg.connect(url, autocommit=True)
        self.database.execute(f"CREATE TABLE {name} (n bigint PRIMARY KEY)")
        self.name = name
        self.ends = {}
        self.spout = f"PostgresChanges({name!r}, url={url!r}, slot={name!r}, snapshot=False, outputs=['n'])"
        self.copied_table = f"connector = 'postgres-changes', url = '{url}', table = '{name}', slot = '{name}'"
        self.table = f"{self.copied_table}, snapshot = false"

    def read_position(self):
        query = "SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots WHERE slot_name = %s"
        return (self.database.execute(query, [self.name]).fetchone() or [None])[0]

    def send(self, rows):
        wait_for(self.read_position, "slot")
        for first in rows[::10]:
            with self.database.transaction():
                self.database.execute(f"INSERT INTO {self.name} SELECT generate_series({first}, {first + 9})")
                [self.ends[first + 10]] = self.database.execute("SELECT pg_current_wal_insert_lsn() - '0/0'").fetchone()

    def count_forgotten(self):
        position = self.read_position()
        return max([rows for rows, end in self.ends.items() if end < position], default=0)

    def close(self):
        self.database.close()


class Offset:
    def __init__(self, broker, name):
        broker.create_topic(name, 1)
        settings = {"bootstrap.servers": broker.servers, "log_level": 0}
        self.producer = Producer(settings | {"enable.idempotence": True})
        self.consumer = Consumer(settings | {"group.id": name})
        self.name = name
        self.count_forgotten()  # the broker creates its topic for offsets
        options = f"servers={broker.servers!r}, group={name!r}, start='committed'"
        self.spout = f"KafkaSpout({name!r}, {options}, outputs=['n'])"
        self.table = f"connector='kafka', topic={name!r}, format='json', {options}"

    def send(self, rows):
        for n in rows:
            self.producer.produce(self.name, message(n))
        self.producer.flush()

    def count_forgotten(self):
        return max(0, committed_offsets(self.consumer, [TopicPartition(self.name, 0)], timeout=120)[0].offset)

    def close(self):
        self.consumer.close()


def read_files(folder):
    return [json.loads(line)["n"] for path in folder.glob("out/[!.]*") for line in path.read_text().splitlines()]


def read_database(folder):
    with contextlib.closing(sqlite3.connect(folder / "out.db")) as database:
        return [n for (n,) in database.execute("SELECT n FROM out")]


def read_delta(folder):
    from kit.lakes import Delta

    return [n for (n,) in Delta(folder).rows("n")]


def read_iceberg(folder):
    from kit.lakes import Iceberg

    return [n for (n,) in Iceberg(folder).rows("n")]


# Staged rows count as written. No sink here publishes them before the crash, so the second run has to.
ICEBERG = "IcebergSink('shop.orders', url='sqlite:///$folder/catalog.db', warehouse='$folder/lake', commit_s=3600)"
COPY = f"{INTO_DATABASE} INSERT INTO out SELECT n, checked(n) AS m FROM numbers"
JOBS = {
    "state": ("count_into($spout, Ledger('$folder/out'))", read_files),
    "rolled_files": ("count_into($spout, Ledger('$folder/out', roll_s=3600))", read_files),
    "delta": ("check_into($spout, DeltaSink('$folder/lake', commit_s=3600))", read_delta),
    "iceberg": (f"check_into($spout, {ICEBERG})", read_iceberg),
    "sql": (COPY, read_database),
    "sql_groups": (
        f"{INTO_DATABASE} INSERT INTO out SELECT n, checked(count(*) * n) AS m FROM numbers GROUP BY n",
        read_database,
    ),
    "sql_transactions": ("SET consistency = 'transaction';" + COPY.replace("$table", "$copied_table"), read_database),
}
ALL_CASES = [*[("slot", job) for job in JOBS], *[("offset", job) for job in JOBS if job != "sql_transactions"]]


@pytest.fixture(scope="module")
def logical_postgres():
    with contextlib.closing(started(LogicalPostgres)) as server:
        server.start()
        yield server


@contextlib.contextmanager
def running(file):
    command = [sys.executable, "-P", "-m", "rainband", "local", file.name]
    with subprocess.Popen(command, cwd=file.parent, stdin=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def write_job(folder, code, source):
    (project := folder / "project").mkdir()
    (project / "parts.py").write_text(Template(PARTS).substitute(folder=folder))
    code = Template(code).substitute(vars(source), folder=folder)
    if FUNCTION in code:
        (project / "job.sql").write_text(code)
        return project / "job.sql"
    (project / "job.py").write_text(f"from parts import *\n\ntopology = {code}\n")
    return project / "job.py"


@pytest.mark.parametrize(("kind", "job"), ALL_CASES if LONG else [("slot", "delta"), ("slot", "sql_groups")])
def test_the_next_run_writes_the_rows_that_a_crash_has_left_unfinished(kind, job, tmp_path, request):
    if kind == "slot":
        source = Slot(request.getfixturevalue("logical_postgres").url, job)
    else:
        source = Offset(request.getfixturevalue("broker"), job)
    request.addfinalizer(source.close)
    code, read_written = JOBS[job]
    file = write_job(tmp_path, code, source)
    (refused := tmp_path / "refused").touch()

    with running(file):
        source.send(range(FIRST_STUCK))
        wait_for(lambda: source.count_forgotten() == FIRST_STUCK, "commit of the finished rows")
        source.send(range(FIRST_STUCK, ROWS))
        wait_for(lambda: max(Counter(refused.read_text().split()).values(), default=0) >= REFUSALS, "outage")
    assert source.count_forgotten() == FIRST_STUCK

    (tmp_path / "up").touch()
    with running(file) as process:
        wait_for(lambda: source.count_forgotten() == ROWS, "commit of all rows")
        process.send_signal(signal.SIGINT)
        assert process.wait(180) == 130
    assert sorted(read_written(tmp_path)) == list(range(ROWS))
