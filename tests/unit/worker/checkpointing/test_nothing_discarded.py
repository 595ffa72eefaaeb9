"""A restore keeps all that the user has not dropped, or else the deploy is refused."""

from datetime import UTC, datetime

import pytest

from kit.appended import ROWS, Appended
from rainband import (
    LocalCluster,
    MapState,
    Refused,
    RetryLater,
    Sink,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    drive_topology,
)
from rainband.runtime.compatibility.source_changes import covers_start
from rainband.sinks import PrintSink
from rainband.sources import KafkaSpout
from rainband.streams import StreamBuilder
from rainband.topology.traits.spout_abilities import SourceAbility
from rainband.worker.checkpointing.restore.edited_keys import RowKeys
from rainband.worker.letters.letter import Letter

CONFIG = {"topology.workers": 2, "topology.spout.wait.ms": 500}
WORLD = {}


@pytest.fixture
def cluster():
    ROWS.clear()
    WORLD.clear()
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        yield cluster


def enrich(row):
    if WORLD.get("is_down"):
        raise RetryLater(1)
    return row


@pytest.mark.slow
def test_waiting_rows_without_a_time_refuse_a_new_window(cluster):
    def build(has_window):
        builder = StreamBuilder("job", config=CONFIG)
        rows = builder.source(Appended("item", "at"), name="rows", event_time="at" if has_window else None)
        rows = rows.map(enrich, name="enrich")
        rows.key_by("item").count(name="count")
        if has_window:
            rows.key_by("item").window(Tumbling(10), lateness_s=0).count(name="window")
        return builder.create_topology()

    WORLD["is_down"] = True
    ROWS["rows"] = [["tea", 1000.0]]
    running = cluster.submit(build(False))
    cluster.advance(1)
    with pytest.raises(Refused, match="waiting in 'enrich' have no time"):
        cluster.submit(build(True), replace=True, wait_s=0.2)
    WORLD.clear()
    cluster.advance(3)
    cluster.submit(build(True), replace=True)
    cluster.advance(1)
    assert running.state("count", "tea") == {"value": 1}


@pytest.mark.parametrize(
    ("now", "before", "expected"),
    [
        ("earliest", "latest", True),
        ("committed", "committed", False),
        ("2026-01-01T00:00:00+00:00", "2026-02-01T00:00:00+00:00", True),
        ("2026-03-01T00:00:00+00:00", "2026-02-01T00:00:00+00:00", False),
        ("2026-03-01T00:00:00+00:00", "earliest", False),
    ],
)
def test_only_an_earlier_start_reads_all_rows_again(now, before, expected):
    assert covers_start(now, before) == expected


class Sorted(StatefulBolt):
    outputs = ("id",)
    in_order = True
    lateness_s = 60

    def execute(self, tup):
        WORLD.setdefault("sorted", []).append(tup["id"])


@pytest.mark.slow
@pytest.mark.parametrize("changes", [{"topic": "other"}, {"start": datetime(2030, 1, 1, tzinfo=UTC)}])
def test_waiting_rows_stay_if_a_dropped_spout_does_not_return_to_them(cluster, changes):
    def build(topic="payments", start="earliest"):
        builder = TopologyBuilder("job", config=CONFIG)
        builder.set_spout("payments", LikeKafka(KafkaSpout(topic, servers="127.0.0.1:1", outputs=["id"], start=start)))
        builder.set_bolt("sorted", Sorted()).global_grouping("payments")
        return builder.create_topology()

    ROWS["payments"] = [[1, 1000.0], [2, 1001.0]]
    cluster.submit(build())
    cluster.advance(1)
    ROWS["payments"] = [[3, 2000.0]]
    cluster.submit(build(**changes), replace=True, drop_state=["payments"])
    cluster.advance(3)
    assert WORLD["sorted"] == [1, 2]


class LikeKafka(Appended, SourceAbility):
    """Describes itself as a Kafka spout does, and needs no broker."""

    event_time = "at"

    def __init__(self, spout):
        super().__init__("id", "at")
        self.reads = spout.reads_from()
        self.traits = spout._describe_source()

    def reads_from(self):
        return self.reads

    def _describe_source(self):
        return self.traits


class Output(Sink):
    def write(self, tups, batch):
        enrich(None)
        WORLD.setdefault("written", []).extend(tup["item"] for tup in tups)


@pytest.mark.slow
def test_a_sink_writes_its_batches_although_their_spout_is_dropped(cluster):
    builder = TopologyBuilder("job", config=CONFIG)
    builder.set_spout("rows", Appended("item"))
    builder.set_bolt("out", Output()).global_grouping("rows")
    WORLD["is_down"] = True
    ROWS["rows"] = [["tea"]]
    cluster.submit(builder.create_topology())
    cluster.advance(2)
    ROWS["rows"] = [["cake"]]
    cluster.submit(builder.create_topology(), replace=True, drop_state=["rows"], wait_s=0.2)
    WORLD.clear()
    cluster.advance(5)
    assert WORLD["written"] == ["tea", "cake"]


class Ticks(StatefulBolt):
    ticks = State(0)
    rule = State(0, shared=True)

    def prepare(self, context):
        self.index = context.task_index

    def execute(self, tup):
        self.set_real_timer(self.real_time() + 0.1)

    def on_real_timer(self, at, name):
        self.ticks += 1
        WORLD[self.index] = self.ticks


@pytest.mark.slow
def test_a_task_keeps_the_state_of_its_own_timers(cluster):
    def deploy(tasks):
        builder = TopologyBuilder("job", config=CONFIG)
        builder.set_spout("keys", Appended("key"))
        builder.set_spout("rows", Appended("item"))
        builder.set_bolt("ticks", Ticks(), tasks).all_grouping("rows").fields_grouping("keys", ["key"])
        cluster.submit(builder.create_topology(), replace=True)
        ROWS["rows"].append(["tea"])
        cluster.advance(2)

    deploy(2)
    deploy(3)
    assert WORLD == {0: 2, 1: 2, 2: 1}
    with pytest.raises(Refused, match=r"Keep 3 tasks, or use --drop-state ticks\.ticks"):
        deploy(2)


class DivisibleTicks(Ticks):
    divisible = True


@pytest.mark.slow
@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 16}], ids=["in memory", "on disk"])
def test_a_rebalance_removes_no_task_with_state_of_its_own(cluster, config):
    builder = TopologyBuilder("job", config={**CONFIG, "topology.parallelism": 2, **config})
    builder.set_spout("keys", Appended("key"))
    builder.set_spout("rows", Appended("item"))
    builder.set_bolt("ticks", DivisibleTicks()).all_grouping("rows").fields_grouping("keys", ["key"])
    running = cluster.submit(builder.create_topology())
    for tasks in (3, 2, 3):
        running.rebalance(parallelism=tasks)
    ROWS["rows"].append(["tea"])
    cluster.advance(2)
    running.rebalance(parallelism=4)
    running.rebalance(parallelism=3)
    with pytest.raises(Refused, match="ticks cannot have 2 tasks: one that is removed has kept 'ticks'"):
        running.rebalance(parallelism=2)
    ROWS["rows"].append(["tea"])
    cluster.advance(2)
    assert WORLD == {0: 2, 1: 2, 2: 2}


class Picky(StatefulBolt):
    rules = State(0, shared=True)
    max_retries = 0

    def prepare(self, context):
        self.index = context.task_index

    def execute(self, tup):
        if self.index > 0:
            raise ValueError("an unknown rule")
        self.rules += 1


@pytest.mark.slow
def test_each_of_several_equal_broadcasts_keeps_a_letter_when_their_tasks_are_removed(cluster):
    ROWS["rules"] = [["reload"]] * 4
    for tasks, letters in [(3, 8), (1, 4)]:
        builder = TopologyBuilder("job", config=CONFIG)
        builder.set_spout("rules", Appended("rule"))
        builder.set_bolt("picky", Picky(), tasks).all_grouping("rules")
        running = cluster.submit(builder.create_topology(), replace=True)
        cluster.advance(90)
        assert len(running.dead_letters().letters) == letters


class SeenAsDict(StatefulBolt):
    seen = State({}, ttl_s=100)

    def execute(self, tup):
        WORLD["seen"] = sorted(self.seen)
        self.seen[tup["shop"]] = True


class SeenAsMap(SeenAsDict):
    seen = MapState(ttl_s=100)


@pytest.mark.slow
@pytest.mark.parametrize("bolts", [(SeenAsDict, SeenAsMap), (SeenAsMap, SeenAsDict)])
def test_entries_keep_their_age_in_another_kind_of_state(cluster, bolts):
    for bolt, row in zip(bolts, [["ann", "old", 1000.0], ["ann", "new", 1150.0]], strict=True):
        spout = Appended("card", "shop", "at")
        spout.event_time = "at"
        builder = TopologyBuilder("job", config=CONFIG)
        builder.set_spout("rows", spout)
        builder.set_bolt("seen", bolt()).fields_grouping("rows", ["card"])
        cluster.submit(builder.create_topology(), replace=True)
        ROWS["rows"].append(row)
        cluster.advance(2)
    assert WORLD["seen"] == []


def add_cents(total, order):
    return total + order["cents"], total + order["cents"]


def repair(order):
    return {**order, "cents": order["cents"] or 2}


def build_totals(insert=None):
    builder = StreamBuilder("job", config=CONFIG)
    orders = builder.source(Appended("item", "cents"), name="orders")
    orders = orders if insert is None else insert(orders)
    orders.key_by("item").map_with_state(add_cents, 0, name="total", parallelism=2).write(PrintSink())
    return builder.create_topology()


@pytest.mark.slow
@pytest.mark.parametrize(
    "insert", [lambda orders: orders.map(repair), lambda orders: orders.key_by("cents").first(ttl_s=9).map(repair)]
)
def test_a_letter_behind_an_inserted_step_is_replayed_exported_and_erased(insert):
    with drive_topology(build_totals(), raise_errors=False) as job:
        job.send("orders", ["tea", 1], ["tea", None], ["cake", None])
        job.advance(120)
        job.deploy(build_totals(insert))
        job.delete_state("total", "cake")
        assert [letter.values["item"] for letter in job.dead_letters(component="total").letters] == ["tea"]
        assert job.replay_dead_letters().replayed == 1
        job.advance(5)
        assert job.state("total", "tea") == {"state": 3}


def test_the_key_of_a_late_row_is_found_behind_an_inserted_step():
    plan = build_totals(lambda orders: orders.map(repair)).plan
    late_row = Letter("orders", "default", ("item", "cents"), ("tea", 1), "late", late_by_s=1.0)
    assert RowKeys(plan, plan.components["total"]).find_in_letter(late_row) == "tea"
