"""`event_time` as a function of the row."""

from dataclasses import dataclass
from operator import attrgetter, itemgetter
from typing import NamedTuple, TypedDict

import msgspec
import pydantic
import pytest

from rainband import Bolt, InvalidTopology, ReliableSpout, TopologyBuilder, complete_topology, run_bolt, run_topology
from rainband.sources import GeneratedSpout, IterableSpout, PushSource

ROWS = [{"meta": {"at": 5}}, {"meta": {"at": "1970-01-01T00:01:00Z"}}]


class Times(Bolt):
    outputs = ("time",)

    def execute(self, tup):
        self.emit([tup.time])


class Nested(ReliableSpout):
    outputs = {"default": ["meta"], "notes": ["text"]}
    rows = ROWS

    def event_time(self, row):
        return row["meta"]["at"]

    def next_tuple(self):
        self.emit(["it has no time"], message_id="note", stream="notes")
        for number, row in enumerate(self.rows):
            self.emit([row["meta"]], message_id=number)
        self.finish()


def nested_time(row):
    return row["meta"]["at"]


def topology_of(spout):
    builder = TopologyBuilder("times")
    builder.set_spout("rows", spout)
    builder.set_bolt("times", Times()).shuffle_grouping("rows")
    return builder.create_topology()


@pytest.mark.parametrize("sources", [None, {"rows": ROWS}])
@pytest.mark.parametrize(
    "spout",
    [
        Nested(),
        IterableSpout(ROWS, event_time=nested_time),
        IterableSpout(ROWS, event_time=lambda values, stream: values[0]["at"]),
        IterableSpout(ROWS, event_time=lambda values, stream="default": values[0]["at"]),
    ],
)
def test_a_function_dates_the_rows_of_a_spout_and_those_that_replace_them(spout, sources):
    assert complete_topology(topology_of(spout), sources).emitted("times") == [(5,), (60,)]


@dataclass(frozen=True)
class Doubled:
    at: int

    def __post_init__(self):
        object.__setattr__(self, "at", self.at * 2)


class Struct(msgspec.Struct):
    at: int


class Model(pydantic.BaseModel):
    at: int


class Named(NamedTuple):
    at: int


class Typed(TypedDict):
    at: int


@pytest.mark.parametrize(("of", "time"), [(Doubled, 14), (Struct, 7), (Model, 7), (Named, 7), (Typed, 7)])
def test_the_function_gets_an_instance_of_the_model(of, time):
    spout = IterableSpout([{"at": "7"}], of=of, event_time=itemgetter("at") if of is Typed else attrgetter("at"))
    assert complete_topology(topology_of(spout)).emitted("times") == [(time,)]


def test_pushed_and_generated_rows_and_those_of_run_bolt_are_dated():
    pushed = PushSource(event_time=nested_time)
    pushed.put(ROWS[0])
    pushed.end()
    assert complete_topology(topology_of(pushed)).emitted("times") == [(5,)]
    generated = GeneratedSpout("orders", rows=1, event_time=lambda order: 9)
    assert complete_topology(topology_of(generated)).emitted("times") == [(9,)]
    assert list(run_bolt(Times(), [[{"at": 5}]], fields=["meta"], event_time=nested_time)) == [(5,)]


@pytest.mark.parametrize(
    ("meta", "reason"),
    [({}, "the event_time function raised KeyError: 'at'"), ({"at": 1.7e12}, "Return seconds since 1970")],
)
def test_a_row_without_a_time_is_dead_lettered_alone(meta, reason):
    spout = IterableSpout([ROWS[0], {"meta": meta}, ROWS[1]], event_time=nested_time)
    completed = run_topology(topology_of(spout))
    assert completed.emitted("times") == [(5,), (60,)]
    assert completed.statistics.dead_letters == 1
    assert reason in completed.errors()[0].error


def test_a_function_that_has_become_a_method_is_refused():
    class Careless(Nested):
        event_time = nested_time

    with pytest.raises(InvalidTopology, match=r"define event_time\(self, row\)"):
        topology_of(Careless())
