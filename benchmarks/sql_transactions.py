"""What `SET consistency = 'transaction'` costs: the rate through a backlog of transfers, and the delay of a commit."""

from __future__ import annotations

import statistics
import time
from collections import defaultdict
from contextlib import closing

import psycopg
from servers.postgres import LogicalPostgres

from benchmarks.nexmark.sql_changes import delay_s
from benchmarks.results import WrongCount
from rainband import LocalCluster
from rainband.build import optimisation
from rainband.sql import Query

ACCOUNTS, TRANSFERS, ACCOUNTS_IN_TRANSFER = 10_000, 20_000, 10
PATIENCE_S = 300
SCRIPT = """SET consistency = '{consistency}';
    CREATE TABLE cash (id INT PRIMARY KEY, cents BIGINT) WITH (connector = 'postgres-changes', url = '{url}');
    CREATE TABLE saved (id INT PRIMARY KEY, cents BIGINT) WITH (connector = 'postgres-changes', url = '{url}');
    CREATE TABLE totals (branch INT PRIMARY KEY, cash BIGINT, saved BIGINT)
    WITH (connector = 'postgres', url = '{url}');
    INSERT INTO totals SELECT id % 100, sum(cash.cents), sum(saved.cents) FROM cash JOIN saved USING (id) GROUP BY 1"""
BACKLOG = f"""DO $$ DECLARE first int; BEGIN FOR n IN 1..{TRANSFERS} LOOP
    first := n * {ACCOUNTS_IN_TRANSFER} % {ACCOUNTS};
    UPDATE cash SET cents = cents - 1 WHERE id BETWEEN first AND first + {ACCOUNTS_IN_TRANSFER - 1};
    UPDATE saved SET cents = cents + 1 WHERE id BETWEEN first AND first + {ACCOUNTS_IN_TRANSFER - 1};
    COMMIT; END LOOP; END $$"""


def changes_per_s(consistency: str) -> float:
    """From the activation of a topology whose backlog is in the log, until its sink has all of it."""
    moved = TRANSFERS * ACCOUNTS_IN_TRANSFER
    with closing(LogicalPostgres()) as server:
        server.start()
        with psycopg.connect(server.url, autocommit=True) as database, LocalCluster(processes=True) as cluster:
            for name in ("cash", "saved"):
                database.execute(f"CREATE TABLE {name} (id int PRIMARY KEY, cents bigint)")
                database.execute(f"INSERT INTO {name} SELECT n, 0 FROM generate_series(0, {ACCOUNTS - 1}) n")
            database.execute("CREATE TABLE totals (branch int PRIMARY KEY, cash bigint, saved bigint)")

            def wait_for(expected: tuple[int, int]) -> None:
                end = time.monotonic() + PATIENCE_S
                while database.execute("SELECT sum(cash), sum(saved) FROM totals").fetchone() != expected:
                    if time.monotonic() > end:
                        raise WrongCount(f"the totals are not {expected}")
                    time.sleep(0.02)

            running = cluster.submit(Query(SCRIPT.format(consistency=consistency, url=server.url)).topology())
            wait_for((0, 0))
            running.deactivate()
            time.sleep(2)
            database.execute("SET synchronous_commit = off")
            database.execute(BACKLOG)
            began = time.monotonic()
            running.activate()
            wait_for((-moved, moved))
            return 2 * moved / (time.monotonic() - began)


def compare(rounds: int) -> dict[str, object]:
    found: dict[str, list[float]] = defaultdict(list)
    for _ in range(rounds):
        rates = [changes_per_s(consistency) for consistency in ("eventual", "transaction")]
        delays = [delay_s(500, consistency) for consistency in ("eventual", "transaction")]
        found["changes per s"].append(round(rates[1], -2))
        found["rate of that without"].append(rates[1] / rates[0])
        found["delay: s"].append(delays[1])
        found["delay of that without"].append(delays[1] / delays[0])
    return {"build": optimisation(), **{name: round(statistics.median(values), 2) for name, values in found.items()}}
