"""A table with cache_s is asked for the keys of each batch."""

import sqlite3
from contextlib import closing
from random import Random

import pytest

from kit.changes import DELETE_IF, KEYED, logged
from kit.queries import append, bag, cluster_to_kill_in, in_duckdb, random_rows, run, table, topology_of, written
from rainband.sql import Query, QueryRefused

COLUMNS = "id BIGINT, k TEXT, v BIGINT"
QUERIES = [
    "SELECT s.id, c.k FROM s JOIN c ON s.v + 1 = c.id",
    "SELECT s.id, c.id FROM s LEFT JOIN c ON s.k = c.k AND s.v < c.v",
    "SELECT s.id, c.id, e.k FROM c, s, c AS e WHERE (s.k, 1) = (c.k, 1) AND s.v = c.v AND e.id = c.id // 2",
    "SELECT s.id, x.* FROM s LEFT JOIN (SELECT upper(k), id AS n FROM c WHERE v > 1) x ON x.n = s.v",
    "SELECT id FROM (FROM s UNION ALL FROM s WHERE v > 2) ANTI JOIN c USING (k, v) WHERE v IN (SELECT id FROM c)",
    "SELECT window_end, c.k, count(*) FROM TUMBLE(s, t, INTERVAL 10 SECOND) JOIN c USING (v) GROUP BY ALL",
]


def execute(folder, sql, rows=((),)):
    with closing(sqlite3.connect(folder / "shop.db")) as database, database:
        database.executemany(sql, rows)


def looked_up(folder, rows=(), cache_s=5):
    execute(folder, f"CREATE TABLE c ({COLUMNS})")
    execute(folder, "INSERT INTO c VALUES (?, ?, ?)", rows)
    options = f"connector = 'sqlite', url = 'sqlite:///{folder}/shop.db', cache_s = {cache_s}"
    return f"CREATE TABLE c ({COLUMNS}) WITH ({options});"


@pytest.mark.parametrize("query", QUERIES, ids=range(len(QUERIES)))
def test_equal_to_duckdb(tmp_path, query):
    stored = random_rows(dice := Random(2), 8)
    append(tmp_path / "c.jsonl", stored)
    script = looked_up(tmp_path, [(row["id"], row["k"], row["v"]) for row in stored])
    script += table(tmp_path, "s", random_rows(dice, 40), batch_rows=7)
    result, expected = run(script + query), in_duckdb(tmp_path, query)
    assert expected
    assert (bag(result.rows), result.dead, result.late) == (bag(expected), [], [])


def test_an_answer_is_cached_and_never_revised_and_rows_wait_for_the_table(tmp_path):
    script = looked_up(tmp_path, [(1, "old", 0), (2, "bad", "no number")], cache_s=10)
    script += table(tmp_path, "s", [], columns=KEYED, delete_if=DELETE_IF, delay_s=None, follow=True)

    def send(*rows, seconds=3):
        append(tmp_path / "s.jsonl", rows)
        cluster.advance(seconds)

    with cluster_to_kill_in() as cluster:
        query = "SELECT s.id, c.k FROM s JOIN c FOR SYSTEM_TIME AS OF s.t ON s.v = c.id"
        running = cluster.submit(topology_of(script + query))
        send({"id": 1, "v": 1}, {"id": 9, "v": 2})
        execute(tmp_path, "UPDATE c SET k = 'new'")
        send({"id": 2, "v": 1}, seconds=10)
        execute(tmp_path, "ALTER TABLE c RENAME TO away")
        send({"id": 3, "v": 1}, {"id": 1, **DELETE_IF}, seconds=20)
        assert "does not exist" in running.statistics().health.findings[0].text
        cluster.kill_worker()
        execute(tmp_path, "ALTER TABLE away RENAME TO c")
        send(seconds=6)
        assert logged() == bag([(2, "old"), (3, "new")]), written()
        assert ["the row 2 of c: field 'v'" in letter.error for letter in running.dead_letters().letters] == [True]


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("SELECT count(*) FROM c", "can only be joined on key"),
        ("SELECT 1 FROM s JOIN c ON s.v < c.id", "can only be joined"),
        ("SELECT 1 FROM s FULL JOIN c USING (id)", "can only be joined"),
        ("SELECT 1 FROM s JOIN (SELECT id FROM c LIMIT 3) USING (id)", "can only be joined"),
        ("SELECT 1 FROM (FROM s WHERE random() < 0.1) JOIN c USING (id)", r"random\(\) cannot come before"),
    ],
)
def test_it_is_never_read_whole(tmp_path, query, message):
    with pytest.raises(QueryRefused, match=message):
        Query(looked_up(tmp_path) + table(tmp_path, "s", [], follow=True) + query)
