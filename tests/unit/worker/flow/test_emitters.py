"""Emits keep the counts of their trees right, also when they are refused."""

from random import Random
from types import SimpleNamespace

import pytest

from rainband import CustomGrouping
from rainband.acker.pending import PendingTrees
from rainband.acker.tree import Tree
from rainband.acker.unacked import UnackedRows
from rainband.errors import EmitRefused, RainbandError
from rainband.groupings.choosers import All, Custom, Direct, Global
from rainband.models import with_remainder
from rainband.state.backend.tables import Call
from rainband.topology.tuples import Source, Tuple
from rainband.worker.flow.emitters import ManualEmitter, SpoutEmitter
from rainband.worker.flow.outputs import OutputStream, Route
from rainband.worker.flow.run_queue import RunQueue
from rainband.worker.flow.targets import BackPressureGate, Edge, Target
from rainband.worker.flow.task_runner import TaskRunner
from rainband.worker.flow.task_setup import TaskSetup
from rainband.worker.flow.transaction_emitter import TransactionEmitter
from rainband.worker.offloop.call import CURRENT_CALL, OffLoopCall
from rainband.worker.offloop.emits import OffLoopEmitter, delayed_ack
from rainband.worker.watermarks.progress import AHEAD_MAX_S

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


def build_source(**options):
    return build_spout(timed=True, wall=lambda: 100.0, by_turn=True, acks_wait=True, **options)


@pytest.mark.parametrize(
    ("row", "time"),
    [([1], 30.0), ((1, 2), 30.0), ((UNROUTABLE,), 30.0), ((1,), None), ((1,), 101.0 + AHEAD_MAX_S)],
    ids=["a list", "too wide", "unroutable", "no time", "in the future"],
)
def test_a_batch_counts_only_from_its_start_to_the_first_odd_row(row, time):
    source = build_source()
    assert source.emit_rows([(1,), (1,), (1,), row, (1,)], 1, [50.0, 20.0, 10.0, time, 40.0], "") == 3
    assert (source.emitted, source.begun, source.tracked, source.progress.watermark) == (2, 2, 2, 20.0)
    assert source.uncovered() == source.turn.message_ids == [None, None]


@pytest.mark.parametrize("timed", [False, True])
@pytest.mark.parametrize("has_remainder", [False, True])
@pytest.mark.parametrize("times", [None, [20.0, 30.0, 40.0]])
def test_each_row_of_a_batch_is_followed_by_its_remainder_and_its_time(timed, has_remainder, times):
    gate, run_queue = BackPressureGate(), RunQueue(1, Random(0))
    target = Target(2, 9, run_queue)
    target.move_to(TaskRunner(2, 0, 9, run_queue, gate), None)
    route = Route(Edge("rows", "default", "bolt", [target], gate, credited=True), Global(1))
    out = OutputStream(Source("rows", "default", 1, ("n",), timed=timed, has_remainder=has_remainder), False, [route])
    setup = TaskSetup("rows", 1, {"default": out}, gate, run_queue, lambda: 0.0)
    source = SpoutEmitter(setup, PendingTrees(0, 1, 0), wall=lambda: 100.0, by_turn=True, acks_wait=True)
    source.allow_emits()
    assert source.emit_rows([(1,), ([2],), with_remainder((3,), "rest")], 0, times, "") == 3
    tups = target.runner.inbox
    assert [tup.values for tup in tups] == [(1,), ([2],), (3,)]
    assert [tup._remainder for tup in tups] == [None, None, "rest" if has_remainder else None]
    assert {len(tup._values) for tup in tups} == {1 + has_remainder + timed}
    assert not timed or [tup.time for tup in tups] == (times or [100.0] * 3)


def test_batches_of_a_turn_share_a_tree_and_measure_disorder_across_each_other():
    source = build_source()
    source.emit_rows([(1,), (1,)], 0, [20.0, 17.0], "")
    assert source.progress.disorder_s == 3.0
    source.emit_rows([(1,)], 0, [12.0], "")
    assert (source.progress.disorder_s, len(source.pending)) == (8.0, 1)


def test_an_expected_partition_holds_the_watermark_unless_its_next_row_has_a_plausible_time():
    source = build_source()
    source.progress.idle_s = 60.0
    source.expect("b", 1e12)
    source.emit_rows([(1,)], 0, [20.0], "a")
    assert source.progress.watermark < 0
    source.expect("b", 15.0)
    assert source.progress.watermark == 15.0


@pytest.fixture
def transaction():
    """An emitter whose three streams all lead to one task in this worker."""
    gate = BackPressureGate()
    run_queue = RunQueue(1, Random(0))
    target = Target(2, 3, run_queue)
    target.move_to(TaskRunner(2, 0, 3, run_queue, gate), None)
    outputs = {}
    for stream, chooser in ("default", Global), ("all", All), ("direct", Direct):
        route = Route(Edge("rows", stream, "bolt", [target], gate, credited=True), chooser(1))
        outputs[stream] = OutputStream(Source("rows", stream, 1, ("n",)), stream == "direct", [route])
    emitter = TransactionEmitter(TaskSetup("rows", 1, outputs, gate, run_queue, lambda: 0.0), Call("rows"))
    emitter.allow_emits()
    emitter.begin(receive(7)[0])
    return emitter


def target_of(emitter):
    return emitter.default.single.targets[0]


def send(transaction):
    transaction.send(transaction.anchor)
    return [tup["n"] for tup in target_of(transaction).runner.inbox]


def emit_on_all_streams(transaction):
    transaction.emit([1])
    transaction.emit([2], stream="all")
    transaction.emit([3])
    transaction.emit_direct(2, [4], stream="direct")


def test_held_emits_keep_their_order_and_their_tree_and_use_credit(transaction):
    emit_on_all_streams(transaction)
    assert (send(transaction), transaction.anchor.count, target_of(transaction).full) == ([1, 2, 3, 4], 5, True)


def test_a_call_that_raises_takes_back_only_its_own_emits(transaction):
    emit_on_all_streams(transaction)
    send(transaction)
    for _ in range(2):
        emit_on_all_streams(transaction)
        transaction.notes.append(pytest.fail)
        transaction.drop()
    assert (send(transaction), transaction.anchor.count) == ([1, 2, 3, 4], 5)
    assert (transaction.emitted, transaction.transferred) == (4, 4)


def test_emits_that_are_taken_back_free_their_room(transaction):
    transaction.emit_many([[1], [2], [3]])
    assert target_of(transaction).full
    transaction.drop()
    assert not target_of(transaction).full


def test_emits_that_wait_for_earlier_calls_survive_a_later_call_that_raises(transaction):
    anchors = []
    transaction.emit([1], stream="all")
    transaction.notes.append(lambda: anchors.append(transaction.anchor_of_notes))
    waiting = transaction.take_held()
    transaction.emit([2], stream="all")
    transaction.drop()
    transaction.put_held(waiting)
    assert send(transaction) == send(transaction) == [1]
    assert (anchors, transaction.emitted) == ([transaction.anchor], 1)


@pytest.fixture
def call():
    call = OffLoopCall(SimpleNamespace(emits=True), print, "rows", "next_tuple")
    token = CURRENT_CALL.set(call)
    yield call
    CURRENT_CALL.reset(token)


def test_an_off_loop_call_remembers_exactly_the_rows_that_it_could_not_emit(call):
    spout = OffLoopEmitter(build_spout(), "message_id")
    with pytest.raises(RainbandError, match="task ids"):
        spout.emit_many([[1], [UNROUTABLE], [3]], message_ids=["a", "b", "c"])
    assert (call.unsent.message_ids, call.unsent.rows) == (["b", "c"], [[UNROUTABLE], [3]])
    spout.emit([4], message_id="d", partition=0)
    call.ops_max = 2
    with pytest.raises(EmitRefused, match="within one call"):
        spout.emit([5], message_id="e")
    assert call.unsent.message_ids == ["e"]
    assert [(emit.subject, emit.partition) for emit in call.ops] == [("a", ""), ("d", "0")]


def test_an_off_loop_call_that_has_returned_can_neither_emit_nor_ack(call):
    call.closed = True
    with pytest.raises(EmitRefused, match="outside a callback"):
        OffLoopEmitter(build(ManualEmitter), "anchors").emit([1], anchors=())
    with pytest.raises(EmitRefused, match="outside a callback"):
        delayed_ack("rows", "ack")(receive(7)[0])
