"""A row that fails only for the interim value of a subquery is no dead letter. One that keeps failing is."""

from random import Random

import pytest

from kit.changes import Tables, keyed, logged
from kit.queries import append, bag, cluster_to_kill_in, outcome, topology_of
from rainband import Refused

OWN_COUNT = "(SELECT count(*) FROM a e WHERE e.k IS NOT DISTINCT FROM a.k)"
POSITIVE = "(SELECT count(*) FROM a e WHERE e.k = a.k AND e.v > 0)"
SHARE = f"SELECT id, 60 // {POSITIVE} FROM a"


def share(cents: int, count: int) -> int:
    return cents // count


@pytest.fixture
def cluster():
    with cluster_to_kill_in() as cluster:
        yield cluster


@pytest.mark.parametrize(
    "query",
    [
        f"SELECT id, 60 // {OWN_COUNT} FROM a",
        f"SELECT id, share(60, {OWN_COUNT}) FROM a",
        "SELECT k, sum(600 // (SELECT count(*) FROM s)) FROM s GROUP BY k",
    ],
)
def test_a_good_row_is_no_dead_letter(tmp_path, cluster, query):
    tables = Tables(tmp_path, Random(1))
    running = cluster.submit(topology_of(tables.script + query, functions=[share]))
    for _ in range(2):
        tables.change(40, ids=30)
        cluster.advance(4)
    assert logged() == tables.expected(query.replace("share(60,", "(60 //"))
    assert (outcome(running).dead, running.statistics().health.verdict) == ([], "healthy")


@pytest.mark.parametrize("query", [SHARE, f"SELECT id, share(60, {POSITIVE}) FROM a"])
def test_a_bad_row_is_one_dead_letter_through_a_kill(tmp_path, cluster, query):
    rows = [{"id": 1, "k": "good", "v": 1}, {"id": 2, "k": "bad", "v": 0}]
    running = cluster.submit(topology_of(keyed(tmp_path, rows) + query, functions=[share], parallelism=2))
    cluster.advance(1.9)
    cluster.kill_worker()
    cluster.advance(8)
    assert ([letter.values["id"] for letter in outcome(running).dead], logged()) == ([2], bag([(1, 60)]))
    append(tmp_path / "a.jsonl", [{"id": 3, "k": "bad", "v": 1}])
    cluster.advance(4)
    assert (len(outcome(running).dead), logged()) == (1, bag([(1, 60), (2, 60), (3, 60)]))


def test_the_end_of_the_input_does_not_hide_a_bad_row(tmp_path, cluster):
    running = cluster.submit(topology_of(keyed(tmp_path, [{"id": 2, "k": "bad", "v": 0}]) + SHARE).bounded())
    running.wait_drained(30)
    assert len(outcome(running).dead) == 1


def test_a_deploy_may_leave_the_bolt_for_failures_out(tmp_path, cluster, monkeypatch):
    """As a rollback to a version of release 0.3.0 does."""
    script = keyed(tmp_path, [{"id": 1, "k": "good", "v": 1}]) + SHARE
    cluster.submit(topology_of(script))
    cluster.advance(3)
    monkeypatch.setattr("rainband.sql.topology.Assembly._has_interim_rows", lambda *_: False)
    running = cluster.submit(topology_of(script), replace=True)
    append(tmp_path / "a.jsonl", [{"id": 2, "k": "good", "v": 1}])
    cluster.advance(3)
    assert ("result-failures" in running.plan.components, logged()) == (False, bag([(1, 30), (2, 30)]))


def test_a_deploy_without_the_bolt_for_failures_waits_for_its_failed_rows(tmp_path, cluster, monkeypatch):
    script = keyed(tmp_path, [{"id": 2, "k": "bad", "v": 0}]) + SHARE
    monkeypatch.setattr("rainband.sql.running.operators.failures.TICKS", 100)
    running = cluster.submit(topology_of(script))
    cluster.advance(3)
    monkeypatch.setattr("rainband.sql.topology.Assembly._has_interim_rows", lambda *_: False)
    with pytest.raises(Refused, match="failed rows in 'result-failures' are not dead letters yet"):
        cluster.submit(topology_of(script), replace=True)
    cluster.advance(15)
    running = cluster.submit(topology_of(script), replace=True)
    cluster.advance(1)
    assert len(running.dead_letters().letters) == 1
