"""A join with a static table or a lookup stores only its matches, or else a warning says how to write it."""

import sqlite3
from collections import Counter
from contextlib import closing

import duckdb
import pytest
import sqlglot

from kit.changes import keyed, logged
from kit.queries import Collect, append, bag, cluster_to_kill_in, in_duckdb, outcome, table, topology_of
from rainband.sql import Query, QueryRefused
from rainband.sql.planning.clauses import Copies
from rainband.sql.planning.joins.partner_search import PartnerSearch
from rainband.sql.planning.planner import Planner
from rainband.sql.running.operators.store import Store

ROWS = [{"id": n, "k": f"K{n % 20}", "v": n % 20} for n in range(40)]
STATIC_ROWS = [{"id": n, "k": f"k{n}", "v": n % 2} for n in range(20)]
# `a` updates, `s` appends, `d`, `e` and `f` are static, and `c` is looked up.
MATCHES_ONLY = [
    "a, d WHERE a.v = d.id",
    "d, a WHERE (d.id) = (a.v) AND d.v = 1",
    "a CROSS JOIN d WHERE a.v IS NOT DISTINCT FROM d.id",
    "a, d WHERE lower(a.k) = d.k",
    "a, d WHERE a.v + 1 = d.id - 2",
    "a, d WHERE (a.v, 1) = (d.id, d.v)",
    "a, d WHERE a.v - d.id = 0",
    "a, d WHERE a.v BETWEEN d.id AND d.id",
    "a, d WHERE (a.v = d.id AND d.v = 0) OR (a.v = d.id AND a.id > 30)",
    "a JOIN d ON a.v % 2 = d.v WHERE a.v = d.id",
    "d JOIN e ON d.id = e.id JOIN a ON a.v = d.id",
    "a, d LEFT JOIN e ON d.v = e.id WHERE a.v = d.id",
    "s AS a, d LEFT JOIN a AS b ON b.id = d.id WHERE a.v = d.id",
    "s AS a CROSS JOIN d JOIN a AS b ON b.id = a.id AND a.v = d.id",
    "a, c AS d WHERE a.v = d.id",
    "a, c AS d WHERE d.k = lower(a.k)",
    "d JOIN e ON d.id = e.v JOIN a ON a.v = e.id",
    "a, d, e WHERE a.v = e.id AND d.id = e.v",
    "d JOIN e ON d.id = e.v JOIN f ON f.k = e.k JOIN a ON a.v = f.id",
    "d JOIN e ON d.id = e.v JOIN f ON f.v = e.id JOIN a ON a.v = f.id",
    "a, d, e WHERE lower(a.k) = d.k AND a.v = e.id",
    "s AS a, d, e LEFT JOIN a AS b ON b.id = e.id WHERE lower(a.k) = d.k AND a.v = e.id",
    "a, d, c WHERE lower(a.k) = d.k AND a.v = c.id",
]
CASTS_BESIDE_KEY = [
    "CAST(a.k AS BIGINT) <= e.id",
    "CAST(a.k AS BIGINT) BETWEEN e.id AND e.id + 1",
    "CAST(a.k AS BIGINT) IN (e.id, e.id + 1)",
    "abs(CAST(a.k AS BIGINT) - e.id) < 1",
]
CALLS = []


def is_allowed(row_id: int, level: int) -> bool:
    CALLS.append(row_id)
    return True


def declare(folder, rows=ROWS):
    script = keyed(folder, rows) + table(folder, "s", rows, delay_s=None, follow=True)
    script += "".join(table(folder, name, STATIC_ROWS, delay_s=None) for name in "def")
    append(folder / "c.jsonl", STATIC_ROWS)
    with closing(sqlite3.connect(folder / "c.db")) as database, database:
        database.execute("CREATE TABLE c (id BIGINT, k TEXT)")
        database.executemany("INSERT INTO c VALUES (:id, :k)", STATIC_ROWS)
    options = f"connector = 'sqlite', url = 'sqlite:///{folder}/c.db', cache_s = 60"
    return f"{script} CREATE TABLE c (id BIGINT, k TEXT) WITH ({options});"


def count_stored_rows(monkeypatch):
    """A counter that gets the number of rows that were added to each store."""
    counts, add = Counter(), Store.add

    def counting(store, rows):
        counts[id(store)] += len(rows)
        add(store, rows)

    monkeypatch.setattr(Store, "add", counting)
    return counts


@pytest.mark.slow
@pytest.mark.parametrize("source", MATCHES_ONLY)
def test_only_matches_are_stored(tmp_path, monkeypatch, source):
    query = f"SELECT a.id, d.id FROM {source}"
    script = declare(tmp_path) + query
    counts = count_stored_rows(monkeypatch)
    with cluster_to_kill_in() as cluster:
        cluster.submit(topology_of(script))
        cluster.advance(3)
    assert logged() == bag(in_duckdb(tmp_path, query))
    assert max(counts.values()) == len(ROWS)
    assert Query(script).warnings == ()


@pytest.mark.slow
@pytest.mark.parametrize(
    "source",
    [
        "a LEFT JOIN d ON a.id = d.id WHERE a.v IS DISTINCT FROM d.id",
        "a CROSS JOIN d FULL JOIN s ON s.id = a.id AND d.id = 3 WHERE a.v IS NOT DISTINCT FROM d.id",
    ],
)
def test_a_condition_does_not_pass_an_outer_join(tmp_path, source):
    query = f"SELECT a.id, d.id FROM {source}"
    with cluster_to_kill_in() as cluster:
        cluster.submit(topology_of(declare(tmp_path) + query))
        cluster.advance(3)
    assert logged() == bag(in_duckdb(tmp_path, query))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "failing"),
    [
        ("a, d WHERE a.v = d.id AND CAST(a.k AS INT) = d.id", 0),
        ("a JOIN d ON a.v <= d.id WHERE CAST(a.k AS INT) = d.id", 0),
        ("a, d WHERE a.v < 20 AND CAST(a.k AS INT) = d.id", 0),
        ("a, d WHERE CAST(a.k AS INT) = d.id", 1),
        ("a, d WHERE a.id = d.id AND CAST(a.k AS INT) = d.id", 1),
    ],
)
def test_a_copy_fails_only_for_rows_that_reach_the_original(tmp_path, source, failing):
    script = declare(tmp_path, [{"id": 1, "k": "1", "v": 1}, {"id": 2, "k": "open", "v": 99}])
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(f"{script} SELECT a.id, d.id FROM {source}"))
        cluster.advance(5)
        assert (logged(), len(outcome(running).dead)) == (bag([(1, 1)]), failing)


@pytest.mark.slow
@pytest.mark.parametrize(
    "source",
    [
        "a, d, e WHERE a.v = e.id AND CAST(a.k AS INT) = d.id",
        "a, d, e WHERE a.v = e.id AND d.v = e.v AND d.id = a.k",
        "a, d, e WHERE a.v + 0 = e.id AND CAST(a.k AS INT) IS NOT DISTINCT FROM d.id",
        "a, d, e WHERE a.id = e.id AND e.k <> 'k2' AND CAST(a.k AS INT) = d.id",
        "a, d, e, f WHERE a.id = e.id AND e.k = f.k AND f.id <> 2 AND CAST(a.k AS INT) = d.id",
        "a, d, e WHERE a.id = e.id AND e.v = d.v AND d.id = 1 AND CAST(a.k AS INT) = d.id",
        "a, d, (SELECT id FROM e WHERE v = 1) e WHERE a.id = e.id AND CAST(a.k AS INT) = d.id",
        "a CROSS JOIN d JOIN e ON a.v = e.id AND CAST(a.k AS INT) = d.id",
        "a, d WHERE a.v <= d.id AND CAST(a.k AS INT) = d.id",
        "a CROSS JOIN d SEMI JOIN e ON a.v = e.id WHERE CAST(a.k AS INT) = d.id",
        "a CROSS JOIN d ANTI JOIN e ON a.v = e.id + 90 WHERE CAST(a.k AS INT) = d.id",
        "a CROSS JOIN d LEFT JOIN e ON a.v = e.id WHERE e.v = 1 AND CAST(a.k AS INT) = d.id",
        "a CROSS JOIN d LEFT JOIN e ON a.v = e.id + 90 WHERE e.id IS NULL AND CAST(a.k AS INT) = d.id",
        "a, d, e WHERE a.v + 0 BETWEEN e.id AND e.id + 0.5 AND CAST(a.k AS INT) = d.id",
        "a, d, e WHERE abs(a.v * 2 - e.id * 2) < 1 AND CAST(a.k AS INT) = d.id",
        "a, d, e WHERE a.v + 0 IN (e.id, e.id + 200) AND CAST(a.k AS INT) = d.id",
        "a, d, c WHERE a.v = c.id AND CAST(a.k AS INT) = d.id",
        "a, d, c WHERE a.v = c.id AND d.k = c.k AND d.id = a.k",
        "a, d, c WHERE a.v = c.id AND d.id > 0 AND CAST(a.k AS INT) = d.id",
        "a, d, c, e WHERE a.id = c.id AND a.v = e.id AND CAST(a.k AS INT) = d.id",
        "a CROSS JOIN d SEMI JOIN c ON a.v = c.id WHERE CAST(a.k AS INT) = d.id",
        "a CROSS JOIN d LEFT JOIN c ON a.v = c.id WHERE c.k IS NOT NULL AND CAST(a.k AS INT) = d.id",
        "s AS a CROSS JOIN d JOIN c ON a.v = c.id JOIN a AS b ON b.id = a.id WHERE CAST(a.k AS INT) = d.id",
    ],
)
def test_a_copy_fails_once_for_a_bad_row_and_never_for_one_that_a_table_filters_out(tmp_path, source):
    rows = [{"id": 1, "k": "1", "v": 1}, {"id": 2, "k": "filtered", "v": 99}, {"id": 3, "k": "bad", "v": 3}]
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(f"{declare(tmp_path, rows)} SELECT a.id, d.id FROM {source}"))
        cluster.advance(5)
        (letter,) = outcome(running).dead
    assert logged() == bag([(1, 1)])
    assert "bad" in str(letter.values)


@pytest.mark.slow
@pytest.mark.parametrize("condition", CASTS_BESIDE_KEY)
def test_a_bad_value_beside_the_key_leaves_the_other_conditions_to_filter(tmp_path, condition):
    rows = [{"id": 1, "k": "1", "v": 1}, {"id": 2, "k": "filtered", "v": 99}, {"id": 3, "k": "bad", "v": 3}]
    source = f"a, d, e WHERE CAST(a.k AS INT) = d.id AND a.v = e.id AND {condition}"
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(f"{declare(tmp_path, rows)} SELECT a.id, d.id FROM {source}"))
        cluster.advance(5)
        (letter,) = outcome(running).dead
    assert logged() == bag([(1, 1)])
    assert "bad" in str(letter.values)


@pytest.mark.parametrize("condition", CASTS_BESIDE_KEY)
def test_a_bad_value_fails_once_and_not_for_each_row_of_the_table(condition):
    calls = []

    def parse(text: str) -> int:
        calls.append(text)
        return int(text)

    search = PartnerSearch("e", {"k"}, {"id"})
    condition = condition.replace("CAST(a.k AS BIGINT)", "parse(k)").replace("e.id", "id")
    search.add(sqlglot.parse_one(condition, dialect="duckdb"), lambda value, partner: value)
    with duckdb.connect() as database:
        database.create_function("parse", parse)
        database.execute("CREATE TABLE e AS SELECT range AS id FROM range(1000)")
        query = f"SELECT {search.write_may_match()} FROM (VALUES ('1'), ('bad'), ('5000')) AS a(k) ORDER BY k"
        assert database.sql(query).fetchall() == [(True,), (False,), (True,)]
    assert calls.count("bad") < 20


@pytest.mark.slow
def test_a_python_function_in_a_key_fails_no_row_that_a_static_table_filters_out(tmp_path):
    def parse(code: str) -> int:
        return int(code)

    tables = declare(tmp_path, [{"id": 1, "k": "1", "v": 1}, {"id": 2, "k": "open", "v": 99}])
    script = f"{tables} SELECT a.id, d.id FROM a, d, e WHERE a.v = e.id AND parse(a.k) = d.id"
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(script, functions=[parse]))
        cluster.advance(5)
        assert (logged(), outcome(running).dead) == (bag([(1, 1)]), [])


@pytest.mark.slow
def test_a_bridge_repeats_no_pair(tmp_path):
    query = "SELECT a.id, d.id, e.id FROM d JOIN e ON d.id = e.v JOIN a ON a.v = e.v"
    with cluster_to_kill_in() as cluster:
        cluster.submit(topology_of(declare(tmp_path) + query))
        cluster.advance(3)
    assert logged() == bag(in_duckdb(tmp_path, query))


@pytest.mark.slow
@pytest.mark.parametrize("source", ["a JOIN d ON a.v = d.id WHERE", "a, d WHERE a.v = d.id AND"])
def test_a_python_function_is_called_once_for_each_match(tmp_path, source):
    CALLS.clear()
    query = Query(f"{declare(tmp_path)} SELECT a.id FROM {source} is_allowed(a.id, d.v)", functions=[is_allowed])
    with cluster_to_kill_in() as cluster:
        cluster.submit(query.topology(show=Collect()))
        cluster.advance(3)
    assert sorted(CALLS) == [row["id"] for row in ROWS]


@pytest.mark.slow
@pytest.mark.parametrize("source", [MATCHES_ONLY[number] for number in (0, 3, 10, 12, 14, 16, 20, 22)])
def test_state_with_all_pairs_continues(tmp_path, monkeypatch, source):
    query = f"SELECT d.k, sum(a.id + (SELECT max(v) FROM f)) FROM {source} GROUP BY ALL"
    script = declare(tmp_path) + query
    with monkeypatch.context() as patch:  # as releases before 0.16.0 have planned it
        patch.setattr(Planner, "_copy_conditions", lambda *arguments: Copies())
        earlier = topology_of(script)
    with cluster_to_kill_in() as cluster:
        cluster.submit(earlier)
        cluster.advance(3)
        cluster.submit(topology_of(script), replace=True)
        append(tmp_path / "a.jsonl", [{"id": n, "op": "delete"} for n in range(25)])
        cluster.advance(4)
    (tmp_path / "a.jsonl").unlink()
    append(tmp_path / "a.jsonl", ROWS[25:])
    assert logged() == bag(in_duckdb(tmp_path, query))


@pytest.mark.parametrize(
    ("source", "warning"),
    [
        ("a, d x, c WHERE a.v = c.id AND x.k = c.k", "a and d AS x. Join the tables in the order a, c, d AS x, each"),
        (
            "s CROSS JOIN d JOIN a ON a.id = s.id WHERE a.v = d.id",
            "s and d. Join the tables in the order s, a, d, each",
        ),
        ("a CROSS JOIN d FULL JOIN s ON s.id = a.id WHERE a.v = d.id", "a and d. Join d after a, with ON a.v = d.id"),
        ("(SELECT a.v, d.id FROM a, d) WHERE v = id", "a and d. Unless it needs them all, join them with an ON that"),
    ],
)
def test_a_stored_cross_product_gets_a_warning(tmp_path, source, warning):
    (given,) = Query(f"{declare(tmp_path)} SELECT count(*) FROM {source}").warnings
    assert given.startswith(f"the query stores every pair of rows from {warning}")


@pytest.mark.slow
def test_the_order_that_the_warning_names_stores_only_matches(tmp_path, monkeypatch):
    tables = declare(tmp_path)
    written = "SELECT a.id, d.id FROM d JOIN e ON d.id = e.v JOIN a ON lower(a.k) = e.k"
    (warning,) = Query(tables + written).warnings
    assert "Join the tables in the order a, e, d, each with an ON that compares it with an earlier one" in warning
    advised = tables + "SELECT a.id, d.id FROM a JOIN e ON lower(a.k) = e.k JOIN d ON d.id = e.v"
    counts = count_stored_rows(monkeypatch)
    with cluster_to_kill_in() as cluster:
        cluster.submit(topology_of(advised))
        cluster.advance(3)
    assert logged() == bag(in_duckdb(tmp_path, written))
    assert (max(counts.values()), Query(advised).warnings) == (len(ROWS), ())


def test_a_deliberate_cross_product_can_do_without_the_warning(tmp_path):
    script = f"{declare(tmp_path)} SELECT count(*) FROM a CROSS JOIN d"
    (warning,) = Query(script).warnings
    setting = warning.partition("To silence this, add ")[2]
    assert Query(f"{setting}; {script}").warnings == ()
    with pytest.raises(QueryRefused, match="ignore_warnings is"):
        Query(f"SET ignore_warnings = ['cross-join']; {script}")


@pytest.mark.parametrize(
    "source",
    [
        "s, d, e WHERE s.v = e.id AND d.v = e.v",
        "s, d, e LEFT JOIN a ON a.id = e.id WHERE s.v = e.id AND d.v = e.v",
        "a JOIN e ON a.v = e.id JOIN d ON d.v = e.v",
        "a, (SELECT max(v) FROM d), range(3)",
        "a, unnest(a.tags) AS u(tag), d WHERE tag = d.k",
        "a SEMI JOIN d ON d.v = 1",
    ],
)
def test_other_joins_get_no_warning(tmp_path, source):
    assert Query(f"{declare(tmp_path)} SELECT count(*) FROM {source}").warnings == ()
