"""An ASOF JOIN with an age limit, and a deduplication by id and time, give DuckDB's rows from bounded state."""

from random import Random

import pytest

from kit.queries import (
    append,
    bag,
    cluster_to_kill_in,
    in_duckdb,
    moment,
    random_rows,
    run,
    table,
    topology_of,
    written,
)
from rainband import drive_topology
from rainband.sinks import PrintSink
from rainband.sql import Query, QueryRefused
from rainband.sql.planning.aggregation import bounded_over

SPAN = "INTERVAL 6 SECOND"
LIMITS = {
    f"l.t >= r.t AND r.t >= l.t - {SPAN}": "<=",
    f"l.t - {SPAN} < r.t AND r.t <= l.t": "<",
    f"l.t >= r.t AND (l.t <= r.t + {SPAN})": "<=",
    f"l.t >= r.t AND l.t - r.t < {SPAN}": "<",
    f"r.t BETWEEN l.t - {SPAN} AND l.t": "<=",
}
UNLIMITED = "SELECT l.id, r.id AS partner FROM l ASOF JOIN r ON l.id = r.id AND l.t >= r.t"
LIMITED = f"{UNLIMITED} AND r.t >= l.t - {SPAN}"
DEDUPLICATED = "SELECT id FROM r QUALIFY row_number() OVER (PARTITION BY id, t ORDER BY t) = 1"


def build(folder, query):
    tables = [table(folder, name, [], delay_s=10, columns="id INT, t TIMESTAMPTZ", follow=True) for name in "lr"]
    return topology_of(f"SET buckets = 1; {''.join(tables)} {query}")


def compare_with_filter(folder, kind, on, comparison, **options):
    """Compare with DuckDB's join without a limit, from which a filter removes the old matches."""
    dice = Random(1)
    script = ""
    for name in "lr":
        rows = [{**row, "t": moment(row["id"] * 2)} for row in random_rows(dice, 150)]
        script += table(folder, name, rows, **options)
    is_recent = f"l.t - r.t {comparison} {SPAN}"
    unlimited = f"SELECT l.id, if({is_recent}, r.id, NULL) FROM l ASOF LEFT JOIN r ON l.k = r.k AND l.t >= r.t"
    expected = in_duckdb(folder, unlimited if kind else f"{unlimited} WHERE {is_recent}")
    found = run(f"{script} SELECT l.id, r.id FROM l ASOF {kind} JOIN r ON l.k = r.k AND {on}").rows
    assert len(found) > 50
    assert bag(found) == bag(expected)


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "on"), [("", next(iter(LIMITS))), *[("LEFT", on) for on in LIMITS]])
def test_a_limit_removes_the_old_matches(tmp_path, kind, on):
    compare_with_filter(tmp_path, kind, on, LIMITS[on])


@pytest.mark.slow
def test_tables_without_watermarks_take_a_limit_too(tmp_path):
    compare_with_filter(tmp_path, "LEFT", *next(iter(LIMITS.items())), delay_s=None)


@pytest.mark.parametrize(
    "condition",
    [f"r.t <= l.t - {SPAN}", f"r.t >= l.t - {SPAN} AND r.t > l.t - INTERVAL 1 DAY", f"r.t >= l.t - {SPAN} - {SPAN}"],
)
def test_another_condition_on_the_times_is_refused_with_the_limit_to_write(tmp_path, condition):
    with pytest.raises(QueryRefused, match=r"r\.time >= a\.time - INTERVAL 7 DAY"):
        build(tmp_path, f"{UNLIMITED} AND {condition}")


def feed(cluster, running, folder, rounds):
    """Add 200 ids in each round, and copies of the last four. Return the size of the state after each."""
    sizes = []
    for first in [200 * number for number in rounds]:
        numbers = range(first, first + 200)
        append(folder / "r.jsonl", [{"id": n, "t": moment(n)} for n in [*range(max(0, first - 4), first), *numbers]])
        append(folder / "l.jsonl", [{"id": n, "t": moment(n + 6 + n % 2)} for n in numbers])
        cluster.advance(3)
        sizes.append(sum(part.state.bytes for part in running.statistics().components.values() if part.state))
    return sizes


def list_ids(below):
    return sorted(row[0] for row in written() if row[0] < below)


@pytest.mark.slow
@pytest.mark.parametrize(("query", "step"), [(LIMITED, 2), (DEDUPLICATED, 1)], ids=["join", "deduplication"])
def test_the_state_does_not_grow(tmp_path, query, step):
    with cluster_to_kill_in() as cluster:
        sizes = feed(cluster, cluster.submit(build(tmp_path, query)), tmp_path, range(8))
    assert list_ids(below=1500) == list(range(0, 1500, step))
    assert max(sizes[5:]) < 1.3 * max(sizes[:3]), sizes


@pytest.mark.slow
def test_a_running_join_can_gain_a_limit(tmp_path):
    with cluster_to_kill_in() as cluster:
        before = feed(cluster, cluster.submit(build(tmp_path, UNLIMITED)), tmp_path, range(3))
        after = feed(cluster, cluster.submit(build(tmp_path, LIMITED), replace=True), tmp_path, range(3, 9))
    assert [number for number in list_ids(below=1700) if number >= 600] == list(range(600, 1700, 2))
    assert after[-1] < before[-1]


@pytest.mark.slow
def test_a_deduplication_frees_the_ids_that_an_earlier_release_has_kept(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(bounded_over, "select_unfinished", lambda *arguments: "")
        without_sweep = build(tmp_path, DEDUPLICATED)
    with cluster_to_kill_in() as cluster:
        before = feed(cluster, cluster.submit(without_sweep), tmp_path, range(4))
        after = feed(cluster, cluster.submit(build(tmp_path, DEDUPLICATED), replace=True), tmp_path, range(4, 6))
    assert list_ids(below=1100) == list(range(1100))
    assert after[-1] < before[-1]


@pytest.mark.slow
def test_a_version_that_a_deletion_brings_back_keeps_its_age():
    script = """
        CREATE TABLE r (id INT, t TIMESTAMPTZ, v INT, PRIMARY KEY (id, t), WATERMARK FOR t AS t)
        WITH (connector = 'postgres-changes', secret = 'shop');
        CREATE TABLE l (id INT, t TIMESTAMPTZ, WATERMARK FOR t AS t)
        WITH (connector = 'kafka', servers = '127.0.0.1:1');
        SELECT v FROM l ASOF LEFT JOIN r ON l.id = r.id AND l.t >= r.t AND r.t >= l.t - INTERVAL 6 SECOND"""
    with drive_topology(Query(script).topology(show=PrintSink())) as job:
        for op, second in ("insert", 0), ("insert", 4), ("delete", 4):
            job.send("r", {"id": 1, "t": moment(second), "v": second, "op": op})
        job.send("l", [1, moment(6)], [1, moment(7)])
        job.finish("r")
        job.finish("l")
        assert [row["v"] for row in job.written()] == [0, None]
