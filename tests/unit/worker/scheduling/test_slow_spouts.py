"""Spouts that wait in `next_tuple` leave their worker time for its other tasks, and lose none if it has no others."""

import asyncio

import pytest

from kit.bench import STARTED
from kit.parallel import Parallel, compute, wait
from rainband import Bolt, Spout, TopologyBuilder


class Quiet(Spout):
    outputs = ("n",)

    def __init__(self, wait_s):
        self.wait_s = wait_s

    def next_tuple(self):
        wait(self.wait_s)


class Rows(Quiet):
    def next_tuple(self):
        wait(self.wait_s)
        self.emit([0], message_id=0)


class Work(Bolt):
    outputs = ("n",)

    def __init__(self, compute_s=0.01):
        self.compute_s = compute_s

    def execute(self, tup):
        compute(self.compute_s)
        self.emit(tup.values)


class Call(Bolt):
    max_in_flight = 2

    async def execute(self, tup):
        await asyncio.sleep(0.02)


class Commit(Bolt):
    def execute_batch(self, tups):
        compute(0.1)


def run(spouts, bolts, workers=1):
    """Return the statistics, and the rows per second of the last bolt."""
    builder = TopologyBuilder("job")
    senders = [f"spout{number}" for number in range(len(spouts))]
    for name, spout in zip(senders, spouts, strict=True):
        builder.set_spout(name, spout)
    for number, bolt in enumerate(bolts):
        declarer = builder.set_bolt(f"bolt{number}", bolt)
        for name in senders:
            declarer.shuffle_grouping(name)
        senders = [f"bolt{number}"]
    job = Parallel(builder.create_topology(), workers)
    STARTED.extend(job.workers)
    statistics = job.run(6)
    tasks = [bolt for worker in job.workers for bolt in worker.wiring.local_bolts.values()]
    return statistics, sum(task.runner.stats.executed for task in tasks if task.component in senders) / 6


@pytest.mark.slow
@pytest.mark.parametrize(
    "others",
    [[Quiet(0.5)], [Quiet(0.2), Quiet(0.3)], [Quiet(0.005) for _ in range(30)], [Rows(0.5)]],
    ids=["one", "two", "thirty", "with rows"],
)
@pytest.mark.parametrize("bolt", [Work, Call])
def test_bolts_keep_about_half_their_rate(others, bolt):
    statistics, rate = run([Rows(0), *others], [bolt()])
    assert rate > 35
    assert "blocking = True" in statistics.diagnosis.cure
    assert statistics.diagnosis.component != "spout0"
    assert statistics.components["spout1"].executed >= 4


def test_a_long_wait_does_not_starve_a_spout_with_short_ones():
    assert run([Rows(0.01), Quiet(0.5)], [Work(0)])[1] > 45


@pytest.mark.slow
def test_bolts_in_another_worker_are_kept_busy():
    assert run([Rows(0), Quiet(1), Quiet(1)], [Work(0.002)], workers=2)[1] > 150  # of 500; connecting takes two waits


@pytest.mark.parametrize(("last", "rate"), [(Work(0), 50), (Call(), 50), (Commit(), 25)])
def test_a_lone_slow_spout_keeps_its_rate(last, rate):
    assert run([Rows(0.02)], [Work(0), last])[1] >= 0.95 * rate


def test_a_much_slower_bolt_is_the_bottleneck_instead():
    statistics, _ = run([Rows(0.005)], [Work()])
    assert statistics.components["spout0"].busy > 0.3
    assert statistics.diagnosis.component == "bolt0"
