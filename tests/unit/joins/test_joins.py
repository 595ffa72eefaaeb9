"""How a `JoinBolt` keeps the tuples that wait for a match."""

from typing import Any

from rainband.joins.operator import place_for
from rainband.topology.tuples import Source, make_tuple

SOURCE = Source("clicks", "default", 1, ("page",), timed=True)


def test_a_tuple_from_a_slower_task_finds_its_place_without_reading_all_that_are_newer() -> None:
    side: list[Any] = [(make_tuple(("home", time), SOURCE, None), False) for time in [1.0, 2.0, 2.0, *[10.0] * 1000]]
    side[600:-1] = [None] * len(side[600:-1])  # reading one of these raises
    assert [place_for(side, time) for time in (0.0, 2.0, 10.0)] == [0, 3, len(side)]
