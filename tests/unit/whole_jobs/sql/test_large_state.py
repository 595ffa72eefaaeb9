"""Queries whose state does not fit into its budget."""

import sqlite3
from contextlib import closing

import pytest

from kit.queries import append, bag, cluster_to_kill_in, in_duckdb, moment, table, topology_of, written
from rainband.sql.plan import GROUP
from rainband.sql.running.operators.totals import TotalsOperator

ON_DISK = {"topology.state.memory.mb": 1}
TOTALS = "SELECT k, sum(id) FROM a GROUP BY k"


def rows(first, last):
    return [{"id": number, "k": f"key {number % 500}", "t": moment(number / 10)} for number in range(first, last)]


def stored_totals(folder):
    where = f"connector = 'sqlite', url = 'sqlite:///{folder}/totals.db'"
    return f"CREATE TABLE totals (k TEXT PRIMARY KEY, total BIGINT) WITH ({where}); INSERT INTO totals {TOTALS}"


def totals_in(folder):
    with closing(sqlite3.connect(folder / "totals.db")) as database:
        return database.execute("SELECT * FROM totals").fetchall()


def has_evicted_records(engine):
    disks = [worker.keeper.disk for host in engine.hosts for _, worker in host.workers()]
    caches = [cache for disk in disks for cache in disk.budget.caches]
    return any(cache.size > 8 and not cache.has_all for cache in caches)  # more rows than buckets


@pytest.mark.parametrize(
    "query",
    [
        TOTALS,
        "SELECT k, sum(id) FROM TUMBLE(a, t, INTERVAL 1 HOUR) GROUP BY k, window_end",
        "SELECT a.id, b.id FROM a JOIN a b ON a.k = b.k AND b.t > a.t AND b.t < a.t + INTERVAL 1 HOUR",
    ],
    ids=["totals", "window", "join"],
)
def test_state_leaves_memory_and_survives_a_kill_and_other_tasks(tmp_path, monkeypatch, query):
    monkeypatch.setattr("rainband.worker.checkpointing.disk.state.ROWS_SHARE", 0.02)
    monkeypatch.setattr("rainband.sql.running.operators.append_only.INLINE_BYTES", 0)
    monkeypatch.setattr("rainband.sql.running.operators.append_only.MERGE_BYTES", 2000)
    script = table(tmp_path, "a", rows(0, 600), follow=True, batch_rows=60)
    script += stored_totals(tmp_path) if query == TOTALS else query
    with cluster_to_kill_in() as cluster:
        cluster.submit(topology_of(script).with_config(ON_DISK))
        cluster.advance(4)
        assert cluster.do(has_evicted_records)
        cluster.kill_worker()
        cluster.advance(2)
        cluster.submit(topology_of(script, parallelism=2).with_config(ON_DISK), replace=True)
        append(tmp_path / "a.jsonl", [*rows(600, 1000), {"id": 0, "k": "key 0", "t": moment(9000)}])
        cluster.advance(6)
    found = totals_in(tmp_path) if query == TOTALS else written()
    assert bag(found) == bag([row for row in in_duckdb(tmp_path, query) if row != ("key 0", 0)])


def test_the_size_that_is_shown_follows_the_rows_and_not_the_last_batches(tmp_path):
    wide = [{"id": number, "k": f"{number:1000}"} for number in range(2000)]
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(table(tmp_path, "a", wide, follow=True) + "SELECT DISTINCT k FROM a"))
        for number in range(20):
            append(tmp_path / "a.jsonl", [{"k": str(number)}])
            cluster.advance(1)
        assert 2e6 < running.statistics().components["result-aggregate"].state.bytes < 2.3e6


def test_totals_continue_from_the_one_map_of_earlier_releases(tmp_path, monkeypatch):
    receive = TotalsOperator.receive

    def keep_in_one_map(self, tup):
        receive(self, tup)
        totals = self.bolt.totals
        for group in tup.values[-1][GROUP].to_pylist():
            self.scope.enter(group)
            totals[group] = self.bolt.total
            del self.bolt.total

    script = table(tmp_path, "a", rows(0, 20), follow=True) + stored_totals(tmp_path)
    with cluster_to_kill_in() as cluster:
        with monkeypatch.context() as earlier:
            earlier.setattr(TotalsOperator, "receive", keep_in_one_map)
            cluster.submit(topology_of(script))
            cluster.advance(3)
        cluster.submit(topology_of(script), replace=True)
        for first in 500, 1000:
            append(tmp_path / "a.jsonl", rows(first, first + 10))
            cluster.advance(3)
    assert bag(totals_in(tmp_path)) == bag(in_duckdb(tmp_path, TOTALS))
