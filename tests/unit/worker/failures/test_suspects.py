"""A bad row behind a batch step takes no good row with it, and batches stay as large as they can."""

import asyncio

import pytest

from kit.routine import BatchStep, BlockingReliable, OwnFail, Plain, Reliable, Service, chain, run
from rainband import Bolt, ManualBolt, Sink
from rainband.acker.pending import ALONE, FEW, WHOLE, PendingTrees, batch_limit_of
from rainband.acker.tree import Tree
from rainband.streams import StreamBuilder


class BlockingStep(BatchStep):
    blocking = True


class AsyncStep(BatchStep):
    async def execute_batch(self, tups):
        await asyncio.sleep(0.02)
        super().execute_batch(tups)


class SlowStep(BatchStep):
    max_in_flight = 1

    async def execute_batch(self, tups):
        await asyncio.sleep(1)
        super().execute_batch(tups)


class Pack(BatchStep):
    def execute_batch(self, tups):
        self.emit([tuple(tup["n"] for tup in tups)])


class WritePack(Bolt):
    def execute(self, tup):
        Service.current.write(tup["n"])


class ForgetsBadRows(ManualBolt):
    def execute(self, tup):
        if tup["n"] not in Service.current.bad:
            Service.current.write(tup.values)
            self.ack(tup)


def test_roots_carry_their_limits_and_keep_their_order():
    pending = PendingTrees(3, 5, first=(1 << 39) - 1)
    limits = [ALONE, ALONE, WHOLE, FEW, FEW] * 40
    trees = []
    for limit in limits:
        trees.append(Tree(pending.new_limited_root(limit)))
        pending.add(trees[-1])
    pending.reset_timeout(trees[0].root, 1.0)
    assert [batch_limit_of(tree.root) for tree in pending.trees()] == limits
    assert [pending.remove(tree.root) for tree in trees] == trees


@pytest.mark.slow
@pytest.mark.parametrize(
    ("spout", "steps"),
    [
        (Reliable(max_retries=0), [BatchStep()]),
        (BlockingReliable(max_retries=0), [BlockingStep()]),
        (OwnFail(max_retries=2), [AsyncStep()]),
        (Reliable(), [BatchStep(), AsyncStep()]),
    ],
)
def test_one_bad_row_in_a_thousand_costs_few_calls(spout, steps):
    service = run(Service(1000, bad=[500]), chain(spout, [*steps, Plain()]))
    service.check_exact()
    assert service.calls <= 2100
    assert service.batch_calls <= 80 * len(steps)
    assert not service.saw_outage


@pytest.mark.slow
def test_limits_reach_other_workers_with_acker_tasks():
    config = {"topology.workers": 3, "topology.acker.executors": 1}
    builder = chain(Reliable(max_retries=0), [BatchStep(), BatchStep(), Plain()], tasks=2, config=config)
    run(Service(200, bad=[7, 150]), builder).check_exact()


@pytest.mark.slow
def test_batches_stay_whole_in_an_outage():
    builder = chain(Reliable(), [BatchStep(), Plain()], config={"topology.batch.timeout.ms": 500})
    service = run(Service(1000, outage=(0, 120)), builder)
    service.check_exact()
    assert service.saw_outage
    assert service.batch_calls <= 120


@pytest.mark.slow
@pytest.mark.parametrize("rows", [300, 1000])
def test_an_outage_does_not_queue_single_rows_at_a_slow_step(rows):
    builder = chain(Reliable(), [SlowStep(), Plain()], config={"topology.message.timeout.secs": 30})
    service = run(Service(rows, outage=(0, 40)), builder)
    service.check_exact()
    assert service.batch_calls <= 120


@pytest.mark.slow
@pytest.mark.parametrize("begin", [0, 1, 2, 3])
def test_an_outage_during_the_search_costs_no_good_row(begin):
    run(Service(400, bad=[200], outage=(begin, 12)), chain(Reliable(), [BatchStep(), Plain()])).check_exact()


@pytest.mark.slow
def test_the_bad_rows_of_a_trickle_are_no_outage():
    builder = chain(Reliable(), [BatchStep(), Plain()], config={"topology.batch.timeout.ms": 0})
    service = run(Service(100, bad=[number for number in range(100) if number % 10 < 3]), builder, burst=1)
    service.check_exact()
    assert not service.saw_outage


@pytest.mark.slow
@pytest.mark.parametrize("bolts", [[Pack(), WritePack()], [BatchStep(), ForgetsBadRows()]], ids=["packs", "timeouts"])
def test_bad_rows_are_found_although_no_batch_succeeds(bolts):
    bad = range(7, 400, 20) if isinstance(bolts[0], Pack) else [200]
    run(Service(400, bad=bad), chain(Reliable(max_retries=0), bolts)).check_exact()


class Store(Sink):
    def write(self, tups, batch):
        Service.current.write([tup.values[0] for tup in tups])


def look_up(keys):
    return {key: ValueError("no such shop") if key == 30 else {} for key in keys}


async def price(pair):
    if pair.left["n"] == 17:
        raise ValueError("no price")
    return pair.left["n"]


@pytest.mark.slow
def test_enrich_fails_only_the_bad_rows_with_processed_acks():
    builder = StreamBuilder("orders", config={"topology.workers": 2})
    orders = builder.source(Reliable(), config={"topology.spout.ack": "processed"})
    orders.map(lambda row: {"n": row[0]}).enrich(look_up, on="n", parallelism=2).map(price).write(Store())
    run(Service(100, bad=[17, 30]), builder).check_exact()
