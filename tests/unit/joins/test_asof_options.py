"""`asof_join(within_s=, tiebreak=)`."""

from datetime import timedelta
from itertools import permutations
from math import inf, nan
from random import Random

import pytest

from rainband import InvalidTopology, drive_topology
from rainband.sinks import PrintSink
from rainband.sources import KafkaSpout, PostgresChanges
from rainband.streams import StreamBuilder, run_stream
from rainband.topology.checks.scaling_advice import describe_division

NOON = 1_772_625_600
FIELDS = ["user", "id", "at"]


def make_topic(name):
    return KafkaSpout(name, servers="127.0.0.1:1", outputs=FIELDS, event_time="at")


def describe(pair):
    return {"order": pair.left["id"], "click": pair.right and pair.right["id"]}


def build(clicks=None, config=None, **options):
    builder = StreamBuilder("ads", config)
    table = builder.source(clicks or make_topic("clicks"), name="clicks").key_by("user")
    orders = builder.source(make_topic("orders"), name="orders").key_by("user")
    orders.asof_join(table, lateness_s=0, **options).map(describe).write(PrintSink())
    return builder.create_topology()


def join(orders, clicks, **options):
    builder = StreamBuilder("ads")
    left, right = [
        builder.source([dict(zip(FIELDS, row, strict=True)) for row in rows], event_time="at").key_by("user")
        for rows in (orders, clicks)
    ]
    pairs = run_stream(left.asof_join(right, lateness_s=0, **options).map(describe))
    return {pair["order"]: pair["click"] for pair in pairs}


def test_matches_equal_those_of_a_plain_loop():
    dice = Random(1)
    orders, clicks = [[(dice.randrange(4), number, NOON + number // 3) for number in range(150)] for _ in range(2)]
    clicks = [click for click in clicks if dice.random() < 0.3]
    expected = {
        order: max([click for other, click, made in clicks if other == user and 0 <= at - made <= 3], default=None)
        for user, order, at in orders
    }
    assert join(orders, clicks, within_s=3) == expected


@pytest.mark.parametrize(("within_s", "span_s"), [(0, 0), (0.3, 0.3), (timedelta(days=7), 7 * 86400)])
def test_the_limit_includes_its_end(within_s, span_s):
    orders = [("ann", 1, NOON + 0.1 + span_s), ("ann", 2, NOON + 0.101 + span_s)]
    assert join(orders, [("ann", 7, NOON + 0.1)], within_s=within_s) == {1: 7, 2: None}


@pytest.mark.parametrize("within_s", [-1, inf, nan, (0, 5), "7 days", True])
def test_a_limit_is_one_duration(within_s):
    with pytest.raises(InvalidTopology, match="within_s"):
        build(within_s=within_s)


def send_users(job, users):
    for user in users:
        job.send("clicks", [user, user, NOON + 10 * user])
        job.send("orders", [user, user, NOON + 10 * user + 1], [user - 3, -user, NOON + 10 * user + 2])


@pytest.mark.slow
@pytest.mark.parametrize("config", [None, {"topology.state.memory.mb": 16}], ids=["in memory", "on disk"])
def test_a_running_join_gains_the_limit_and_deletes_its_old_rows(config):
    with drive_topology(build(config=config)) as job:
        send_users(job, range(1, 11))
        job.deploy(build(config=config, within_s=20))
        send_users(job, range(11, 31))
        job.advance(2)
        clicks = {row["order"]: row["click"] for row in job.written()}
        assert [clicks[order] for order in (-9, 11, -11, 29, -29)] == [6, 11, None, 29, None]
        assert job.statistics().components["lookup"].state.keys <= 7


@pytest.mark.slow
def test_an_old_version_of_a_history_expires_without_the_current_one():
    history = PostgresChanges("clicks", secret="shop", outputs=FIELDS, event_time="at")
    with drive_topology(build(history, within_s=20)) as job:
        for op, click, second in ("insert", 1, 0), ("insert", 2, 100), ("insert", 3, 105), ("delete", 1, 0):
            job.send("clicks", {"user": "ann", "id": click, "at": NOON + second, "op": op})
            job.advance_watermark("orders", NOON + 100)
        job.send("orders", ["ann", 8, NOON + 110], ["ann", 9, NOON + 130])
        job.finish("clicks")
        job.finish("orders")
        assert [row["click"] for row in job.written()] == [3, None]


@pytest.mark.parametrize("tiebreak", ["id", lambda click: click["id"]])
def test_the_highest_tiebreak_wins_in_any_order(tiebreak):
    orders = [(user, user, NOON) for user in range(24)]
    ties = permutations([5, 2, None, nan])
    clicks = [(user, click, NOON) for user, order in enumerate(ties) for click in order]
    assert set(join(orders, clicks, tiebreak=tiebreak).values()) == {5}


def test_a_later_row_wins_whatever_its_tiebreak():
    assert join([("ann", 1, NOON + 2)], [("ann", 9, NOON), ("ann", 3, NOON + 1)], tiebreak="id") == {1: 3}


@pytest.mark.slow
def test_a_row_that_cannot_be_compared_is_dead_lettered_as_a_row():
    with drive_topology(build(tiebreak="id")) as job:
        job.send("clicks", ["ann", 1, NOON], ["ann", "two", NOON], ["bob", 3, NOON + 9])
        job.send("orders", ["ann", 8, NOON + 1], ["bob", 9, NOON + 10])
        (letter,) = job.dead_letters().letters
        assert "tiebreak cannot compare" in str(letter)
        job.replay_dead_letters()
        job.finish("clicks")
        job.finish("orders")
        assert job.written() == [{"order": 8, "click": 1}, {"order": 9, "click": 3}]


def test_a_log_of_changes_refuses_a_tiebreak():
    with pytest.raises(InvalidTopology, match="the order of the log decides"):
        build(PostgresChanges("clicks", secret="shop", outputs=FIELDS, event_time="at"), tiebreak="id")


@pytest.mark.parametrize("options", [{"within_s": 5}, {"tiebreak": "user"}])
def test_a_table_without_times_refuses_both_options(options):
    builder = StreamBuilder("ads")
    table = builder.source([{"user": "ann"}]).key_by("user")
    builder.source(make_topic("orders")).key_by("user").asof_join(table, **options).print()
    with pytest.raises(InvalidTopology, match=f"has {next(iter(options))}, but its table .* has no event time"):
        builder.create_topology()


def build_deduplicated(tasks=2, config=None, **options):
    builder = StreamBuilder("ads", config)
    clicks = builder.source(make_topic("clicks")).key_by("id").first(ttl_s=60, name="once", parallelism=tasks)
    builder.source(make_topic("orders")).key_by("user").asof_join(clicks.key_by("user"), 0, **options).print()
    return builder.create_topology()


def test_only_with_a_tiebreak_can_the_steps_before_the_table_have_several_tasks():
    with drive_topology(build_deduplicated(tiebreak="id")) as job:
        assert len(job.plan.tasks["once"]) == 2
    with pytest.raises(InvalidTopology, match="tiebreak="), drive_topology(build_deduplicated()):
        pass


def test_the_report_of_a_division_names_the_tiebreak():
    with drive_topology(build_deduplicated(tasks=None, config={"topology.parallelism": 2})) as job:
        assert any("once" in line and "pass tiebreak=" in line for line in describe_division(job.plan))
