"""The newest row of a key wins in a sink, whatever DuckDB and the buckets do to a batch."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from kit.refusals import refusals_of
from rainband import LocalCluster
from rainband.sql import Query, QueryRefused

TRUCKS, SITES = 40, 3000
TABLES = """
CREATE TABLE positions (
  id INT, truck INT, site INT, seq INT, steps INT[], moment AS to_timestamp(seq // 50), WATERMARK FOR moment AS moment
) WITH (connector = 'file', path = 'positions.jsonl', follow = {follow}, batch_rows = {batch_rows});
CREATE TABLE sites (id INT, name TEXT) WITH (connector = 'sqlite', url = 'sqlite:///in.db');
CREATE TABLE asked (id INT, name TEXT)
  WITH (connector = 'sqlite', url = 'sqlite:///in.db', table = 'sites', cache_s = 9);
CREATE TABLE places (id INT PRIMARY KEY, name TEXT) WITH (connector = 'file', path = 'sites.jsonl', follow = true);
CREATE TABLE named (id INT, name TEXT) WITH (connector = 'file', path = 'sites.jsonl', follow = {follow});
CREATE TABLE latest (truck INT PRIMARY KEY, seq INT) WITH (connector = 'sqlite', url = 'sqlite:///out.db' {options});
"""
LAST_ID = "QUALIFY row_number() OVER (PARTITION BY id ORDER BY seq) = 1"
WITHOUT_STATE = {
    "join": "SELECT truck, seq FROM positions JOIN sites ON site = sites.id",
    "left join": "SELECT truck, seq FROM positions LEFT JOIN sites ON site = sites.id AND name LIKE '%7'",
    "lookup": "SELECT truck, seq FROM positions JOIN asked ON site = asked.id",
    "in": "SELECT truck, seq FROM positions WHERE site IN (SELECT id FROM sites)",
    "exists": "SELECT truck, seq FROM positions WHERE EXISTS (FROM sites WHERE sites.id = site)",
    "scalar": "SELECT truck, seq + (SELECT 0 * min(id) FROM sites WHERE sites.id = site) FROM positions",
    "own subquery": "SELECT truck, (SELECT max(step) FROM unnest(steps) AS t(step)) FROM positions",
    "unnest": "SELECT truck, unnest(steps) FROM positions",
    "lateral unnest": "SELECT truck, step FROM positions, unnest(steps) AS t(step)",
    "unnest and join": "SELECT truck, step FROM positions JOIN sites ON site = sites.id, unnest(steps) AS t(step)",
    "join after unnest": "SELECT truck, step FROM (SELECT *, unnest(steps) AS step FROM positions) JOIN sites"
    " ON site = sites.id",
    "join after lateral unnest": "SELECT truck, step FROM positions, unnest(steps) AS t(step), asked"
    " WHERE site = asked.id",
    "union": "SELECT truck, seq FROM positions WHERE site % 2 = 0 UNION ALL SELECT truck, seq FROM positions"
    " WHERE site % 2 = 1",
}
BY_THE_SAME_KEY = {
    "lag": "SELECT truck, seq + 0 * coalesce(lag(site) OVER (PARTITION BY truck ORDER BY moment), 0) FROM positions",
    "whole partition": "SELECT truck, seq + 0 * sum(site) OVER (PARTITION BY truck) FROM positions",
    "window and join": "SELECT truck, seq FROM (SELECT truck, max(seq) AS seq, min(site) AS site FROM"
    " TUMBLE(positions, moment, INTERVAL 1 SECOND) GROUP BY truck, window_end) JOIN sites ON site = id",
    "stream join": "SELECT truck, seq FROM positions JOIN (SELECT id FROM named WHERE id >= 0) AS n ON truck = n.id",
    "interval join": "SELECT a.truck, a.seq FROM positions a JOIN positions b ON a.truck = b.truck AND a.id = b.id"
    " + 0 * a.id AND a.moment BETWEEN b.moment AND b.moment",
}
BY_ANOTHER_KEY = {
    "deduplication": f"SELECT truck, seq FROM positions {LAST_ID}",
    "distinct": "SELECT DISTINCT truck, seq FROM positions",
    "updating table": "SELECT truck, seq FROM positions JOIN places ON site = places.id",
    "left updating table": "SELECT truck, seq FROM positions LEFT JOIN places ON site = places.id",
    "two streams": "SELECT truck, seq FROM named JOIN positions ON site = named.id",
    "deduplication and join": f"SELECT truck, seq FROM (FROM positions {LAST_ID}) JOIN sites ON site = sites.id",
}


@pytest.fixture
def newest(tmp_path, monkeypatch):
    """Writes the input, and returns the last number of each truck."""
    monkeypatch.chdir(tmp_path)
    dice = Random(1)
    rows = [
        {"id": seq, "truck": dice.randrange(TRUCKS), "site": dice.randrange(SITES), "seq": seq, "steps": [-2, -1, seq]}
        for seq in range(2500)
    ]
    closing_row = {"id": 10**6, "truck": TRUCKS, "site": 0, "seq": 10**6, "steps": [0]}  # it moves the watermark
    sites = [(number, f"site {number}") for number in range(SITES)]
    (tmp_path / "positions.jsonl").write_text("".join(f"{json.dumps(row)}\n" for row in [*rows, closing_row]))
    (tmp_path / "sites.jsonl").write_text("".join(f"{json.dumps({'id': n, 'name': name})}\n" for n, name in sites))
    with closing(sqlite3.connect("in.db")) as database, database:
        database.execute("CREATE TABLE sites (id INT PRIMARY KEY, name TEXT)")
        database.executemany("INSERT INTO sites VALUES (?, ?)", sites)
    return {row["truck"]: row["seq"] for row in rows}


def plan(select, *, follow=True, batch_rows=200_000, options="", settings=""):
    tables = TABLES.format(follow=follow, batch_rows=batch_rows, options=options)
    return Query(f"{settings} {tables} INSERT INTO latest {select}")


def run(query, *, follow=True):
    """A pair is as new as its later row, so the positions of a stream come after the sites have been read."""
    positions = Path("positions.jsonl")
    if follow:
        positions.rename("later.jsonl")
        positions.touch()
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(query.topology())
        cluster.advance(5)
        if follow:
            positions.write_text(Path("later.jsonl").read_text())
        cluster.advance(40)
        assert not running.errors()
    with closing(sqlite3.connect("out.db")) as database:
        return dict(database.execute("SELECT truck, seq FROM latest WHERE truck < ?", [TRUCKS]))


def order_warnings(query):
    return [warning for warning in query.topology().warnings if "out of order" in warning]


def sorts(query):
    bolts = query.topology().components.values()
    feeds = [feed for bolt in bolts for feed in getattr(bolt, "feeds", {}).values()]
    steps = [getattr(bolt, name) for bolt in bolts for name in ("revision", "holding") if hasattr(bolt, name)]
    return any(feed.is_sorted for feed in feeds) or any(step.ordering for step in steps)


@pytest.mark.parametrize("name", ["join", "union"])
def test_the_newest_row_wins(newest, name):
    assert run(plan(WITHOUT_STATE[name])) == newest


@pytest.mark.slow
@pytest.mark.parametrize("batch_rows", [150, 200_000])
@pytest.mark.parametrize("name", [*WITHOUT_STATE, *BY_THE_SAME_KEY, *BY_ANOTHER_KEY])
def test_the_newest_row_of_a_stream_wins(newest, name, batch_rows):
    query = plan({**WITHOUT_STATE, **BY_THE_SAME_KEY, **BY_ANOTHER_KEY}[name], batch_rows=batch_rows)
    assert not order_warnings(query)
    assert run(query) == newest


@pytest.mark.slow
@pytest.mark.parametrize("name", ["join", "lateral unnest", *BY_THE_SAME_KEY])
def test_the_last_row_of_a_file_wins(newest, name):
    query = plan({**WITHOUT_STATE, **BY_THE_SAME_KEY}[name], follow=False)
    assert not order_warnings(query)
    assert run(query, follow=False) == newest


@pytest.mark.slow
def test_a_stage_by_another_key_warns_and_its_cure_works(newest):
    select = BY_ANOTHER_KEY["deduplication"]
    (warning,) = order_warnings(plan(select, follow=False))
    assert warning.startswith("'latest-over' deduplicates by id, so rows with the same truck can reach latest out of")
    assert not order_warnings(plan(select, follow=False, options=", ordered = false"))
    cured = plan(select, follow=False, batch_rows=150, settings="SET buckets = 1;")
    assert not order_warnings(cured)
    assert run(cured, follow=False) == newest


@pytest.mark.parametrize(
    "select",
    [
        "SELECT truck, seq FROM positions WHERE site > 3",
        "SELECT truck, max(seq) FROM positions GROUP BY truck",
        "SELECT truck, count(DISTINCT site) FROM positions GROUP BY truck",
        "SELECT truck, seq FROM positions QUALIFY row_number() OVER (PARTITION BY truck ORDER BY seq DESC) = 1",
        "SELECT a.id, b.id FROM places a JOIN places b ON length(a.name) = b.id",
        "SELECT row_number() OVER (ORDER BY seq DESC) AS place, seq FROM positions QUALIFY place <= 3",
    ],
)
def test_a_query_with_one_row_for_each_key_sorts_nothing(newest, select):
    assert not sorts(plan(select))


def test_the_option_turns_the_sort_off(newest):
    assert sorts(plan(WITHOUT_STATE["join"]))
    assert not sorts(plan(WITHOUT_STATE["join"], options=", ordered = false"))
    with pytest.raises(QueryRefused, match="ordered is 'no'"):
        plan(WITHOUT_STATE["join"], options=", ordered = 'no'")


@pytest.mark.parametrize(
    ("call", "tasks", "is_refused"),
    [("last(id)", 2, True), ("last(id)", 1, False), ("last(id ORDER BY id)", 2, False), ("any_value(id)", 2, False)],
)
def test_an_aggregate_that_goes_by_arrival_is_refused_with_several_tasks(tmp_path, call, tasks, is_refused):
    (tmp_path / "moves.csv").write_text("truck,id\n1,2\n")
    topology = Query(f"SELECT truck, {call} FROM '{tmp_path}/moves.csv' GROUP BY truck").topology(parallelism=tasks)
    assert any("last(id) has no order by" in problem.lower() for problem in refusals_of(topology)) == is_refused
