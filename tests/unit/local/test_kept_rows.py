"""Spouts that cannot read a row again lose none when another worker dies, or when they move."""

import threading
from collections import deque
from contextlib import suppress

import pytest

from rainband import Bolt, LocalCluster, ManualBolt, ReliableSpout, Spout, State, StatefulBolt, TopologyBuilder
from rainband.errors import EmitRefused, Refused
from rainband.sources import IterableSpout

QUEUE = deque()
SEEN = []
ACKED = []


@pytest.fixture(autouse=True)
def fresh_notes():
    for notes in (QUEUE, SEEN, ACKED):
        notes.clear()


class Numbers(Spout):
    """Fills the same list for each row, and has no `fail`."""

    outputs = ("n",)

    def open(self, context):
        self.row = [0]

    def next_tuple(self):
        if self.row[0] == 300:
            return self.finish()
        self.row[0] += 1
        if self.row[0] % 2:
            self.emit(self.row, message_id=self.row[0])
        else:
            self.emit_many([self.row], message_ids=[self.row[0]])

    def ack(self, message_id):
        ACKED.append(message_id)


class BlockingNumbers(Numbers):
    blocking = True


class Total(StatefulBolt):
    total = State(0)

    def execute(self, tup):
        self.total += tup["n"]


@pytest.mark.parametrize(
    ("spout", "ack"), [(Numbers(), "saved"), (BlockingNumbers(), "saved"), (Numbers(), "processed")]
)
def test_a_plain_spout_loses_no_row_when_another_worker_dies(spout, ack):
    builder = TopologyBuilder("job", config={"topology.workers": 2, "topology.spout.ack": ack})
    builder.set_spout("numbers", spout)
    builder.set_bolt("total", Total()).global_grouping("numbers")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_until(lambda now: 0 < now.pending and 20 < now.emitted < 300, 30)
        cluster.kill_worker("total")
        assert running.wait_drained(60).lost == 0
        assert running.state("total") == {"total": sum(range(301))}
    assert sorted(ACKED) == list(range(1, 301))


def take_all():
    while QUEUE:
        yield QUEUE.popleft()


async def take_all_async():
    for n in take_all():
        yield n


class Mailed(Spout):
    """A thread moves the queue into its mailbox, and puts back the row that is refused."""

    outputs = ("n",)

    def open(self, context):
        self.thread = threading.Thread(target=self.forward, args=[context.mailbox()], daemon=True)
        self.thread.start()

    def forward(self, mailbox):
        with suppress(EmitRefused):
            while QUEUE:
                mailbox.emit([QUEUE[0]], message_id=QUEUE[0])
                QUEUE.popleft()

    def next_tuple(self):
        pass

    def close(self):
        self.thread.join()


class Note(Bolt):
    def execute(self, tup):
        SEEN.append(tup[0])


class NoteWithState(StatefulBolt):
    rows = State(0)

    def execute(self, tup):
        SEEN.append(tup[0])


@pytest.mark.slow
@pytest.mark.parametrize("bolt", [Note(), NoteWithState()], ids=["stateless", "stateful"])
@pytest.mark.parametrize(
    "spout",
    [*[IterableSpout(take, outputs=["n"], live=True) for take in (take_all, take_all_async)], Mailed()],
    ids=["iterator", "async", "mailbox"],
)
def test_a_deploy_finishes_the_rows_that_were_read_ahead(spout, bolt):
    def build():
        builder = TopologyBuilder("job")
        builder.set_spout("rows", spout)
        builder.set_bolt("note", bolt).global_grouping("rows")
        return builder.create_topology()

    QUEUE.extend(range(20_000))
    with LocalCluster(check_values=False) as cluster:
        running = cluster.submit(build())
        running.wait_until(lambda now: SEEN, 30)
        running.deactivate()
        running.wait_until(lambda now: all(worker.paused for worker in now.workers), 30)
        running.wait_until(lambda now: 20_000 - len(QUEUE) - now.components["rows"].emitted > 50, 30)
        cluster.submit(build(), replace=True, active=False)
        assert 0 < len(SEEN) == 20_000 - len(QUEUE) < 20_000
    assert SEEN == list(range(len(SEEN)))


class Popping(ReliableSpout):
    outputs = ("n",)
    max_retries = 1000

    def next_tuple(self):
        if QUEUE:
            n = QUEUE.popleft()
            self.emit([n], message_id=n)


class OnePerTick(ManualBolt):
    """Fails the other rows of each tick, and all negative ones."""

    is_ready = False

    def execute(self, tup):
        if self.is_ready and tup["n"] >= 0:
            self.is_ready = False
            SEEN.append(tup["n"])
            self.ack(tup)
        else:
            self.fail(tup)

    def tick(self):
        self.is_ready = True


def build_slow_job():
    config = {"topology.message.timeout.secs": 5, "topology.tick.tuple.freq.secs": 1}
    builder = TopologyBuilder("job", config=config)
    spout = Popping()
    spout.retry_delay_s = spout.retry_delay_max_s = 1.0
    builder.set_spout("rows", spout)
    builder.set_bolt("slow", OnePerTick()).shuffle_grouping("rows")
    return builder.create_topology()


MOVES = {
    "deploy": lambda cluster, **wait: cluster.submit(build_slow_job(), replace=True, **wait),
    "rescaling": lambda cluster, **wait: cluster.topology("job").rebalance(parallelism={"slow": 2}, **wait),
    "rebalance": lambda cluster, **wait: cluster.topology("job").rebalance(workers=2, **wait),
}


@pytest.mark.parametrize("move", MOVES.values(), ids=MOVES)
def test_a_stateless_move_waits_while_rows_move_and_is_refused_if_they_do_not(move):
    QUEUE.extend(range(-1, 60))
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build_slow_job())
        running.wait_until(lambda now: not QUEUE, 30)
        before = running.summary()
        with pytest.raises(Refused, match=r"rows of rows have stopped moving.*--wait 0"):
            move(cluster)
        assert sorted(SEEN) == list(range(60))
        after = running.summary()
        assert (after.topology_id, after.status) == (before.topology_id, before.status)
        QUEUE.append(60)
        running.wait_until(lambda now: 60 in SEEN, 30)
        move(cluster, wait_s=0)
        assert running.summary().assignment.placements != before.assignment.placements or running.versions()[1:]


def test_a_stateless_deploy_finishes_rows_that_take_longer_than_the_message_timeout():
    QUEUE.extend(range(60))
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build_slow_job())
        running.wait_until(lambda now: not QUEUE, 30)
        MOVES["deploy"](cluster)
        assert (sorted(SEEN), len(running.versions())) == (list(range(60)), 2)
