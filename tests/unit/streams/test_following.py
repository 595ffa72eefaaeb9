"""Which steps follow their input to keep the order of rows, and what the user is told where none can."""

import json
from types import SimpleNamespace

import pytest

from kit.step_chains import add_bonus, as_dict, as_position, change, find_bonuses, remember
from kit.task_counts import (
    TWO_WORKERS,
    WRITTEN,
    Table,
    log_of,
    make_cluster,
    make_rows,
    order_problems,
    plan_of,
    rebalance,
    run,
)
from rainband import InvalidTopology, LocalCluster, Tumbling
from rainband.nimbus.autoscaling.sizing import task_limits
from rainband.nimbus.reporting.uneven_steps import UnevenSteps
from rainband.records.heartbeats import TaskCount
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder


def read(tasks, source_tasks=1, rows=None):
    builder = StreamBuilder("trucks", TWO_WORKERS, parallelism=tasks)
    return builder.source(log_of(rows or make_rows(seed=1)), name="rows", parallelism=source_tasks)


def read_lines(tasks):
    """The key of the sink is not known before a step has parsed them."""
    return StreamBuilder("trucks", TWO_WORKERS, parallelism=tasks).source(['{"truck": 1}'], name="rows")


def upsert(rows, **options):
    rows.write(Table("truck"), name="out", **options)
    return rows.builder.create_topology()


@pytest.mark.parametrize(("source_tasks", "follows"), [(1, False), (2, True), (3, False)])
def test_a_step_keeps_its_tasks_and_follows_only_an_input_with_as_many(source_tasks, follows):
    topology = upsert(read(2, source_tasks).map(change, name="parse"))
    step = topology.plan.components["parse"]
    assert (step.tasks, step.follows_input) == (2, follows)
    assert step.key_fields == (() if follows else ("truck",))
    assert not order_problems(topology)


def test_a_step_that_cannot_follow_is_grouped_by_the_key_of_the_sink():
    single = run(upsert(read(1).map(change)), seed=1)
    assert run(upsert(read(3).map(change)), seed=1) == single
    assert run(upsert(read(1).map(change, name="parse")), seed=1, executors={"parse": 3}) == single


@pytest.mark.parametrize("group", [lambda rows: rows, lambda rows: rows.key_by("truck")], ids=["regrouped", "keyed"])
@pytest.mark.parametrize(("new_key", "is_reported"), [(lambda truck: truck // 6, True), (str, False)])
def test_a_function_that_merges_keys_in_several_tasks_gets_dead_letters(group, new_key, is_reported):
    rows = read(3)
    group(rows).map(lambda row: {**row, "truck": new_key(row["truck"])}).write(Table("truck"), name="out")
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(rows.builder.create_topology())
        running.wait_drained(60)
        letters = running.dead_letters().letters
    assert bool(letters) == is_reported
    assert all("changes the key ['truck']" in letter.error for letter in letters)


@pytest.mark.parametrize(("options", "tasks"), [({}, 3), ({"parallelism": 2}, 2), ({"parallelism": 4}, 4)])
def test_a_key_by_field_follows_with_any_number_of_tasks(options, tasks):
    topology = upsert(read(2, source_tasks=3).key_by("truck", name="by-truck", **options).first())
    step = topology.plan.components["by-truck"]
    assert (step.tasks, step.follows_input) == (tasks, True)
    assert not order_problems(topology)


def test_the_refusal_names_both_steps_with_their_lines_and_the_cures():
    (problem,) = order_problems(upsert(read_lines(2).map(json.loads, name="parse")))
    assert "give 'parse' parallelism=1 or parallelism=\"source\"" in problem
    assert "give 'out' ordered=False" in problem
    assert f"'parse' is at {__file__}:" in problem
    assert f"'out' is at {__file__}:" in problem


def test_a_sink_that_takes_any_order_frees_the_steps_before_it():
    topology = upsert(read(2, source_tasks=2).map(change, name="parse"), ordered=False)
    step = topology.plan.components["parse"]
    assert not step.follows_input
    assert not order_problems(topology)
    assert task_limits(topology.plan, step)[1] > 2


@pytest.mark.parametrize("options", [{"parallelism": 1}, {"ordered": False}])
def test_the_key_function_of_enrich_takes_its_cures(options):
    pairs = read(2).enrich(find_bonuses, on=lambda row: row["truck"], **options)
    assert not order_problems(upsert(pairs.map(add_bonus)))


@pytest.mark.parametrize(("source_tasks", "tasks"), [(1, 1), (2, 2)])
def test_map_with_state_costs_enrich_its_tasks_unless_it_can_follow(source_tasks, tasks):
    rows = read(2, source_tasks).enrich(find_bonuses, on="site").map(add_bonus)
    topology = upsert(rows.key_by("truck").map_with_state(remember, 0))
    assert topology.plan.components["enrich"].tasks == tasks
    assert any("'enrich' has one task instead of 2" in warning for warning in topology.warnings) == (tasks == 1)


@pytest.mark.parametrize(
    ("options", "follows", "is_warned"),
    [
        ({}, True, True),
        ({"on": lambda row: row["site"]}, True, True),
        ({"cache_s": 0, "cache_miss_s": 5}, True, True),
        ({"cache_s": 0}, True, False),
        ({"cache_rows": 0}, True, False),
        ({"ignore_warnings": ["repeated-lookups"]}, True, False),
        ({"ordered": False}, False, False),
        ({"parallelism": 1}, False, False),
    ],
)
def test_an_enrich_that_follows_its_input_warns_once_of_its_caches(options, follows, is_warned):
    pairs = read(2, source_tasks=2).enrich(find_bonuses, **{"on": "site", **options})
    topology = upsert(pairs.map(add_bonus))
    assert topology.plan.components["enrich"].follows_input == follows
    assert len(topology.warnings) == is_warned
    assert all("each of its 2 tasks looks up and caches every key" in warning for warning in topology.warnings)


@pytest.mark.parametrize("names", [["repeated-lookup"], "repeated-lookups", True])
def test_enrich_refuses_to_ignore_an_unknown_warning(names):
    with pytest.raises(InvalidTopology, match=r'Pass \["repeated-lookups"\]'):
        read(2).enrich(find_bonuses, on="site", ignore_warnings=names)


def test_steps_that_need_no_order_are_not_refused():
    rows = read(2)
    rows.map(change).key_by("truck").window(Tumbling(60), 5).sum("v").print()
    rows.key_by("truck").asof_join(rows.key_by("truck"), 5).print()
    assert not order_problems(upsert(rows.key_by("truck").first()))


@pytest.mark.parametrize(
    ("key", "is_refused"),
    [("site", True), (lambda row: row["site"], True), ("truck", False), (lambda row: row["truck"].lower(), False)],
)
def test_map_with_state_by_another_key_is_refused_although_its_fields_are_unknown(key, is_refused):
    rows = StreamBuilder("trucks", parallelism=2).source(['{"truck": "a", "site": 1}']).map(json.loads)
    assert bool(order_problems(upsert(rows.key_by(key).map_with_state(remember, 0)))) == is_refused


@pytest.mark.parametrize(("field", "is_refused"), [("id", True), ("key", False)])
def test_a_field_of_the_rows_that_is_named_key_is_not_taken_for_the_key_of_a_step(field, is_refused):
    builder = StreamBuilder("trucks", parallelism=2)
    rows = builder.source(IterableSpout([(1, "a")], outputs=["id", "key"]))
    rows.key_by(field).first().write(Table("key"))
    assert bool(order_problems(builder.create_topology())) == is_refused


def test_a_rebalance_that_would_reorder_rows_is_refused_and_changes_nothing():
    with make_cluster(seed=1) as cluster:
        running = cluster.submit(upsert(read_lines(1).map(json.loads, name="parse")))
        cluster.advance(1)
        (problem,) = rebalance(running, {"parse": 4})
        assert "'parse' has 4 tasks" in problem
        assert plan_of(running).components["parse"].tasks == 1


@pytest.mark.parametrize(("trucks", "is_uneven"), [(1, True), (12, False)])
def test_a_following_step_with_idle_tasks_gets_a_notice(trucks, is_uneven):
    rows = read(3, source_tasks=3, rows=make_rows(seed=1, count=400, trucks=trucks))
    with make_cluster(seed=1) as cluster:
        running = cluster.submit(upsert(rows.map(change, name="parse")))
        running.wait_drained(60)
        cluster.advance(2)
        notices = [record.error for record in running.errors()]
    assert len(notices) == is_uneven
    assert all("busy and idle tasks" in notice and "give 'parse' ordered=False" in notice for notice in notices)


@pytest.mark.parametrize(
    ("emitted", "executed", "load", "is_resumed", "is_uneven"),
    [
        pytest.param([450, 150], [450, 150], {"execute_s": 9}, False, True, id="slowed down"),
        pytest.param([450, 150], [450, 150], {"execute_s": 1}, False, False, id="mostly idle"),
        pytest.param([450, 150], [450, 150], {"execute_s": 9, "concurrency": 64}, False, False, id="idle and async"),
        pytest.param([330, 270], [330, 270], {"execute_s": 9}, False, False, id="nearly even"),
        pytest.param([1, 1], [450, 150], {"execute_s": 9}, False, True, id="uneven after a flat_map"),
        pytest.param([0, 0], [450, 0], {"execute_s": 9}, True, False, id="restored rows"),
        pytest.param([0, 200], [900, 200], {"execute_s": 9}, True, False, id="restored rows hold back one leader"),
        pytest.param([450, 150], [500, 150], {"execute_s": 9}, True, True, id="resumed and uneven"),
    ],
)
def test_the_notice_needs_uneven_input_that_costs_time(emitted, executed, load, is_resumed, is_uneven):
    plan = upsert(read(2, source_tasks=2).map(change, name="parse")).plan
    counts = [TaskCount(task, "rows", emitted=rows) for task, rows in zip(plan.tasks["rows"], emitted, strict=True)]
    for task, rows in zip(plan.tasks["parse"], executed, strict=True):
        counts.append(TaskCount(task, "parse", executed=rows, **load))
    beat = SimpleNamespace(tasks=counts, uptime_s=10, host="host", port=6700)
    notices = UnevenSteps().find(plan, [beat], 0.0, is_done=False, is_resumed=is_resumed)
    assert len(list(notices)) == is_uneven


def select(query, tasks=1):
    rows = read(tasks, source_tasks=tasks).map(as_position)
    return rows.builder.sql(query, rows=rows).map(as_dict)


UNION = "FROM rows WHERE v % 2 = 0 UNION ALL FROM rows WHERE v % 2 = 1"


@pytest.mark.slow
@pytest.mark.parametrize("query", [UNION, "SELECT DISTINCT * FROM rows"])
def test_a_query_between_steps_keeps_its_order_for_a_keyed_sink(query):
    run(upsert(select(query)), seed=1)
    newest = {row["truck"]: row["seq"] for row in make_rows(seed=1)}
    assert {row["truck"]: row["seq"] for row in WRITTEN.values()} == newest


@pytest.mark.parametrize("ordered", [True, False])
def test_a_query_between_steps_sorts_only_if_a_later_one_needs_it(ordered):
    feeds = upsert(select(UNION), ordered=ordered).components["sql"].feeds
    assert [feed.is_sorted for feed in feeds.values()] == [ordered]


@pytest.mark.parametrize(
    ("query", "is_refused"),
    [
        ("SELECT DISTINCT * FROM rows", True),
        ("FROM rows QUALIFY row_number() OVER (PARTITION BY seq ORDER BY v) = 1", True),
        ("FROM rows QUALIFY row_number() OVER (PARTITION BY truck ORDER BY v) = 1", False),
        ("SELECT truck, count(*) AS n FROM rows GROUP BY truck", False),
    ],
)
def test_a_query_between_steps_is_refused_for_another_key(query, is_refused):
    assert bool(order_problems(upsert(select(query, tasks=2)))) == is_refused
