"""`running.tap` shows the tuples of a component while it runs, and leaves nothing behind."""

from __future__ import annotations

from datetime import UTC, datetime
from decimal import Decimal

import pytest

from rainband import Bolt, LocalCluster, Spout, TopologyBuilder, Tuple
from rainband.errors import UsageError
from rainband.local.cluster import LocalRunning
from rainband.worker.reporting.taps import SILENCE_S, showable
from rainband.worker.tasks.local_task import LocalTask

WORDS = ("rain", "sun", "snow")


class Words(Spout):
    outputs = ("word", "number")

    def __init__(self, count: int, rests: bool) -> None:
        self.count = count
        self.rests = rests
        self.calls = 0
        self.number = 0

    def next_tuple(self) -> None:
        self.calls += 1
        if self.rests and self.calls % 2:
            return
        if self.number == self.count:
            self.finish()
            return
        self.emit([WORDS[self.number % 3], self.number], message_id=self.number)
        self.number += 1


class Double(Bolt):
    outputs = ("word", "twice")

    def execute(self, tup: Tuple) -> None:
        self.emit([tup["word"], 2 * tup["number"]])


class AsyncDouble(Bolt):
    outputs = ("word", "twice")

    async def execute(self, tup: Tuple) -> None:
        self.emit_many([[tup["word"], 2 * tup["number"]]])


class DictDouble(Double):
    def execute(self, tup: Tuple) -> None:
        self.emit({"twice": 2 * tup["number"], "word": tup["word"]})


class Count(Bolt):
    def execute(self, tup: Tuple) -> None:
        pass


def submit(
    cluster: LocalCluster,
    count: int = 1_000_000,
    double: Bolt | None = None,
    masked: tuple[str, ...] = (),
    workers: int = 1,
    rests: bool = False,
) -> LocalRunning:
    """A spout emits 1,000 tuples in a second of virtual time, or 20 if it rests."""
    builder = TopologyBuilder("words")
    builder.set_spout("words", Words(count, rests))
    builder.set_bolt("double", double or Double(), parallelism=2).shuffle_grouping("words")
    builder.set_bolt("count", Count()).fields_grouping("double", ["word"])
    config = {"topology.workers": workers, "topology.tap.mask": masked, "topology.spout.wait.ms": 50}
    return cluster.submit(builder.create_topology(), config=config)


def local_tasks(cluster: LocalCluster, running: LocalRunning, component: str) -> list[LocalTask]:
    topology_id = running.summary().topology_id
    return cluster.do(
        lambda engine: [
            local_task
            for _, worker in engine.workers(topology_id)
            for local_task in worker.wiring.tasks.values()
            if local_task.component == component
        ]
    )


@pytest.mark.slow
def test_it_shows_what_a_bolt_is_given() -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        tap = submit(cluster, workers=2).tap("count", where='word == "rain" and twice > 100', count=20)
        seen = list(tap)
    assert len(seen) == 20
    assert {tup.values["word"] for tup in seen} == {"rain"}
    assert {(tup.source, tup.stream) for tup in seen} == {("double", "default")}
    twice = [tup.values["twice"] for tup in seen]
    assert all(isinstance(value, int) and value > 100 for value in twice)
    assert (tap.left_out, tap.unread) == (0, 0)


@pytest.mark.slow
@pytest.mark.parametrize("double", [Double(), AsyncDouble(), DictDouble()])
def test_it_shows_what_a_component_emits(double: Bolt) -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        running = submit(cluster, double=double)
        (emitted,) = running.tap("double", "word in ['snow']", emitted=True, count=1)
        assert (emitted.source, emitted.values["word"]) == ("double", "snow")
        (first,) = running.tap("words", count=1)
        assert first.source == "words"
        assert set(first.values) == {"word", "number"}


def test_nothing_is_left_of_it_soon_after_its_last_look() -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        running = submit(cluster, rests=True)
        cluster.advance(0.1)
        bolts, spouts = local_tasks(cluster, running, "count"), local_tasks(cluster, running, "words")
        before = [local_task.instance.emit for local_task in spouts]
        next(running.tap("count"))
        next(running.tap("words", "number > 0"))
        assert [local_task.runner.tap is None for local_task in bolts] == [False]
        assert [local_task.instance.emit for local_task in spouts] != before
        cluster.advance(SILENCE_S + 1)
        assert [local_task.runner.tap for local_task in bolts] == [None]
        assert [local_task.instance.emit for local_task in spouts] == before


@pytest.mark.parametrize("component", ["words", "count"])
def test_too_many_are_counted_and_left_out(component: str) -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        tap = submit(cluster).tap(component, timeout_s=2)
        seen = len(list(tap))
    assert 200 <= seen <= 300, "100 in a second of one worker"
    assert 1500 <= seen + tap.left_out <= 2000, "a spout emits 1,000 in a second of virtual time"


def test_emits_are_not_wrapped_while_no_more_can_be_shown() -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        running = submit(cluster)
        cluster.advance(0.1)
        (spout,) = local_tasks(cluster, running, "words")
        before = spout.instance.emit
        tap = running.tap("words")
        seen = [next(tap)]
        assert spout.instance.emit == before, "it has emitted more than 100 since"
        seen += [next(tap) for _ in range(100)]
        assert seen[-1].at >= seen[0].at + 1


def test_it_ends_when_nothing_more_can_come() -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        tap = submit(cluster, count=600).tap("count", "twice >= 1190")
        assert sorted(str(tup.values["twice"]) for tup in tap) == ["1190", "1192", "1194", "1196", "1198"]


def test_masked_fields_are_not_shown_and_cannot_be_asked_for() -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        running = submit(cluster, masked=("word",))
        (seen,) = running.tap("count", count=1)
        assert seen.values["word"] == "***"
        with pytest.raises(UsageError, match="'word' is masked"):
            running.tap("count", 'word == "rain"')


@pytest.mark.parametrize(
    ("component", "where", "emitted", "told"),
    [
        ("cuont", "", False, "Did you mean 'count'"),
        ("count", "wrd == 1", False, "Did you mean 'word'"),
        ("count", "word == rain", False, 'Quote text: "rain"'),
        ("count", "", True, "'count' emits nothing"),
        ("double", "twice == 1", False, "no tuple here has a field 'twice'"),
    ],
)
def test_a_question_that_could_show_nothing_is_refused(component: str, where: str, emitted: bool, told: str) -> None:
    with LocalCluster(virtual_clock=True) as cluster:
        running = submit(cluster)
        with pytest.raises(UsageError) as refused:
            running.tap(component, where, emitted=emitted)
        assert told in str(refused.value)


class Odd:
    def __repr__(self) -> str:
        raise RuntimeError


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        (None, None),
        (True, True),
        (1.5, 1.5),
        (2**70, str(2**70)),
        ([2**70], "[1180591620717411303424]"),
        ("\ud800", "\\ud800"),
        (b"\xff", "b'\\xff'"),
        (Decimal("1.50"), "1.50"),
        (datetime(2026, 1, 2, tzinfo=UTC), "2026-01-02T00:00:00Z"),
        ({"a": (1, 2)}, {"a": [1, 2]}),
        ("x" * 501, "x" * 500 + "..."),
        (["x" * 501], '["' + "x" * 498 + "..."),
        (Odd(), "<Odd>"),
    ],
)
def test_values_have_a_place_in_a_message(value: object, shown: object) -> None:
    assert showable(value) == shown
