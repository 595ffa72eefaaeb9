"""What workers report of their tasks: exact counts, who waits for whom, the most frequent keys, the user's own."""

from __future__ import annotations

import pytest

from kit.bench import Bench
from kit.parts import Numbers, Pass, Sink
from rainband import Bolt, DirectStream, LocalCluster, Spout, State, StatefulBolt, TopologyContext, Tuple
from rainband.core.metrics.histogram import bucket_of
from rainband.records.heartbeats import TaskCount
from rainband.topology.builder import TopologyBuilder


def edges(bench: Bench) -> dict[tuple[str, str], int]:
    """Tuples by (source, target), over all workers."""
    found: dict[tuple[str, str], int] = {}
    for beat in bench.look():
        for edge in beat.edges:
            key = edge.source, edge.target
            found[key] = found.get(key, 0) + edge.tuples
    return found


def tasks(bench: Bench, component: str) -> list[TaskCount]:
    return [count for beat in bench.look() for count in beat.tasks if count.component == component]


def components(bench: Bench) -> list[str]:
    """The component of each executor."""
    return [bench.topology.plan.component_of[executor.first] for executor in bench.topology.plan.executors()]


class Fans(Bolt):
    """Emits to each task of `sink` in turn on a direct stream, and everything on the default one."""

    outputs = {"default": ("n",), "direct": DirectStream("n")}

    def prepare(self, context: TopologyContext) -> None:
        self.targets = context.tasks("sink")

    def execute(self, tup: Tuple) -> None:
        self.emit([tup["n"]])
        self.emit_direct(self.targets[tup["n"] % len(self.targets)], [tup["n"]], stream="direct")


def test_tuples_are_counted_on_every_subscription_whatever_its_grouping() -> None:
    builder = TopologyBuilder("fans")
    builder.set_spout("numbers", Numbers(30))
    builder.set_bolt("fans", Fans()).shuffle_grouping("numbers")
    builder.set_bolt("sink", Sink(), parallelism=3).direct_grouping("fans", stream="direct")
    builder.set_bolt("all", Sink(), parallelism=3).all_grouping("fans")
    builder.set_bolt("fields", Sink(), parallelism=2).fields_grouping("fans", ["n"])
    bench = Bench(builder.create_topology(), 2)
    bench.run_drained()
    assert edges(bench) == {
        ("numbers", "fans"): 30, ("fans", "sink"): 30, ("fans", "all"): 90, ("fans", "fields"): 30,
    }  # fmt: skip


def test_streams_and_subscriptions_go_on_counting_when_a_task_leaves() -> None:
    builder = TopologyBuilder("moves")
    builder.set_spout("numbers", Numbers(100))
    builder.set_bolt("pass", Pass()).shuffle_grouping("numbers")
    builder.set_bolt("sink", Sink()).shuffle_grouping("pass")
    bench = Bench.placed(builder, {"pass": 0, "sink": 1})
    bench.run_drained()
    places = {"numbers": 0, "pass": 1, "sink": 1}
    bench.apply([places[name] for name in components(bench)])
    bench.run_drained()
    assert edges(bench) == {("numbers", "pass"): 100, ("pass", "sink"): 100}
    streams = [stream for beat in bench.beats for stream in beat.streams if stream.component == "pass"]
    assert sum(stream.emitted for stream in streams) == 100


def test_errors_of_an_earlier_stay_are_not_counted_again() -> None:
    """A task that goes elsewhere and comes back begins at 0, as its other counters do: Nimbus has added those up."""
    builder = TopologyBuilder("poison")
    builder.set_spout("numbers", Numbers(5))
    builder.set_bolt("poison", Raises()).shuffle_grouping("numbers")
    bench = Bench.placed(builder, {"numbers": 0, "poison": 0})
    bench.run_drained()
    assert bench.total("poison", "errors") == 5
    here = list(bench.place)
    there = [1 - place if name == "poison" else place for place, name in zip(here, components(bench), strict=True)]
    bench.start_slot(1, there)
    bench.apply(there)
    bench.run_drained()
    bench.apply(here)
    bench.run_drained()
    assert bench.total("poison", "errors") == 0


class Raises(Bolt):
    def execute(self, tup: Tuple) -> None:
        raise ValueError(f"cannot take {tup['n']}")


class Skewed(Spout):
    """Every other word is 'the'."""

    outputs = ("word", "n")

    def __init__(self, total: int) -> None:
        self.total = total

    def open(self, context: TopologyContext) -> None:
        self.n = 0

    def next_tuple(self) -> None:
        if self.n == self.total:
            self.finish()
            return
        self.n += 1
        self.emit(["the" if self.n % 2 else f"word{self.n}", self.n], message_id=self.n)


class Counts(StatefulBolt):
    number = State(0)

    def execute(self, tup: Tuple) -> None:
        self.number += 1


@pytest.mark.parametrize("bolt", [Sink(), Counts()], ids=["plain", "stateful"])
def test_the_most_frequent_keys_are_found(bolt: Bolt) -> None:
    builder = TopologyBuilder("skewed")
    builder.set_spout("words", Skewed(20_000))
    builder.set_bolt("count", bolt, parallelism=2).fields_grouping("words", ["word"])
    bench = Bench(builder.create_topology(), 1)
    bench.run_drained()
    hot, cold = sorted(tasks(bench, "count"), key=lambda count: count.executed, reverse=True)
    assert list(hot.hot_keys) == ["the"]
    assert hot.hot_keys["the"] == pytest.approx(10_000 / hot.executed, abs=0.1)
    assert cold.hot_keys == {}


class Keeps(Bolt):
    """Counts what it sees by metrics of its own."""

    def prepare(self, context: TopologyContext) -> None:
        self.seen = context.counter("seen")
        self.last = context.gauge("last")
        self.sizes = context.histogram("sizes")

    def execute(self, tup: Tuple) -> None:
        self.seen.inc()
        self.last.set(tup["n"])
        self.sizes.observe(2.0)


def test_metrics_of_the_user_travel_along() -> None:
    builder = TopologyBuilder("keeps")
    builder.set_spout("numbers", Numbers(7))
    builder.set_bolt("keeps", Keeps()).shuffle_grouping("numbers")
    bench = Bench(builder.create_topology(), 1)
    bench.run_drained()
    [count] = tasks(bench, "keeps")
    assert (count.counters, count.gauges) == ({"seen": 7}, {"last": 6.0})
    assert count.histograms == {"sizes": {bucket_of(2.0): 7}}


def test_who_waits_for_whom_and_for_how_long() -> None:
    """The sink is in a worker that stands still, so its credit is used up after a while."""
    builder = TopologyBuilder("blocked", config={"topology.executor.receive.buffer.size": 8})
    builder.set_spout("numbers", Numbers(1000))
    builder.set_bolt("pass", Pass()).shuffle_grouping("numbers")
    builder.set_bolt("sink", Sink()).shuffle_grouping("pass")
    bench = Bench.placed(builder, {"sink": 1})
    still = bench.alive.pop(bench.slots[1])
    for _ in range(1000):
        bench.round()
    [beat] = bench.look()
    waited = {(edge.source, edge.target): edge.blocked_s for edge in beat.edges if edge.blocked_s}
    assert waited[("pass", "sink")] > 0.9
    assert max(count.blocked_s for count in beat.tasks if count.component == "pass") > 0.9
    assert max(count.blocked_s for count in beat.tasks if count.component == "numbers") > 0.9
    bench.alive[bench.slots[1]] = still
    bench.run_drained()


class Slow(Bolt):
    """Each call takes 40 ms of virtual time."""

    outputs = ("n",)
    clock = None

    def execute(self, tup: Tuple) -> None:
        Slow.clock.advance(0.04)
        self.emit(tup.values)


def test_latency_on_one_worker_includes_the_calls_of_all_bolts(monkeypatch) -> None:
    builder = TopologyBuilder("slow")
    builder.set_spout("numbers", Numbers(1))
    builder.set_bolt("first", Slow()).shuffle_grouping("numbers")
    builder.set_bolt("second", Slow()).shuffle_grouping("first")
    with LocalCluster(virtual_clock=True) as cluster:
        monkeypatch.setattr(Slow, "clock", cluster.clock)
        now = cluster.submit(builder.create_topology()).wait_drained(30)
    assert now.complete_s == pytest.approx(0.08, abs=0.005)
