"""What fails in a topology with state: tried again, undone, kept apart, counted."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from rainband import (
    Bolt,
    InvalidTopology,
    JoinBolt,
    LocalCluster,
    ReliableSpout,
    Spout,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tuple,
    complete_topology,
    run_bolt,
)


class Rows(ReliableSpout):
    outputs = ("number",)

    def open(self, context: Any) -> None:
        self.number = 0

    def next_tuple(self) -> Any:
        self.number += 1
        if self.number > 3:
            self.finish()
        else:
            self.emit([self.value()], message_id=self.number)

    def value(self) -> object:
        return self.number


class Count(StatefulBolt):
    outputs = ("count",)
    count = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1
        self.emit([self.count])


class Flaky(Bolt):
    outputs = ("number",)

    def prepare(self, context: Any) -> Any:
        self.tries = 0

    def execute(self, tup: Tuple) -> Any:
        self.emit([tup["number"]])
        self.tries += 1
        if self.tries < 3:
            raise ValueError("not yet")


class FlakyAsync(Flaky):
    async def execute(self, tup: Tuple) -> None:
        Flaky.execute(self, tup)


class FlakyBlocking(Flaky):
    blocking = True


def test_a_timer_that_raises_for_good_is_a_dead_letter() -> None:
    class Alarm(StatefulBolt):
        lateness_s = 0

        def execute(self, tup: Tuple) -> None:
            self.set_timer(tup.time + 1)

        def on_timer(self, at: float, name: str) -> None:
            raise ValueError("broken")

    seen = run_bolt(Alarm(), [["a", 1]], fields=["key", "at"], key=["key"], event_time="at", raise_errors=False)
    assert seen.emitted("dead_letters") == [("bolt", "", ("a",), 5, "ValueError: broken")]


@pytest.mark.parametrize("bolt", [Flaky, FlakyAsync, FlakyBlocking])
def test_what_a_failed_call_has_emitted_was_never_emitted(bolt: type[Bolt]) -> None:
    builder = TopologyBuilder("flaky")
    builder.set_spout("rows", Rows())
    builder.set_bolt("flaky", bolt()).shuffle_grouping("rows")
    builder.set_bolt("count", Count()).global_grouping("flaky")
    done = complete_topology(builder.create_topology(), raise_errors=False)
    assert sorted(done.emitted("flaky")) == [(1,), (2,), (3,)]
    assert done.emitted("count") == [(1,), (2,), (3,)]


@pytest.mark.parametrize("blocking", [False, True])
def test_a_row_that_its_spout_cannot_emit_is_a_dead_letter_of_the_spout(blocking: bool) -> None:
    class Broken(Rows):
        def value(self) -> object:
            return object() if self.number == 2 else self.number

    spout = Broken()
    spout.blocking = blocking
    builder = TopologyBuilder("broken")
    builder.set_spout("rows", spout)
    builder.set_bolt("count", Count()).global_grouping("rows")
    done = complete_topology(builder.create_topology(), raise_errors=False)
    assert done.emitted("count") == [(1,), (2,)]
    ((component, stream, values, retries, reason),) = done.emitted("rows", "dead_letters")
    assert (component, stream, retries) == ("rows", "default", 0)
    assert "object object" in values[0]
    assert "cannot be sent" in reason
    assert done.statistics.dead_letters == 1


class CountsAfterwards(ReliableSpout):
    """Reads past a row only when its emit has returned, as many spouts do."""

    outputs = ("at",)
    event_time = "at"
    rows: Sequence[object] = (1, None, 3, 4)

    def open(self, context: Any) -> None:
        self.next = 0

    def next_tuple(self) -> Any:
        if self.next == len(self.rows):
            self.finish()
            return
        self.emit([self.rows[self.next]], message_id=self.next)
        self.next += 1


class CountsAfterwardsInPairs(CountsAfterwards):
    rows = (1, 2, 3, None, 5, 6)

    def next_tuple(self) -> Any:
        if self.next == len(self.rows):
            self.finish()
            return
        numbers = range(self.next, self.next + 2)
        self.emit_many(  # type: ignore[attr-defined]
            [[self.rows[number]] for number in numbers], message_ids=numbers
        )
        self.next += 2


class CountsAfterwardsAsync(CountsAfterwards):
    async def next_tuple(self) -> None:
        CountsAfterwards.next_tuple(self)


@pytest.mark.parametrize(
    ("spout", "emitted"),
    [(CountsAfterwards, [1, 3, 4]), (CountsAfterwardsAsync, [1, 3, 4]), (CountsAfterwardsInPairs, [1, 2, 3, 5, 6])],
)
def test_a_spout_that_counts_its_rows_after_the_emit_gets_past_a_refused_row(
    spout: type[CountsAfterwards], emitted: list[int]
) -> None:
    builder = TopologyBuilder("broken")
    builder.set_spout("rows", spout())
    builder.set_bolt("count", Count()).global_grouping("rows")
    done = complete_topology(builder.create_topology(), raise_errors=False)
    assert done.executed("count") == [(number,) for number in emitted]
    assert len(done.emitted("rows", "dead_letters")) == 1


class Untracked(Spout):
    """Has 1,000 rows, and no way to emit one again."""

    outputs = ("number",)
    tracked = False

    def open(self, context: Any) -> None:
        self.number = 0

    def next_tuple(self) -> None:
        if self.number == 1000:
            self.finish()
            return
        self.number += 1
        self.emit([self.number], message_id=self.number if self.tracked else None)


class Tracked(Untracked):
    tracked = True


@pytest.mark.slow
@pytest.mark.parametrize("spout", [Untracked, Tracked])
def test_rows_without_a_message_id_are_counted_as_lost_and_others_are_replayed(spout: type[Untracked]) -> None:
    builder = TopologyBuilder("lossy", config={"topology.workers": 2})
    builder.set_spout("numbers", spout())
    builder.set_bolt("count", Count()).global_grouping("numbers")
    with LocalCluster(virtual_clock=True, slots=4) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(0.3)
        cluster.kill_worker("count")
        cluster.advance(30)
        statistics = running.statistics()
        assert (statistics.lost == 0) == spout.tracked
        assert running.state("count") == {"count": 1000 - statistics.lost}
        assert (statistics.emitted, statistics.acked) == (1000, 1000 - statistics.lost)


def test_dead_letters_of_bolts_are_counted() -> None:
    class Picky(Bolt):
        outputs = ("number",)

        def execute(self, tup: Tuple) -> None:
            if tup["number"] == 2:
                raise ValueError("two")
            self.emit(tup.values)

    builder = TopologyBuilder("picky")
    builder.set_spout("rows", Rows())
    builder.set_bolt("picky", Picky()).shuffle_grouping("rows")
    builder.set_bolt("count", Count()).global_grouping("picky")
    assert complete_topology(builder.create_topology(), raise_errors=False).statistics.dead_letters == 1


class Join(JoinBolt):
    left, right = "a", "b"
    lateness_s = 0

    def match(self, left: Tuple, right: Tuple) -> None: ...


class JoinWithExecute(Join):
    within_s = (0, 1)

    def execute(self, tup: Tuple) -> None: ...


class Ticking(Count):
    def tick(self) -> None: ...


class Typo(Rows):
    event_time = "numer"


class Late(Rows):
    outputs = {"default": ("number",), "late": ("number",)}  # type: ignore[assignment]


@pytest.mark.parametrize(
    ("bolt", "spout", "said"),
    [
        (Join(), Rows(), "within_s is missing: write the smallest and the largest right.time - left.time"),
        (JoinWithExecute(), Rows(), "a JoinBolt has no execute(): define match"),
        (Ticking(), Rows(), "a StatefulBolt has no tick(): use set_real_timer and on_real_timer"),
        (Count(), Late(), "'a' declares the stream 'late', which every bolt has in a stateful topology"),
        (Count(), Typo(), "event_time is 'numer', but no stream has that field: did you mean 'number'?"),
    ],
)
def test_what_would_be_silently_ignored_is_refused(bolt: Bolt, spout: Rows, said: str) -> None:
    builder = TopologyBuilder("refused")
    with pytest.raises(InvalidTopology) as caught:  # noqa: PT012
        builder.set_spout("a", spout)
        builder.set_spout("b", Rows())
        builder.set_bolt("bolt", bolt).fields_grouping("a", ["number"]).fields_grouping("b", ["number"])
        builder.create_topology()
    assert said in str(caught.value)


def test_run_bolt_says_what_it_cannot_do() -> None:
    with pytest.raises(InvalidTopology, match="Pass the rows by input"):
        run_bolt(JoinWithExecute(), [[1]])
    with pytest.raises(InvalidTopology, match=r"Write \['id'\]"):
        run_bolt(Count(), [[1]], fields=["id"], key="id")


class Poisoned(Count):
    def execute(self, tup: Tuple) -> None:
        Count.execute(self, tup)
        if tup["number"] == 2:
            raise ValueError("never")


class FlakyCount(Count):
    tries = 0

    def execute(self, tup: Tuple) -> None:
        Count.execute(self, tup)
        self.tries += 1
        if self.tries < 5:
            raise ValueError("not yet")


def test_the_test_kit_retries_before_it_raises() -> None:
    rows = [[1], [2], [3]]
    assert run_bolt(FlakyCount(), rows, fields=["number"]) == [(1,), (2,), (3,)]
    with pytest.raises(ValueError, match="never"):
        run_bolt(Poisoned(), rows, fields=["number"])


def test_the_test_kit_raises_no_error_whose_dead_letter_is_read() -> None:
    class Letters(Bolt):
        outputs = ("values",)

        def execute(self, tup: Tuple) -> None:
            self.emit([tup["values"]])

    builder = TopologyBuilder("letters")
    builder.set_spout("rows", Rows())
    builder.set_bolt("count", Poisoned()).global_grouping("rows")
    builder.set_bolt("letters", Letters()).shuffle_grouping("count", stream="dead_letters")
    result = complete_topology(builder.create_topology())
    assert result.emitted("letters") == [((2,),)]
    assert result.state("count") == {"count": 2}


@pytest.mark.parametrize("in_order", [False, True])
def test_tuples_that_wait_behind_a_retry_count_as_executed_only_once(in_order: bool) -> None:
    bolt = FlakyCount()
    bolt.in_order, bolt.lateness_s = in_order, 0
    builder = TopologyBuilder("counts")
    builder.set_spout("rows", Rows())
    builder.set_bolt("count", bolt).global_grouping("rows")
    result = complete_topology(builder.create_topology(), raise_errors=False)
    assert result.statistics.components["count"].executed == len(result.executed("count")) == 3 + 4
