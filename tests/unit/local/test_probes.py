"""A probe shows how long a row would take on each path, or what it would wait for."""

import asyncio
from itertools import pairwise

import pytest

from rainband import Bolt, LocalCluster, Sink, Spout, TopologyBuilder
from rainband.cli.commands.probe import lines
from rainband.runtime.health.probes import PATHS_MAX, paths_of
from rainband.sources import IterableSpout
from rainband.ui.prometheus import of_topology


class Burst(Spout):
    outputs = ("n",)

    def next_tuple(self):
        for n in range(20):
            self.emit([n], message_id=n)
        self.finish()


class Pass(Bolt):
    outputs = ("n",)

    def execute(self, tup):
        self.emit(tup.values)


class Drop(Pass):
    def execute(self, tup):
        pass


class Slow(Bolt):
    max_in_flight = 1

    def __init__(self, seconds):
        self.seconds = seconds

    async def execute(self, tup):
        await asyncio.sleep(self.seconds)


class Store(Sink):
    is_down = False

    def write(self, tups, batch):
        if Store.is_down:
            raise ConnectionError("no answer from db://ann:secret@db")


class Hangs(Sink):
    async def write(self, tups, batch):
        await asyncio.sleep(1000)


def chain(last, spout=None, **config):
    builder = TopologyBuilder("chain", config={"topology.workers": 3, **config})
    builder.set_spout("rows", spout or IterableSpout(range(50), outputs=["n"]))
    builder.set_bolt("pass", Pass(), 2).shuffle_grouping("rows")
    builder.set_bolt("last", last).shuffle_grouping("pass")
    return builder


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, record=True, raise_errors=False, seed=1, supervisors=3) as cluster:
        yield cluster


@pytest.mark.parametrize("last", [Drop(), Store()])
def test_markers_take_every_path_and_cycle_unseen(cluster, last):
    builder = chain(last)
    builder.set_bolt("loop", Drop(), 2).fields_grouping("rows", ["n"]).shuffle_grouping("loop")
    running = cluster.submit(builder.create_topology())
    before, events = running.wait_drained(30), running.events()
    found = running.probe()
    assert found.ok
    assert [path.components for path in found.paths] == [("rows", "loop", "loop"), ("rows", "pass", "last")]
    after = running.wait_drained(30)
    assert (after.executed, after.transferred, running.events()) == (before.executed, before.transferred, events)


@pytest.mark.parametrize(("workers", "room"), [(1, 100), (2, 100), (2, 2)])
def test_a_marker_waits_behind_the_tuples_wherever_they_are(cluster, workers, room):
    builder = TopologyBuilder("slow", {"topology.workers": workers, "topology.executor.receive.buffer.size": room})
    builder.set_spout("rows", Burst())
    builder.set_bolt("slow", Slow(0.25)).shuffle_grouping("rows")
    running = cluster.submit(builder.create_topology())
    cluster.advance(1)
    assert running.probe().paths[0].latency_s == pytest.approx(4, abs=0.2)


@pytest.mark.parametrize(("last", "why"), [(Slow(1000), "a call has taken"), (Hangs(), "a write has not returned")])
def test_it_names_the_cause_of_back_pressure(cluster, last, why):
    running = cluster.submit(chain(last, **{"topology.executor.receive.buffer.size": 2}).create_topology())
    cluster.advance(3)
    (line,) = lines(running.probe(1))
    assert line.startswith("rows -> pass -> last  stuck at last task 1 on 127.0.0.1:")
    assert why in line


def test_it_names_a_worker_that_is_gone(cluster):
    running = cluster.submit(chain(Drop()).create_topology())
    running.wait_drained(30)
    slot = running.summary().assignment.placements_by_task()[1].slot
    cluster.do(lambda engine: engine.kill_host(slot.supervisor))
    stuck = running.probe(1).paths[0].stuck
    assert (stuck.worker, stuck.why) == (f"127.0.0.1:{slot.port}", "its worker is not responding")


@pytest.mark.slow
def test_regular_probes_are_a_metric_that_follows_an_outage(cluster, monkeypatch):
    def metrics(now):
        samples = of_topology(now, 0.0)
        return {name: value for name, labels, value in samples if labels.get("path") == "rows -> pass -> last"}

    monkeypatch.setattr(Store, "is_down", True)
    config = {"topology.probe.interval.secs": 1, "topology.probe.timeout.secs": 2}
    running = cluster.submit(chain(Store(), **config).create_topology())
    down = running.wait_until(lambda now: metrics(now) == {"probe_stuck": 1}, 30)
    assert "no answer from db://ann:***@db" in down.probe.paths[0].stuck.why
    Store.is_down = False
    up = running.wait_until(lambda now: now.probe.ok and now.drained, 60)
    assert metrics(up) == {"probe_stuck": 0, "probe_latency_seconds": up.probe.paths[0].latency_s}


def test_of_a_million_paths_a_few_cover_all_subscriptions():
    builder = TopologyBuilder("diamonds")
    builder.set_spout("a0", Burst())
    builder.set_spout("b0", Burst())
    for level in range(20):
        for side in "ab":
            builder.set_bolt(f"{side}{level + 1}", Pass()).shuffle_grouping(f"a{level}").shuffle_grouping(f"b{level}")
    paths = paths_of(builder.create_topology().plan)
    assert len(paths) < 2 * PATHS_MAX
    assert len({hop for path in paths for hop in pairwise(path)}) == 80
