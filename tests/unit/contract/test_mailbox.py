"""Threads reach their task through its mailbox."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from rainband import (
    Bolt,
    EmitRefused,
    LocalCluster,
    MailboxBolt,
    ReliableSpout,
    Spout,
    State,
    StatefulBolt,
    TopologyBuilder,
    UsageError,
)

ROWS = 300
TOTALS = []


class Pushed(ReliableSpout):
    outputs = ("n",)
    retry_delay_s = 0.01

    def open(self, context):
        self.mailbox = context.mailbox(8)
        self.mailbox.emit([0], message_id=0)
        self.thread = threading.Thread(target=self.push)
        self.thread.start()

    def push(self):
        with contextlib.suppress(EmitRefused):
            for n in range(1, ROWS):
                self.mailbox.emit([n], message_id=n)
            self.mailbox.finish()

    def next_tuple(self):
        pass

    def close(self):
        self.thread.join()


class Pooled(MailboxBolt):
    """Fails 7 once, after it has emitted it."""

    outputs = ("n",)

    def prepare(self, context):
        self.mailbox, self.pool, self.bad = context.mailbox(), ThreadPoolExecutor(1), {7}

    def execute(self, tup):
        self.pool.submit(self.work, tup)

    def work(self, tup):
        self.mailbox.emit([tup["n"]], anchors=tup)
        (self.mailbox.fail if tup["n"] in self.bad else self.mailbox.ack)(tup)
        self.bad.discard(tup["n"])

    def cleanup(self):
        self.pool.shutdown()


class Total(StatefulBolt):
    total = State(0)

    def execute(self, tup):
        self.total += tup["n"]
        TOTALS.append(self.total)


class Endless(Spout):
    outputs = ("n",)

    def next_tuple(self):
        self.emit([1], message_id=None)


def chain(spout, *bolts, config=None):
    builder = TopologyBuilder("mail", config)
    builder.set_spout("c0", spout)
    for number, bolt in enumerate(bolts):
        builder.set_bolt(f"c{number + 1}", bolt).global_grouping(f"c{number}")
    return builder.create_topology()


def test_threads_emit_ack_and_fail():
    with LocalCluster(raise_errors=True) as cluster:
        done = cluster.submit(chain(Pushed(), Pooled())).wait_until(lambda now: now.drained, 60)
    assert (done.acked, done.failed, done.components["c1"].emitted) == (ROWS, 1, ROWS + 1)


@pytest.mark.slow
@pytest.mark.parametrize("kills", [False, True])
def test_beside_state_each_row_counts_once(kills):
    with LocalCluster(raise_errors=True) as cluster:
        running = cluster.submit(chain(Pushed(), Pooled(), Total(), config={"topology.workers": 3}))
        if kills:
            running.wait_until(lambda now: now.components["c2"].executed > 0, 60)
            cluster.kill_worker("c2")
        running.wait_until(lambda now: now.drained, 60)
    assert TOTALS[-1] == sum(range(ROWS))


def test_with_state_the_pending_limit_counts_the_batches_of_a_mailbox_and_not_its_rows():
    class Filled(ReliableSpout):
        outputs = ("n",)

        def open(self, context):
            mailbox = context.mailbox(ROWS)
            for n in range(ROWS):
                mailbox.emit([n], message_id=n)

        def next_tuple(self):
            pass

    config = {"topology.max.spout.pending": 10, "topology.checkpoint.interval.secs": 60}
    with LocalCluster(virtual_clock=True, raise_errors=True) as cluster:
        cluster.submit(chain(Filled(), Total(), config=config))
        TOTALS.clear()
        cluster.advance(2)
    assert len(TOTALS) == ROWS


def test_unread_tuples_hold_back_an_untracked_spout():
    class Stuck(MailboxBolt):
        max_in_flight = 10

        def prepare(self, context):
            self.mailbox = context.mailbox()

        def execute(self, tup):
            self.mailbox.count_unread(1)

    with LocalCluster() as cluster:
        now = cluster.submit(chain(Endless(), Stuck())).wait_until(lambda now: now.components["c0"].emitted > 500, 60)
    assert now.components["c1"].executed == 10
    assert now.components["c0"].emitted < 2000


def test_a_refused_emit_fails_its_anchor():
    class Wide(Pooled):
        outputs = ("n", "more")

    with LocalCluster() as cluster:
        running = cluster.submit(chain(Pushed(), Wide()))
        assert running.wait_until(lambda now: now.failed > 5 and now.errors, 60).acked == 0
        assert "emitted 1 values" in running.errors()[0].error


def test_beside_state_a_kept_tuple_is_an_error():
    class Keeps(MailboxBolt):
        outputs = ("n",)

        def execute(self, tup):
            pass

    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(chain(Endless(), Keeps(), Total()), sources={"c0": [[1]]})
        cluster.advance(32)
        assert any("cannot keep tuples" in error.error for error in running.errors())


def test_a_plain_bolt_has_none():
    class Plain(Bolt):
        def prepare(self, context):
            context.mailbox()

        def execute(self, tup):
            pass

    with pytest.raises(UsageError, match="MailboxBolt"), LocalCluster(virtual_clock=True, raise_errors=True) as cluster:
        cluster.submit(chain(Endless(), Plain())).wait_until(lambda now: now.errors, 5)
