"""Kill workers at any moment: state is as if each tuple had been processed once."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from kit.placed import LONG
from rainband import (
    Bolt,
    ListState,
    LocalCluster,
    ReliableSpout,
    Spout,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    Tuple,
    Window,
    WindowedBolt,
)
from rainband.local.cluster import LocalRunning
from rainband.local.drivers import VirtualDriver

ROWS = 3000


class Numbers(ReliableSpout):
    """Reads on from where a checkpoint says."""

    outputs = ("key", "n")

    def open(self, context: Any) -> None:
        self.n: int = context.task_index
        self.step = len(context.tasks())

    def next_tuple(self) -> None:
        for _ in range(4):
            if self.n >= ROWS:
                self.finish()
                return
            self.emit([f"k{self.n % 7}", self.n], message_id=self.n)
            self.n += self.step

    def position(self) -> int:
        return self.n

    def seek(self, position: int) -> None:
        self.n = position


class Slow(Numbers):
    """Waits between the rows of one call, and says within its last call that it has finished."""

    async def next_tuple(self) -> None:  # type: ignore[override]
        for _ in range(40):
            if self.n >= ROWS:
                self.finish()
                return
            self.emit([f"k{self.n % 7}", self.n], message_id=self.n)
            self.n += self.step
            if self.n % 3 == 0:
                await asyncio.sleep(0.003)


class Twice(Bolt):
    outputs = ("key", "n")

    def execute(self, tup: Tuple) -> None:
        self.emit([tup["key"], tup["n"]])
        self.emit([tup["key"], -tup["n"] - 1])


class Seen(StatefulBolt):
    """Keeps the very numbers, so that a loss cannot hide behind a double."""

    count = State(0)
    numbers = ListState[int]()

    def execute(self, tup: Tuple) -> None:
        self.count += 1
        self.numbers.append(tup["n"])


def topology(spout: ReliableSpout, workers: int) -> Any:
    builder = TopologyBuilder("numbers", config={"topology.workers": workers, "topology.checkpoint.interval.secs": 0.1})
    builder.set_spout("numbers", spout, parallelism=2)
    builder.set_bolt("twice", Twice(), parallelism=3).shuffle_grouping("numbers")
    builder.set_bolt("seen", Seen(), parallelism=2).fields_grouping("twice", ["key"])
    return builder.create_topology()


@pytest.mark.slow
@pytest.mark.parametrize("spout", [Numbers, Slow])
@pytest.mark.parametrize("seed", range(6 if LONG else 3))
def test_each_row_counts_once_whatever_dies(spout: type[Numbers], seed: int) -> None:
    workers = 1 + 2 * (seed % 2)
    dice = Random(seed)
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        running = cluster.submit(topology(spout(), workers))
        for _ in range(dice.randrange(1, 5)):
            cluster.advance(dice.random())
            if running.statistics().workers_running:
                cluster.kill_worker()
        for _ in range(200):
            cluster.advance(0.5)
            if running.statistics().drained:
                break
        assert running.statistics().drained
        assert running.statistics().lost == 0
        for key in range(7):
            state = running.state("seen", f"k{key}")
            expected = Counter(n for m in range(key, ROWS, 7) for n in (m, -m - 1))
            found = Counter(state["numbers"])
            assert (found - expected, expected - found) == (Counter(), Counter())
            assert state["count"] == len(state["numbers"])


class Repeating(ReliableSpout):
    """Cannot return to a position, so the runtime repeats its rows."""

    outputs = ("key", "n")

    def open(self, context: Any) -> None:
        self.n = 0

    def next_tuple(self) -> Any:
        if self.n == ROWS:
            self.finish()
            return
        self.emit([f"k{self.n % 7}", self.n], message_id=self.n)
        self.n += 1


class RepeatingSlowly(Repeating):
    async def next_tuple(self) -> None:
        for _ in range(40):
            Repeating.next_tuple(self)
            await asyncio.sleep(0.003)


class Queue(Spout):
    """Emits again by itself what has failed."""

    outputs = ("key", "n")

    def open(self, context: Any) -> None:
        self.queue = list(range(ROWS))

    def next_tuple(self) -> Any:
        if not self.queue:
            self.finish()
            return
        number = self.queue.pop()
        self.emit([f"k{number % 7}", number], message_id=number)

    def fail(self, message_id: Any) -> None:
        self.queue.append(message_id)


class SlowQueue(Queue):
    async def next_tuple(self) -> None:
        for _ in range(40):
            Queue.next_tuple(self)
            await asyncio.sleep(0.003)


def kill_another(cluster: LocalCluster, running: LocalRunning, dice: Random) -> None:
    """Kill a worker that does not run the spout, if there is one now."""
    tasks = running.statistics().tasks
    home = [task.port for task in tasks if task.component == "numbers"]
    others = [task.port for task in tasks if task.port and home and task.port not in home]
    if others:
        cluster.kill_worker(port=dice.choice(others))


@pytest.mark.slow
@pytest.mark.parametrize("spout", [Repeating, RepeatingSlowly, Queue, SlowQueue])
@pytest.mark.parametrize("seed", range(3 if LONG else 1))
def test_each_row_of_a_spout_without_position_counts_once_if_another_process_dies(
    spout: type[Spout], seed: int
) -> None:
    dice = Random(seed)
    builder = TopologyBuilder("numbers", config={"topology.workers": 3, "topology.checkpoint.interval.secs": 0.1})
    builder.set_spout("numbers", spout())
    builder.set_bolt("seen", Seen(), parallelism=3).fields_grouping("numbers", ["key"])
    with LocalCluster(virtual_clock=True, seed=seed, slots=6) as cluster:
        running = cluster.submit(builder.create_topology())
        for pause_s in (0.3 * dice.random(), 2 * dice.random(), 0.05):
            cluster.advance(pause_s)
            kill_another(cluster, running, dice)
        running.wait_drained(100)
        numbers = Counter(n for key in range(7) for n in running.state("seen", f"k{key}")["numbers"])
        assert numbers == Counter(range(ROWS))


class Backwards(Spout):
    """Emits first what has failed last."""

    outputs = ("key", "n")
    event_time = "n"

    def open(self, context: Any) -> None:
        self.stack = list(range(ROWS))[::-1]

    def next_tuple(self) -> None:
        if not self.stack:
            self.finish()
            return
        number = self.stack.pop()
        self.emit([f"k{number % 7}", number], message_id=number)

    def fail(self, message_id: Any) -> None:
        self.stack.append(message_id)


class PerHundred(WindowedBolt):
    outputs = ("start", "count")
    window = Tumbling(100)
    lateness_s = 0

    def execute_window(self, window: Window) -> None:
        self.emit([window.start, len(window.tuples)])


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_rows_that_a_spout_emits_again_are_not_late_in_whatever_order_they_come(seed: int) -> None:
    dice = Random(seed)
    builder = TopologyBuilder("hundreds", config={"topology.workers": 3, "topology.checkpoint.interval.secs": 0.1})
    builder.set_spout("numbers", Backwards())
    builder.set_bolt("hundreds", PerHundred()).global_grouping("numbers")
    builder.set_bolt("seen", Totals()).global_grouping("hundreds")
    with LocalCluster(virtual_clock=True, seed=seed, slots=4) as cluster:
        running = cluster.submit(builder.create_topology())
        for _ in range(2):
            cluster.advance(0.1 + 0.3 * dice.random())
            kill_another(cluster, running, dice)
        running.wait_drained(100)
        assert running.state("seen") == {"totals": {100 * start: 100 for start in range(ROWS // 100)}}


class Totals(StatefulBolt):
    totals = State[dict[float, int]]({})

    def execute(self, tup: Tuple) -> None:
        self.totals[tup["start"]] = self.totals.get(tup["start"], 0) + tup["count"]


@pytest.mark.slow
@pytest.mark.parametrize("spout", [Numbers, Slow])
def test_a_spout_that_is_opens_late_goes_on_where_it_stood(spout: type[Numbers]) -> None:
    """Its worker dies while the topology is inactive, so that the next one opens it later; and that one dies, too."""
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology(spout(), 1))
        cluster.advance(0.5)
        running.deactivate()
        for _ in range(2):
            cluster.advance(1)
            cluster.kill_worker()
            cluster.advance(1)
        running.activate()
        running.wait_drained(60)
        assert sum(running.state("seen", f"k{key}")["count"] for key in range(7)) == 2 * ROWS


@pytest.mark.slow
@pytest.mark.parametrize("damage", [lambda data: data[:-9], lambda data: data[:40] + b"?" + data[41:]])
def test_a_damaged_checkpoint_leads_back_to_an_earlier_one(damage: Callable[[bytes], bytes]) -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology(Numbers(), 1))
        cluster.advance(0.7)
        files = state_files(cluster)
        newest = max(files, key=lambda name: int(name.rpartition("-")[2]))
        files[newest] = damage(files[newest])
        cluster.kill_worker()
        running.wait_drained(60)
        assert sum(running.state("seen", f"k{key}")["count"] for key in range(7)) == 2 * ROWS
        [error] = [record.error for record in running.errors() if "state file" in record.error]
        assert "All tasks return to an earlier checkpoint" in error


def test_a_topology_whose_checkpoints_are_all_damaged_stands_still_and_says_so() -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology(Numbers(), 1))
        cluster.advance(0.7)
        files = state_files(cluster)
        for name in files:
            files[name] = b""
        cluster.kill_worker()
        cluster.advance(20)
        assert not running.statistics().workers_running
        assert any("There is no earlier checkpoint" in record.error for record in running.errors())


@pytest.mark.slow
def test_an_idle_topology_writes_no_checkpoints() -> None:
    class Now(Numbers):
        """Has a row for each second."""

        def next_tuple(self) -> None:
            if self.n < len(arrived):
                self.emit(arrived[self.n], message_id=self.n)
                self.n += 1

    arrived: list[list[object]] = []
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology(Now(), 2))
        numbers = []
        for _ in range(3):
            arrived += [["k1", len(arrived)], ["k1", len(arrived)]]
            cluster.advance(1)
            numbers.append(newest_checkpoint(cluster))
            cluster.advance(10)
            assert newest_checkpoint(cluster) == numbers[-1]
        assert numbers[0] < numbers[1] < numbers[2]
        cluster.kill_worker()
        cluster.advance(3)
        assert running.state("seen", "k1")["count"] == 2 * (2 * len(arrived) - 1)


def newest_checkpoint(cluster: LocalCluster) -> int:
    return max(int(name.rpartition("-")[2]) for name in state_files(cluster))


def state_files(cluster: LocalCluster) -> dict[str, bytes]:
    """Those of its one topology."""
    assert isinstance(cluster._driver, VirtualDriver)
    [submitted] = cluster._driver.engine.submitted_topologies.values()
    return submitted.state_files.files
