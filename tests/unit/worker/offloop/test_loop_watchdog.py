"""Code that blocks inside `async def` keeps all other async calls of its worker waiting: it is found and named."""

from __future__ import annotations

import asyncio
import threading

import pytest

from kit.bench import Bench
from kit.parts import ReliableNumbers
from rainband.aggregates import Count
from rainband.core.clock import SystemClock
from rainband.sources import IterableSpout
from rainband.topology.builder import TopologyBuilder
from rainband.topology.components import Bolt, MailboxBolt, StatefulBolt
from rainband.topology.state import State
from rainband.topology.tuples import Tuple
from rainband.worker.offloop.call import CallResults, OffLoopCall
from rainband.worker.offloop.loop_watchdog import LoopWatchdog
from rainband.worker.offloop.runners import AsyncCallRunner
from rainband.worker.reporting.diagnostics import SlowCalls, how_to_unblock


def test_a_task_that_runs_again_and_again_does_not_block() -> None:
    watch: LoopWatchdog[str] = LoopWatchdog()
    for tenth in range(100):
        told = watch.look("busy", tenth / 10)
        assert told is None or told == ("busy", 0.0)
        watch.answer(watch.mark)


def test_a_task_blocks_while_the_loop_does_not_come_to_a_mark() -> None:
    watch: LoopWatchdog[str] = LoopWatchdog()
    assert watch.look("first", 10.0) is None
    assert watch.look("first", 10.1) is None
    assert watch.look("first", 12.0) is None
    assert watch.look("second", 13.0) == ("first", 2.0)
    assert watch.look("second", 18.0) == ("second", 5.0), "for so long that it is told while it lasts"
    assert watch.look(None, 18.5) == ("second", 5.0)
    assert watch.look(None, 19.0) is None


class Owner:
    """What a task beside the loop is to its calls."""

    emits = True
    slow_s = 0.0

    def note_slow_call(self, seconds):
        self.slow_s = max(self.slow_s, seconds)


def blocked_for(nested: bool) -> float:
    """What is noted of a call that blocks for 7 s, by itself or in a task that it has made."""
    go, begun = threading.Event(), threading.Event()

    async def block() -> None:
        begun.set()
        go.wait(10)

    async def execute() -> None:
        await (asyncio.gather(block()) if nested else block())

    lane, owner = AsyncCallRunner(CallResults(lambda: None, SystemClock().now)), Owner()
    try:
        lane.submit(OffLoopCall(owner, execute, "bolt", "execute"))
        assert begun.wait(10)
        lane.check_async_loop(100.0)
        lane.check_async_loop(107.0)
    finally:
        go.set()
        lane.close()
    return owner.slow_s


def test_the_call_that_blocks_is_found_also_in_a_task_of_its_own() -> None:
    assert blocked_for(nested=False) == 7.0
    assert blocked_for(nested=True) == 7.0


class Blocks(Bolt):
    async def execute(self, tup: Tuple) -> None: ...


def test_it_is_told_once_with_the_fix() -> None:
    builder = TopologyBuilder("blocks")
    builder.set_spout("numbers", ReliableNumbers(1))
    builder.set_bolt("bolt", Blocks()).shuffle_grouping("numbers")
    bench = Bench(builder.create_topology(), 1)
    (worker,) = bench.alive.values()
    (made,) = worker.wiring.local_bolts.values()
    made.runner.stats.slow_s = 3.0
    slow = SlowCalls()
    ((line, extra),) = slow.check([made])
    assert (extra["origin"].component, extra["origin"].task) == ("bolt", made.task)
    assert line == (
        f"component 'bolt', task {made.task}: an async call blocked all other async calls in its worker for "
        "3.0 s. Use an async library, or write it without async and set blocking = True on its class"
    )
    assert slow.check([made]) == []
    worker.offloop.close()


class Plain(Bolt):
    pass


class Counts(StatefulBolt):
    times = State(0)


@pytest.mark.parametrize(("instance", "may_block"), [(Plain(), True), (Counts(), False), (MailboxBolt(), False)])
def test_blocking_is_advised_only_where_it_is_allowed(instance, may_block) -> None:
    assert ("blocking = True" in how_to_unblock(instance)) is may_block


def test_one_call_that_waited_for_a_busy_machine_is_not_told() -> None:
    builder = TopologyBuilder("busy")
    builder.set_spout("numbers", ReliableNumbers(1))
    bench = Bench(builder.create_topology(), 1)
    (worker,) = bench.alive.values()
    (made,) = worker.wiring.tasks.values()
    made.runner.slow_s, made.runner.execute_s, made.runner.calls = 0.2, 1.0, 1000
    assert SlowCalls().check([made]) == []
    made.runner.execute_s = 20.0
    assert len(SlowCalls().check([made])) == 1


@pytest.mark.parametrize("built_in", [IterableSpout([[1]], outputs=["n"]), Count()])
def test_nobody_is_told_to_change_a_built_in_class(built_in):
    assert how_to_unblock(built_in).endswith("check the machine's load")
