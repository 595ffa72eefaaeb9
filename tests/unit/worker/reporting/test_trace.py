"""`running.trace` names the task where a pending row waits, and why."""

from __future__ import annotations

import asyncio

from rainband import Bolt, LocalCluster, ManualBolt, Spout, TopologyBuilder, Tuple
from rainband.cli.commands.trace import lines
from rainband.records.questions import Trace


class Numbers(Spout):
    outputs = ("number",)

    def __init__(self, count: int) -> None:
        self.numbers = iter(range(count))

    def next_tuple(self) -> None:
        number = next(self.numbers, None)
        if number is not None:
            self.emit([number], message_id=f"row-{number}")


class Pass(Bolt):
    outputs = ("number",)

    def execute(self, tup: Tuple) -> None:
        self.emit([tup["number"]])


class Keep(ManualBolt):
    """Acks all but the number 3."""

    def execute(self, tup: Tuple) -> None:
        if tup["number"] != 3:
            self.ack(tup)


class Slow(Bolt):
    """Needs ten seconds for each number, one after the other."""

    max_in_flight = 1

    async def execute(self, tup: Tuple) -> None:
        await asyncio.sleep(10)


def trace(last: Bolt | ManualBolt, count: int, seconds: float) -> Trace:
    builder = TopologyBuilder("flow")
    builder.set_spout("numbers", Numbers(count))
    builder.set_bolt("pass", Pass()).shuffle_grouping("numbers")
    builder.set_bolt("last", last).shuffle_grouping("pass")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology(), config={"topology.workers": 3})
        cluster.advance(seconds)
        return running.trace()


def test_it_names_the_bolt_that_neither_acks_nor_fails() -> None:
    found = trace(Keep(), 10, 5)
    (row,) = found.rows
    assert (row.component, row.message_id) == ("numbers", "'row-3'")
    assert 4 < row.age_s < 6
    assert [(place.component, place.why) for place in row.waits_for] == [
        ("last", "the bolt has neither acked nor failed 1 tuple")
    ]


def test_it_tells_calls_from_queues() -> None:
    found = trace(Slow(), 3, 5)
    assert [row.message_id for row in found.rows] == ["'row-0'", "'row-1'", "'row-2'"]
    places = [place for row in found.rows for place in row.waits_for]
    assert {place.component for place in places} == {"last"}
    assert [place.why[:13] for place in places] == ["has been in a", "next in the q", "queued behind"]
    assert "behind 1 other; a call there has taken 5." in places[-1].why
    assert found.silent == ()


def test_nothing_is_pending() -> None:
    found = trace(Pass(), 3, 5)
    assert found == Trace()
    assert list(lines(found, "flow")) == ["no row of flow has been pending for long"]
