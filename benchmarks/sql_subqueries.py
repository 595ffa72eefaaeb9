"""What a batch of changes costs in three queries of TPC-H with correlated subqueries, beside few and many rows.

The tables have only the columns that these queries use, with random values in the proportions of TPC-H.
"""

from __future__ import annotations

import statistics
import tempfile
import time
from pathlib import Path

import duckdb

from benchmarks.nexmark.sql_changes import LIVE, Fold, cpu_until_quiet, followed
from benchmarks.results import WrongCount
from rainband import LocalCluster
from rainband.build import optimisation
from rainband.sql import Query

LINES, BATCHES = (60_000, 600_000), 7
CHANGES = (800, 200)  # in a batch: of lineitem, and of the query's second table
QUERIES = {
    "4": (
        ("lineitem", "orders"),
        """SELECT priority, count(*) FROM orders o WHERE placed >= DATE '1993-07-01' AND placed < DATE '1993-10-01'
        AND EXISTS (SELECT * FROM lineitem l WHERE l.orderkey = o.id AND promised < received)
        GROUP BY priority ORDER BY priority""",
    ),
    "17": (
        ("lineitem", "part"),
        """SELECT round(sum(price) / 7.0, 2) FROM lineitem l, part p WHERE p.id = l.partkey AND brand = 23
        AND container = 7 AND quantity < (SELECT 0.2 * avg(quantity) FROM lineitem WHERE partkey = p.id)""",
    ),
    "21": (
        ("lineitem", "orders", "supplier", "nation"),
        """SELECT s.name, count(*) AS waited FROM supplier s, lineitem l, orders o, nation n
        WHERE s.id = l.suppkey AND o.id = l.orderkey AND status = 'F' AND l.received > l.promised
        AND EXISTS (SELECT * FROM lineitem WHERE orderkey = l.orderkey AND suppkey <> l.suppkey)
        AND NOT EXISTS (
            SELECT * FROM lineitem WHERE orderkey = l.orderkey AND suppkey <> l.suppkey AND received > promised)
        AND s.nationkey = n.id AND n.name = 'nation 20' GROUP BY s.name ORDER BY waited DESC, s.name LIMIT 100""",
    ),
}


def tables(lines: int) -> dict[str, tuple[int, dict[str, str]]]:
    """For each its number of rows, and its columns besides `id`, each with its SQL."""

    def below(limit: int) -> str:
        return f"floor(random() * {limit})::INT"

    return {
        "lineitem": (
            lines,
            {
                "orderkey BIGINT": "id // 4",
                "partkey BIGINT": below(lines // 30),
                "suppkey BIGINT": below(lines // 600),
                "quantity DECIMAL(15, 2)": f"1 + {below(50)}",
                "price DECIMAL(15, 2)": below(100_000),
                "promised DATE": f"DATE '1995-01-30' + {below(60)}",
                "received DATE": f"DATE '1995-01-01' + {below(150)}",
            },
        ),
        "orders": (
            lines // 4,
            {
                "status TEXT": "if(random() < 0.5, 'F', 'O')",
                "placed DATE": f"DATE '1992-01-01' + {below(2400)}",
                "priority TEXT": f"'priority ' || {below(5)}",
            },
        ),
        "part": (lines // 30, {"brand INT": below(25), "container INT": below(40)}),
        "supplier": (lines // 600, {"name TEXT": "'supplier ' || id", "nationkey BIGINT": "id % 25"}),
        "nation": (25, {"name TEXT": "'nation ' || id"}),
    }


def batch_ms(query: str, lines: int) -> float:
    """The median CPU time of a batch, less that of the idle topology. A fifth of the changes are deletions."""
    LIVE.clear()
    (names, sql), known, truth = QUERIES[query], tables(lines), duckdb.connect(config={"threads": 1})
    truth.execute("SET enable_progress_bar = false; SELECT setseed(0.5)")
    with tempfile.TemporaryDirectory() as folder, LocalCluster(virtual_clock=True, check_values=False) as cluster:

        def change(name: str, sample: str, deleted: float) -> None:
            count, columns = known[name]
            values = ", ".join([*columns.values(), f"if(random() < {deleted}, 'delete', 'put') AS op"])
            truth.execute(f"CREATE OR REPLACE TABLE batch AS SELECT id, {values} FROM range({count}) t(id) {sample}")
            truth.execute(f"DELETE FROM {name} WHERE id IN (SELECT id FROM batch)")
            truth.execute(f"INSERT INTO {name} SELECT * EXCLUDE (op) FROM batch WHERE op = 'put'")
            truth.execute(f"COPY batch TO '{folder}/copied' (FORMAT csv, HEADER false)")
            with Path(folder, f"{name}.csv").open("ab") as file:
                file.write(Path(folder, "copied").read_bytes())

        script, times = "", []
        for name in names:
            columns = ", ".join(known[name][1])
            truth.execute(f"CREATE TABLE {name} (id BIGINT, {columns})")
            script += followed(folder, name, f"id BIGINT PRIMARY KEY, {columns}", ", delete_if = {'op': 'delete'}")
            change(name, "", 0)
        running = cluster.submit(Query(script + sql).topology(show=Fold()))
        cpu_until_quiet(cluster, running)
        for _ in range(BATCHES):
            for name, size in zip(names, CHANGES, strict=False):
                change(name, f"USING SAMPLE {size}", 0.2)
            began = cluster.now
            times.append((cpu_until_quiet(cluster, running), cluster.now - began))
        began = time.process_time()
        cluster.advance(3)
        idle_share = (time.process_time() - began) / 3
    if {row for row, count in LIVE.items() if count} != set(truth.sql(sql).fetchall()):
        raise WrongCount(f"the result of query {query} over {lines} rows differs from DuckDB's")
    return 1000 * statistics.median([cpu_s - idle_share * virtual_s for cpu_s, virtual_s in times])


def compare(rounds: int) -> dict[str, object]:
    found: dict[str, object] = {"build": optimisation()}
    for query in QUERIES:
        measured = [[batch_ms(query, lines) for lines in LINES] for _ in range(rounds)]
        found[f"query {query} with few rows: ms"] = round(statistics.median([few for few, _ in measured]))
        found[f"query {query}: many of few"] = round(statistics.median([many / few for few, many in measured]), 2)
    return found
