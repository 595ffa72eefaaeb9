"""What a kill keeps, how a topology continues from there, and which rollbacks would lose forgotten rows."""

import io
import sys

import pytest

from rainband import Bolt, LocalCluster, ReliableSpout, Spout, State, StatefulBolt, TopologyBuilder
from rainband.cli import options
from rainband.cli.main import run
from rainband.client.deploys.verification import undo
from rainband.errors import NotReached, Refused, TopologyExists, TopologyNotFound
from rainband.nimbus.deploys.killed import KEPT_S
from rainband.records.requests import ListTopologies, Submit
from rainband.sources import IterableSpout

QUEUE = []


class Queue(Spout):
    """Its source has forgotten a row once it is read."""

    outputs = ("item", "cents")

    def next_tuple(self):
        if QUEUE:
            self.emit(["tea", QUEUE.pop(0)], message_id=len(QUEUE))

    def ack(self, message_id):
        pass


class RetryingQueue(ReliableSpout):
    outputs = ("item", "cents")

    def next_tuple(self):
        if QUEUE:
            self.emit(["tea", QUEUE.pop(0)], message_id=len(QUEUE))

    def ack(self, message_id):
        pass


class Total(StatefulBolt):
    cents = State(0)

    def execute(self, tup):
        self.cents += tup["cents"]


class Picky(Bolt):
    def execute(self, tup):
        if tup["cents"] < 0:
            raise ValueError("negative")


class Terminal(io.StringIO):
    def isatty(self):
        return True


def shop(spout=None, bolt=None, name="total", **config):
    builder = TopologyBuilder("shop", config=config)
    builder.set_spout("orders", spout or Queue())
    builder.set_bolt(name, bolt or Total()).fields_grouping("orders", ["item"])
    return builder.create_topology()


def from_list():
    return shop(IterableSpout([("tea", 7)], outputs=["item", "cents"]))


@pytest.fixture
def cluster(monkeypatch):
    QUEUE.clear()
    with LocalCluster(virtual_clock=True, supervisors=2) as cluster:
        monkeypatch.setattr(options, "connect", lambda *_: cluster)
        yield cluster


def sell(cluster, cents):
    QUEUE.append(cents)
    cluster.advance(5)
    return cluster.topology("shop").state("total", "tea").get("cents")


def list_killed(cluster, after_s=0.0):
    answer = cluster.do(
        lambda engine: engine.nimbus.handle(ListTopologies(), cluster.now, engine.clock.wall() + after_s)
    )
    return {one.name: one.only_copy_of for one in answer.killed}


@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 16}, {"topology.workers": 2}])
def test_a_rollback_undoes_a_kill(cluster, config):
    running = cluster.submit(shop(**config))
    sell(cluster, 1000)
    lineage = running.lineage().id
    running.kill()
    with pytest.raises(TopologyNotFound, match="rainband rollback shop"):
        running.summary()
    assert [version.has_savepoint for version in running.versions()] == [True]
    assert running.rollback().number == 1
    assert sell(cluster, 1) == 1001
    assert (running.lineage().id, running.versions()[-1].number, list_killed(cluster)) == (lineage, 2, {})


def test_a_kill_saves_the_rows_that_were_acked_before_a_checkpoint(cluster):
    running = cluster.submit(shop(**{"topology.spout.ack": "processed", "topology.checkpoint.interval.secs": 20}))
    sell(cluster, 1000)
    sell(cluster, 20)
    running.kill()
    running.rollback()
    assert sell(cluster, 1) == 1021


def test_the_only_copy_of_state_stays_and_a_submit_must_choose(cluster):
    running = cluster.submit(shop())
    sell(cluster, 1000)
    running.kill()
    assert list_killed(cluster, after_s=10 * KEPT_S) == {"shop": "state"}
    with pytest.raises(TopologyExists, match=r"--replace.*--drop-state"):
        cluster.call(Submit("shop", shop().plan.encode()))  # its own `submit` would start over
    with pytest.raises(Refused, match="no bolt has the state"):
        cluster.submit(shop(name="sums"), replace=True)
    cluster.submit(shop(), replace=True)
    assert sell(cluster, 1) == 1001

    running.kill()
    running.kill(drop_state=True)
    assert list_killed(cluster) == {}
    cluster.submit(shop())
    assert (sell(cluster, 1), len(running.versions())) == (1, 1)


def test_the_only_copy_of_dead_letters_stays_without_any_state(cluster):
    running = cluster.submit(shop(RetryingQueue(), Picky()))
    QUEUE.extend([5] * 20 + [-1] + [5] * 20)
    running.wait_until(lambda now: now.dead_letters, 600)
    running.kill()
    assert list_killed(cluster) == {"shop": "dead letters"}
    cluster.submit(shop(RetryingQueue(), Picky()), replace=True)
    cluster.advance(5)
    assert running.discard_dead_letters().discarded == 1
    running.kill()
    assert list_killed(cluster) == {"shop": ""}


def test_state_that_can_be_computed_again_starts_over_and_is_kept_for_a_week(cluster):
    for _ in range(2):
        running = cluster.submit(from_list())
        running.wait_drained(60)
        assert running.state("total", "tea") == {"cents": 7}
        running.kill()
    assert [version.number for version in running.versions()] == [1, 2]
    assert list_killed(cluster, after_s=KEPT_S - 7200) == {"shop": ""}
    assert list_killed(cluster, after_s=KEPT_S) == {}


def test_a_kill_does_not_give_up_the_only_copy_on_a_host_that_is_down(cluster):
    running = cluster.submit(shop())
    sell(cluster, 1000)
    host = running.summary().assignment.placements[0].slot.supervisor
    cluster.kill_host(host)
    with pytest.raises(NotReached, match=f"still waiting: only {host} can send its state"):
        running.kill(wait_s=0, timeout_s=40)
    with pytest.raises(Refused, match="Start that supervisor first"):
        running.kill()
    running.kill(wait_s=0, drop_state=True)
    assert list_killed(cluster) == {}


@pytest.mark.parametrize(
    ("flags", "typed", "said"),
    [
        ([], "n\n", "Kill shop? [y/N]: shop was not killed"),
        (
            [],
            "y\n",
            "only copy of its state, because its input cannot be replayed; to continue: rainband rollback shop",
        ),
        (["--drop-state"], "y\n", "its state and versions are deleted"),
    ],
)
def test_the_command_asks_and_says_what_it_has_kept(cluster, monkeypatch, flags, typed, said):
    cluster.submit(shop())
    sell(cluster, 1000)
    screen = Terminal()
    monkeypatch.setattr(sys, "stdin", Terminal(typed))
    monkeypatch.setattr(sys, "stdout", screen)
    assert run(["kill", "shop", *flags]) == 0
    assert said in screen.getvalue()


def test_a_return_to_state_that_lacks_forgotten_rows_needs_force(cluster):
    running = cluster.submit(shop())
    sell(cluster, 1000)
    cluster.submit(shop(), replace=True)
    assert sell(cluster, 20) == 1020
    with pytest.raises(Refused, match=r"rows that orders has read since.*--force"):
        running.rollback(with_state=True)
    running.rollback(with_state=True, force=True)
    assert sell(cluster, 1) == 1001


def test_a_failed_verification_keeps_forgotten_rows(cluster):
    running = cluster.submit(shop())
    sell(cluster, 1000)
    cluster.submit(shop(), replace=True)
    sell(cluster, 20)
    _, with_state = undo(running, shop().plan, {}, has_dropped=True)
    assert (with_state, sell(cluster, 1)) == (False, 1021)
