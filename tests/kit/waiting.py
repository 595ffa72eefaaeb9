"""A spout, a window and a sink for tests of bolts that emit later than their tuples come."""

from __future__ import annotations

from collections import Counter
from random import Random

from rainband import LocalCluster, ReliableSpout, Sink, State, Tumbling, WindowedBolt

WRITTEN: dict[str, list[tuple]] = {}
KEYS = 7


class Events(ReliableSpout):
    """Row n has the time n. It emits `per_call` rows at every other call, which makes virtual time pass."""

    outputs = ("key", "at")
    event_time = "at"

    def __init__(self, total, per_call=4, finishes=True):
        self.total, self.per_call, self.finishes = total, per_call, finishes

    def open(self, context):
        self.n, self.rests = 0, False

    def next_tuple(self):
        self.rests = not self.rests
        for _ in range(0 if self.rests else min(self.per_call, self.total - self.n)):
            self.emit([f"k{self.n % KEYS}", self.n], message_id=self.n)
            self.n += 1
        if self.n == self.total and self.finishes:
            self.finish()

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class Count(WindowedBolt):
    outputs = ("start", "count")
    window = Tumbling(10)
    lateness_s = 0
    count = State(0)

    def execute(self, tup):
        self.count += 1

    def execute_window(self, window):
        self.emit([window.start, self.count])


class Written(Sink):
    def write(self, tups, batch):
        WRITTEN[str(batch)] = [tuple(tup.values) for tup in tups]


def written():
    return [row for rows in WRITTEN.values() for row in rows]


def count_below(builder, component):
    """Count what a component emits in windows of ten seconds, and write the counts."""
    WRITTEN.clear()
    builder.set_bolt("count", Count(), 2).fields_grouping(component, ["key"])
    builder.set_bolt("written", Written()).shuffle_grouping("count")
    return builder.create_topology()


def check_counts(running, total):
    """Each row was counted once, in the window of its own time."""
    counts = Counter()
    for start, count in written():
        counts[start] += count
    assert running.statistics().components["count"].late == 0
    assert counts == Counter(n // 10 * 10 for n in range(total))


def drain(cluster, running):
    for _ in range(400):
        if running.statistics().drained:
            return
        cluster.advance(0.25)
    raise AssertionError(f"not drained: {running.errors()}")


def run_with_trouble(build, seed, total):
    """Run `build(tasks)` on two workers through a kill, a deploy with more tasks, and another kill."""
    dice = Random(seed)
    config = {"topology.workers": 2, "topology.spout.wait.ms": 20, "topology.checkpoint.interval.secs": 0.2}
    if seed % 2:
        config["topology.state.memory.mb"] = 16
    with LocalCluster(virtual_clock=True, seed=seed, raise_errors=False) as cluster:
        running = cluster.submit(build(2), config=config)
        cluster.advance(0.3 + dice.random() / 2)
        cluster.kill_worker()
        running.wait_running(30)
        cluster.advance(dice.random() / 2)
        assert not running.statistics().drained
        rows = dict(WRITTEN)
        topology = build(3)
        WRITTEN.update(rows)
        running = cluster.submit(topology, config=config, replace=True)
        running.wait_running(30)
        cluster.advance(dice.random() / 2)
        cluster.kill_worker()
        drain(cluster, running)
        check_counts(running, total)
        assert {error.error for error in running.errors()} <= {"ValueError: once"}
