"""Copies for checkpoints: what they hold is the state at the moment of the cut, whatever calls do meanwhile."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from rainband.state.backend.binding import bind_tables
from rainband.state.backend.tables import Call
from rainband.state.backend.timers import Timers
from rainband.state.rows import rows_of
from rainband.topology.state import ListState, MapState, State


class Shop:
    visits = State(0)
    cart = State[list[int]]([])
    log = ListState[int](maxlen=3)
    stock = MapState[int, int]()


class Task:
    """The state of one task, with its timers as one more table."""

    def __init__(self) -> None:
        self.bolt: Any = Shop()
        self.call = Call("shop")
        self.parts: dict[str, Any] = dict(bind_tables(self.bolt, self.call))
        self.parts["timers"] = Timers(self.call)

    def change(self, key: int, number: int) -> None:
        bolt = self.bolt
        self.call.begin(key, 0.0)
        if number % 7 == 0:
            del bolt.visits, bolt.cart, bolt.log, bolt.stock
            self.parts["timers"].cancel("a")
        else:
            bolt.visits += number
            bolt.cart.append(number)
            bolt.log.append(number)
            bolt.stock[number % 3] = number
            self.parts["timers"].set("a", float(number))
        self.call.commit()

    def content(self) -> dict[str, Any]:
        found: dict[str, Any] = {}
        for name, part in self.parts.items():
            found[name] = {key: content(part, key) for key in part.rows.keys()}
            assert part.rows.size == len(found[name])
        return found


def content(part: Any, key: Any) -> Any:
    row = part.rows.by_key[key]
    return row.value if part.rows.content is None else part.rows.content(row)


EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("change"), st.integers(0, 3), st.integers(0, 20)),
        st.tuples(st.just("take"), st.integers(1, 3), st.just(0)),
        st.tuples(st.sampled_from(["cut", "whole", "drop"]), st.just(0), st.just(0)),
    ),
    max_size=40,
)


@pytest.mark.slow
@example([("change", 2, 1), ("cut", 0, 0), ("change", 2, 0), ("whole", 0, 0), ("drop", 0, 0)])
@given(EVENTS)
def test_each_confirmed_copy_brings_a_restore_to_the_moment_of_its_snapshot(events: list[tuple[str, int, int]]) -> None:
    task, saved = Task(), Task()
    expected: dict[str, Any] | None = None
    parts: list[tuple[str, Any]] = []
    is_whole = False

    def take(limit: int) -> bool:
        found = [(name, row) for name, part in task.parts.items() for row in rows_of(part.rows.take(limit))]
        parts.extend(found)
        return bool(found)

    for name, one, other in [*events, ("cut", 0, 0), ("cut", 0, 0)]:
        if name == "change":
            task.change(one, other)
        elif name == "take":
            take(one)
        elif name == "drop":
            parts, expected = [], None  # the checkpoint failed: the next one has its changes, too
        else:
            if expected is not None:
                while take(2):
                    pass
                if is_whole:
                    saved = Task()
                for table, row in parts:
                    saved.parts[table].restore(row)
                assert saved.content() == expected
                for part in task.parts.values():
                    part.rows.confirm()
            is_whole = name == "whole" or (is_whole and expected is None)  # one that failed has to be repeated
            expected, parts = task.content(), []
            for part in task.parts.values():
                part.rows.take_snapshot(is_whole)
