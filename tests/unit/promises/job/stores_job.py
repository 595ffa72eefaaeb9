"""The topologies of stores.zip: lake tables with marks and staged rows, and a script that keeps transactions whole.

Both continue in the current directory, from a savepoint that was taken after the numbers of FIRST.
"""

import shutil
import socket
import sqlite3
import time
from contextlib import chdir, closing, suppress
from pathlib import Path

import sources_job
from sources_job import FIRST, append, messages

import rainband as rb
from rainband.sinks import DeltaSink, IcebergSink
from rainband.sources import FileSpout
from rainband.sql import Query

# Iceberg stores absolute paths. This one is valid wherever the sample is unpacked.
LAKES = "/proc/self/cwd/lakes"
CATALOG = f"sqlite:///{LAKES}/catalog.db"

SCRIPT = """
SET consistency = 'transaction';
CREATE TABLE numbers (n INT PRIMARY KEY) WITH (connector = 'postgres-changes', secret = 'server', slot = 'sample');
CREATE TABLE totals (odd INT PRIMARY KEY, total BIGINT) WITH (connector = 'sqlite', secret = 'reports');
INSERT INTO totals SELECT n % 2, sum(n) FROM numbers GROUP BY ALL;
"""


def lakes():
    builder = rb.TopologyBuilder("lakes", config={"topology.checkpoint.interval.secs": 0.2})
    builder.set_spout("rows", FileSpout("rows.jsonl", outputs=["n"], follow=True))
    iceberg = IcebergSink("numbers", url=CATALOG, warehouse=LAKES, commit_s=3600)
    builder.set_bolt("iceberg", iceberg).global_grouping("rows")
    builder.set_bolt("delta", DeltaSink(f"{LAKES}/delta", commit_s=3600)).global_grouping("rows")
    return builder.create_topology()


def transactions():
    return Query(SCRIPT).topology("transactions")


def secrets(server):
    return {"server": server, "reports": f"sqlite:///{Path.cwd()}/reports.db"}


def totals():
    with closing(sqlite3.connect("reports.db", timeout=60)) as database, suppress(sqlite3.OperationalError):
        return dict(database.execute("SELECT odd, total FROM totals"))


def write_lakes():
    """The deploy commits the first rows. The others are only staged when the tables are copied."""
    Path("lakes").mkdir()
    append("rows.jsonl", messages(FIRST[:3]))
    with rb.LocalCluster() as cluster:
        cluster.submit(lakes()).wait_until(lambda now: now.acked >= 3, 120)
        time.sleep(15)
        running = cluster.submit(lakes(), replace=True)
        time.sleep(15)
        append("rows.jsonl", messages(FIRST[3:]))
        time.sleep(15)
        running.savepoint("lakes.savepoint")
        shutil.copytree("lakes", "staged")
    shutil.rmtree("lakes")
    Path("staged").rename("lakes")


def write_transactions():
    with sources_job.postgres_changes() as (_, _, server), rb.LocalCluster(secrets=secrets(server)) as cluster:
        running = cluster.submit(transactions())
        running.wait_until(lambda _: totals() == {0: 6, 1: 4}, 120)
        running.savepoint("transactions.savepoint")


def write_samples(work, target):
    socket.gethostname = lambda: "sample"  # which a position in PostgreSQL's log names
    (folder := work / "sample").mkdir()
    with chdir(folder):
        write_lakes()
        write_transactions()
        shutil.make_archive(str(target / "stores"), "zip", folder)
