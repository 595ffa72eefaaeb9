"""Emits keep the counts of their trees right, also when they are refused."""

from random import Random

import pytest

from rainband import CustomGrouping
from rainband.acker.pending import PendingTrees
from rainband.acker.tree import Tree
from rainband.acker.unacked import UnackedRows
from rainband.errors import EmitRefused, RainbandError
from rainband.groupings.choosers import Custom
from rainband.topology.tuples import Source, Tuple
from rainband.worker.flow.emitters import ManualEmitter, SpoutEmitter
from rainband.worker.flow.outputs import OutputStream, Route
from rainband.worker.flow.run_queue import RunQueue
from rainband.worker.flow.targets import BackPressureGate, Edge, Target
from rainband.worker.flow.task_setup import TaskSetup

SOURCE = Source("rows", "default", 1, ("n",))
UNROUTABLE = -1


class Nowhere(CustomGrouping):
    def choose_tasks(self, values):
        return None if values[0] == UNROUTABLE else []


def build(kind, *arguments, timed=False, **options):
    gate = BackPressureGate()
    run_queue = RunQueue(1, Random(0))
    edge = Edge("rows", "default", "bolt", [Target(2, 1, run_queue)], gate, credited=True)
    source = Source("rows", "default", 1, ("n",), timed=timed)
    outputs = {"default": OutputStream(source, False, [Route(edge, Custom(Nowhere(), [2]))])}
    emitter = kind(TaskSetup("rows", 1, outputs, gate, run_queue, lambda: 0.0), *arguments, **options)
    emitter.allow_emits()
    return emitter


def build_spout(**options):
    return build(SpoutEmitter, PendingTrees(0, 1, 0), **options)


def receive(root):
    tree = Tree(root)
    tree.count = 1
    return Tuple((1,), SOURCE, tree), tree


@pytest.fixture(params=["emit", "emit_many", "emit_direct"])
def refuse(request):
    """Makes an emit of a spout that fails after its tree has begun."""

    def refuse(spout, message_id):
        calls = {
            "emit": lambda: spout.emit([UNROUTABLE], message_id=message_id),
            "emit_many": lambda: spout.emit_many([[UNROUTABLE]], message_ids=[message_id]),
            "emit_direct": lambda: spout.emit_direct(2, [1], message_id=message_id),
        }
        with pytest.raises(RainbandError, match=r"task ids|not direct"):
            calls[request.param]()

    return refuse


def test_a_refused_row_is_not_pending(refuse):
    spout = build_spout()
    refuse(spout, "bad")
    assert (len(spout.pending), spout.tracked, spout.run_queue.empty_trees) == (0, 0, [])


def test_a_refused_row_leaves_the_rest_of_its_turn_alone(refuse):
    spout = build_spout(by_turn=True, acks_wait=True)
    spout.emit_many([[1]], message_ids=["good"])
    refuse(spout, "bad")
    assert (spout.uncovered(), spout.turn.message_ids, spout.run_queue.empty_trees) == (["good"], ["good"], [])
    spout.end_turn()
    assert len(spout.run_queue.empty_trees) == len(spout.pending) == 1


@pytest.mark.parametrize("message_id", ["bad", None])
def test_a_refused_row_is_never_acked_as_processed(refuse, message_id):
    spout = build_spout(by_turn=True, acks_wait=True, unacked=UnackedRows())
    spout.emit([1], message_id="good")
    spout.emit([1], message_id=None)
    refuse(spout, message_id)
    assert (list(spout.unacked.message_ids.values()), spout.uncovered()) == (["good"], [None])


def test_a_row_with_its_own_tree_holds_the_watermark_from_before_its_emit():
    spout = build_spout(timed=True, wall=lambda: 100.0, event_time="n", by_turn=True, unacked=UnackedRows())
    spout.emit([10.0], message_id="a")
    spout.turn.watermark = 5.0
    spout.emit([20.0], message_id="b")
    assert [turn.watermark for turn in spout.turns.values()] == [5.0, 5.0]


def test_without_acking_only_rows_with_an_id_are_acked_and_only_once():
    spout = build_spout(acking=False)
    spout.emit_many([[1], [2]], message_ids=[0, None])
    assert (spout.take_acked_at_once(), spout.take_acked_at_once(), len(spout.pending)) == ([0], [], 0)


@pytest.mark.parametrize("message_ids", ["a", "abc"])
def test_a_batch_needs_exactly_one_id_for_each_row(message_ids):
    spout = build_spout()
    with pytest.raises(EmitRefused, match="2 rows but"):
        spout.emit_many([[1], [2]], message_ids=message_ids)
    assert spout.emitted == 0


@pytest.mark.parametrize("first", ["ack", "fail"])
@pytest.mark.parametrize("second", ["ack", "fail"])
def test_only_the_first_verdict_on_a_tuple_counts(first, second):
    bolt = build(ManualEmitter)
    tup, tree = receive(7)
    getattr(bolt, first)(tup)
    getattr(bolt, second)(tup)
    assert (tree.count, tree.failed, bolt.acked + bolt.failed, bolt.second_acks) == (0, first == "fail", 1, 1)
    with pytest.raises(EmitRefused, match="already acked or failed"):
        bolt.emit([1], anchors=tup)


def test_an_emit_that_reaches_no_task_does_not_hold_its_anchor():
    bolt = build(ManualEmitter)
    tup, tree = receive(7)
    bolt.emit([1], anchors=tup)
    bolt.emit_many([[1]], anchors=tup)
    with pytest.raises(RainbandError, match="task ids"):
        bolt.emit([UNROUTABLE], anchors=tup)
    with pytest.raises(RainbandError, match="task ids"):
        bolt.emit_many([[UNROUTABLE]], anchors=tup)
    with pytest.raises(EmitRefused, match="not direct"):
        bolt.emit_direct(2, [1], anchors=tup)
    assert (tree.count, bolt.run_queue.empty_trees) == (1, [])


def test_only_emits_with_the_same_anchors_share_a_group():
    bolt = build(ManualEmitter)
    tups = [receive(root)[0] for root in (1, 2, 3)]
    assert bolt.anchor_of(tups[:2]) is bolt.anchor_of(tups[:2])
    assert sorted(tree.root for tree in bolt.anchor_of(tups[1:]).leaves()) == [2, 3]


def test_a_reset_reaches_each_root_of_a_tuple_until_its_ack():
    bolt = build(ManualEmitter)
    reset = []
    bolt.on_reset = reset.append
    joined = Tuple((1,), SOURCE, bolt.hold_anchor(bolt.anchor_of([receive(root)[0] for root in (1, 2)])))
    bolt.reset_timeout(joined)
    bolt.ack(joined)
    bolt.reset_timeout(joined)
    assert sorted(tree.root for tree in reset) == [1, 2]
