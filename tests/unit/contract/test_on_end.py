"""`on_end`: once per task when all input has been executed, upstream bolts first, wherever they run."""

from __future__ import annotations

import asyncio
from typing import Any, ClassVar

import pytest

from kit.contract import Sink, Words
from rainband import (
    Bolt,
    FailTuple,
    InvalidTopology,
    LocalCluster,
    ManualBolt,
    ReliableSpout,
    State,
    StatefulBolt,
    Topology,
    TopologyBuilder,
    TopologyContext,
    Tuple,
    complete_topology,
    run_bolt,
)

WORKERS = pytest.mark.parametrize("workers", [1, 3])


class Numbers(ReliableSpout):
    """Rows (n,) from 0 on."""

    outputs = ("n",)
    retry_delay_s = 0.5

    def __init__(self, total: int) -> None:
        self.total = total

    def open(self, context: TopologyContext) -> None:
        self.n = 0

    def next_tuple(self) -> None:
        if self.n == self.total:
            self.finish()
            return
        self.emit([self.n], message_id=self.n)
        self.n += 1


class Batches(ManualBolt):
    """Emits how many rows it has written, 100 at a time and the rest at the end."""

    outputs = ("rows",)

    def prepare(self, context: TopologyContext) -> None:
        self.rows: list[Tuple] = []

    def execute(self, tup: Tuple) -> None:
        self.rows.append(tup)
        if len(self.rows) == 100:
            self.flush()

    def on_end(self) -> None:
        self.flush()

    def flush(self) -> None:
        if self.rows:
            self.emit([len(self.rows)], anchors=self.rows)
        for row in self.rows:
            self.ack(row)
        self.rows = []


class Total(Bolt):
    """The sum of what came, at the end."""

    outputs = ("total",)

    def prepare(self, context: TopologyContext) -> None:
        self.total = 0

    def execute(self, tup: Tuple) -> None:
        self.total += tup[0]

    def on_end(self) -> None:
        self.emit([self.total])


def sums(writer: Bolt, total: Bolt | None = None) -> Topology:
    """numbers -> two writers -> a total -> the total of totals."""
    builder = TopologyBuilder("sums")
    builder.set_spout("numbers", Numbers(1234))
    builder.set_bolt("writer", writer, parallelism=2).shuffle_grouping("numbers")
    builder.set_bolt("total", total or Total()).global_grouping("writer")
    builder.set_bolt("last", Total()).global_grouping("total")
    return builder.create_topology()


@pytest.mark.slow
@WORKERS
def test_what_it_emits_comes_before_the_end_of_those_downstream(workers: int) -> None:
    result = complete_topology(sums(Batches()), config={"topology.workers": workers})
    assert sum(rows for (rows,) in result.emitted("writer")) == 1234
    assert result.emitted("total") == result.emitted("last") == [(1234,)]
    assert result.drained
    assert result.statistics.replayed == result.statistics.timed_out == 0


class AsyncTotal(Total):
    async def on_end(self) -> None:  # type: ignore[override]
        await asyncio.sleep(5)
        self.emit([self.total])


class BlockingTotal(Total):
    blocking = True


@pytest.mark.slow
@WORKERS
@pytest.mark.parametrize("total", [AsyncTotal, BlockingTotal])
def test_beside_the_loop_too(total: type[Total], workers: int) -> None:
    result = complete_topology(sums(Batches(), total()), config={"topology.workers": workers})
    assert result.emitted("total") == result.emitted("last") == [(1234,)]


@pytest.mark.slow
def test_on_threads_and_in_real_time() -> None:
    with LocalCluster(record=True) as cluster:
        running = cluster.submit(sums(Batches(), BlockingTotal()))
        running.wait_drained(20)
        assert running.emitted("last") == [(1234,)]


def test_not_before_what_failed_was_replayed() -> None:
    class Moody(Bolt):
        """Refuses each number once."""

        outputs = ("n",)

        def prepare(self, context: TopologyContext) -> None:
            self.seen: set[int] = set()

        def execute(self, tup: Tuple) -> None:
            if tup["n"] not in self.seen:
                self.seen.add(tup["n"])
                raise FailTuple("not yet")
            self.emit([1])

    builder = TopologyBuilder("moody")
    builder.set_spout("numbers", Numbers(50))
    builder.set_bolt("moody", Moody()).shuffle_grouping("numbers")
    builder.set_bolt("total", Total()).global_grouping("moody")
    assert complete_topology(builder.create_topology()).emitted("total") == [(50,)]


def test_again_for_rows_that_failed_at_the_end_and_are_replayed() -> None:
    class Refused(Batches):
        """Its first write at the end fails."""

        ends = 0

        def on_end(self) -> None:
            self.ends += 1
            if self.ends > 1:
                self.flush()
                return
            for row in self.rows:
                self.fail(row)
            self.rows = []

    builder = TopologyBuilder("refused")
    builder.set_spout("numbers", Numbers(250))
    builder.set_bolt("writer", Refused()).shuffle_grouping("numbers")
    result = complete_topology(builder.create_topology())
    assert result.emitted("writer") == [(100,), (100,), (50,)]
    assert [bolt.ends for bolt in result.instances("writer")] == [2]


def test_not_before_a_bolt_upstream_has_let_go_of_what_it_holds_until_its_tick() -> None:
    class Ticked(Batches):
        on_end = None  # type: ignore[assignment]

        def tick(self) -> None:
            self.flush()

    del Ticked.on_end
    builder = TopologyBuilder("ticked")
    builder.set_spout("numbers", Numbers(250))
    writer = builder.set_bolt("writer", Ticked(), config={"topology.tick.tuple.freq.secs": 10})
    writer.shuffle_grouping("numbers")
    builder.set_bolt("total", Total()).global_grouping("writer")
    assert complete_topology(builder.create_topology()).emitted("total") == [(250,)]


def test_what_ticks_emit_afterwards_is_no_new_input() -> None:
    class Clock(Bolt):
        outputs = ("n",)

        def execute(self, tup: Tuple) -> None:
            pass

        def tick(self) -> None:
            self.emit([0])

    builder = TopologyBuilder("clock")
    builder.set_spout("numbers", Numbers(10))
    clock = builder.set_bolt("clock", Clock(), config={"topology.tick.tuple.freq.secs": 1})
    clock.shuffle_grouping("numbers")
    builder.set_bolt("total", Total()).global_grouping("clock")
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(30)
        assert running.emitted("total") == [(0,)]
        assert running.statistics().drained


def test_bolts_on_a_cycle_are_told_once() -> None:
    class Round(Bolt):
        outputs = ("n",)

        def prepare(self, context: TopologyContext) -> None:
            self.ends = 0

        def execute(self, tup: Tuple) -> None:
            if 0 < tup["n"] < 5:
                self.emit([tup["n"] + 1])

        def on_end(self) -> None:
            self.ends += 1
            self.emit([0])

    builder = TopologyBuilder("round")
    builder.set_spout("numbers", Numbers(3))
    builder.set_bolt("one", Round()).shuffle_grouping("numbers").shuffle_grouping("two")
    builder.set_bolt("two", Round()).shuffle_grouping("one")
    result = complete_topology(builder.create_topology())
    assert [bolt.ends for name in ("one", "two") for bolt in result.instances(name)] == [1, 1]


def test_never_while_a_spout_may_go_on() -> None:
    class Endless(Words):
        def next_tuple(self) -> None:
            pass

    builder = TopologyBuilder("endless")
    builder.set_spout("words", Endless())
    builder.set_bolt("total", Total()).shuffle_grouping("words")
    assert complete_topology(builder.create_topology()).emitted("total") == []


def test_not_while_the_topology_is_paused() -> None:
    builder = TopologyBuilder("paused")
    builder.set_spout("numbers", Numbers(10))
    builder.set_bolt("total", Total()).shuffle_grouping("numbers")
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology(), active=False)
        cluster.advance(10)
        assert running.emitted("total") == []
        running.activate()
        cluster.advance(10)
        assert running.emitted("total") == [(45,)]


@pytest.mark.slow
def test_a_task_that_starts_anew_is_told_too() -> None:
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(sums(Batches()), config={"topology.workers": 2})
        cluster.advance(10)
        assert running.emitted("last") == [(1234,)]
        cluster.kill_worker("last")
        cluster.advance(10)
        assert running.statistics().drained


def test_an_error_in_it_is_recorded() -> None:
    class Broken(Sink):
        def on_end(self) -> None:
            raise ValueError("the disk is full")

    builder = TopologyBuilder("broken")
    builder.set_spout("words", Words("a"))
    builder.set_bolt("broken", Broken()).shuffle_grouping("words")
    with pytest.raises(ValueError, match="the disk is full"):
        complete_topology(builder.create_topology())
    (error,) = complete_topology(builder.create_topology(), raise_errors=False).errors()
    assert (error.component, error.error) == ("broken", "ValueError: the disk is full")


def test_beside_state_it_is_refused() -> None:
    class Counts(StatefulBolt):
        count = State(0)

        def execute(self, tup: Tuple) -> None:
            self.count += 1

    builder = TopologyBuilder("state")
    builder.set_spout("numbers", Numbers(10))
    builder.set_bolt("counts", Counts()).fields_grouping("numbers", ["n"])
    builder.set_bolt("total", Total()).shuffle_grouping("numbers")
    with pytest.raises(InvalidTopology, match="'total' has on_end\\(\\), but 'counts' has state: set a timer"):
        builder.create_topology()


class Calls(Bolt):
    """Writes down what is called."""

    outputs = ("n",)
    seen: ClassVar[list[Any]]

    def execute(self, tup: Tuple) -> None:
        self.seen.append(tup[0])

    def tick(self) -> None:
        self.seen.append("tick")

    def on_end(self) -> None:
        self.seen.append("on_end")
        self.emit([len(self.seen)])

    def cleanup(self) -> None:
        self.seen.append("cleanup")


def test_run_bolt_ticks_first() -> None:
    Calls.seen = []
    assert run_bolt(Calls(), [[1], [2]], ticks=2) == [(5,)]
    assert Calls.seen == [1, 2, "tick", "tick", "on_end", "cleanup"]


def test_run_bolt_writes_the_last_batch() -> None:
    assert run_bolt(Batches(), [[n] for n in range(250)]) == [(100,), (100,), (50,)]
