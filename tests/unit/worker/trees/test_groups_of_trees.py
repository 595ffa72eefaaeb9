"""What a batch emits belongs to the trees of all its tuples. That must stay cheap, whatever follows the batch."""

import asyncio
import os
import subprocess
import sys

import pytest

from kit.bench import Bench
from rainband import Bolt, FailTuple, ManualBolt, Spout, State, StatefulBolt, TopologyBuilder
from rainband.acker.tree import Tree, TreeGroup
from rainband.errors import UsageError
from rainband.testing import complete_topology, run_bolt

ROWS = 3000


class Numbers(Spout):
    outputs = ("n",)

    def open(self, context):
        self.sent, self.acked, self.failed = 0, [], []

    def next_tuple(self):
        if self.sent == ROWS:
            return self.finish()
        self.sent += 1
        self.emit([self.sent], message_id=self.sent)

    def ack(self, message_id):
        self.acked.append(message_id)

    def fail(self, message_id):
        self.failed.append(message_id)


class Batches(Bolt):
    outputs = ("n",)

    def execute_batch(self, tups):
        self.emit_many([tup.values for tup in tups])


class Sizes(Bolt):
    outputs = ("n",)

    def execute_batch(self, tups):
        self.emit([len(tups)])


class Sums(StatefulBolt):
    total = State(0)

    def execute(self, tup):
        self.total += tup["n"]


class AsyncNumbers(Numbers):
    async def next_tuple(self):
        Numbers.next_tuple(self)


class Mixes(Bolt):
    """Its calls end in another order than they began, so the tuples of several batches alternate."""

    outputs = ("n",)
    max_in_flight = ROWS

    async def execute(self, tup):
        await asyncio.sleep(0.05 + 0.00001 * (tup["n"] % 64) - asyncio.get_running_loop().time() % 0.05)
        self.emit([tup["n"]])


class Pairs(ManualBolt):
    """Emits each tuple with the first one as its second anchor."""

    outputs = ("n",)

    def prepare(self, context):
        self.first = None

    def execute(self, tup):
        self.first = self.first or tup
        self.emit([tup["n"]], anchors=[self.first, tup])
        if tup is not self.first:
            self.ack(tup)
        if tup["n"] == ROWS:
            self.ack(self.first)


class Last(Bolt):
    def __init__(self, bad=0):
        self.bad = bad

    def execute(self, tup):
        if tup["n"] == self.bad:
            raise FailTuple("bad")


def chain(*bolts, spout=Numbers):
    builder = TopologyBuilder("chain")
    builder.set_spout("step-0", spout())
    for number, bolt in enumerate(bolts, 1):
        builder.set_bolt(f"step-{number}", bolt).shuffle_grouping(f"step-{number - 1}")
    return builder


def test_a_group_is_visited_once_however_many_paths_lead_to_it():
    level = [Tree(1), Tree(2)]
    for _ in range(100):
        level = [TreeGroup(list(level)), TreeGroup(list(level))]
    assert sorted(int(leaf.root) for leaf in level[0].leaves()) == [1, 2]


@pytest.mark.slow
def test_a_long_chain_of_groups_is_freed_without_damage_to_other_memory():
    code = """
from rainband.acker.tree import Tree, TreeGroup
tree = Tree(1)
for _ in range(100_000):
    tree = TreeGroup([tree, Tree(2)])
del tree
"""
    subprocess.run([sys.executable, "-P", "-c", code], env=os.environ | {"PYTHONMALLOC": "debug"}, check=True)


@pytest.mark.parametrize("between", [[Batches()] * 5, [Mixes()], [Pairs()]], ids=["batches", "mixed", "pairs"])
def test_the_roots_of_a_batch_are_not_sent_with_each_of_its_tuples(between):
    bench = Bench.placed(chain(Batches(), *between, Last()), {f"step-{len(between) + 2}": 1})
    sizes = []
    bench.hub.fate = lambda source, target, frame: sizes.append(len(frame)) or [0.0]
    bench.run_drained()
    (spout,) = bench.instances("step-0")
    assert sorted(spout.acked) == list(range(1, ROWS + 1))
    assert sum(sizes) < 100 * ROWS


@pytest.mark.slow
def test_a_tuple_that_names_no_roots_itself_still_fails_those_of_its_batch():
    bench = Bench.placed(chain(Batches(), Mixes(), Last(bad=63)), {"step-3": 1})
    bench.run_drained()
    (spout,) = bench.instances("step-0")
    assert sorted(spout.failed) == list(range(1, 65))  # the first batch
    assert sorted(spout.acked + spout.failed) == list(range(1, ROWS + 1))


@pytest.mark.parametrize("spout", [Numbers, AsyncNumbers])
def test_a_burst_fills_batches_under_the_virtual_clock(spout):
    done = complete_topology(chain(Sizes(), spout=spout).create_topology(), burst=2048)
    sizes = [size for (size,) in done.emitted("step-1")]
    assert (max(sizes), sum(sizes)) == (1024, ROWS)


def test_a_burst_fills_batches_beside_state():
    builder = chain(Sizes())
    builder.set_bolt("sums", Sums()).global_grouping("step-1")
    done = complete_topology(builder.create_topology(), {"step-0": [[n] for n in range(300)]}, burst=100)
    assert done.emitted("step-1") == [(100,)] * 3
    assert done.state("sums") == {"total": 300}


def test_a_single_bolt_gets_bursts_only_on_request():
    rows = [[n] for n in range(5)]
    assert run_bolt(Sizes(), rows) == [(1,)] * 5
    assert run_bolt(Sizes(), rows, burst=3) == [(3,), (2,)]
    with pytest.raises(UsageError, match="burst is 0"):
        run_bolt(Sizes(), rows, burst=0)
