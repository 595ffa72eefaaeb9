"""More tasks never change the table that a script writes unless they are refused, wherever they come from.

CI gives each query more tasks in one way. With RAINBAND_LONG, it tries every way.
"""

import json
import re
import sqlite3
from contextlib import closing
from pathlib import Path
from random import Random
from tempfile import mkdtemp

import pytest
from msgspec import structs

from kit.refusals import refusals_of
from kit.task_counts import (
    LONG,
    PARTITIONS,
    SITES,
    Outcome,
    choose_as_autoscaler,
    list_bolts,
    make_cluster,
    make_rows,
    order_problems,
    rebalance,
)
from rainband.nimbus.autoscaling.sizing import task_limits
from rainband.sql import Query
from rainband.sql.topology import KEEP_BOLTS, STAGE_BOLTS
from rainband.topology.checks.order_problems import find_rebalance_problems
from rainband.topology.rules.following import resize_components

SCRIPT = """SET topology.workers = 2; SET parallelism = {tasks};
CREATE TABLE moves (truck INT, site INT, seq INT, v INT, t AS to_timestamp(seq), WATERMARK FOR t AS t - INTERVAL 1 HOUR)
  WITH ({log});
CREATE TABLE trucks (truck INT PRIMARY KEY, site INT, seq INT, v INT) WITH ({log});
CREATE TABLE sites (id INT, bonus INT) WITH (connector = 'sqlite', url = 'sqlite:///{folder}/sites.db');
CREATE TABLE asked (id INT, bonus INT)
  WITH (connector = 'sqlite', url = 'sqlite:///{folder}/sites.db', table = 'sites', cache_s = 60);
CREATE TABLE result (k BIGINT PRIMARY KEY, v BIGINT)
  WITH (connector = 'sqlite', url = 'sqlite:///{folder}/out.db', parallelism = {table_tasks} {options});
INSERT INTO result {select}"""
# A task may get none of the files, and holds back the watermark until it counts as idle.
LOG = "connector = 'file', path = '{folder}/in-*.jsonl', follow = true, batch_rows = 8, idle_s = 1"
BY_THE_SINKS_KEY = {
    "select": "SELECT truck, seq FROM moves WHERE v > 100",
    "static join": "SELECT truck, seq + bonus FROM moves JOIN sites ON site = id",
    "lookup": "SELECT truck, seq + bonus FROM moves JOIN asked ON site = id",
    "totals": "SELECT truck, sum(v) FROM moves GROUP BY truck",
    "newest": "SELECT truck, v FROM moves QUALIFY row_number() OVER (PARTITION BY truck ORDER BY seq DESC) = 1",
    "running sum": "SELECT truck, sum(v) OVER (PARTITION BY truck ORDER BY t) FROM moves",
    "windows": "SELECT truck, sum(v) FROM TUMBLE(moves, t, INTERVAL 20 SECOND) GROUP BY truck, window_end",
    "sessions": "SELECT truck, sum(v) FROM SESSION(moves, t, INTERVAL 15 SECOND) GROUP BY truck, window_end",
    "top": "SELECT seq, v FROM moves ORDER BY v DESC, seq LIMIT 5",
    "mirror": "SELECT truck, seq FROM trucks",
    "updating lookup": "SELECT truck, seq + bonus FROM trucks JOIN asked ON site = id",
    "updating totals": "SELECT site, sum(v) FROM trucks GROUP BY site",
    "updating join": "SELECT truck, n FROM trucks JOIN (SELECT site, count(*) n FROM trucks GROUP BY 1) USING (site)",
}
BY_ANOTHER_KEY = {
    "distinct": "SELECT DISTINCT truck, seq FROM moves",
    "deduplication": "SELECT truck, seq FROM moves QUALIFY row_number() OVER (PARTITION BY seq ORDER BY t) = 1",
    "interval join": "SELECT a.truck, b.v FROM moves a JOIN moves b ON a.seq = b.seq AND b.t BETWEEN a.t AND a.t",
    "asof join": "SELECT a.truck, b.seq FROM moves a ASOF JOIN moves b ON a.site = b.site AND a.t >= b.t",
    "finer windows": "SELECT truck, max(seq) FROM TUMBLE(moves, t, INTERVAL 1 SECOND) GROUP BY 1, site, window_end",
}
QUERIES = BY_THE_SINKS_KEY | BY_ANOTHER_KEY
WAYS = ("script", "tables", "rebalance", "autoscaler")
# Their results depend on the clock, or on when each of two sources is read, so no single one is right.
NOT_COMPARED = {"aging", "versions", "whole"}


def build(select, folder, tasks=1, table_tasks=1, options="", settings=""):
    log = f"{LOG.format(folder=folder)}, parallelism = {table_tasks}"
    text = SCRIPT.format(select=select, folder=folder, tasks=tasks, table_tasks=table_tasks, options=options, log=log)
    if tasks is None:
        text = re.sub(r"SET parallelism = None;|, parallelism = 1", "", text)
    return Query(settings + text).topology()


def append(folder, rows):
    for partition in range(PARTITIONS):
        with open(folder / f"in-{partition}.jsonl", "a") as file:
            file.writelines(f"{json.dumps(row)}\n" for row in rows if row["truck"] % PARTITIONS == partition)


def run(select, parent, way=None, settings=""):
    folder = Path(mkdtemp(dir=parent))
    with closing(sqlite3.connect(folder / "sites.db")) as database, database:
        database.execute("CREATE TABLE sites (id INT, bonus INT)")
        database.executemany("INSERT INTO sites VALUES (?, ?)", [(site, site + 1) for site in range(SITES)])
    tasks = {"script": 3, "tables": 3, "-p": None, "rebalance -p": None}.get(way, 1)
    topology = build(select, folder, tasks, table_tasks=3 if way == "tables" else 1, settings=settings)
    if way == "-p":
        topology = topology.with_config({"topology.parallelism": 3})
    if refusals := refusals_of(topology):
        return Outcome(None, refusals)
    problems = order_problems(topology)
    rows = make_rows(seed=1)
    append(folder, rows[:12])
    with make_cluster(seed=1) as cluster:
        running = cluster.submit(topology)
        cluster.advance(2)
        if way == "rebalance":
            problems += rebalance(running, dict.fromkeys(list_bolts(topology.plan), 3))
        elif way == "rebalance -p":
            problems += rebalance(running, 3)
        elif way == "autoscaler":
            assert not rebalance(running, choose_as_autoscaler(topology.plan, 3))
        append(folder, rows[12:])
        cluster.advance(2)
        append(folder, [{"truck": 99 + n, "site": 0, "seq": 10_000 + n, "v": 0} for n in range(PARTITIONS)])
        cluster.advance(4)  # those rows have moved the watermark
    with closing(sqlite3.connect(folder / "out.db")) as database:
        return Outcome(sorted(database.execute("SELECT * FROM result")), problems)


@pytest.mark.slow
@pytest.mark.parametrize("name", BY_THE_SINKS_KEY)
def test_more_tasks_give_the_same_table_and_no_refusal(name, tmp_path):
    expected = run(QUERIES[name], tmp_path)
    assert expected.result
    assert not expected.problems
    for way in WAYS if LONG else [Random(name).choice(WAYS)]:
        assert run(QUERIES[name], tmp_path, way) == expected, way


@pytest.mark.slow
@pytest.mark.parametrize("name", BY_ANOTHER_KEY)
def test_by_another_key_they_give_the_same_table_or_a_refusal(name, tmp_path):
    # A step that waits for a watermark warns even with one task, unless it has a single bucket.
    settings = "" if name == "distinct" else "SET buckets = 1;"
    expected = run(QUERIES[name], tmp_path, settings=settings)
    assert expected.result
    assert not expected.problems
    for way in WAYS if LONG else [Random(name).choice(WAYS)]:
        outcome = run(QUERIES[name], tmp_path, way, settings)
        assert outcome == expected or (outcome.problems and not settings), way


@pytest.mark.slow
@pytest.mark.parametrize("name", QUERIES)
def test_one_number_gives_the_same_table_and_no_refusal(name, tmp_path):
    settings = "SET buckets = 1;" if name in BY_ANOTHER_KEY and name != "distinct" else ""
    expected = run(QUERIES[name], tmp_path, settings=settings)
    ways = ["-p", "rebalance -p"]
    for way in ways if LONG else [Random(name).choice(ways)]:
        assert run(QUERIES[name], tmp_path, way, settings) == expected, way


@pytest.mark.parametrize("name", BY_ANOTHER_KEY)
def test_a_step_by_another_key_is_refused_unless_the_sink_takes_any_order(name, tmp_path):
    (problem,) = order_problems(build(QUERIES[name], tmp_path, tasks=2))
    assert "add ordered = false to the WITH of 'result'" in problem
    assert "'result' is at line 10 of the script" in problem
    assert not order_problems(build(QUERIES[name], tmp_path, tasks=2, options=", ordered = false"))


def test_the_results_of_a_join_by_another_key_get_no_more_tasks_in_silence(tmp_path):
    plan = build("SELECT a.truck, b.v FROM moves a JOIN moves b ON a.seq = b.seq", tmp_path).plan
    resized = structs.replace(plan, components=resize_components(plan.components, {"result-rows": 2}))
    assert list(find_rebalance_problems(plan, resized))
    assert task_limits(plan, plan.components["result-rows"]) == (1, 1)


def test_an_asof_join_by_the_sinks_key_does_not_watch_for_overtaken_rows(tmp_path):
    select = "SELECT a.truck, b.seq FROM moves a ASOF JOIN moves b ON a.truck = b.truck AND a.t >= b.t"
    topology = build(select, tmp_path, tasks=2)
    assert not order_problems(topology)
    assert not topology.components["result-tail"].revision.ordering.is_split


@pytest.mark.slow
def test_the_comparison_has_every_kind_of_step(tmp_path):
    names = [name for select in QUERIES.values() for name in build(select, tmp_path).plan.components]
    assert {*STAGE_BOLTS, *KEEP_BOLTS} - {name.removeprefix("result-") for name in names} == NOT_COMPARED
