"""State as a bolt uses it: by key, in calls that leave all or nothing."""

from __future__ import annotations

import copy
import operator
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rainband.errors import StateRefused, ValueRefused
from rainband.state.backend.binding import bind_tables
from rainband.state.backend.tables import Call
from rainband.state.copying.values import copied
from rainband.state.rows import ABSENT
from rainband.topology.state import ListState, MapState, State
from rainband.topology.tuples import Source, Tuple, make_tuple


class Shop:
    visits = State(0)
    cart = State[list[str]]([])
    log = ListState[Any](maxlen=3)
    stock = MapState[str, Any]()
    seen = State(False, ttl_s=10)
    recent = MapState[str, int](ttl_s=10)
    rules = State[list[str]]([], shared=True)

    def __init__(self, days: int = 1) -> None:
        self.days = days


class Bolt:
    """A bolt and its call: `at(key)` begins one, leaving the block keeps it."""

    def __init__(self, kind: type = Shop) -> None:
        self.bolt: Any = kind()
        self.call = Call("shop")
        self.tables = bind_tables(self.bolt, self.call)

    def at(self, key: object, time: float = 0.0, broadcast: bool = False) -> Any:
        self.call.begin(key, time, broadcast)
        return self

    def __enter__(self) -> Any:
        return self.bolt

    def __exit__(self, kind: object, *_: object) -> None:
        if kind is None:
            self.call.commit()
        else:
            self.call.rollback()


def test_each_key_starts_with_the_default() -> None:
    shop = Bolt()
    with shop.at("ann") as bolt:
        bolt.visits += 1
        bolt.visits += 1
    with shop.at("ben") as bolt:
        assert bolt.visits == 0
    with shop.at("ann") as bolt:
        assert bolt.visits == 2


def test_a_mutable_default_is_copied_and_changed_in_place() -> None:
    shop = Bolt()
    with shop.at("ann") as bolt:
        bolt.cart.append("tea")
    with shop.at("ben") as bolt:
        assert bolt.cart == []
    with shop.at("ann") as bolt:
        emitted = bolt.cart
        bolt.cart.append("milk")
    with shop.at("ann") as bolt:
        bolt.cart.append("rice")
        assert bolt.cart == ["tea", "milk", "rice"]
    assert emitted == ["tea", "milk"]


def test_a_call_that_raises_leaves_nothing() -> None:
    shop = Bolt()
    with shop.at("ann") as bolt:
        bolt.visits, bolt.cart, bolt.log, bolt.stock = 1, ["tea"], [1, [2]], {"tea": [1], "rice": 5}
    shop.call.begin("ann", 0.0)
    bolt = shop.bolt
    bolt.visits += 1
    bolt.cart.append("milk")
    bolt.log.append(3)
    bolt.log[1].append(9)
    del bolt.log[0]
    bolt.stock["tea"].append(2)
    del bolt.stock["rice"]
    shop.call.rollback()
    with shop.at("ann") as bolt:
        assert (bolt.visits, bolt.cart, list(bolt.log), dict(bolt.stock)) == (
            1, ["tea"], [1, [2]], {"tea": [1], "rice": 5},
        )  # fmt: skip


def test_deleting_restores_the_default_and_takes_no_memory() -> None:
    shop = Bolt()
    with shop.at("ann") as bolt:
        bolt.visits, bolt.cart, bolt.log, bolt.stock = 1, ["tea"], [1], {"tea": 1}
    with shop.at("ann") as bolt:
        del bolt.visits, bolt.cart, bolt.log, bolt.stock
        assert (bolt.visits, bolt.cart, list(bolt.log), dict(bolt.stock)) == (0, [], [], {})
    assert all(not table.rows.size for table in shop.tables.values())


def test_what_is_looked_at_only_is_not_kept() -> None:
    shop = Bolt()
    with shop.at("ann") as bolt:
        assert not bolt.cart
        assert not bolt.log
        assert not bolt.stock
        assert bolt.visits == 0
    assert all(not table.rows.size for table in shop.tables.values())


def test_maxlen_keeps_the_newest() -> None:
    shop = Bolt()
    for number in range(5):
        with shop.at("ann") as bolt:
            bolt.log.append(number)
    with shop.at("ann") as bolt:
        assert bolt.log == [2, 3, 4]
        bolt.log.extend(range(9))
        assert bolt.log[-1] == 8
    with shop.at("ann") as bolt:
        assert list(bolt.log) == [6, 7, 8]
        bolt.log[1:] = [9, 10, 11]
        assert bolt.log == [9, 10, 11]


def test_a_value_is_forgotten_when_it_was_not_changed_for_its_time() -> None:
    shop = Bolt()
    with shop.at("ann", 100) as bolt:
        bolt.seen = True
        bolt.recent["a"] = 1
    with shop.at("ann", 109) as bolt:
        assert bolt.seen
        bolt.recent["b"] = 2
    with shop.at("ann", 110) as bolt:
        assert not bolt.seen
        assert dict(bolt.recent) == {"b": 2}
        assert len(bolt.recent) == 1
    for table in shop.tables.values():
        table.expire(130)
        assert not table.rows.size


def test_a_value_that_changes_often_takes_the_memory_of_one() -> None:
    shop = Bolt()
    for second in range(1000):
        with shop.at("ann", 100 + second / 1000) as bolt:
            bolt.seen = True
            bolt.recent["a"] = second
    for table in (shop.tables["seen"], shop.tables["recent"]):
        assert len(table.changes) < 100
        table.expire(120.9)
        assert table.rows.size == 1
        table.expire(121)
        assert not table.rows.size


def test_shared_state_has_one_value_and_is_changed_by_broadcast_tuples_only() -> None:
    shop = Bolt()
    with shop.at(ABSENT, broadcast=True) as bolt:
        bolt.rules.append("no returns")
    with shop.at("ann") as bolt:
        assert bolt.rules == ["no returns"]
    with pytest.raises(StateRefused, match="not broadcast"), shop.at("ann") as bolt:
        bolt.rules.append("none")


def test_values_in_shared_lists_and_maps_are_changed_by_broadcast_tuples_only() -> None:
    class Prices:
        steps = ListState[list[int]](shared=True)
        by_item = MapState[str, list[int]](shared=True)

    prices = Bolt(Prices)
    with prices.at(ABSENT, broadcast=True) as bolt:
        bolt.steps.append([1])
        bolt.by_item["tea"] = [1]
    with prices.at(ABSENT, broadcast=True) as bolt:
        bolt.steps[0].append(2)
        bolt.by_item["tea"].append(2)
    for name, place in (("steps", 0), ("by_item", "tea")):
        with pytest.raises(StateRefused, match="not broadcast"), prices.at("ann") as bolt:
            getattr(bolt, name)[place].append(3)
    with prices.at("ann") as bolt:
        assert (bolt.steps[0], bolt.by_item["tea"]) == ([1, 2], [1, 2])


def test_state_without_a_call_or_a_key_is_refused() -> None:
    shop = Bolt()
    with pytest.raises(StateRefused, match="outside a call"):
        assert shop.bolt.visits
    with pytest.raises(StateRefused, match="without a key"), shop.at(ABSENT) as bolt:
        bolt.visits += 1
    with pytest.raises(StateRefused, match="outside a call"):
        assert Shop().visits
    with pytest.raises(StateRefused):
        Shop().visits = 4


def endless() -> Iterator[int]:
    yield 1


@pytest.mark.parametrize("value", [threading.Lock(), [threading.Lock()], {"a": endless()}])
def test_what_cannot_be_stored_is_refused_and_nothing_is_kept(value: object) -> None:
    shop = Bolt()
    for name in ("cart", "log", "stock"):
        shop.call.begin("ann", 0.0)
        shop.bolt.visits = 7
        setattr(shop.bolt, name, {"k": value} if name == "stock" else [value])
        with pytest.raises(ValueRefused, match=name):
            shop.call.commit()
    with shop.at("ann") as bolt:
        assert (bolt.visits, bolt.cart) == (0, [])


def test_a_declaration_may_be_repeated_in_init() -> None:
    class Once:
        seen = State(False, ttl_s=1)

        def __init__(self) -> None:
            self.seen = State(False, ttl_s=100)
            self.extra = State(5, merge=operator.add)

    once = Bolt(Once)
    with once.at("ann", 0) as bolt:
        bolt.seen = True
        bolt.extra += 1
    with once.at("ann", 99) as bolt:
        assert (bolt.seen, bolt.extra) == (True, 6)
    assert type(once.bolt).__name__ == "Once"


def test_one_call_may_work_on_several_records() -> None:
    shop = Bolt()
    with shop.at("ann") as bolt:
        shop.call.enter(0)
        bolt.visits += 1
        bolt.cart.append("tea")
        shop.call.enter(60)
        bolt.visits += 5
        assert bolt.cart == []
        shop.call.enter(0)
        bolt.visits += 1
        assert bolt.cart == ["tea"]
    visits = shop.tables["visits"]
    assert {row: visits.shown(row) for row in visits.rows.keys()} == {("ann", 0): 2, ("ann", 60): 5}


OPERATIONS = st.one_of(
    st.tuples(st.just("append"), st.integers(0, 9)),
    st.tuples(st.just("pop"), st.integers(0, 5)),
    st.tuples(st.just("insert"), st.integers(0, 5)),
    st.tuples(st.just("set"), st.integers(0, 5)),
    st.tuples(st.just("reverse"), st.just(0)),
    st.tuples(st.just("look"), st.just(0)),
    st.tuples(st.just("end"), st.booleans()),
)


@pytest.mark.slow
@given(st.lists(OPERATIONS, max_size=30))
def test_a_list_is_a_list_and_calls_are_transactions(operations: list[tuple[str, int]]) -> None:
    class Box:
        items = ListState[int]()

    box = Bolt(Box)
    kept: list[int] = []
    working: list[int] = []
    box.call.begin("k", 0.0)
    for name, number in [*operations, ("end", 1)]:
        for items in (working, box.bolt.items):
            if name == "append":
                items.append(number)
            elif name == "insert":
                items.insert(number, number)
            elif name == "reverse":
                items.reverse()
            elif name == "pop" and number < len(items):
                items.pop(number)
            elif name == "set" and number < len(items):
                items[number] = -1
        if name == "look":
            assert box.bolt.items == working
        if name == "end":
            if number:
                box.call.commit()
                kept = working[:]
            else:
                box.call.rollback()
                working = kept[:]
            box.call.begin("k", 0.0)
    assert list(box.bolt.items) == working


def test_a_list_can_be_added_to_itself() -> None:
    """It grew until the memory was full."""
    shop = Bolt()
    with shop.at("ann") as bolt:
        bolt.log.append(1)
        bolt.log.extend(bolt.log)
        assert bolt.log == [1, 1]
        bolt.log += bolt.log
        assert bolt.log == [1, 1, 1]  # its maxlen is 3


def test_a_received_tuple_is_kept_as_it_is() -> None:
    source = Source("clicks", "default", 1, ("page",), timed=True)
    for tup in (make_tuple(("home", 5.0), source, None), Tuple(("home",), source)):
        assert copied(tup) is tup


def test_state_from_a_version_without_time_to_live_begins_to_age_when_it_is_restored() -> None:
    shop = Bolt()
    shop.tables["seen"].restore(("ann", True))
    shop.tables["recent"].restore(("ann", ({"tea": 1}, {})))
    for table in shop.tables.values():
        table.expire(1000.0)
    with shop.at("ann", 1009.0) as bolt:
        assert (bolt.seen, dict(bolt.recent)) == (True, {"tea": 1})
    with shop.at("ann", 1010.0) as bolt:
        assert (bolt.seen, dict(bolt.recent)) == (False, {})


def test_lists_and_maps_are_refused_after_their_call() -> None:
    shop = Bolt()
    with shop.at("ann") as bolt:
        bolt.log.append(1)
        bolt.stock["tea"] = 1
        log, stock = bolt.log, bolt.stock
    with shop.at("ann") as bolt:
        for use in (lambda: log.append(2), lambda: list(log), lambda: stock["tea"], lambda: stock.update(tea=2)):
            with pytest.raises(StateRefused, match="Read it from self again"):
                use()
        assert (list(bolt.log), dict(bolt.stock)) == ([1], {"tea": 1})


def test_lists_and_maps_can_be_copied_into_other_state_but_not_stored_themselves() -> None:
    shop = Bolt()
    for copied_by in (copy.copy, copy.deepcopy):
        with shop.at("ann") as bolt:
            bolt.log, bolt.stock = [[1]], {"tea": 1}
            bolt.cart = [copied_by(bolt.log), copied_by(bolt.stock)]
            bolt.cart[0].append(2)
            bolt.cart[1]["milk"] = 2
        with shop.at("ann") as bolt:
            assert (list(bolt.log), dict(bolt.stock)) == ([[1]], {"tea": 1})
            assert bolt.cart == [[[1], 2], {"tea": 1, "milk": 2}]
    for name, fix in (("log", r"list\(\.\.\.\)"), ("stock", r"dict\(\.\.\.\)")):
        with pytest.raises(ValueRefused, match=f"'cart'.* wrap it in {fix}"), shop.at("ann") as bolt:
            bolt.cart = [getattr(bolt, name)]


def test_a_value_that_is_set_again_after_its_deletion_lives_no_longer_than_a_new_one() -> None:
    shop = Bolt()
    with shop.at("ann", 100.0) as bolt:
        bolt.seen = True
    with shop.at("ann", 100.0) as bolt:
        del bolt.seen
    with shop.at("ann", 50.0) as bolt:
        bolt.seen = True
    with shop.at("ann", 61.0) as bolt:
        assert bolt.seen is False
