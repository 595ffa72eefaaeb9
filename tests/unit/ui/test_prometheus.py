"""The text that Prometheus scrapes."""

from __future__ import annotations

import asyncio

import pytest

from rainband import LocalCluster, ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.core.metrics.histogram import bucket_of
from rainband.records.heartbeats import DiskSpace
from rainband.records.statistics import ClusterSummary, ComponentStatistics, Latency, Statistics, SupervisorSummary
from rainband.ui.prometheus import exposition

CLUSTER = ClusterSummary("n", ("n",), ())


def test_samples_of_one_metric_stand_together_under_what_it_says() -> None:
    count = ComponentStatistics("count", executed=7, counters={'a "b"\\c': 2}, gauges={"open": {3: float("nan")}})
    now = Statistics("wc", acked=5, latency=Latency(9, 0.5, 0.9), components={"count": count})
    host = SupervisorSummary("s", "h", (1, 2, 3), (1,), True)
    text = exposition(ClusterSummary("n", ("n",), (host,)), [now, Statistics("other")], 0.0)
    assert '# TYPE rainband_slots gauge\nrainband_slots{state="used"} 1\nrainband_slots{state="free"} 2\n' in text
    acked = 'rainband_topology_acked_total{topology="wc"} 5\nrainband_topology_acked_total{topology="other"} 0\n'
    assert acked in text
    assert 'rainband_topology_latency_p99_seconds{topology="wc"} 0.9\n' in text
    assert 'rainband_user_total{topology="wc",component="count",name="a \\"b\\"\\\\c"} 2\n' in text
    assert 'rainband_user_value{topology="wc",component="count",name="open",task="3"} NaN\n' in text


def test_metrics_of_components_keep_their_order() -> None:
    count = ComponentStatistics("count", lateness_needed_s=1.0)
    text = exposition(CLUSTER, [Statistics("wc", components={"count": count})], 0.0)
    names = [line.split()[2] for line in text.splitlines() if line.startswith("# TYPE rainband_component_")]
    assert " ".join(names).replace("rainband_component_", "").startswith(
        "emitted_total executed_total failed_total errors_total dead_letters_total late_total lateness_needed_seconds "
        "queued busy_ratio blocked_ratio tasks acked_total retrying"
    )


def test_each_sink_has_its_mode_and_its_delay() -> None:
    sink = ComponentStatistics("out", delivery="at-least-once", delay=Latency(3, 0.004, 0.02), delay_totals={-140: 3})
    found = samples(exposition(CLUSTER, [Statistics("t", components={"out": sink, "b": ComponentStatistics("b")})], 0))
    labels = 'topology="t",component="out"'
    assert found[f'sink_info{{{labels},delivery="at-least-once"}}'] == 1
    assert found[f"sink_delay_p50_seconds{{{labels}}}"] == 0.004
    assert found[f"sink_delay_p99_seconds{{{labels}}}"] == 0.02
    assert found[f"sink_delay_seconds_count{{{labels}}}"] == 3
    assert not [name for name in found if name.startswith("sink_") and 'component="b"' in name]


def test_totals_that_lack_a_host_are_left_out() -> None:
    text = exposition(CLUSTER, [Statistics("new", partial=True), Statistics("old", acked=7)], 0.0)
    assert 'rainband_topology_latency_seconds_count{topology="new"}' not in text
    assert [line for line in text.splitlines() if line.startswith("rainband_topology_acked_total")] == [
        'rainband_topology_acked_total{topology="old"} 7'
    ]
    assert 'rainband_topology_workers_running{topology="new"} 0' in text


def samples(text):
    lines = [line.removeprefix("rainband_").rpartition(" ") for line in text.splitlines() if line[0] != "#"]
    assert len({name for name, _, _ in lines}) == len(lines)
    return {name: float(value) for name, _, value in lines}


class Orders(ReliableSpout):
    outputs = ("price", "at")
    event_time = "at"

    def open(self, context):
        self.sent = 0

    def next_tuple(self):
        if self.sent < 4:
            self.emit([(0, 5, 5, 700)[self.sent], 100 + self.sent], message_id=self.sent)
            self.sent += 1

    def position(self):
        return self.sent

    def seek(self, position):
        self.sent = position


class Bill(StatefulBolt):
    total = State(0)

    def prepare(self, context):
        self.prices = context.histogram("price")

    async def execute(self, tup):
        await asyncio.sleep(0.01)  # in virtual time, any other call has no latency
        self.total += 1
        self.prices.observe(tup["price"])


def test_a_topology_with_state_shows_checkpoints_event_time_and_histograms_that_survive_a_kill() -> None:
    builder = TopologyBuilder("shop", config={"topology.workers": 2})
    builder.set_spout("orders", Orders())
    builder.set_bolt("bill", Bill(), 2).fields_grouping("orders", ["price"])
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(4)
        before = samples(exposition(CLUSTER, [running.statistics()], 200.0))
        listed = running.checkpoints()
        cluster.kill_worker()
        running.wait_running(30)
        cluster.advance(2)
        after = samples(exposition(CLUSTER, [running.statistics()], 200.0))
    shop, bill = '{topology="shop"}', '{topology="shop",component="bill"'
    assert before[f"checkpoints_completed_total{shop}"] == len(listed) > 0
    assert before[f"checkpoint_number{shop}"] == listed[-1].number
    assert (before[f"checkpoints_dropped_total{shop}"], after[f"checkpoints_dropped_total{shop}"]) == (0, 1)
    watermark = before[f"component_watermark_seconds{bill}}}"]
    assert before[f"component_watermark_lag_seconds{bill}}}"] == 200 - watermark >= 97
    for found in (before, after):
        assert found[f"component_state_keys{bill}}}"] == 3
        assert found[f"topology_latency_seconds_count{shop}"] == 4
        bounds = ("0.0", "2.5", "5.0", "500.0", "1000.0", "+Inf")
        assert [found[f'user_observed_bucket{bill},name="price",le="{le}"}}'] for le in bounds] == [1, 1, 3, 3, 4, 4]
        assert found[f'user_observed_sum{bill},name="price"}}'] == pytest.approx(710, rel=0.02)


def test_the_disks_of_nimbus_and_of_living_supervisors_are_there() -> None:
    alive = SupervisorSummary("a", "h", (), (), True, disk=DiskSpace(3, 10))
    lost = SupervisorSummary("b", "h", (), (), False, disk=DiskSpace(4, 10))
    found = samples(exposition(ClusterSummary("n", ("n",), (alive, lost), disk=DiskSpace(5, 10)), [], 0.0))
    assert {name: value for name, value in found.items() if name.startswith("disk_free")} == {
        'disk_free_bytes{daemon="nimbus",name="n"}': 5,
        'disk_free_bytes{daemon="supervisor",name="a"}': 3,
    }


def test_a_latency_that_was_not_measured_is_not_exported() -> None:
    latency = Latency(count=100, p50_s=0.0, p99_s=0.005)
    totals = {bucket_of(0.0): 98, bucket_of(0.005): 2}
    spout = ComponentStatistics("rows", kind="spout", latency=latency, latency_totals=totals)
    text = exposition(ClusterSummary("", (), ()), [Statistics("job", latency=latency, components={"rows": spout})], 0.0)
    lines = [line for line in text.splitlines() if not line.startswith("#")]
    assert not [line for line in lines if "p50" in line]
    assert [line.split()[-1] for line in lines if "latency_p99" in line] == ["0.005", "0.005"]
    assert [line.split()[-1] for line in lines if "latency_seconds_count" in line] == ["2", "2"]


def test_untracked_rows_and_spouts_are_exposed() -> None:
    components = {name: ComponentStatistics(name, kind=name) for name in ("spout", "bolt")}
    found = samples(exposition(CLUSTER, [Statistics("t", emitted=3, untracked=5, components=components)], 0))
    assert (found['topology_emitted_total{topology="t"}'], found['topology_untracked_total{topology="t"}']) == (3, 5)
    assert [name for name in found if name.startswith("spout_")] == ['spout_info{topology="t",component="spout"}']
