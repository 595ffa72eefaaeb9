"""With at-least-once delivery, sinks write without waiting for a checkpoint, and lose nothing."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import Any

import pytest

from rainband import (
    Batch,
    FailTuple,
    InvalidConfig,
    InvalidTopology,
    LocalCluster,
    ReliableSpout,
    Sink,
    Spout,
    State,
    StatefulBolt,
    Topology,
    TopologyBuilder,
    Tuple,
)
from rainband.aggregates import Sum
from rainband.sinks import DeltaSink, FileSink, KafkaSink, PrintSink, SqlSink
from rainband.streams import StreamBuilder
from rainband.topology.rules.delivery import delivery_of
from rainband.worker.bolts.sinks.early_writes import UNCONFIRMED_MAX_S, EarlyWrites

DELIVERY = "topology.sink.delivery"
EARLY = {DELIVERY: "at-least-once"}
ROWS, KEYS = 120, 5
TOTALS = {key: sum(range(key, ROWS, KEYS)) for key in range(KEYS)}


class Trickle(ReliableSpout):
    """A row at every other call, so at most 50 a second."""

    outputs = ("key", "n")

    def open(self, context: Any) -> None:
        self.n = self.calls = 0

    def next_tuple(self) -> None:
        self.calls += 1
        if self.n == ROWS:
            self.finish()
        elif self.calls % 2:
            self.emit([self.n % KEYS, self.n], message_id=self.n)
            self.n += 1

    def position(self) -> int:
        return self.n

    def seek(self, position: int) -> None:
        self.n = position


class Destination:
    """Like a database, it skips the batch numbers that it has passed."""

    def __init__(self) -> None:
        self.numbers: dict[str, int] = {}
        self.batches: dict[str, list[tuple[Any, ...]]] = {}
        self.rows: list[tuple[Any, ...]] = []
        self.is_down = False
        self.refused: set[int] = set()

    def sink(self, key: Sequence[str] = ()) -> Sink:
        def write(tups: Sequence[Tuple], batch: Batch) -> None:
            self.write(tups, batch)

        class Store(Sink):
            allows_at_least_once = True

            def write(self, tups: Sequence[Tuple], batch: Batch) -> None:
                write(tups, batch)

        store = Store()
        store.key = key
        return store

    def write(self, tups: Sequence[Tuple], batch: Batch) -> None:
        if self.is_down:
            raise ConnectionError("down")
        if batch.number <= self.numbers.get(batch.writer, -1):
            assert self.batches[batch] == [tup.values for tup in tups], "a name was used again for other rows"
            return
        if bad := [tup for tup in tups if tup[1] in self.refused]:
            raise FailTuple("bad", tups=bad)
        self.numbers[batch.writer] = batch.number
        self.batches[batch] = [tup.values for tup in tups]
        self.rows += self.batches[batch]

    @property
    def numbers_written(self) -> list[int]:
        return [n for _, n in self.rows]


def job(sink: Sink, config: dict[str, object], *, step: Any = None, tasks: int = 1, spout: Any = None) -> Topology:
    builder = TopologyBuilder("job", {"topology.spout.wait.ms": 20.0, "topology.checkpoint.interval.secs": 1, **config})
    builder.set_spout("numbers", spout or Trickle())
    if step is not None:
        builder.set_bolt("step", step, 2).fields_grouping("numbers", ["key"])
    builder.set_bolt("store", sink, tasks).fields_grouping("numbers" if step is None else "step", ["key"])
    return builder.create_topology()


def test_rows_are_written_between_checkpoints() -> None:
    there = Destination()
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(job(there.sink(), EARLY | {"topology.checkpoint.interval.secs": 3600}))
        cluster.advance(5)
        now = running.statistics()
    assert there.numbers_written == list(range(ROWS))
    assert now.checkpoints.completed == 1
    assert now.components["store"].delivery == "at-least-once"
    assert now.components["numbers"].delivery == ""


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_running_totals_end_exact_after_kills(seed: int) -> None:
    there, dice = Destination(), Random(seed)
    made = job(there.sink(["key"]), EARLY | {"topology.workers": 2}, step=Sum("n"), tasks=2)
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        running = cluster.submit(made)
        for _ in range(3):
            running.wait_until(lambda now: now.workers_running == 2, 60)
            cluster.advance(0.3 + dice.random())
            cluster.kill_worker()
        running.wait_drained(600)
    assert dict(there.rows) == TOTALS
    assert len(there.rows) > len(set(there.rows)), "no kill came between a write and the next checkpoint"


def test_unwritten_rows_stay_in_checkpoints() -> None:
    there = Destination()
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(job(there.sink(), EARLY))
        cluster.advance(0.5)
        there.is_down = True
        cluster.advance(4)
        assert running.statistics().acked == ROWS > len(there.rows) > 0
        cluster.kill_worker()
        there.is_down = False
        running.wait_drained(600)
    assert there.numbers_written == list(range(ROWS))


@pytest.mark.slow
@pytest.mark.parametrize("modes", [("exactly-once", "at-least-once"), ("at-least-once", "exactly-once")])
def test_a_deploy_switches_the_mode_while_rows_wait_and_keeps_their_order(modes: tuple[str, str]) -> None:
    there = Destination()
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        cluster.submit(job(there.sink(), {DELIVERY: modes[0]}, tasks=2))
        cluster.advance(0.5)
        there.is_down = True
        cluster.advance(0.5)
        running = cluster.submit(job(there.sink(), {DELIVERY: modes[1]}, tasks=3), replace=True)
        there.is_down = False
        running.wait_drained(600)
    assert sorted(there.rows, key=lambda row: row[0]) == [(k, n) for k in range(KEYS) for n in range(k, ROWS, KEYS)]


def test_a_refused_row_becomes_a_dead_letter_without_a_wait_for_the_interval() -> None:
    there = Destination()
    there.refused = {0, 1, 30, 77}
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(job(there.sink(), EARLY | {"topology.checkpoint.interval.secs": 3600}))
        cluster.advance(5)
        assert running.statistics().dead_letters == 4
    assert there.numbers_written == [n for n in range(ROWS) if n not in there.refused]


def test_numbers_grow_across_generations_and_writes_stop_without_checkpoints() -> None:
    old, new = EarlyWrites(0, 0.0), EarlyWrites(1, 0.0)
    assert old.next_number(0.0) < old.next_number(0.0) < new.next_number(0.0)
    new.snapshot_taken(7, 0.0)
    assert not new.is_allowed(0.0)
    new.confirm(7)
    assert new.is_allowed(1000.0)
    new.snapshot_taken(8, 1000.0)
    new.snapshot_taken(9, 1030.0)
    assert new.is_allowed(1030.0)
    assert not new.is_allowed(1000.0 + UNCONFIRMED_MAX_S)


@pytest.mark.parametrize("workers", [1, 2])
def test_the_delay_of_each_sink_is_measured_from_the_read(workers: int) -> None:
    builder = TopologyBuilder("two", {"topology.workers": workers, "topology.checkpoint.interval.secs": 1})
    builder.set_spout("numbers", Trickle(), config={"topology.spout.wait.ms": 20.0})
    builder.set_bolt("early", Destination().sink(), workers, config=EARLY).shuffle_grouping("numbers")
    builder.set_bolt("exact", Destination().sink(), workers).shuffle_grouping("numbers")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(60)
        early, exact = [running.statistics().components[name] for name in ("early", "exact")]
    assert sum(early.delay_totals.values()) == sum(exact.delay_totals.values()) == ROWS
    assert early.delay.p50_s < 0.01
    assert 0.3 < exact.delay.p50_s < 0.7 < exact.delay.p99_s < 1.1


# What is refused


class Unaware(Sink):
    def write(self, tups: Sequence[Tuple], batch: Batch) -> None:
        pass


class OwnWrite(PrintSink):
    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        pass


class OwnEncoding(KafkaSink):
    def encode(self, tup: Tuple) -> bytes:
        return b""


@pytest.mark.parametrize(
    ("sink", "reason"),
    [
        (Unaware, "Unaware has not opted in. Set allows_at_least_once = True"),
        (OwnWrite, "OwnWrite has not opted in"),
        (lambda: FileSink("out"), "it publishes whole files"),
        (lambda: DeltaSink("out"), "a lake table shows rows only at its commits"),
    ],
)
def test_a_setting_that_comes_after_the_build_is_refused_with_the_reason(sink: Any, reason: str) -> None:
    made = job(sink(), {})
    with pytest.raises(InvalidTopology, match=f"sink 'store' cannot deliver at least once: {reason}"):
        made.with_config(EARLY)


def test_each_sink_of_a_stream_can_have_its_own_mode(tmp_path: Path) -> None:
    builder = StreamBuilder("modes", EARLY)
    numbers = builder.source(Trickle())
    numbers.to("topic", OwnEncoding("numbers", servers="127.0.0.1:1"))
    numbers.to("files", FileSink(tmp_path), delivery="exactly-once")
    plan = builder.create_topology().plan
    assert [delivery_of(plan, name) for name in ("topic", "files")] == ["at-least-once", "exactly-once"]
    with pytest.raises(InvalidTopology, match="was given delivery, but no sink"):
        numbers.to("function", print, delivery="at-least-once")
    with pytest.raises(InvalidConfig, match="one of exactly-once, at-least-once"):
        job(PrintSink(), {DELIVERY: "at_least_once"})


def test_only_a_sink_can_have_the_setting() -> None:
    builder = TopologyBuilder("misplaced")
    builder.set_spout("numbers", Trickle(), config=EARLY)
    with pytest.raises(InvalidTopology, match=f"spout 'numbers' has {DELIVERY}, but is not a sink"):
        builder.create_topology()


# What gets a warning


class Numbering(StatefulBolt):
    outputs = ("key", "value")
    count = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1
        self.emit([tup["key"], self.count])


class Sensor(Spout):
    outputs = ("key", "n")

    def next_tuple(self) -> None:
        self.emit([0, 0])


@pytest.mark.parametrize(
    ("step", "key", "spout", "why"),
    [
        (Sum("n"), ["key"], Trickle(), ""),
        (Sum("n"), [], Trickle(), "the sink has no key"),
        (Sum("n"), ["key"], Sensor(), "'numbers' cannot read its rows again"),
        (Numbering(), ["key"], Trickle(), "its results depend on the order"),
    ],
)
def test_stateful_steps_whose_replay_may_differ_get_a_warning(step: Any, key: list[str], spout: Any, why: str) -> None:
    made = job(SqlSink("totals", url="sqlite://", key=key), {"topology.workers": 2}, step=step, spout=spout)
    assert made.warnings == ()
    assert [why in warning for warning in made.with_config(EARLY).warnings] == ([True] if why else [])
