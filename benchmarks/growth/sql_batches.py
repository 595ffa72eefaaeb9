"""What a batch of 200 rows costs in each SQL step with state, after 2,000 keys and after 200,000.

The clock is virtual, so each batch has one call of each step and one checkpoint, and no time passes in waiting.
"""

from __future__ import annotations

import logging
import sys
import tempfile
import time
from pathlib import Path
from statistics import mean

import duckdb

from benchmarks.results import WrongCount
from rainband import LocalCluster, Sink, Tuple
from rainband.sql import Query

FEW_KEYS, MANY_KEYS = 2000, 200_000
BATCH_ROWS = 200
BATCHES = 20
WARM_UP_BATCHES = 4
IDLE_BATCHES = 4  # without rows. They show what the cluster costs in any case
RATIO_MAX = 3.0
BUDGET_MB = 8  # for the jobs whose names end in "-on-disk"

# Any 30 minutes have a row for each key. `id` is always new, and `known` comes back after 20 minutes.
EVENTS = """CREATE TABLE events (id BIGINT, known BIGINT, slot BIGINT, millis BIGINT, seen AS epoch_ms(millis),
    WATERMARK FOR seen AS seen) WITH (connector = 'file', path = '{0}', header = false, follow = true);"""
# Each row replaces the oldest one, which has the lowest `id`.
ITEMS = """CREATE TABLE items (id BIGINT, known BIGINT, slot BIGINT PRIMARY KEY, millis BIGINT)
    WITH (connector = 'file', path = '{0}', header = false, follow = true);"""
ROW = "n, n % ({0} * 2 // 3), n % {0}, 1700000000000 + n * (1800000 // {0})"
SPAN = "INTERVAL 30 MINUTE"
WITHIN = f"b.known = a.known AND b.seen BETWEEN a.seen - {SPAN} AND a.seen"
UNEVEN = "if(slot % 2 = 0, 0, slot % 40)"  # one group has half of the rows, and 20 share the rest

QUERIES = {
    "totals": "SELECT slot, count(*) FROM events GROUP BY slot",
    "aggregate": "SELECT slot, sum(id), max(id) FROM items GROUP BY slot",
    "distinct": "SELECT count(DISTINCT known), count(DISTINCT id), min(year(seen)), count(*) FROM events",
    "returning-distinct": "SELECT count(DISTINCT known), min(year(seen)), count(*) FROM events",
    "lost-extreme": "SELECT min(id), max(id), count(*) FROM items",
    "uneven-extremes": f"SELECT min(id), max(id), min(millis), max(known) FROM items GROUP BY {UNEVEN}",
    "tied-extreme": "SELECT min(n) FROM (SELECT slot, count(*) AS n FROM events GROUP BY slot)",
    "median": "SELECT slot, median(id) FROM events GROUP BY slot",
    "top": "SELECT slot, id FROM events QUALIFY row_number() OVER (PARTITION BY slot ORDER BY id DESC) <= 3",
    "lost-top": "SELECT id FROM items ORDER BY id LIMIT 10",
    "latest": "SELECT slot, id FROM items",
    "join": "SELECT a.id, b.id AS other FROM events a LEFT JOIN items b USING (slot)",
    "interval-join": f"SELECT a.id, b.id AS other FROM events a JOIN events b ON {WITHIN}",
    "outer-interval-join": f"SELECT a.id, b.id AS other FROM events a LEFT JOIN events b ON {WITHIN} AND b.id < a.id",
    "asof-join": "SELECT a.id, b.id AS other FROM events a ASOF JOIN events b ON a.slot = b.slot AND a.seen > b.seen",
    "over": "SELECT sum(id) OVER (PARTITION BY slot ORDER BY seen) FROM events",
    "over-range": f"SELECT sum(id) OVER (PARTITION BY known ORDER BY seen RANGE {SPAN} PRECEDING) FROM events",
    "tumble": "SELECT slot, count(*) FROM TUMBLE(events, seen, INTERVAL 9 DAY) GROUP BY slot, window_end",
    "sessions": f"SELECT id, count(*) FROM SESSION(events, seen, {SPAN}) GROUP BY id, window_end",
    "long-sessions": f"SELECT known, count(*) FROM SESSION(events, seen, {SPAN}) GROUP BY known, window_end",
}
NAMES = [f"batch-{name}{place}" for place in ("", "-on-disk") for name in QUERIES]


class Discard(Sink):
    def write(self, tups: list[Tuple], batch: int) -> None:
        pass


def make_lines(keys: int, start: int, count: int) -> str:
    numbers = f"range({start}, {start + count}) AS numbers(n)"
    rows = duckdb.sql(f"SELECT concat_ws(',', {ROW.format(keys)}) FROM {numbers} ORDER BY n").fetchall()
    return "".join([f"{line}\n" for (line,) in rows])


def time_batch(name: str, keys: int) -> float:
    """Return the mean CPU milliseconds of a batch for one of the NAMES. Raises WrongCount."""
    query = QUERIES[name.removeprefix("batch-").removesuffix("-on-disk")]
    query = f"FROM ({query}) AS results(head) WHERE hash(head) % 100 = 0"  # emitting all would take longest
    settings = f"SET topology.state.memory.mb = {BUDGET_MB};" if name.endswith("-on-disk") else ""
    batches = [make_lines(keys, keys + number * BATCH_ROWS, BATCH_ROWS) for number in range(WARM_UP_BATCHES + BATCHES)]
    with tempfile.TemporaryDirectory(prefix="rainband-bench-") as folder:
        path = Path(folder, "rows.csv")
        path.write_text(make_lines(keys, 0, keys))
        topology = Query(settings + (EVENTS + ITEMS).format(path) + query).topology(show=Discard())
        with LocalCluster(virtual_clock=True, check_values=False) as cluster:
            running = cluster.submit(topology)
            cluster.advance(5)
            costs_s = []
            for batch in [*batches, *[""] * IDLE_BATCHES]:
                began_s = time.process_time()
                with path.open("a") as file:
                    file.write(batch)
                cluster.advance(1)
                costs_s.append(time.process_time() - began_s)
            if errors := running.errors():
                raise WrongCount(f"{name} has failed: {errors[0]}")
    return 1000 * (mean(costs_s[WARM_UP_BATCHES : len(batches)]) - min(costs_s[len(batches) :]))


def compare_batches(names: list[str]) -> dict[str, object]:
    """Raises WrongCount if the cost of a batch grows with the state."""
    logging.disable(logging.WARNING)  # that the state of most queries grows
    batches = {}
    for name in names:
        few_ms = time_batch(name, FEW_KEYS)
        many_ms = time_batch(name, MANY_KEYS)
        batches[name] = {"few_ms": round(few_ms, 1), "many_ms": round(many_ms, 1), "ratio": round(many_ms / few_ms, 2)}
        print(name, batches[name], file=sys.stderr, flush=True)
    if growing := [name for name in batches if batches[name]["ratio"] > RATIO_MAX]:
        raise WrongCount(f"a batch costs over {RATIO_MAX:g} times as much with many keys in {', '.join(growing)}")
    worst = max(batch["ratio"] for batch in batches.values())
    return {"query_count": len(QUERIES), "worst_batch_ratio": worst, "batches": batches}
