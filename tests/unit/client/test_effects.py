"""The sentence about a deploy's effect claims only what the plans show."""

import pytest

from rainband.client.deploys.effects import describe_effect
from rainband.client.deploys.review import map_state
from rainband.client.savepoints import Adjustments
from rainband.records.statistics import Statistics
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder


def make_plan(**paths):
    builder = StreamBuilder("job")
    for name, path in paths.items():
        rows = builder.source(FileSpout(path, outputs=["item"], check=False), name=name)
        rows.key_by("item").count(name=f"{name}-total").to(f"{name}-end", len)
    return builder.create_topology().plan


@pytest.mark.parametrize("is_drained", [False, True])
@pytest.mark.parametrize(
    ("paths", "dropped", "effect"),
    [
        ({"sales": "/feb.csv", "shops": "/shops.csv"}, [], "The input of sales has changed."),
        ({"sales": "/feb.csv", "shops": "/shops.csv"}, ["sales-total"], "The input of sales has changed."),
        ({"sales": "/jan.csv", "shops": "/shops.csv"}, ["sales"], "There is no saved position for sales."),
        ({"sales": "/jan.csv", "shops": "/shops.csv"}, ["sales-total"], "The change applies only to new rows."),
        ({"sales": "/feb.csv", "shops": "/shops.csv"}, ["*"], ""),
    ],
)
def test_nothing_is_promised_about_another_input_or_dropped_state(paths, dropped, effect, is_drained):
    mapping = map_state(make_plan(sales="/jan.csv", shops="/shops.csv"), make_plan(**paths), Adjustments(dropped))
    assert describe_effect(mapping, Statistics("job", drained=is_drained)) == effect


def test_the_same_input_keeps_its_results():
    mapping = map_state(make_plan(sales="/jan.csv"), make_plan(sales="/jan.csv"), Adjustments())
    assert "stay in totals and sinks as they are" in describe_effect(mapping, Statistics("job"))
    assert "the results will not change" in describe_effect(mapping, Statistics("job", drained=True))
