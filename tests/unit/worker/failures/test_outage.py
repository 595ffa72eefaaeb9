"""An outage keeps its rows, poison ends as a dead letter; whoever reads on meanwhile stops at the pending limit."""

from __future__ import annotations

from typing import ClassVar

import pytest

from kit.bench import Bench
from kit.parts import Poison, ReliableNumbers, Sink
from rainband.core.clock import Clock
from rainband.errors import FailTuple
from rainband.topology.builder import TopologyBuilder
from rainband.topology.components import Bolt
from rainband.topology.tuples import Tuple
from rainband.worker.failures.outage import OUTAGE_ROWS, OUTAGE_S_MAX, Outages, OutageTracker


def test_a_bolt_is_out_once_ten_different_rows_have_failed_since_its_last_success() -> None:
    bolt = OutageTracker()
    assert all(bolt.failed(True, 0.0) for _ in range(OUTAGE_ROWS - 1))
    assert all(bolt.failed(False, 1.0) for _ in range(100)), "the same rows again say nothing new"
    assert not bolt.failed(True, 2.0)
    assert not bolt.failed(False, 2.0), "nor do those count now that had failed before"
    bolt.succeeded()
    assert bolt.failed(False, 3.0)


def test_tries_count_again_after_an_hour() -> None:
    bolt = OutageTracker()
    assert [bolt.failed(True, 100.0) for _ in range(OUTAGE_ROWS)][-1] is False
    assert not bolt.failed(True, 100.0 + OUTAGE_S_MAX - 1)
    assert bolt.failed(True, 100.0 + OUTAGE_S_MAX)


def test_a_spout_learns_of_successes_from_the_count_that_comes_with_each_failure() -> None:
    told: list[tuple[int, str]] = []
    outages = Outages(lambda task, said: told.append((task, said)))
    assert all(outages.failed(7, successes, "away", True, 0.0) for successes in range(100))
    assert told == []
    for successes in (200, 5):  # fewer than before: another process
        counted = [outages.failed(7, successes, f"away {number}", True, 0.0) for number in range(OUTAGE_ROWS + 5)]
        assert counted == [True] * (OUTAGE_ROWS - 1) + [False] * 6
    assert told == [(7, "away 9"), (7, "away 9")]
    assert outages.failed(8, 200, "", True, 0.0), "another bolt"


class Ask(Bolt):
    """Its service is away from 1 s to 61 s after the start."""

    clock: ClassVar[Clock]

    def execute(self, tup: Tuple) -> None:
        if 101.0 <= self.clock.now() < 161.0:
            raise ConnectionError("the service is away")


class AskAsync(Ask):
    """The same beside the loop."""

    async def execute(self, tup: Tuple) -> None:  # type: ignore[override]
        Ask.execute(self, tup)


class Paced(ReliableNumbers):
    """Replays after a second, as by default."""

    retry_delay_s = 1.0


class PacedAsync(Paced):
    """The same beside the loop."""

    async def next_tuple(self) -> None:  # type: ignore[override]
        Paced.next_tuple(self)


def pass_time(bench: Bench, seconds: float) -> None:
    """In large steps: nothing here needs to be fast."""
    for _ in range(int(seconds / 0.05)):
        bench.clock.advance(0.049)
        bench.round()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("spout", "bolt", "place", "ackers"),
    [(Paced, Ask, 0, None), (Paced, Ask, 1, None), (Paced, Ask, 1, 1), (PacedAsync, AskAsync, 1, None)],
)
def test_an_outage_of_a_minute_gives_nothing_up_and_stops_the_reading(
    spout: type[Paced], bolt: type[Ask], place: int, ackers: int | None
) -> None:
    config: dict[str, object] = {"topology.max.spout.pending": 50, "topology.acker.executors": ackers}
    builder = TopologyBuilder("outage", config=config)
    builder.set_spout("numbers", spout(8000))
    builder.set_bolt("ask", bolt(), parallelism=2).shuffle_grouping("numbers")
    bench = Bench.placed(builder, {"ask": place, "__acker": 2}, 3)
    Ask.clock = bench.clock
    for _ in range(100):
        bench.round()
    pass_time(bench, 1.0)
    (numbers,) = bench.instances("numbers")
    read = numbers.at  # type: ignore[attr-defined]
    assert 100 < read < 7000
    pass_time(bench, 59.0)
    assert numbers.at <= read + 50  # type: ignore[attr-defined]
    assert bench.total("numbers", "retrying") > 0
    (told,) = [error.error for beat in bench.beats for error in beat.errors if "is failing every row" in error.error]
    assert told.startswith("'ask' is failing every row: 10 different ones since its last success, the last one at ")
    assert "the service is away" in told
    pass_time(bench, 70.0)
    assert numbers.at > read + 100  # type: ignore[attr-defined]
    assert bench.total("numbers", "dead_letters") == 0


class Odd(Bolt):
    """Takes even numbers only, and says so quietly."""

    def execute(self, tup: Tuple) -> None:
        if tup["n"] % 2:
            raise FailTuple("odd")


@pytest.mark.parametrize("ackers", [None, 1])
@pytest.mark.parametrize("place", [0, 1])
def test_poison_that_is_all_that_is_left_is_no_outage(place: int, ackers: int | None) -> None:
    builder = TopologyBuilder("odd", config={"topology.acker.executors": ackers})
    builder.set_spout("numbers", ReliableNumbers(60))
    builder.set_bolt("odd", Odd()).shuffle_grouping("numbers")
    bench = Bench.placed(builder, {"odd": place, "__acker": 2}, 3)
    bench.run_drained()
    assert bench.total("numbers", "dead_letters") == 30


def test_a_row_that_waits_for_a_replay_keeps_its_place_in_a_window_of_one() -> None:
    builder = TopologyBuilder("strict", config={"topology.max.spout.pending": 1})
    builder.set_spout("numbers", ReliableNumbers(9))
    builder.set_bolt("poison", Poison(frozenset({3}))).shuffle_grouping("numbers")
    builder.set_bolt("sink", Sink()).shuffle_grouping("poison")
    bench = Bench.placed(builder, {})
    (numbers,) = bench.instances("numbers")
    bench.run(lambda: bench.total("poison", "failed") == 1, 100)
    while bench.total("numbers", "dead_letters") == 0:
        assert numbers.at == 4  # type: ignore[attr-defined]
        bench.round()
    bench.run_drained()
    assert [sink.seen for sink in bench.instances("sink")] == [[0, 1, 2, 4, 5, 6, 7, 8]]  # type: ignore[attr-defined]
