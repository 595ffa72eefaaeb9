"""What `rainband state` says when there is nothing."""

from __future__ import annotations

import pytest

from rainband import ReliableSpout, State, StatefulBolt, TopologyBuilder, Tumbling, Tuple, Window, WindowedBolt
from rainband.client.monitoring.key_lookup import name_key_parts


class Clicks(ReliableSpout):
    outputs = ("user", "page")

    def next_tuple(self) -> None:
        self.finish()


class Count(StatefulBolt):
    times = State(0)

    def execute(self, tup: Tuple) -> None:
        self.times += 1


class PerMinute(WindowedBolt):
    window = Tumbling(60)
    lateness_s = 0
    times = State(0)

    def execute(self, tup: Tuple) -> None:
        self.times += 1

    def execute_window(self, window: Window) -> None:
        pass


@pytest.mark.parametrize(
    ("name", "parts"), [("all", []), ("count", ["user", "page"]), ("windows", ["page", "window_start"])]
)
def test_each_part_of_a_key_is_named(name: str, parts: list[str]) -> None:
    builder = TopologyBuilder("shop")
    builder.set_spout("clicks", Clicks())
    builder.set_bolt("all", Count()).global_grouping("clicks")
    builder.set_bolt("count", Count()).fields_grouping("clicks", ["user", "page"])
    builder.set_bolt("windows", PerMinute()).fields_grouping("clicks", ["page"])
    assert name_key_parts(builder.create_topology().plan.components[name]) == parts
