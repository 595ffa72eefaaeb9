"""Through random kills, each row is in the state or a dead letter, exactly once, and none passes a gap unasked."""

from random import Random

import pytest

from kit.placed import LONG
from rainband import LocalCluster, State, StatefulBolt, TopologyBuilder
from rainband.sources import Block, Reader, Source, SourceSpout
from rainband.worker.letters import overflow

LOG = []  # None where retention has deleted a row


class Log(Source):
    def open(self, partition, position):
        return LogReader(self, position or 0)


class LogReader(Reader):
    def __init__(self, source, position):
        self.context = source.context
        self.position = position

    def read(self, limit):
        rows = LOG[self.position : self.position + limit]
        self.position += len(rows)
        if None in rows:
            self.context.report_gap("a row has expired", 1)
        return Block([{"n": n} for n in rows if n is not None], self.context.decoder.decode, str)


class KeepEven(StatefulBolt):
    seen = State(0)

    def prepare(self, context):
        self.context = context

    def execute(self, tup):
        if tup["n"] % 2:
            self.context.dead_letter([tup["n"]], "it is odd", fields=["n"])
        else:
            self.seen += 1


@pytest.mark.parametrize("seed", range(40 if LONG else 2))
def test_no_row_is_lost_or_repeated(seed, monkeypatch):
    def feed_and_kill(steps):
        for _ in range(steps):
            LOG.extend(range(len(LOG), len(LOG) + random.randrange(12)))
            cluster.advance(random.uniform(0.05, 1.5))
            if random.random() < 0.3 and running.statistics().workers_running == 3:
                cluster.kill_worker(random.choice(["log", "keep"]))
        cluster.advance(12)

    def list_dead():
        return sorted(letter.values["n"] for letter in running.dead_letters().letters)

    monkeypatch.setattr(overflow, "FILE_BYTES", 2000)
    random = Random(seed)
    LOG.clear()
    config = {"topology.workers": 3, "topology.dead.letters.max.bytes": 1000, "topology.spout.wait.ms": 100}
    builder = TopologyBuilder("job", config=config)
    builder.set_spout("log", SourceSpout(Log(), outputs=["n"]))
    builder.set_bolt("keep", KeepEven(), parallelism=2).fields_grouping("log", ["n"])
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        running = cluster.submit(builder.create_topology())
        feed_and_kill(12)
        before_gap = list_dead()
        LOG.append(None)
        feed_and_kill(5)
        assert running.failure()
        assert list_dead() == before_gap
        running.activate(accept_gaps=True)
        cluster.advance(5)
        feed_and_kill(8)
        rows = [n for n in LOG if n is not None]
        assert list_dead() == [n for n in rows if n % 2]
        assert running.dead_letters().kept == len(list_dead()) > running.dead_letters().evicted > 0
        assert [running.state("keep", n) for n in rows if n % 2 == 0] == [{"seen": 1}] * (len(rows) - len(list_dead()))


@pytest.mark.parametrize("seed", range(40 if LONG else 1))
def test_overflowed_letters_follow_random_operations(seed):
    def build():
        builder = TopologyBuilder("job", config={"topology.workers": 2, "topology.dead.letters.max.bytes": 1000})
        builder.set_spout("log", SourceSpout(Log(), outputs=["n"]))
        builder.set_bolt("keep", KeepEven(), random.randint(1, 3)).fields_grouping("log", ["n"])
        return builder.create_topology()

    random = Random(seed)
    LOG.clear()
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        running = cluster.submit(build())
        operations = [
            lambda: cluster.kill_worker("keep"),
            lambda: cluster.submit(build(), replace=True),
            lambda: running.rebalance(parallelism={"keep": random.randint(1, 3)}),
            lambda: (running.kill(), running.rollback()),
        ]
        for operate in random.sample(operations * 2, 8):
            running.wait_running(60)
            LOG.extend(range(len(LOG), len(LOG) + 30))
            cluster.advance(random.uniform(0.05, 2.5))
            operate()
            cluster.advance(5)
        cluster.advance(10)
        stored = running.dead_letters()
        assert sorted(letter.values["n"] for letter in stored.letters) == LOG[1::2]
        assert stored.kept == len(stored.letters) > stored.evicted > 0
