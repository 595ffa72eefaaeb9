"""A result that compares rows with now() is what DuckDB gives at that moment, also while no input comes."""

import os
from datetime import UTC, datetime
from functools import partial
from random import Random

import pytest

import kit.queries
from kit.changes import Tables, into_sqlite, keyed, logged, stored
from kit.queries import append, bag, cluster_to_kill_in, outcome, table, topology_of
from rainband.local import engine
from rainband.sql import query as sql_query
from rainband.worker.host_interface import Surroundings

QUERIES = [
    "SELECT id FROM a WHERE t BETWEEN now() - INTERVAL 5 SECOND AND now() + INTERVAL 9 SECOND OR v IS NULL",
    """SELECT k, count(*), count(*) FILTER (t > now()), max(t) > now() - INTERVAL 5 SECOND FROM s
    WHERE t > now() - INTERVAL 20 SECOND GROUP BY k HAVING min(t) < now()""",
    "SELECT id FROM a WHERE EXISTS (FROM b WHERE b.id = a.id AND b.t > now() - to_seconds(a.id))",
    """SELECT a.id, b.id FROM a LEFT JOIN b ON a.k = b.k AND b.t > now() - INTERVAL 10 SECOND AND a.t < now()
    JOIN s ON s.id = a.id AND greatest(a.t, s.t) + INTERVAL 20 SECOND > now()
    WHERE NOT EXISTS (FROM s WHERE s.v = a.v AND s.t > now())""",
]


@pytest.mark.parametrize("seed", range(len(QUERIES) if os.environ.get("RAINBAND_LONG") else 3))
def test_rows_age_out_through_a_kill_and_a_deploy(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(kit.queries, "BEGIN", datetime(1970, 1, 1, tzinfo=UTC))  # where the virtual clock starts
    tables, query, results = Tables(tmp_path, Random(1)), QUERIES[seed], []
    with cluster_to_kill_in(seed) as cluster:
        running = cluster.submit(topology_of(tables.script + query))
        for event in ("change", "none", "change", "kill", "deploy"):
            if event == "change":
                tables.change(16)
            elif event == "kill":
                cluster.kill_worker()
            elif event == "deploy":
                topology = topology_of(tables.script + query, parallelism=2)
                running = cluster.submit(topology.with_config({"topology.state.memory.mb": 1}), replace=True)
            cluster.advance(int(cluster.now) + (6.9 if event in ("kill", "deploy") else 3.9) - cluster.now)
            # The log has what was due at the last whole second, or at the one before if a checkpoint is still to come.
            moments = [f"to_timestamp({int(cluster.now) - back})" for back in (0, 1)]
            results.append(logged())
            assert results[-1] in [tables.expected(query.replace("now()", moment)) for moment in moments], event
        assert (running.errors(), outcome(running).dead) == ((), [])
    assert results[0] != results[1] or results[2] != results[4], "no row has aged"


RECENT = "t > now() - INTERVAL 6 SECOND"
IDLE = [
    f"SELECT id FROM a WHERE NOT EXISTS (FROM s WHERE s.id = a.id AND s.{RECENT})",
    f"SELECT id FROM a WHERE id NOT IN (SELECT id FROM s WHERE {RECENT})",
    f"SELECT a.id FROM a LEFT JOIN (FROM s WHERE {RECENT}) r USING (id) WHERE r.id IS NULL",
]


def users_and_logins(folder, year=1970):
    """One user, who by default logs in when the virtual clock starts."""
    login = {"id": 1, "t": datetime(year, 1, 1, tzinfo=UTC)}
    return keyed(folder, [{"id": 1}]) + table(folder, "s", [login], delay_s=None, follow=True)


@pytest.mark.parametrize("query", IDLE)
def test_rows_that_only_append_age_out_of_a_result_that_changes(tmp_path, query):
    with cluster_to_kill_in() as cluster:
        running, results = cluster.submit(topology_of(users_and_logins(tmp_path) + query)), []
        for _ in range(2):
            cluster.advance(4.5)
            results.append(logged())
        assert (results, running.errors()) == ([bag([]), bag([(1,)])], ())


def test_they_age_out_of_a_join_into_a_table_with_a_key(tmp_path):
    script = users_and_logins(tmp_path) + into_sqlite(tmp_path, "id BIGINT PRIMARY KEY")
    with cluster_to_kill_in() as cluster:
        cluster.submit(topology_of(f"{script} SELECT s.id FROM s JOIN s other USING (id) WHERE s.{RECENT}"))
        cluster.advance(4.5)
        assert stored(tmp_path) == [(1,)]
        cluster.advance(4.5)
        assert stored(tmp_path) == []


def test_a_topology_whose_rows_did_not_age_continues_with_a_notice(tmp_path, monkeypatch):
    script = users_and_logins(tmp_path, 2200) + IDLE[0]
    with cluster_to_kill_in() as cluster:
        with monkeypatch.context() as patch:
            patch.setattr(sql_query, "planned", partial(sql_query.planned, as_before=True))
            cluster.submit(topology_of(script))
        cluster.advance(3)
        running = cluster.submit(topology_of(script, parallelism=2), replace=True)
        append(tmp_path / "a.jsonl", [{"id": 2}])
        cluster.advance(6)
        assert logged() == bag([(2,)])
        assert ["--drop-state '*'" in str(error) for error in running.errors()] == [True]
        running = cluster.submit(topology_of(script), replace=True, drop_state=["*"])
        assert "result-aging" in running.plan.components


def test_a_quiet_query_makes_few_passes(tmp_path, monkeypatch):
    """Each pass takes time, as it does on a real clock. So a watermark that follows the clock is new in each."""
    monkeypatch.setattr(engine, "Surroundings", partial(Surroundings, simulates_wakeups=True))
    login = {"id": 1, "t": datetime(1970, 1, 1, tzinfo=UTC)}
    script = table(tmp_path, "s", [login], delay_s=None, follow=True, idle_s=1)
    with cluster_to_kill_in() as cluster:
        cluster.submit(topology_of(script + "SELECT count(*) FROM s WHERE t > now() - INTERVAL 1 DAY"))
        cluster.advance(4)
        assert logged() == bag([(1,)])
        clock, step = cluster.clock, cluster.do(lambda engine: engine.step)
        until, passes = clock.now() + 2, 0
        while clock.now() < until and passes < 200:
            clock.time = max(clock.time + 0.0001, step(clock.now()))
            passes += 1
        assert passes < 100
