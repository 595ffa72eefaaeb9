"""A table equals its query, whatever else has written into it."""

import shutil

import pytest

from kit.changes import DELETE_IF, into_sqlite, keyed, stored
from kit.queries import append, cluster_to_kill_in, table, topology_of
from rainband import LocalCluster
from rainband.errors import NeedsConsent
from rainband.sql import Query, QueryRefused


@pytest.fixture
def cluster():
    with cluster_to_kill_in() as cluster:
        yield cluster


def errors_of(running):
    return [each.error for each in running.errors()]


@pytest.mark.parametrize(("options", "left"), [(", owns_table = false", [(1,), (2,)]), (", owns_table = true", [(2,)])])
def test_rows_of_an_earlier_run_are_kept_or_deleted_once(tmp_path, cluster, options, left):
    script = keyed(tmp_path, [{"id": 1}, {"id": 2}])
    script += into_sqlite(tmp_path, "id INT PRIMARY KEY", f"{options}, parallelism = 2") + "SELECT id FROM a"
    first = cluster.submit(Query(script).topology("first"))
    cluster.advance(3)
    assert errors_of(first) == []
    first.kill()
    cluster.advance(60)
    stricter = Query(script + " WHERE id > 1").topology("second")
    second = cluster.submit(stricter)
    cluster.advance(3)
    assert errors_of(second) == []
    for disturb in (cluster.kill_worker, lambda: cluster.submit(stricter, replace=True)):
        disturb()
        cluster.advance(6)
        assert sorted(stored(tmp_path)) == left


def test_a_deploy_that_drops_everything_waits_for_owns_table(tmp_path):
    def make_topology(options, condition):
        table = into_sqlite(tmp_path, "id INT PRIMARY KEY", f"{options}, parallelism = 2")
        return topology_of(f"{source}{table}SELECT id FROM a WHERE {condition}")

    source = keyed(tmp_path, [{"id": 1}, {"id": 2}])
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        cluster.submit(make_topology("", "true"))
        cluster.advance(3)
        running = cluster.submit(make_topology("", "id > 1"), replace=True, drop_state=["*"])
        cluster.advance(3)
        assert any("owns_table" in error for error in errors_of(running))
        assert sorted(stored(tmp_path)) == [(1,), (2,)]
        cluster.submit(make_topology(", owns_table = true", "id > 1"), replace=True, drop_state=["*"])
        cluster.advance(6)
        cluster.kill_worker()
        cluster.advance(6)
        assert stored(tmp_path) == [(2,)]


def test_a_replay_asks_before_it_repeats_rows_that_were_read_again(tmp_path, cluster):
    script = table(tmp_path, "a", [{"n": "1"}, {"n": "2!"}], delay_s=None, columns="n TEXT", follow=True)
    script += into_sqlite(tmp_path, "n INT")
    cluster.submit(topology_of(script + "SELECT n::INT FROM a"))
    cluster.advance(3)
    corrected = topology_of(script + "SELECT rtrim(n, '!')::INT FROM a")
    for dropped in (["*"], []):
        running = cluster.submit(corrected, replace=True, drop_state=dropped)
        cluster.advance(3)
        with pytest.raises(NeedsConsent, match="may count twice"):
            running.replay_dead_letters()
    assert stored(tmp_path).count((2,)) == 1
    assert running.replay_dead_letters(force=True).replayed == 1
    append(tmp_path / "a.jsonl", [{"n": "3?"}])
    cluster.advance(3)
    assert running.replay_dead_letters().replayed == 1


def test_owns_table_is_a_truth_value_for_databases(tmp_path):
    with pytest.raises(QueryRefused, match="owns_table is 'yes'"):
        Query(into_sqlite(tmp_path, "id INT", ", owns_table = 'yes'") + "SELECT 1")
    with pytest.raises(QueryRefused, match="has no option owns_table"):
        Query("CREATE TABLE t (id INT) WITH (connector = 'print', owns_table = true); INSERT INTO t SELECT 1")


@pytest.mark.parametrize("event", ["none", "kill", "deploy"])
def test_a_restored_database_is_reported(tmp_path, cluster, event):
    topology = topology_of(keyed(tmp_path) + into_sqlite(tmp_path, "id INT PRIMARY KEY") + "SELECT id FROM a")
    running = cluster.submit(topology)

    def write(key):
        append(tmp_path / "a.jsonl", [{"id": key}])
        cluster.advance(6)

    write(1)
    shutil.copy(tmp_path / "out.db", tmp_path / "backup.db")
    write(2)
    assert errors_of(running) == []
    if event == "kill":
        cluster.kill_worker()
    elif event == "deploy":
        running = cluster.submit(topology, replace=True)
    shutil.copy(tmp_path / "backup.db", tmp_path / "out.db")
    write(3)
    write(4)
    assert stored(tmp_path) == [(1,), (3,), (4,)]
    assert sum(["restored or replaced" in error for error in errors_of(running)]) == 1
    assert any("restored or replaced" in each.text for each in running.statistics().health.findings)


def test_several_inserts_may_fill_different_columns_and_need_not_all_change(tmp_path, cluster):
    script = keyed(tmp_path) + table(tmp_path, "s", [], delay_s=None, follow=True)
    script += into_sqlite(tmp_path, "id INT PRIMARY KEY, k TEXT, v INT") + "(id, k) SELECT id, k FROM a;"
    running = cluster.submit(topology_of(script + "INSERT INTO out (id, v) SELECT id, v FROM s", parallelism=2))
    for name, row, rows in [
        ("a", {"id": 1, "k": "x"}, [(1, "x", None)]),
        ("a", {"id": 1, **DELETE_IF}, []),
        ("s", {"id": 1, "v": 5}, [(1, None, 5)]),
        ("a", {"id": 1, "k": "y"}, [(1, "y", 5)]),
        ("a", {"id": 1, **DELETE_IF}, [(1, None, 5)]),
    ]:
        append(tmp_path / f"{name}.jsonl", [row])
        cluster.advance(3)
        assert (stored(tmp_path), errors_of(running)) == (rows, [])
