"""A dict or list in state that refers to one mutable part twice gets a notice."""

from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

import pytest

from rainband import ListState, MapState, State, StatefulBolt, TopologyBuilder, complete_topology
from rainband.sources import IterableSpout
from rainband.state.backend.split_parts import BUDGET_PER_S, FIRST_BUDGET, SplitSampler
from rainband.streams import StreamBuilder


@dataclass
class Box:
    items: list = field(default_factory=list)
    current: object = None


@dataclass(frozen=True)
class Point:
    x: int = 0


class Color(Enum):
    RED = 1


def paths_in(value):
    told = []
    SplitSampler(lambda *paths: told.extend(paths)).search(value)
    return told


def test_both_paths_to_the_part_are_named():
    visit, box = {"clicks": 0}, Box()
    assert paths_in({"visits": [{}, visit], "current": visit}) == ["['visits'][1]", "['current']"]
    assert paths_in([[0] * 3] * 3) == ["[0]", "[1]"]
    assert paths_in(([(1, box)], {7: box})) == ["[0][0][1]", "[1][7]"]
    assert paths_in([box, Box(box.items)]) == ["[0].items", "[1].items"]
    assert paths_in([(1, visit)] * 2) == ["[0][1]", "[1][1]"]


@pytest.mark.parametrize("part", ["text", (1, 2), frozenset([1]), Point(), Color.RED, Path("a"), len, Box, paths_in])
def test_an_immutable_part_may_be_repeated(part):
    assert paths_in({"one": part, "other": [part]}) == []


def test_values_whose_copies_keep_their_references_get_no_notice():
    visit = {}
    assert paths_in(Box([visit], visit)) == paths_in([Box([visit], visit)]) == []
    cycle = {"visits": [visit], "current": visit}
    cycle["parent"] = cycle
    assert paths_in(cycle) == []


def test_sampling_pauses_until_time_has_paid_for_it():
    sampler = SplitSampler(print)
    assert not sampler.search([0] * (FIRST_BUDGET + 2 * BUDGET_PER_S))
    assert [sampler.refill(1.5), sampler.refill(1.5)] == [False, True]


def add_visit(state, _):
    state["current"] = {"clicks": 0}
    state["visits"].append(state["current"])
    return state, None


@pytest.mark.parametrize("in_place", [False, True])
def test_a_stream_gets_one_notice_unless_its_state_changes_in_place(in_place):
    builder = StreamBuilder("visits")
    builder.source([1, 1, 1]).key_by(str).map_with_state(add_visit, {"visits": []}, in_place=in_place)
    notices = [record.error for record in complete_topology(builder.create_topology()).errors()]
    assert len(notices) == (0 if in_place else 1)
    for notice in notices:
        assert "state['visits'][0] and state['current'] are the same object" in notice
        assert "a dataclass, or pass in_place=True" in notice


class Repeats(StatefulBolt):
    grid = State([[0]] * 2)
    log = ListState()
    index = MapState()

    def execute(self, tup):
        self.log.append([[]] * 2)
        self.index["a"] = [{}] * 2


class Silenced(Repeats):
    ignore_warnings = ("split-state",)


@pytest.mark.parametrize(("bolt", "names"), [(Repeats, ["grid", "index[...]", "log[...]"]), (Silenced, [])])
def test_defaults_lists_and_maps_of_a_bolt_are_sampled(bolt, names):
    builder = TopologyBuilder("repeats")
    builder.set_spout("rows", IterableSpout([1, 1], outputs=["key"]))
    builder.set_bolt("repeats", bolt()).fields_grouping("rows", ["key"])
    notices = sorted(record.error for record in complete_topology(builder.create_topology()).errors())
    assert len(notices) == len(names)
    for name, notice in zip(names, notices, strict=True):
        assert f"self.{name}[0] and self.{name}[1]" in notice
        assert "InPlaceState" in notice
