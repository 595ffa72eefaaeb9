"""A result that compares rows with now() is what DuckDB gives at that moment, also while no input comes."""

import os
from datetime import UTC, datetime
from random import Random

import pytest

import kit.queries
from kit.changes import Tables, logged
from kit.queries import cluster_to_kill_in, outcome, topology_of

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
