"""What results that change cost: a batch beside few and many stored rows, and the delay from PostgreSQL."""

from __future__ import annotations

import statistics
import tempfile
import time
from collections import defaultdict
from pathlib import Path

import duckdb
import psycopg
from servers.postgres import LogicalPostgres

from benchmarks.results import WrongCount
from rainband import Bolt, LocalCluster, Tuple
from rainband.build import optimisation
from rainband.client.running import Running
from rainband.sql import Query

STORED, BATCH, BATCHES = (10_000, 10_000_000), 10_000, 15
BEST = """SELECT country, count(*), sum(cents), min(cents), max(cents) FROM orders JOIN customers USING (customer)
    GROUP BY country ORDER BY 3 DESC, 1 LIMIT 5"""
KEYED = {
    "orders": "id BIGINT PRIMARY KEY, customer BIGINT, cents BIGINT",
    "customers": "customer BIGINT PRIMARY KEY, country BIGINT",
}
LIVE: dict[tuple[object, ...], int] = {}


class Fold(Bolt):
    """Adds up a log in `LIVE`."""

    def execute(self, tup: Tuple) -> None:
        LIVE[tup.values[:-1]] = LIVE.get(tup.values[:-1], 0) + (1 if tup.values[-1] == "insert" else -1)


def followed(folder: str, name: str, columns: str, options: str = "") -> str:
    Path(folder, f"{name}.csv").touch()
    where = f"connector = 'file', path = '{folder}/{name}.csv', header = false, follow = true"
    return f"CREATE TABLE {name} ({columns}) WITH ({where}{options});"


def cpu_until_quiet(cluster: LocalCluster, running: Running) -> float:
    """The CPU seconds until a virtual second, with its checkpoint, has passed without a row."""
    began, before = time.process_time(), -1
    while (now := sum([one.emitted for one in running.statistics().components.values()])) != before:
        before = now
        cluster.advance(1.5)
    return time.process_time() - began


def batch_ms(stored: int) -> list[float]:
    """Through a join, totals and a top n. A fifth of the changes are deletions, and a tenth are of customers.

    Now and then a checkpoint writes all state anew. That shows in the mean, and not in the median.
    """
    LIVE.clear()
    customers, truth = stored // 10, duckdb.connect()
    values = {
        "orders": f"(random() * {customers})::BIGINT, (random() * 1e7)::BIGINT",
        "customers": "(random() * 19)::BIGINT",
    }
    truth.execute("SELECT setseed(0.5)")
    for name, columns in KEYED.items():
        truth.execute(f"CREATE TABLE {name} ({columns.replace(' PRIMARY KEY', '')}, op TEXT)")
    with tempfile.TemporaryDirectory() as folder, LocalCluster(virtual_clock=True, check_values=False) as cluster:

        def change(name: str, keys: str, deleted: float) -> None:
            op = f"if(random() < {deleted}, 'delete', 'put')"
            truth.execute(f"CREATE OR REPLACE TABLE batch AS SELECT key, {values[name]}, {op} FROM ({keys}) t(key)")
            truth.execute(f"DELETE FROM {name} WHERE {KEYED[name].split()[0]} IN (SELECT key FROM batch)")
            truth.execute(f"INSERT INTO {name} FROM batch; COPY batch TO '{folder}/part' (HEADER false)")
            with Path(folder, f"{name}.csv").open("ab") as file:
                file.write(Path(folder, "part").read_bytes())

        script = "".join([followed(folder, name, KEYED[name], ", delete_if = {'op': 'delete'}") for name in KEYED])
        running, times = cluster.submit(Query(script + BEST).topology(show=Fold())), []
        sizes = {"customers": (customers, BATCH // 10), "orders": (stored, BATCH * 9 // 10)}
        for name, (count, _) in sizes.items():
            change(name, f"FROM range({count})", 0)
        cpu_until_quiet(cluster, running)
        for _ in range(BATCHES):
            for name, (count, size) in sizes.items():
                change(name, f"FROM range({count}) USING SAMPLE {size}", 0.2)
            times.append(cpu_until_quiet(cluster, running))
    views = ", ".join([f"{name} AS (FROM main.{name} WHERE op = 'put')" for name in KEYED])
    if {row for row, count in LIVE.items() if count} != set(truth.sql(f"WITH {views} {BEST}").fetchall()):
        raise WrongCount(f"the best countries of {stored} orders differ from DuckDB's")
    return [1000 * seconds for seconds in times]


def delay_s(commits: int = 1000, consistency: str = "eventual") -> float:
    """The median from a commit until the total has it, at 100 commits a second and intervals of 50 ms."""
    server = LogicalPostgres()
    server.start()
    url = server.url
    script = f"""SET topology.checkpoint.interval.secs = 0.05; SET consistency = '{consistency}';
        CREATE TABLE orders (id BIGINT PRIMARY KEY)
        WITH (connector = 'postgres-changes', url = '{url}', batch_s = 0.05);
        CREATE TABLE total (one INT PRIMARY KEY, n BIGINT) WITH (connector = 'postgres', url = '{url}');
        INSERT INTO total SELECT 1, count(*) FROM orders"""
    try:
        with psycopg.connect(url, autocommit=True) as database, LocalCluster(processes=True) as cluster:
            database.execute("CREATE TABLE orders (id BIGINT PRIMARY KEY); INSERT INTO orders VALUES (-1)")
            database.execute("CREATE TABLE total (one INT PRIMARY KEY, n BIGINT)")

            def counted() -> int:
                return int(next(iter(database.execute("SELECT coalesce(max(n), 0) - 1 FROM total")))[0])

            cluster.submit(Query(script).topology()).wait_until(lambda _: counted() == 0, 120)
            began, sent, delays = time.monotonic(), list[float](), list[float]()
            while len(delays) < commits:
                if len(sent) < commits and time.monotonic() >= began + len(sent) / 100:
                    database.execute("INSERT INTO orders VALUES (%s)", [len(sent)])
                    sent.append(time.monotonic())
                delays += [time.monotonic() - at for at in sent[len(delays) : counted()]]
                if time.monotonic() > began + commits / 100 + 60:
                    raise WrongCount(f"the total has only {len(delays)} of {commits} rows")
                time.sleep(0.003)
    finally:
        server.close()
    return statistics.median(delays)


def compare(rounds: int) -> dict[str, object]:
    found: dict[str, list[float]] = defaultdict(list)
    for _ in range(rounds):
        few, many = map(batch_ms, STORED)
        for name, average in {"median": statistics.median, "mean": statistics.mean}.items():
            found[f"{name} batch with few rows: ms"].append(average(few))
            found[f"{name} batch with many rows: ms"].append(average(many))
            found[f"{name} batch: many of few"].append(average(many) / average(few))
        found["commit to total: s"].append(delay_s())
    return {"build": optimisation(), **{name: round(statistics.median(values), 2) for name, values in found.items()}}
