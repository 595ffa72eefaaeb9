"""Calls of user code that never return: complete_topology names them within its timeout instead of standing still."""

from __future__ import annotations

import asyncio
import signal
import threading
import weakref
from collections.abc import Callable
from typing import Any

import pytest

from kit.parts import Numbers, Pass, Sink
from rainband.errors import NotReached
from rainband.local.supervisor import LocalSupervisor
from rainband.testing import complete_topology, run_bolt
from rainband.testing.watchdog import CallWatchdog, Standstill
from rainband.topology.builder import TopologyBuilder
from rainband.topology.components import Bolt, Spout
from rainband.topology.context import TopologyContext
from rainband.topology.graph import Topology
from rainband.topology.tuples import Tuple


class Spins(Bolt):
    outputs = ("n",)

    def execute(self, tup: Tuple) -> None:
        n = 0
        while True:
            n += 1


class Locks(Bolt):
    outputs = ("n",)

    def execute(self, tup: Tuple) -> None:
        threading.Event().wait()


class Emits(Bolt):
    outputs = ("n",)

    def execute(self, tup: Tuple) -> None:
        while True:
            self.emit([1])
            threading.Event().wait(0.01)


class Prepares(Bolt):
    outputs = ("n",)

    def prepare(self, context: TopologyContext) -> None:
        threading.Event().wait()

    def execute(self, tup: Tuple) -> None: ...


class Blocks(Locks):
    blocking = True


class Catches(Bolt):
    outputs = ("n",)

    def execute(self, tup: Tuple) -> None:
        while True:
            try:
                threading.Event().wait(1)
            except Exception:
                continue


class Reads(Spout):
    outputs = ("n",)

    def next_tuple(self) -> None:
        threading.Event().wait()


def topology(bolt: Bolt, spout: Spout | None = None) -> Topology:
    builder = TopologyBuilder("stands")
    builder.set_spout("spout", spout or Numbers(3))
    builder.set_bolt("bolt", bolt).shuffle_grouping("spout")
    builder.set_bolt("sink", Sink()).shuffle_grouping("bolt")
    return builder.create_topology()


@pytest.mark.slow
@pytest.mark.parametrize("raise_errors", [True, False])
@pytest.mark.parametrize(
    ("kind", "said"),
    [
        (Spins, "'bolt' task 1 has not returned from execute(), test_stuck_calls.py:"),
        (Locks, "'bolt' task 1 has not returned from execute(), test_stuck_calls.py:"),
        (Emits, "'bolt' task 1 has not returned from execute(), test_stuck_calls.py:"),
        (Catches, "'bolt' task 1 has not returned from execute(), test_stuck_calls.py:"),
        (Blocks, "'bolt' task 1 has not returned from execute(), test_stuck_calls.py:"),
        (Prepares, "'bolt' task 1 has not returned from prepare(), test_stuck_calls.py:"),
    ],
)
def test_a_call_that_never_returns_is_named(kind: Callable[[], Bolt], said: str, raise_errors: bool) -> None:
    with pytest.raises(NotReached) as caught:
        complete_topology(topology(kind()), timeout_s=0.5, raise_errors=raise_errors)
    assert "'stands' is not complete: " in str(caught.value)
    assert said in str(caught.value)


@pytest.mark.slow
def test_a_spout_and_a_single_bolt() -> None:
    with pytest.raises(NotReached, match=r"'spout' task \d has not returned from next_tuple\(\)"):
        complete_topology(topology(Pass(), Reads()), timeout_s=0.5)
    with pytest.raises(NotReached, match=r"'bolt' task \d has not returned from execute\(\)"):
        run_bolt(Spins(), [[1]], timeout_s=0.5)


@pytest.mark.slow
def test_in_a_thread_that_is_not_the_main_one() -> None:
    errors: list[BaseException] = []

    def run() -> None:
        try:
            complete_topology(topology(Spins()), timeout_s=0.5)
        except BaseException as error:
            errors.append(error)

    thread = threading.Thread(target=run)
    thread.start()
    thread.join(100)
    assert not thread.is_alive()
    (error,) = errors
    assert isinstance(error, NotReached)
    assert "execute()" in str(error)


def test_an_await_that_never_ends_is_named() -> None:
    class Waits(Bolt):
        outputs = ("n",)

        async def execute(self, tup: Tuple) -> None:
            await asyncio.get_running_loop().create_future()

    with pytest.raises(NotReached, match=r"bolt 'bolt' task 1 has 3 calls that have not returned"):
        complete_topology(topology(Waits()), timeout_s=5)


@pytest.mark.slow
def test_many_calls_that_return_may_take_longer_together() -> None:
    class Slow(Bolt):
        outputs = ("n",)

        def execute(self, tup: Tuple) -> None:
            threading.Event().wait(0.05)

    result = complete_topology(topology(Slow(), Numbers(20)), timeout_s=0.9)
    assert len(result.executed("bolt")) == 20


def test_a_process_that_was_paused_is_not_stuck() -> None:
    standstill = Standstill(0.1, 10.0)
    looks = [(1, 10.1), (1, 10.2), (1, 500.0), (1, 500.1), (2, 500.2), (2, 500.3)]
    assert [standstill.look(*look) for look in looks] == pytest.approx([0.0, 0.1, 0.3, 0.4, 0.0, 0.1])


def test_a_worker_may_end_while_the_watchdog_looks() -> None:
    """The thread of the watchdog ended with an AttributeError, and nothing ended stuck calls any more."""

    class Ending:
        def __init__(self) -> None:
            self.seen = iter(["worker", None])

        @property
        def worker(self) -> str | None:
            return next(self.seen)

    unused: Any = None
    host = LocalSupervisor("host", "", (), 0, 0.0, make_worker=unused, send=unused)
    slots: Any = {6700: Ending()}
    host._used = slots
    found: list[Any] = [worker for _, worker in host.workers()]
    assert found == ["worker"]


def test_the_watchdog_does_not_keep_the_locals_of_a_finished_call(monkeypatch):
    """`map_with_state` counts references, and user code may rely on a finalizer."""
    monkeypatch.setattr("rainband.testing.watchdog.CHECK_S", 0.001)
    has_begun, has_looked, may_continue = threading.Event(), threading.Event(), threading.Event()
    looks = []

    def pause_after_three_looks():
        looks.append(has_begun.is_set())
        if sum(looks) > 3:
            has_looked.set()
            may_continue.wait()

    def call():
        local = set()
        has_begun.set()
        has_looked.wait()
        return weakref.ref(local)

    with CallWatchdog(60.0, pause_after_three_looks, lambda *_: ""):
        survivor = call()()
        may_continue.set()
    assert survivor is None


def test_signals_are_left_as_they_were() -> None:
    before = {number: signal.getsignal(number) for number in signal.valid_signals()}
    complete_topology(topology(Pass()))
    assert {number: signal.getsignal(number) for number in signal.valid_signals()} == before
