"""Reading shared state is no change, even if its copy looks different. Changing it is still refused."""

import io

import pytest

from rainband import ListState, MapState, State, StatefulBolt, TopologyBuilder, complete_topology
from rainband.errors import StateRefused
from rainband.sources import IterableSpout
from rainband.state.backend.binding import bind_tables
from rainband.state.backend.tables import Call


class Rule:
    def __init__(self, limit):
        self.limit = limit
        self.tags = [limit]


class Slotted:
    __slots__ = ("tags",)

    def __init__(self, tag):
        self.tags = [tag]


class Router:
    def __init__(self):
        self.rules = {Rule(number % 3) for number in range(20)}
        self.routes = {"a": self.route}
        self.check = self.route

    def route(self):
        return len(self.rules)


def prices():
    pandas = pytest.importorskip("pandas")
    frame = pandas.read_csv(io.StringIO("item,cents,vat,note\ntea,300,7,a\njam,450,7,b\n"), index_col="item")
    frame["added"] = [1, 2]
    return frame


def read_prices(frame):
    return frame.loc["tea", "cents"], frame["vat"].sum(), frame.to_numpy(), frame.loc["jam"], frame.index.is_unique


def change_price(frame):
    frame.loc["tea", "cents"] = 1


def change_a_member(members):
    next(iter(members)).tags.append(1)


VALUES = {
    "a data frame": (prices, read_prices, change_price),
    "a set of objects": (lambda: {Rule(number % 7) for number in range(50)}, list, change_a_member),
    "a set with slots": (lambda: frozenset(Slotted(number) for number in range(50)), list, change_a_member),
    "a set loses a member": (lambda: {Rule(1), Rule(1)}, len, set.pop),
    "bound methods": (Router, lambda router: router.check(), lambda router: change_a_member(router.rules)),
    "another method": (Router, lambda router: router.routes["a"](), lambda router: router.routes.update(a=len)),
}


class Bolt:
    value = State(None, shared=True)
    items = ListState(shared=True)
    entries = MapState(shared=True)


PLACES = {
    "State": lambda bolt: bolt.value,
    "ListState": lambda bolt: bolt.items[0],
    "MapState": lambda bolt: bolt.entries["a"],
}


@pytest.mark.slow
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("kind", VALUES)
def test_reading_is_allowed_and_changing_is_refused(kind, place):
    make, read, change = VALUES[kind]
    bolt, call = Bolt(), Call("bolt")
    tables = bind_tables(bolt, call)
    call.begin("ann", 0.0, True)
    bolt.value, bolt.items, bolt.entries = make(), [make()], {"a": make()}
    call.commit()
    for table in tables.values():
        table.rows.take_snapshot(True)

    call.begin("ann", 0.0)
    read(PLACES[place](bolt))
    call.commit()
    assert not any(table.rows.changed for table in tables.values())

    call.begin("ann", 0.0)
    change(PLACES[place](bolt))
    with pytest.raises(StateRefused, match="changed its shared state"):
        call.commit()


class AsyncReader(StatefulBolt):
    outputs = ("rules",)
    router = State(Router(), shared=True)

    async def execute(self, tup):
        if tup["key"] == "changes":
            self.router.rules.pop()
        self.emit([self.router.check()])


@pytest.mark.slow
def test_an_async_call_may_read_but_not_change():
    builder = TopologyBuilder("routed")
    builder.set_spout("keys", IterableSpout(["reads", "changes"], outputs=["key"]))
    builder.set_bolt("reader", AsyncReader()).fields_grouping("keys", ["key"])
    done = complete_topology(builder.create_topology(), raise_errors=False)
    assert (list(done.emitted("reader")), done.statistics.dead_letters) == ([(20,)], 1)
