"""Silence counts only while a source can answer, and `health` names the source that results wait for."""

import asyncio
import threading
import time
from datetime import timedelta
from math import inf

import pytest

from rainband import InvalidTopology, LocalCluster, ReliableSpout, Spout, Tumbling
from rainband.sources import IterableSpout, Reader, SourceSpout
from rainband.sources.built_in import BuiltInSource
from rainband.streams import StreamBuilder
from rainband.topology.traits.source_traits import SourceTraits
from rainband.worker.watermarks.progress import LEAD_ROWS_MAX

CONFIG = {"topology.spout.wait.ms": 500, "topology.checkpoint.interval.secs": 10}
IDLE_S = 4
DOWN_AT = 6


class Meter(BuiltInSource):
    """Each partition has one row a second. Those in `failing` are away until `back_at`, and empty for 2 s more."""

    def __init__(self, how="", back_at=inf, failing=("0", "1")):
        self.how, self.back_at, self.failing = how, back_at, failing
        self.reached_at = inf

    def partitions(self):
        return ["0", "1"]

    def open(self, partition, position):
        return MeterReader(self, partition in self.failing and self.how, position or 0)


class MeterReader(Reader):
    def __init__(self, meter, how, position):
        self.meter, self.how, self.position = meter, how, position

    def read(self, limit):
        meter = self.meter
        now = meter.context.now()
        is_down = self.how and DOWN_AT <= now < meter.back_at
        if is_down and self.how == "raises":
            raise ConnectionError("no route")
        self.outage_reason = "no route" if is_down else ""
        if self.how and now >= meter.back_at:
            meter.reached_at = min(meter.reached_at, now)
        if self.how and DOWN_AT <= now < meter.reached_at + 2:
            return []
        seconds = range(self.position, int(now))[:limit]
        self.position += len(seconds)
        return [{"at": second} for second in seconds]


class LiveMeter(Meter):
    replays = False

    def _describe_source(self):
        return SourceTraits(keeps_backlog=False)


class Gateway(Spout):
    outputs = ("at",)
    event_time = "at"

    def __init__(self, how, back_at=inf):
        self.how, self.back_at, self.sent = how, back_at, 0

    def open(self, context):
        self.context = context

    async def next_tuple(self):
        await asyncio.sleep(1)
        now = asyncio.get_running_loop().time()
        is_down = DOWN_AT <= now < self.back_at
        if is_down and self.how == "raises":
            raise ConnectionError("no route")
        self.context.report_outage("no route" if is_down else None)
        while not is_down and self.sent < now - 1:
            self.sent += 1
            self.emit([self.sent], message_id=self.sent)


class ReliableGateway(Gateway, ReliableSpout):
    pass


def metered(source):
    return SourceSpout(source, outputs=["at"], event_time="at")


FAILING = {
    "source-raises": lambda **options: metered(Meter("raises", **options)),
    "source-reports": lambda **options: metered(Meter("reports", **options)),
    "partition-raises": lambda **options: metered(Meter("raises", failing=["1"], **options)),
    "partition-reports": lambda **options: metered(Meter("reports", failing=["1"], **options)),
    "spout-raises": lambda **options: Gateway("raises", **options),
    "spout-reports": lambda **options: ReliableGateway("reports", **options),
}


def beside_a_healthy_source(spout, healthy=None, **attributes):
    vars(spout).update({"idle_s": IDLE_S, **attributes})
    builder = StreamBuilder("plant", CONFIG)
    north = builder.source(spout, name="north")
    south = builder.source(healthy or metered(Meter()), name="south")
    north.merge(south).window(Tumbling(4), lateness_s=1).count(name="counts").to("show", lambda count: None)
    return builder.create_topology()


def waits_of(running):
    return [finding for finding in running.statistics().health.findings if finding.kind == "waits_for_source"]


@pytest.mark.slow
@pytest.mark.parametrize("kind", FAILING)
def test_results_wait_for_an_outage_and_no_row_is_late(kind):
    with LocalCluster(virtual_clock=True, record=True, raise_errors=False) as cluster:
        running = cluster.submit(beside_a_healthy_source(FAILING[kind](back_at=24)))
        cluster.advance(23)
        assert len(running.executed("show")) <= 1
        (wait,) = waits_of(running)
        assert wait.text == "The results of `counts` are waiting for `north`, which is down."
        assert "outage_hold_s" in wait.cure
        cluster.advance(22)
        assert len(running.executed("show")) >= 9
        assert running.statistics().components["counts"].late == 0
        assert not waits_of(running)


@pytest.mark.slow
@pytest.mark.parametrize("kind", FAILING)
def test_a_deploy_with_outage_hold_s_lets_time_go_on(kind):
    with LocalCluster(virtual_clock=True, record=True, raise_errors=False) as cluster:
        cluster.submit(beside_a_healthy_source(FAILING[kind]()))
        cluster.advance(10)
        topology = beside_a_healthy_source(FAILING[kind](), outage_hold_s=timedelta(seconds=8))
        running = cluster.submit(topology, replace=True)
        cluster.advance(8)
        assert len(running.executed("show")) <= 1
        cluster.advance(14)
        assert len(running.executed("show")) >= 6
        assert not waits_of(running)


@pytest.mark.slow
@pytest.mark.parametrize("spout", [Gateway("reports"), metered(LiveMeter("reports"))], ids=["spout", "feed"])
def test_a_source_that_cannot_go_back_is_idle_in_an_outage(spout):
    with LocalCluster(virtual_clock=True, record=True, raise_errors=False) as cluster:
        running = cluster.submit(beside_a_healthy_source(spout))
        cluster.advance(20)
        assert len(running.executed("show")) == 4


def put_far_ahead(cluster, running, name):
    """As if the spout had emitted more rows than may be ahead of another source. Returns how many it has emitted."""
    topology_id = running.summary().topology_id

    def add_rows(engine):
        spouts = [spout for _, worker in engine.workers(topology_id) for spout in worker.wiring.local_spouts.values()]
        (emitter,) = [spout.runner.emitter for spout in spouts if spout.component == name]
        emitter.progress.count_ahead("", LEAD_ROWS_MAX + 1)
        return emitter.begun

    return cluster.do(add_rows)


@pytest.mark.slow
def test_a_source_with_a_backlog_pauses_in_the_outage_of_another_and_health_names_it():
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(beside_a_healthy_source(ReliableGateway("reports", back_at=30)))
        cluster.advance(12)
        emitted = put_far_ahead(cluster, running, "south")
        cluster.advance(12)
        assert running.statistics().components["south"].emitted <= emitted + 2
        (wait,) = waits_of(running)
        assert "which is down. Nothing is read from `south` meanwhile" in wait.text
        cluster.advance(12)
        assert running.statistics().components["south"].emitted > 60


@pytest.mark.slow
def test_a_source_that_would_lose_its_rows_goes_on_in_the_outage_of_another():
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(beside_a_healthy_source(ReliableGateway("reports"), metered(LiveMeter())))
        cluster.advance(12)
        emitted = put_far_ahead(cluster, running, "south")
        cluster.advance(12)
        assert running.statistics().components["south"].emitted >= emitted + 20
        (wait,) = waits_of(running)
        assert "`south`" not in wait.text


class Ticker(Spout):
    outputs = ("at",)
    event_time = "at"

    def __init__(self, age_s):
        self.age_s = age_s

    async def next_tuple(self):
        await asyncio.sleep(0.002)
        self.emit([time.time() - self.age_s], message_id=None)


@pytest.mark.slow
@pytest.mark.parametrize(("age_s", "pauses"), [(0, False), (600, True)])
def test_a_plain_spout_pauses_only_in_a_backfill(age_s, pauses):
    def is_paused(now):
        return now.components["south"].event_clock.activity == "paused"

    with LocalCluster() as cluster:
        running = cluster.submit(beside_a_healthy_source(Ticker(3600), Ticker(age_s), idle_s=600))
        running.wait_until(lambda now: now.components["south"].emitted > 10, 30)
        emitted = put_far_ahead(cluster, running, "south")
        now = running.wait_until(lambda now: is_paused(now) or now.components["south"].emitted > emitted + 100, 30)
        assert is_paused(now) == pauses


@pytest.mark.slow
@pytest.mark.parametrize(("source", "pauses"), [(LiveMeter, False), (Meter, True)])
def test_a_source_that_would_lose_its_rows_goes_on_while_a_table_is_down(monkeypatch, source, pauses):
    monkeypatch.setattr("rainband.worker.bolts.timers.side_inputs.KEPT_MAX", 10)
    builder = StreamBuilder("plant", CONFIG)
    table = builder.source(ReliableGateway("reports"), name="north").key_by("at")
    builder.source(metered(source()), name="south").key_by("at").latest_join(table).to("show", lambda pair: None)
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(20)
        assert (running.statistics().components["south"].emitted < 20) == pauses


class Reconnecting(ReliableSpout):
    """After its only row, it is down for the last second of every ten. `open` sets the `options`."""

    outputs = ("at",)
    event_time = "at"
    has_emitted = False

    def __init__(self, **options):
        self.options = options

    def open(self, context):
        self.context = context
        vars(self).update(self.options)

    async def next_tuple(self):
        await asyncio.sleep(0.5)
        if not self.has_emitted:
            self.has_emitted = True
            self.emit([0], message_id=0)
        self.context.report_outage("no route" if asyncio.get_running_loop().time() % 10 >= 9 else None)


def count_by_window(spout, size_s, workers=1):
    builder = StreamBuilder("plant", {**CONFIG, "topology.workers": workers})
    counts = builder.source(spout, name="north").window(Tumbling(size_s), lateness_s=0).count()
    counts.to("show", lambda count: None)
    return builder.create_topology()


@pytest.mark.slow
@pytest.mark.parametrize("workers", [1, 4])
def test_the_silence_between_short_outages_adds_up(workers):
    with LocalCluster(virtual_clock=True, record=True, raise_errors=False) as cluster:
        running = cluster.submit(count_by_window(Reconnecting(idle_s=IDLE_S), 12, workers))
        cluster.advance(23)
        assert not running.executed("show"), "an outage and the idle_s after it do not count"
        cluster.advance(10)
        assert len(running.executed("show")) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("idle_s", "results"), [(2, 1), (timedelta(seconds=2), 1), (timedelta(minutes=10), 0)])
def test_idle_s_may_be_set_in_open(idle_s, results):
    spout = Reconnecting(idle_s=idle_s)
    spout.idle_s = IDLE_S
    with LocalCluster(virtual_clock=True, record=True, raise_errors=False) as cluster:
        running = cluster.submit(count_by_window(spout, 2))
        cluster.advance(6 if results else 20)
        assert len(running.executed("show")) == results


class ImpatientGateway(ReliableGateway):
    def open(self, context):
        super().open(context)
        self.outage_hold_s = timedelta(seconds=2)


@pytest.mark.slow
def test_outage_hold_s_may_be_set_in_open():
    with LocalCluster(virtual_clock=True, record=True, raise_errors=False) as cluster:
        running = cluster.submit(beside_a_healthy_source(ImpatientGateway("reports")))
        cluster.advance(23)
        assert len(running.executed("show")) == 5


@pytest.mark.slow
def test_a_bad_idle_s_that_is_set_in_open_gets_a_notice():
    spout = Reconnecting(idle_s=None)
    spout.idle_s = IDLE_S
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(count_by_window(spout, 2))
        cluster.advance(8)
        (notice,) = running.errors()
        assert "idle_s was set to None, so it keeps its previous value" in notice.error
        assert len(running.executed("show")) == 1


@pytest.mark.parametrize("value", [-1, "5m", True])
def test_outage_hold_s_must_be_a_duration(value):
    with pytest.raises(InvalidTopology, match=r"'north'.*outage_hold_s is .*seconds"):
        beside_a_healthy_source(Gateway("reports"), outage_hold_s=value)


class Prices(Spout):
    """Its first task emits `rows`, and then all stay silent."""

    outputs = ("item", "at")
    event_time = "at"
    idle_s = IDLE_S

    def __init__(self, *rows):
        self.rows = list(rows)

    def open(self, context):
        self.rows = self.rows if context.task_index == 0 else []

    def next_tuple(self):
        if self.rows:
            self.emit(self.rows.pop(), message_id=None)


def orders_of(builder, times):
    return builder.source([{"item": "tea", "at": at} for at in times], name="orders", event_time="at").key_by("item")


@pytest.mark.slow
@pytest.mark.parametrize(("prices", "notices"), [([], 1), ([("tea", 0)], 0)])
def test_a_table_that_is_idle_before_its_first_row_gets_one_notice(prices, notices):
    builder = StreamBuilder("shop", CONFIG)
    table = builder.source(Prices(*prices), name="prices", parallelism=2).key_by("item")
    orders_of(builder, [1]).latest_join(table, parallelism=2).to("show", lambda pair: None)
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(IDLE_S + 3)
        assert len(running.executed("show")) == 1
        assert sum("`prices` has become idle before its first row" in one.error for one in running.errors()) == notices


may_return = threading.Event()


def load_prices():
    may_return.wait(30)
    return iter([{"item": "tea"}])


@pytest.mark.slow
def test_a_table_that_a_function_is_still_loading_is_not_idle():
    may_return.clear()
    table = IterableSpout(load_prices, outputs=["item"])
    table.idle_s = 0.5
    builder = StreamBuilder("shop")
    pairs = orders_of(builder, [1]).latest_join(builder.source(table, name="prices").key_by("item"))
    pairs.map(lambda pair: pair.right is not None).to("show", lambda has_price: None)

    def has_waited(now):
        clock = now.components["prices"].event_clock
        return clock is not None and clock.activity == "opening" and now.uptime_s > 3 * table.idle_s

    with LocalCluster(record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_until(has_waited, 20)
        may_return.set()
        running.wait_drained(20)
        assert running.executed("show") == [(True,)]


@pytest.mark.parametrize(
    ("prices", "last_order_at", "is_named"), [([("tea", 0)], 9000, True), ([], 9000, True), ([("tea", 0)], 40, False)]
)
def test_health_names_the_idle_source_that_a_finished_one_waits_for(prices, last_order_at, is_named):
    builder = StreamBuilder("shop", CONFIG)
    table = builder.source(Prices(*prices), name="prices").key_by("item")
    orders_of(builder, [30, last_order_at]).asof_join(table, lateness_s=0, name="priced").to("show", lambda pair: None)
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(IDLE_S + 3)
        assert not running.executed("show")
        assert running.statistics().health.verdict == "healthy"
        texts = [wait.text.partition(".")[0] for wait in waits_of(running)]
        assert texts == ["The results of `priced` are waiting for `prices`, which is idle"] * is_named
