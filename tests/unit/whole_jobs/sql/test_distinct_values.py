"""Several DISTINCT aggregates over rows that only append, whose values are stored in narrow rows."""

from random import Random

import numpy as np
import pytest

from kit.changes import Tables, into_sqlite, logged, stored
from kit.queries import append, bag, cluster_to_kill_in, table, topology_of
from rainband.sql.planning.aggregation import updating_groups as aggregates
from rainband.sql.running import keep
from rainband.sql.running.execution.statements import Statement
from rainband.sql.running.operators import distinct, earlier_state
from rainband.sql.running.operators.store import Store

BANDS = """SELECT k, count(*), count(DISTINCT id % 17), count(DISTINCT id % 17) FILTER (v = 1), sum(DISTINCT v),
    avg(DISTINCT id % 5), count(DISTINCT tags), count(t), sum(v), avg(v / 4) FROM s GROUP BY k"""
COUNTS = """SELECT k, count(*), count(DISTINCT id % 17), count(DISTINCT id % 17) FILTER (v = 1), count(DISTINCT tags),
    count(t), count(*) FILTER (v > 1), min(v), max(id % 23), bool_or(v = 2) FROM s GROUP BY k"""
VALUES = [
    "(id % 7)::HUGEINT",
    "(id % 7)::DECIMAL(9, 2)",
    "[0.0::DOUBLE, -0.0::DOUBLE, 'nan'::DOUBLE, 1.5][id % 5]",
    "[INTERVAL 1 MONTH, INTERVAL 30 DAY, INTERVAL 1 DAY][id % 4]",
    "{'a': v, 'b': k}",
    "map([id % 3], [k])",
    "to_json(tags)",
    "md5(k)::UUID",
    "(['low', 'high'][id % 3])::ENUM('low', 'high')",
    "encode(k)",
    "v > 1",
    "tags",
    "[id % 3, v]::BIGINT[2]",
    "NULL",
]


@pytest.fixture
def cluster():
    with cluster_to_kill_in() as cluster:
        yield cluster


def check_batches(cluster, running, tables, query, sizes=(30, 1, 30, 3)):
    for size in sizes:
        tables.change(size)
        cluster.advance(3)
        assert (logged(), running.errors()) == (tables.expected(query), ())


def test_values_of_many_types_are_counted_once(tmp_path, cluster):
    calls = [f"count(DISTINCT {value}), count(DISTINCT {value}) FILTER (id % 2 = 0)" for value in VALUES]
    query = f"SELECT v, {', '.join(calls)} FROM s GROUP BY v"
    tables = Tables(tmp_path, Random(0))
    check_batches(cluster, cluster.submit(topology_of(tables.script + query)), tables, query)


def test_equal_hashes_do_not_mix_groups_or_values(tmp_path, cluster, monkeypatch):
    for module in (keep, distinct):
        monkeypatch.setattr(module, "hashes_of", lambda rows, keys: np.zeros(len(rows), np.uint64))
    tables = Tables(tmp_path, Random(1))
    check_batches(cluster, cluster.submit(topology_of(tables.script + BANDS)), tables, BANDS)


def test_equal_rows_of_many_new_groups_count_once_each(tmp_path, cluster, monkeypatch):
    monkeypatch.setattr(keep, "FEW_ROWS", 2)
    rows = [{"id": number, "k": str(number % 20), "v": 5} for number in range(60)]
    script = table(tmp_path, "a", rows, delay_s=None, follow=True)
    query = "SELECT k, count(*), sum(v), count(DISTINCT id), count(DISTINCT v) FROM a GROUP BY k"
    cluster.submit(topology_of(script + query))
    cluster.advance(3)
    assert logged() == bag([(str(key), 3, 15, 3, 1) for key in range(20)])


def test_a_group_without_any_value_has_a_result(tmp_path, cluster):
    script = table(tmp_path, "a", [{"id": 1, "k": "x"}, {"id": 2, "k": "x"}], delay_s=None, follow=True)
    cluster.submit(topology_of(script + "SELECT k, count(DISTINCT v), count(DISTINCT t) FROM a GROUP BY k"))
    cluster.advance(3)
    assert logged() == bag([("x", 0, 0)])
    append(tmp_path / "a.jsonl", [{"id": 3, "k": "x", "v": 1}])
    cluster.advance(3)
    assert logged() == bag([("x", 1, 0)])


def test_counts_and_extremes_are_passed_on_without_a_summary(tmp_path, cluster, monkeypatch):
    added, add = [], Store.add
    monkeypatch.setattr(Store, "add", lambda store, rows: (added.append(rows.column_names), add(store, rows)))
    tables = Tables(tmp_path, Random(5))
    check_batches(cluster, cluster.submit(topology_of(tables.script + COUNTS)), tables, COUNTS)
    assert added
    assert not any("count of all TRUE" in names for names in added)


def test_a_summary_of_counts_and_extremes_still_counts_in_both_directions(tmp_path, cluster, monkeypatch):
    tables = Tables(tmp_path, Random(6))
    with monkeypatch.context() as patch:  # as release 0.15.0 has planned it
        patch.setattr(aggregates, "_may_add_partials", lambda calls: False)
        earlier = topology_of(tables.script + COUNTS)
    today = topology_of(tables.script + COUNTS, parallelism=2)
    check_batches(cluster, cluster.submit(earlier), tables, COUNTS, sizes=[40])
    for topology in (today, earlier, today):
        check_batches(cluster, cluster.submit(topology, replace=True), tables, COUNTS, sizes=[20, 1])


@pytest.mark.parametrize("others", ["max(v)", "count(*) FILTER (v > 5)"])
def test_a_row_that_changes_no_result_is_not_passed_on(tmp_path, cluster, others):
    rows = [{"id": 1, "k": "x", "v": 2}]
    script = table(tmp_path, "a", rows, delay_s=None, follow=True)
    query = f"SELECT k, count(DISTINCT id), count(DISTINCT v), {others} FROM a GROUP BY k"
    running = cluster.submit(topology_of(script + query))
    cluster.advance(3)
    before = running.statistics().components
    append(tmp_path / "a.jsonl", rows)
    cluster.advance(3)
    after = running.statistics().components
    busy = [name for name in after if after[name].executed > before[name].executed]
    assert busy == ["a", "result-aggregate", "result-aggregate-input"]


@pytest.mark.parametrize("query", [BANDS, COUNTS], ids=["with a summary", "with partials"])
def test_the_restore_moves_values_out_of_the_summary(query, tmp_path, cluster, monkeypatch):
    def group_as_before(rows, keys, values, plain):
        nulls = {
            name: aggregates.cast(aggregates.exp.null(), rows.type_of(value))
            for name, value in (values | plain).items()
        }
        parts = [rows.keep(keys, nulls | part) for part in [plain, *[{name: values[name]} for name in values]]]
        return aggregates.Totals(aggregates.union(parts), [*keys, *values])

    monkeypatch.setattr(earlier_state, "CONVERTED_ROWS", 1)
    monkeypatch.setattr(keep, "PAGE_BYTES", 400)
    tables = Tables(tmp_path, Random(3))
    with monkeypatch.context() as patch:  # as releases before 0.15.0 have stored them
        patch.setattr(aggregates, "_group_by_values", group_as_before)
        earlier = topology_of(tables.script + query)
    check_batches(cluster, cluster.submit(earlier), tables, query, sizes=[40, 40])
    today = topology_of(tables.script + query, parallelism=2)
    check_batches(cluster, cluster.submit(today, replace=True), tables, query)


@pytest.mark.parametrize("source", ["a", "(SELECT id, v, unnest([k, '9' || k, '8' || k]) AS k FROM a)"])
def test_the_group_that_changed_last_wins_in_a_sink_with_another_key(tmp_path, cluster, source):
    dice = Random(4)
    rows = [{"id": number, "k": f"{dice.randrange(60):02}", "v": dice.randrange(3)} for number in range(400)]
    script = table(tmp_path, "a", rows, delay_s=None, follow=True)
    sink = into_sqlite(tmp_path, "digit TEXT PRIMARY KEY, k TEXT, a BIGINT, b BIGINT, c BIGINT")
    query = f"SELECT right(k, 1), k, count(DISTINCT v), count(DISTINCT id % 3), count(*) FROM {source} GROUP BY k"
    cluster.submit(topology_of(script + sink + query))
    cluster.advance(4)
    prefix = "" if source == "a" else "8"
    assert {row[0]: row[1] for row in stored(tmp_path)} == {row["k"][-1]: prefix + row["k"] for row in rows}


@pytest.mark.parametrize("call", ["sum(k::INT)", "count(DISTINCT k::INT)"])
def test_bad_rows_are_found_without_halving(tmp_path, cluster, monkeypatch, call):
    scans, scan = [], Statement.scan
    monkeypatch.setattr(Statement, "scan", lambda *arguments: (scans.append(1), scan(*arguments))[1])
    rows = [{"id": number, "k": "1" if number % 20 else "x", "v": number % 3} for number in range(1000)]
    script = table(tmp_path, "a", rows, delay_s=None, follow=True)
    running = cluster.submit(topology_of(f"{script}SELECT count(DISTINCT id), count(DISTINCT v), {call} FROM a"))
    cluster.advance(4)
    assert logged() == bag([(950, 3, 950 if "sum" in call else 1)])
    assert running.statistics().dead_letters == 50
    assert len(scans) < 50


def test_each_row_of_a_sum_that_overflows_is_a_dead_letter(tmp_path, cluster):
    script = table(tmp_path, "a", [{"id": number, "v": 1} for number in range(30)], delay_s=None, follow=True)
    query = f"SELECT count(DISTINCT id), count(DISTINCT v), sum(v::HUGEINT * {10**38}) FROM a"
    running = cluster.submit(topology_of(script + query))
    cluster.advance(4)
    assert running.statistics().dead_letters == 30
