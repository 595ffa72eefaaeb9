"""Credit when a task leaves a worker and comes back to it: both ends must go on from the same count."""

from __future__ import annotations

from random import Random

from kit.bench import Bench, placing
from kit.parts import Numbers, Sink
from rainband import TopologyBuilder
from rainband.topology.tuples import Source
from rainband.worker.flow.outbox import Outbox
from rainband.worker.flow.receive_credit import ReceiveCredit
from rainband.worker.flow.run_queue import RunQueue
from rainband.worker.flow.targets import BackPressureGate, Target
from rainband.worker.flow.task_runner import TaskRunner

TASK = 5
SOURCE = Source("spout", "default", 1, ("n",))


def test_a_target_that_comes_back_counts_on() -> None:
    run_queue = RunQueue(1, Random(1))
    here, there = Outbox("a:1", run_queue, 1000), Outbox("b:1", run_queue, 1000)
    target = Target(TASK, 2, run_queue)
    target.move_to(None, here)
    for number in range(2):
        target.deliver((number,), SOURCE, None, True)
    assert target.full
    target.move_to(None, there)
    assert not target.full
    target.move_to(None, here)
    assert (target.sent, target.granted, target.full) == (2, 2, True)


def test_a_new_process_counts_what_is_still_held_for_it() -> None:
    run_queue = RunQueue(1, Random(1))
    here = Outbox("a:1", run_queue, 1000)
    target = Target(TASK, 3, run_queue)
    target.move_to(None, here)
    for number in range(2):
        target.deliver((number,), SOURCE, None, True)
    target.move_to(None, here, is_new_process=True)
    assert (target.sent, target.granted, target.full) == (2, 3, False)
    here.take_batches()
    target.move_to(None, here, is_new_process=True)
    assert (target.sent, target.granted, target.full) == (0, 3, False)


def test_a_task_that_leaves_grants_all_that_it_took() -> None:
    run_queue = RunQueue(1, Random(1))
    runner = TaskRunner(TASK, 0, 4, run_queue, BackPressureGate())
    line = ReceiveCredit("a:1", TASK, 4)
    line.delivered += 1
    line.used = True
    runner.used_credits = [line]
    runner.release_credit()
    assert (line.granted, line.used, runner.used_credits, run_queue.grants) == (5, False, [], [line])


def test_a_sender_that_has_not_heard_of_a_move_gets_credit_for_forwarded_tuples():
    builder = TopologyBuilder("moves", config={"topology.executor.receive.buffer.size": 2})
    builder.set_spout("numbers", Numbers(20))
    for name in "moving", "second", "third":
        builder.set_bolt(name, Sink()).shuffle_grouping("numbers")
    staying = {"second": 1, "third": 2}
    bench = Bench.placed(builder, staying | {"moving": 1}, workers=3)
    moved = bench.assign(placing(bench.topology, staying | {"moving": 2}))
    for slot in bench.slots[1:]:
        bench.alive[slot].apply_assignment(moved, bench.clock.now())
    bench.run_drained(rounds=1000)
    assert bench.total("numbers", "emitted") == 20
