"""A spout that cannot return to a position continues as the same object, whatever the other workers do."""

from __future__ import annotations

import asyncio
from queue import Queue
from threading import get_ident
from typing import ClassVar

import msgspec
import pytest

from rainband import LocalCluster, ReliableSpout, Spout, State, StatefulBolt, TopologyBuilder, TopologyContext, Tuple
from rainband.core.clock import VirtualClock
from rainband.errors import StoreError
from rainband.messaging.links.memory_network import MemoryHub
from rainband.records.placement import Assignment, Placement, Slot, TopologyStatus
from rainband.runtime.checkpoints.files import MemoryStateFiles
from rainband.runtime.checkpoints.pieces import END
from rainband.topology.graph import Topology
from rainband.worker.checkpointing.restore.savepoints import saved_records
from rainband.worker.host_interface import Surroundings
from rainband.worker.offloop import calls
from rainband.worker.tasks.local_task import LocalTask
from rainband.worker.worker import Worker

ROWS = 500


class Numbers(ReliableSpout):
    outputs = ("number",)

    def open(self, context: object) -> None:
        self.last = 0

    def next_tuple(self) -> None:
        if self.last < ROWS:
            self.last += 1
            self.emit([self.last], message_id=self.last)


class Count(StatefulBolt):
    rows = State(0)

    def execute(self, tup: Tuple) -> None:
        self.rows += 1


def topology(spout: Spout) -> Topology:
    builder = TopologyBuilder("count", config={"topology.workers": 2, "topology.max.spout.pending": 5})
    builder.set_spout("numbers", spout)
    builder.set_bolt("count", Count()).global_grouping("numbers")
    return builder.create_topology()


@pytest.mark.slow
@pytest.mark.parametrize("deaths", [1, 2])
def test_it_continues_after_workers_have_died_while_the_topology_was_inactive(deaths: int) -> None:
    with LocalCluster(virtual_clock=True, supervisors=2) as cluster:
        running = cluster.submit(topology(Numbers()))
        cluster.advance(2)
        running.deactivate()
        cluster.advance(2)
        for _ in range(deaths):
            cluster.kill_worker("count")
            cluster.advance(5)
        running.activate()
        cluster.advance(20)
        assert running.state("count") == {"rows": ROWS}


class Reporting(Numbers):
    limit: ClassVar[int]

    def open(self, context: TopologyContext) -> None:
        super().open(context)
        self.context, self.read = context, context.counter("read")

    def next_tuple(self) -> None:
        if self.last < Reporting.limit:
            self.read.inc()
            super().next_tuple()
            if self.last == ROWS:
                self.context.report_notice("that was the last row")
                self.context.report_degraded("no more rows")
                self.context.dead_letter([0], "a footer")


@pytest.mark.slow
def test_what_it_reports_after_a_recovery_arrives() -> None:
    Reporting.limit = 3
    with LocalCluster(virtual_clock=True, supervisors=2) as cluster:
        running = cluster.submit(topology(Reporting()))
        cluster.advance(2)
        cluster.kill_worker("count")
        cluster.advance(3)
        Reporting.limit = ROWS
        cluster.advance(3)
        numbers = running.statistics().components["numbers"]
        assert (numbers.counters, numbers.degraded, numbers.dead_letters) == ({"read": ROWS}, "no more rows", 1)
        assert "that was the last row" in [record.error for record in running.errors()]


def worker_for(
    made: Topology, clock: VirtualClock, hub: MemoryHub, files: MemoryStateFiles, generation: int,
    survivors: dict[int, LocalTask],
) -> Worker:  # fmt: skip
    """The only worker of a topology, in one of its generations."""
    slot = Slot("host", 6700)
    placements = tuple([Placement(executor, slot, 1) for executor in made.plan.executors()])
    assignment = Assignment(
        "count-1", generation, TopologyStatus.ACTIVE, placements, {"host": "127.0.0.1"}, generation=generation
    )
    surroundings = Surroundings(
        generation, hub.network(assignment.address(slot)), made.load, made.custom_grouping, 1, clock, virtual=True,
        state_files=files,
    )  # fmt: skip
    return Worker(made.plan, assignment, slot, surroundings, survivors)


@pytest.mark.slow
def test_it_continues_if_the_next_generation_begins_before_the_last_one_has_started() -> None:
    made, clock = topology(Numbers()), VirtualClock(100.0)
    hub, files = MemoryHub(None, clock.now()), MemoryStateFiles()
    survivors: dict[int, LocalTask] = {}
    spouts = []
    for generation, passes in enumerate((20, 0, 20), 1):
        worker = worker_for(made, clock, hub, files, generation, survivors)
        for _ in range(passes):
            clock.advance(0.001)
            worker.step(clock.now())
        spouts += [local_task.instance for local_task in worker.wiring.local_spouts.values()]
        survivors = worker.retire(worker.assignment, clock.now())
        worker.network.close()
    assert spouts == [spouts[0]] * 3


@pytest.mark.slow
def test_a_checkpoint_becomes_complete_even_if_its_disk_takes_minutes() -> None:
    class SlowFiles(MemoryStateFiles):
        def write(self, name: str, data: bytes) -> None:
            self.files[name] = data
            begun[name] = clock.now()

        def written(self, name: str) -> bool:
            return clock.now() >= begun[name] + 100

    clock = VirtualClock(100.0)
    begun: dict[str, float] = {}
    worker = worker_for(topology(Numbers()), clock, MemoryHub(), SlowFiles(), 1, {})
    assert worker.keeper.checkpoints is not None
    sleeps = 0
    while worker.keeper.checkpoints.part is None:
        clock.advance(1)
        sleeps += worker.step(clock.now()) > clock.now()
        assert clock.now() < 1000
    assert sleeps > 90, "a worker without work waits for its disk"


class Streaming(ReliableSpout):
    """Has a reader on the asyncio loop, like a client of a websocket."""

    outputs = ("number",)

    async def open(self, context: object) -> None:
        self.queue: asyncio.Queue[int] = asyncio.Queue(10)
        self.reader = asyncio.create_task(self.read())

    async def read(self) -> None:
        for number in range(ROWS):
            await self.queue.put(number)
            await asyncio.sleep(0.01)

    async def next_tuple(self) -> None:
        number = await self.queue.get()
        self.emit([number], message_id=number)


@pytest.mark.slow
def test_it_keeps_its_asyncio_loop() -> None:
    with LocalCluster(virtual_clock=True, supervisors=2) as cluster:
        running = cluster.submit(topology(Streaming()))
        cluster.advance(2)
        cluster.kill_worker("count")
        cluster.advance(20)
        assert running.state("count") == {"rows": ROWS}


class Blocking(Spout):
    """Waits in `next_tuple` until there is a row, and repeats rows that have failed."""

    blocking = True
    outputs = ("number",)
    source: ClassVar[Queue[int]]
    threads: ClassVar[set[int]]

    def next_tuple(self) -> None:
        self.threads.add(get_ident())
        number = self.source.get()
        if number == 3:
            self.finish()  # so that the thread can end
        else:
            self.emit([number], message_id=number)

    def fail(self, message_id: int) -> None:
        self.emit([message_id], message_id=message_id)


class BlockingReliable(ReliableSpout):
    blocking = True
    outputs = ("number",)
    next_tuple = Blocking.next_tuple
    source: ClassVar[Queue[int]]
    threads: ClassVar[set[int]]


@pytest.mark.slow
@pytest.mark.parametrize("kind", [Blocking, BlockingReliable])
def test_it_keeps_its_thread_and_the_row_for_which_it_waited(
    kind: type[Blocking | BlockingReliable], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(calls, "LAST_CALL_S", 0.1)
    monkeypatch.setattr(kind, "source", Queue(), raising=False)
    monkeypatch.setattr(kind, "threads", set(), raising=False)
    with LocalCluster(supervisors=2) as cluster:
        running = cluster.submit(topology(kind()))
        kind.source.put(0)
        running.wait_until(lambda now: now.acked == 1, 60)
        cluster.kill_worker("count")
        running.wait_until(lambda now: now.workers_running == 2 and now.restarts > 0, 60)
        for number in (1, 2):
            kind.source.put(number)
        running.wait_until(lambda _: running.state("count") == {"rows": 3}, 60)
        assert len(kind.threads) == 1
        kind.source.put(3)


@pytest.mark.slow
def test_workers_read_no_files_of_other_hosts_for_tuples_that_were_in_flight_there() -> None:
    with LocalCluster(virtual_clock=True, supervisors=2) as cluster:
        running = cluster.submit(topology(Numbers()))
        cluster.advance(2)
        cluster.kill_worker("count")
        cluster.advance(2)
        assignment = running.summary().assignment
    assert assignment is not None
    assert assignment.checkpoint is not None
    here, there = [msgspec.structs.replace(part, under_way=5) for part in assignment.checkpoint.parts]
    read: list[str] = []

    def content(name: str) -> bytes:
        read.append(name)
        return END

    checkpoint = msgspec.structs.replace(assignment.checkpoint, parts=(here, there))
    assert list(saved_records(checkpoint, content, here.tasks)) == []
    assert read == list(here.files)
    older = msgspec.structs.replace(checkpoint, parts=(here, msgspec.structs.replace(there, format=1)))
    with pytest.raises(StoreError, match="another version of rainband saved the state"):
        list(saved_records(older, content, here.tasks))


class Noting(Numbers):
    events: ClassVar[list[tuple[str, int]]]

    def open(self, context) -> None:
        super().open(context)
        self.index = context.task_index
        self.events.append(("open", self.index))

    def close(self) -> None:
        self.events.append(("close", self.index))


@pytest.mark.slow
@pytest.mark.parametrize("blocking", [False, True])
def test_it_is_closed_if_a_rebalance_moves_it(blocking: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Noting, "events", [], raising=False)
    monkeypatch.setattr(Noting, "blocking", blocking)
    builder = TopologyBuilder("count")
    builder.set_spout("numbers", Noting(), parallelism=2)
    builder.set_bolt("count", Count(), parallelism=2).fields_grouping("numbers", ["number"])
    with LocalCluster(virtual_clock=True, supervisors=2) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(5)
        running.rebalance(workers=2)
        cluster.advance(20)
        assert not running.errors()
        assert running.statistics().workers_running == 2
        moved = Noting.events[-1][1]
        assert sorted(Noting.events[2:]) == [("close", moved), ("open", moved)]
        assert running.state("count", 1) == {"rows": 3}, "only the spout that has moved starts over"


class OneRow(Numbers):
    def next_tuple(self):
        super().next_tuple()
        self.finish()


def test_a_finished_spout_stays_finished():
    with LocalCluster(virtual_clock=True, supervisors=2) as cluster:
        running = cluster.submit(topology(OneRow()))
        running.wait_drained(30)
        cluster.kill_worker("count")
        cluster.advance(5)
        assert running.state("count") == {"rows": 1}
