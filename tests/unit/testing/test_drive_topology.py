"""`drive_topology` tests an unchanged job step by step. Its brokers and secrets do not exist."""

import asyncio
import sys
import traceback
from collections import Counter
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from random import Random

import pytest

from rainband import (
    Bolt,
    InvalidTopology,
    NotReached,
    Refused,
    ReliableSpout,
    Spout,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    UsageError,
    ValueRefused,
    WindowedBolt,
    drive_topology,
    run_topology,
)
from rainband.sinks import SqlSink
from rainband.sources import IterableSpout, KafkaSpout, PostgresChanges, ScheduleSpout
from rainband.sql import Query
from rainband.storm.shell import ShellBolt
from rainband.storm.streamparse import components
from rainband.storm.streamparse.tasks import StreamparseBolt
from rainband.streams import StreamBuilder
from rainband.tables import SqlTable
from rainband.testing import driver

slow = pytest.mark.slow
WORKERS = {"topology.workers": 2}
TICKS = {"topology.tick.tuple.freq.secs": 60}


def kafka(*fields, **options):
    return KafkaSpout("topic", servers="broker.invalid:9092", outputs=fields, **options)


def job_of(bolt, has_sink=True, **spouts):
    builder = TopologyBuilder("job", config=WORKERS)
    inputs = builder.set_bolt("bolt", bolt, parallelism=2)
    for name, spout in (spouts or {"rows": kafka("id")}).items():
        builder.set_spout(name, spout, parallelism=2)
        inputs.fields_grouping(name, [spout.outputs[0]])
    if has_sink:
        builder.set_bolt("store", SqlSink("results", secret="database")).global_grouping("bolt")
    return builder.create_topology()


def values(job):
    return [row["value"] for row in job.written()]


class Plain(Spout):
    outputs = ("id",)

    def next_tuple(self):
        raise AssertionError("the real spout has run")


class Reliable(Plain, ReliableSpout):
    pass


class Echo(Bolt):
    outputs = ("value",)

    def execute(self, row):
        self.emit([row[-1]])


class Counts(StatefulBolt):
    outputs = ("value",)
    count = State(0)

    def execute(self, row):
        self.count += 1
        self.emit([self.count])


class Timeout(StatefulBolt):
    outputs = ("value",)
    lateness_s = 0

    def execute(self, row):
        self.set_timer(row.time + 600, "silent")

    def on_timer(self, at, name):
        self.emit([at])


class Escalation(Timeout):
    def on_timer(self, at, name):
        self.set_real_timer(self.real_time() + 1000)

    def on_real_timer(self, at, name):
        self.emit([round(self.real_time())])


def test_a_timer_fires_only_when_the_watermark_passes_it():
    with drive_topology(job_of(Timeout())) as job:
        job.send("rows", ["pump"], at=10)
        job.advance_watermark("rows", 609)
        assert (job.timers("bolt", "pump"), values(job)) == ({"silent": 610}, [])
        job.advance_watermark("rows", 611)
        assert (job.timers("bolt", "pump"), values(job)) == ({}, [610])


@slow
@pytest.mark.parametrize(("spout", "fired_at"), [(Plain(), 1600), (kafka("id"), 1630)])
def test_a_jump_stops_at_each_timer(spout, fired_at):
    with drive_topology(job_of(Escalation(), rows=spout)) as job:
        job.send("rows", ["pump"])
        job.advance(timedelta(weeks=1))
        assert values(job) == [fired_at]
        assert sum(worker.passes for worker in job._engine.running_workers()) < 2000


@slow
def test_a_schedule_runs_and_allows_jumps():
    with drive_topology(job_of(Echo(), hourly=ScheduleSpout(every_s=3600, missed="last"))) as job:
        job.advance(timedelta(days=1))
        assert [at.timestamp() for at in values(job)] == [3600 * hour for hour in range(1, 25)]
        assert sum(worker.passes for worker in job._engine.running_workers()) < 10_000


@slow
@pytest.mark.parametrize("is_stateful", [True, False])
@pytest.mark.parametrize("spout", [Plain(), Reliable(), kafka("id")])
def test_no_operation_loses_or_repeats_a_row(spout, is_stateful):
    topology = job_of(Counts() if is_stateful else Echo(), has_sink=is_stateful, rows=spout)
    with drive_topology(topology) as job:
        operations = [
            lambda: job.kill_worker("rows"),
            lambda: job.deploy(topology, config={"topology.workers": 3}),
            job.rollback,
            lambda: job.rebalance(workers=1),
            lambda: job.rebalance(workers=3, parallelism={"rows": 3}),
            job.kill_worker,
        ]
        for count, operation in enumerate(operations, 1):
            job.send("rows", ["a"])
            operation()
            assert len(job.emitted("bolt")) == count
        assert not is_stateful or values(job) == [1, 2, 3, 4, 5, 6]


@slow
def test_an_incompatible_deploy_is_refused_and_the_job_goes_on():
    with drive_topology(job_of(Counts())) as job:
        job.send("rows", ["a"])
        with pytest.raises(Refused, match="bolt"):
            job.deploy(job_of(Echo()))
        job.send("rows", ["a"])
        assert values(job) == [1, 2]


class Waits(Echo):
    async def execute(self, row):
        await asyncio.sleep(row[0])
        self.emit([row[0]])


class Batches(Bolt):
    outputs = ("value",)

    def execute_batch(self, rows):
        for row in rows:
            self.emit([row[0]])


class Parsed(components.Bolt):
    def process(self, tup):
        self.emit([tup.values[0]])


@slow
@pytest.mark.parametrize("has_sink", [True, False])
@pytest.mark.parametrize("bolt", [Waits(), Batches()])
def test_a_step_waits_for_async_and_batch_bolts(bolt, has_sink):
    with drive_topology(job_of(bolt, has_sink)) as job:
        job.send("rows", [2], [1])
        assert job.emitted("bolt") == [(2,), (1,)]


@slow
def test_storm_bolts_work_unless_they_get_ticks_on_another_thread():
    with drive_topology(job_of(StreamparseBolt(f"{__name__}:Parsed", ["value"], False), has_sink=False)) as job:
        job.send("rows", [2], [1])
        assert job.emitted("bolt") == [(2,), (1,)]
    topology = job_of(ShellBolt([sys.executable], ["value"]), has_sink=False)
    with pytest.raises(InvalidTopology, match="handles ticks"), drive_topology(topology, config=TICKS):
        pass


class AwaitsRate(StatefulBolt):
    outputs = ("value",)
    side_inputs = ("rates",)
    rate = None

    def sides_are_ready(self):
        return self.rate is not None

    def execute(self, row):
        if row.component == "rates":
            self.rate = row["rate"]
        else:
            self.emit([self.rate])


@slow
def test_a_row_may_wait_for_a_side_input_across_steps():
    with drive_topology(job_of(AwaitsRate(), rows=kafka("id"), rates=kafka("id", "rate")), timeout_s=20) as job:
        job.send("rows", ["a"])
        job.advance(86_400)
        assert values(job) == []
        job.send("rates", ["a", 3])
        assert values(job) == [3]


@dataclass
class Price:
    item: str
    euros: Decimal = Decimal(1)


def test_a_connector_converts_rows_and_dead_letters_bad_ones():
    with drive_topology(job_of(Echo(), rows=kafka(of=Price))) as job:
        job.send("rows", ["tea", "much"], ["tea", "3.50"], {"item": "jam"}, Price("rice", Decimal(2)))
        assert values(job) == [Decimal("3.50"), 1, 2]
        assert [letter.values["raw"]["euros"] for letter in job.dead_letters().letters] == ["much"]


@slow
@pytest.mark.parametrize(
    ("spout", "deletion"),
    [
        (kafka(of=Price), {"key": b"tea", "item": None, "euros": None}),
        (PostgresChanges("prices", secret="database", of=Price), {"op": "delete", "item": "tea"}),
    ],
)
def test_a_deletion_reaches_a_table(spout, deletion):
    builder = StreamBuilder("shop")
    prices = builder.source(spout, name="prices").key_by("item")
    orders = builder.source([{"item": "unused"}], name="orders").key_by("item")
    pairs = orders.latest_join(prices)
    pairs.map(lambda pair: {"value": pair.right and pair.right.euros}).write(SqlSink("t", secret="s"))
    with drive_topology(builder.create_topology()) as job:
        for change in {"op": "insert", "item": "tea", "euros": 3}, deletion:
            job.send("prices", change)
            job.send("orders", {"item": "tea"})
        assert values(job) == [3, None]


@slow
def test_lookup_tables_must_be_filled_and_outlive_a_deploy():
    builder = StreamBuilder("shop")
    table = SqlTable("prices", secret="database", key="item")
    builder.source(kafka("item"), name="orders").enrich(table, on="item", name="prices").write(SqlSink("t", secret="s"))
    topology = builder.create_topology()
    with pytest.raises(InvalidTopology, match="'prices' reads an external system"), drive_topology(topology):
        pass
    with drive_topology(topology, {"prices": [{"item": "tea", "cents": 300}]}) as job:
        job.deploy(topology)
        job.send("orders", ["tea"])
        assert "300" in str(job.written())


def test_a_real_spout_is_read():
    with drive_topology(job_of(Echo(), rows=IterableSpout([1], outputs=["id"])), real=["rows"]) as job:
        assert values(job) == [1]


def test_kafka_rows_are_dated_by_their_timestamp_metadata():
    topology = job_of(Timeout(), rows=kafka("id", metadata=["timestamp"]))
    dated, undated = sorted(values(run_topology(topology, {"rows": [["a", 100], ["b", None]]})))
    assert dated == 700
    assert undated > 1e9
    with drive_topology(topology) as job:
        job.send("rows", ["a", 100])
        job.send("rows", {"id": "b"}, at=200)
        assert [job.timers("bolt", key)["silent"] for key in "ab"] == [700, 800]
        assert job.emitted("rows") == [("a", 100), ("b", 200)]


def test_a_timestamp_dates_only_its_own_row_and_arrives_in_seconds():
    with drive_topology(job_of(Timeout(), rows=kafka("id", metadata=["timestamp"]))) as job:
        job.send("rows", ["a", "1970-01-01T00:01:40Z"], ["b", None])
        assert job.emitted("rows") == [("a", 100), ("b", None)]
        assert [round(job.timers("bolt", key)["silent"]) for key in "ab"] == [700, 600]


def test_run_topology_only_warns_of_an_unreadable_timestamp(caplog):
    topology = job_of(Echo(), rows=kafka("id", metadata=["timestamp"]))
    assert values(run_topology(topology, {"rows": [["a", 1.7e12], ["a", "any"]]})) == [1.7e12, "any"]
    assert "the timestamp 'any' is not in seconds" in caplog.text


def test_mistakes_are_explained_and_send_nothing():
    with drive_topology(job_of(Timeout(), rows=kafka("id", "at", event_time="at"))) as job:
        job.send("rows", ["a", 100])
        mistakes = {
            "no spout or table 'rowz'.*rows": lambda: job.send("rowz", ["a", 1]),
            r"does not fit the fields \['id', 'at'\]": lambda: job.send("rows", ["b", 100], ["c"]),
            r"lacks the fields \['at'\]": lambda: job.send("rows", {"id": "a"}),
            "tombstone": lambda: job.send("rows", None),
            "no stream 'other'": lambda: job.send("rows", ["a", 1], stream="other"),
            "at= has no effect": lambda: job.send("rows", ["a", 1], at=1),
            "cannot go back to 99": lambda: job.advance_watermark("rows", 99),
            "cannot read to=.*Pass seconds": lambda: job.advance_watermark("rows", 1.7e12),
            r"needs a key of 'bolt'.*\['id'\]": lambda: job.timers("bolt"),
            "cannot advance the clock by -1": lambda: job.advance(-1),
        }
        for message, mistake in mistakes.items():
            with pytest.raises(UsageError, match=message):
                mistake()
        assert job.emitted("rows") == [("a", 100)]


def test_event_times_in_milliseconds_are_refused():
    spout = Plain()
    spout.event_time = "id"
    with drive_topology(job_of(Timeout(), rows=spout)) as job, pytest.raises(ValueRefused, match="too large"):
        job.send("rows", [1.7e12])


class Raises(Timeout):
    def on_timer(self, at, name):
        raise KeyError("typo")


@slow
@pytest.mark.parametrize("step", [lambda job: job.advance(630.5), lambda job: job.advance_watermark("rows", 601)])
def test_the_step_that_causes_an_error_raises_it(step):
    with drive_topology(job_of(Raises())) as job:
        job.send("rows", ["a"])
        with pytest.raises(KeyError, match="typo") as raised:
            step(job)
        assert traceback.extract_tb(raised.tb)[-1].name == "on_timer"


class Spins(Echo):
    def execute(self, row):
        while True:
            pass


@slow
@pytest.mark.parametrize(
    ("bolt", "timeout_s", "message"),
    [(Waits(), 10, "10 virtual seconds.*not returned"), (Spins(), 3, "'bolt'.*has not returned from execute")],
)
def test_a_step_that_never_ends_names_the_cause(bolt, timeout_s, message):
    with drive_topology(job_of(bolt), timeout_s=timeout_s) as job, pytest.raises(NotReached, match=message):
        job.send("rows", [1000])


@slow
def test_an_endless_cycle_is_stopped(monkeypatch):
    monkeypatch.setattr(driver, "EVENTS_MAX", 1000)
    builder = TopologyBuilder("cycle")
    builder.set_spout("rows", Plain())
    builder.set_bolt("bolt", Echo()).shuffle_grouping("rows").shuffle_grouping("bolt")
    with drive_topology(builder.create_topology()) as job, pytest.raises(NotReached, match="'bolt' is still busy"):
        job.send("rows", [1])


ORDERS = """CREATE TABLE orders (item TEXT, placed TIMESTAMP, WATERMARK FOR placed AS placed - INTERVAL 5 SECOND)
WITH (connector = 'kafka', topic = 'orders', servers = 'broker.invalid:9092', parallelism = 2);"""
STOCK = """CREATE TABLE stock (id BIGINT PRIMARY KEY, item TEXT) WITH (connector = 'postgres-changes', secret = 'shop');
CREATE TABLE counts (item TEXT PRIMARY KEY, value BIGINT) WITH (connector = 'postgres', secret = 'reports');
INSERT INTO counts SELECT item, count(*) FROM stock GROUP BY item"""


@slow
def test_sql_keeps_its_watermark_through_a_crash_and_a_deploy():
    select = "SELECT count(*) AS value FROM TUMBLE(orders, placed, INTERVAL 1 MINUTE) GROUP BY window_start"
    topology = Query(ORDERS + select).topology()
    with drive_topology(topology, config=WORKERS) as job:
        job.send("orders", order := ["tea", "2024-03-04 10:00:05"], order)
        job.advance_watermark("orders", "2024-03-04T10:01:04Z")
        assert values(job) == []
        job.advance_watermark("orders", "2024-03-04T10:01:06Z")
        job.kill_worker()
        job.deploy(topology)
        with pytest.raises(UsageError, match="1 s past that"):
            job.advance_watermark("orders", "2024-03-04T10:01:05Z")
        with pytest.raises(UsageError, match=r"unknown columns \['op'\]"):
            job.send("orders", {"item": "tea", "op": "delete"})
        job.send("orders", order)
        assert (values(job), job.dead_letters(late=True).kept) == ([2], 1)


@slow
def test_sql_retracts_a_deleted_row():
    with drive_topology(Query(STOCK).topology()) as job:
        job.send("stock", {"id": 1, "item": "tea"}, [2, "tea"])
        assert values(job)[-1] == 2
        job.kill_worker()
        job.send("stock", {"id": 1, "op": "delete"})
        assert values(job)[-1] == 1


@slow
def test_a_file_that_sql_joins_is_a_lookup_table(tmp_path):
    (path := tmp_path / "prices.csv").write_text("item,value\ntea,1\n")
    topology = Query(f"{ORDERS} SELECT value FROM orders JOIN '{path}' USING (item)").topology()
    with pytest.raises(InvalidTopology, match="csv' reads an external system"), drive_topology(topology):
        pass
    with drive_topology(topology, {str(path): [{"item": "tea", "value": 300}]}) as job:
        job.send("orders", ["tea", "2024-03-04 10:00:05"])
        assert values(job) == [300]


@slow
@pytest.mark.parametrize(
    ("script", "reason"),
    [
        (f"SET consistency = 'transaction'; {STOCK}", "without SET consistency"),
        (f"{ORDERS} SELECT item FROM orders WHERE placed > current_date", "real clock"),
        (ORDERS.replace("placed TIMESTAMP", "placed AS now()") + "SELECT * FROM orders", "real clock"),
    ],
    ids=["consistency", "comparison", "arrival time"],
)
def test_sql_that_cannot_be_driven_is_refused(script, reason):
    with pytest.raises(InvalidTopology, match=reason), drive_topology(Query(script).topology()):
        pass


class Sums(WindowedBolt):
    outputs = ("id", "start", "value")
    lateness_s = 5
    total = State(0)

    def __init__(self, size_s):
        self.window = Tumbling(size_s)

    def execute(self, row):
        self.total += row["value"]

    def execute_window(self, window):
        self.emit([*self.key, window.start, self.total])


class EarlySums(Sums):
    early_s = 10

    def early(self, window):
        self.emit([*self.key, window.start, -self.total])


@slow
def test_early_results_stop_a_jump_only_if_a_window_has_changed():
    with drive_topology(job_of(EarlySums(3600), rows=kafka("id", "value"))) as job:
        job.send("rows", ["a", 1])
        job.advance(86_400)
        assert values(job) == [-1, 1]
        assert sum(worker.passes for worker in job._engine.running_workers()) < 2000


def chained_windows(tasks):
    spout = kafka("id", "value")
    spout.idle_s = 1e9  # so that only the test moves the watermark
    builder = TopologyBuilder("chain", config={"topology.workers": tasks})
    builder.set_spout("rows", spout, parallelism=tasks)
    for source, name, size_s in ("rows", "short", 10), ("short", "long", 30):
        builder.set_bolt(name, Sums(size_s), parallelism=tasks).fields_grouping(source, ["id"])
        builder.set_bolt(f"store{size_s}", SqlSink(name, secret="database")).global_grouping(name)
    return builder.create_topology()


@slow
@pytest.mark.parametrize("seed", range(3))
def test_chained_windows_match_plain_python_after_each_step(seed):
    random = Random(seed)
    actions = ["send"] * 30 + ["watermark"] * 8 + ["advance", "crash", "deploy"] * 3
    random.shuffle(actions)
    newest = 100.5
    totals = {10: Counter(), 30: Counter()}
    with drive_topology(chained_windows(2), seed=seed) as job:
        job.advance_watermark("rows", newest)
        for action in actions:
            if action == "send":
                row = [random.choice("abc"), random.randint(1, 99)]
                at = newest + random.randint(-15, 10)
                job.send("rows", row, at=at)
                if at // 10 * 10 + 10 > newest - Sums.lateness_s:
                    for size_s, windows in totals.items():
                        windows[row[0], at // size_s * size_s] += row[1]
                newest = max(newest, at)
            elif action == "watermark":
                newest += random.randint(0, 25)
                job.advance_watermark("rows", newest)
            elif action == "advance":
                job.advance(random.choice([1, 86_400]))
            elif action == "crash":
                job.kill_worker(random.choice(["rows", "short", "long"]))
            else:
                job.deploy(chained_windows(random.randint(1, 3)))
            for size_s, windows in totals.items():
                closed = [(*key, total) for key, total in windows.items() if key[1] + size_s < newest - Sums.lateness_s]
                assert sorted(tuple(row.values()) for row in job.written(f"store{size_s}")) == sorted(closed), action
        assert job.written("store30")
