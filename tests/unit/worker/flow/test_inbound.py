"""Which grants count after a move or a restart, and which tree a received tuple joins."""

from random import Random

import msgspec
import pytest

from rainband.worker.flow.inbound import PROXIES_MASK, Inbound
from rainband.worker.flow.outbox import Outbox
from rainband.worker.flow.run_queue import RunQueue
from rainband.worker.flow.targets import BackPressureGate, Target
from rainband.worker.flow.task_runner import TaskRunner
from rainband.worker.trees.tracker import TreeTracker

TASK = 5
LIMIT = 4


@pytest.fixture
def inbound():
    run_queue = RunQueue(1, Random(1))
    return Inbound(
        run_queue,
        TreeTracker(run_queue, [1], []),
        runners={TASK: TaskRunner(TASK, 0, LIMIT, run_queue, BackPressureGate())},
        targets={TASK: Target(TASK, LIMIT, run_queue)},
        credit_limit=LIMIT,
        source_of=print,
        width_of=print,
        pickle_types=frozenset(),
        on_error=print,
    )


def test_a_grant_of_the_former_worker_counts_only_when_the_task_returns(inbound):
    former = Outbox("a:1", inbound.run_queue, 1000)
    target = inbound.targets[TASK]
    target.move_to(None, former)
    target.move_to(None, Outbox("b:1", inbound.run_queue, 1000))
    for upto in 9, 7:
        inbound.receive_credit("a:1", msgspec.msgpack.encode([TASK + 1, upto, TASK, upto]), former)
    assert target.granted == LIMIT
    target.move_to(None, former)
    assert target.granted == 9


def test_a_new_process_gets_no_grant_of_its_predecessor(inbound):
    for sender in "a:1", "b:1":
        inbound.return_credit(sender, TASK)
        inbound.open_credit(inbound.sender_credits[sender], sender, TASK, True)
    inbound.forget("a:1")
    assert list(inbound.sender_credits) == ["b:1"]
    assert inbound.run_queue.grants == inbound.runners[TASK].used_credits == [inbound.sender_credits["b:1"][TASK]]


def test_returned_credit_adds_up_in_one_grant(inbound):
    for _ in range(2):
        inbound.return_credit("a:1", TASK)
    assert [(credit.delivered, credit.granted) for credit in inbound.run_queue.grants] == [(2, LIMIT + 2)]


def test_a_proxy_is_reused_only_for_its_root_and_until_it_fails(inbound):
    proxy = inbound.tree_of(7)
    assert inbound.tree_of(7) is proxy
    inbound.run_queue.fail(proxy)
    assert not inbound.tree_of(7).failed
    colliding_root = 7 + PROXIES_MASK + 1
    assert inbound.tree_of(colliding_root).root == colliding_root
