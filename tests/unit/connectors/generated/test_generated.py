"""Generated rows follow from their numbers, so kills, deploys and more tasks change nothing."""

from __future__ import annotations

import enum
from collections import Counter
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from itertools import pairwise
from typing import Literal
from uuid import UUID

import pytest

from rainband import (
    EventTime,
    LocalCluster,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    UsageError,
    complete_topology,
)
from rainband.sources import GeneratedSpout
from rainband.streams import StreamBuilder
from rainband.testing import check_source


class Size(enum.Enum):
    SMALL, LARGE = "s", "l"


@dataclass
class Sale:
    id: int
    at: datetime
    day: date
    clock: time
    wait: timedelta
    userId: int
    price: Decimal
    weight: float | None
    is_paid: bool
    size: Size
    way: Literal["post", "van"]
    token: UUID
    tags: list[str]
    note: str
    blob: bytes


class Keep(StatefulBolt):
    rows = State([])

    def execute(self, tup):
        self.rows.append(tup.values)


def topology(spout, tasks=1):
    builder = TopologyBuilder("generated", config={"topology.workers": 2})
    builder.set_spout("rows", spout, parallelism=tasks)
    builder.set_bolt("keep", Keep()).global_grouping("rows")
    return builder.create_topology()


def rows_of(*example, **options):
    return complete_topology(topology(GeneratedSpout(*example, **options))).emitted("rows")


def test_values_have_the_types_of_the_model_and_suit_their_names():
    sales = [Sale(*row) for row in rows_of(of=Sale, rows=200)]
    assert [sale.id for sale in sales] == list(range(1, 201))
    assert [sale.at for sale in sales[::100]] == [datetime(2025, 1, 1, 0, 0, second, tzinfo=UTC) for second in (0, 10)]
    assert all(1 <= sale.userId <= 100 and 1 <= sale.price <= 99 and "" not in sale.tags for sale in sales)
    assert {(sale.size, sale.way) for sale in sales} == {(size, way) for size in Size for way in ("post", "van")}
    assert len({sale.token for sale in sales}) == 200


def test_a_value_depends_on_the_seed_and_not_on_other_fields():
    items = [item for (item,) in rows_of(outputs=["item"], rows=50)]
    assert [row[4] for row in rows_of("orders", rows=50)] == items
    assert [item for (item,) in rows_of(outputs=["item"], rows=50, seed=1)] != items
    # A running topology must go on with the same rows after an upgrade.
    assert items[:4] == ["kettle", "coffee", "jam", "jam"]


def test_choices_are_lists_ranges_or_text_and_get_the_types_of_their_fields():
    choices = {"item": "tea, jam", "quantity": "7..8", "cents": ["5"], "customer_id": range(3)}
    columns = [set(column) for column in zip(*rows_of(rows=100, choices=choices), strict=True)]
    assert [columns[place] for place in (2, 4, 5, 6)] == [{0, 1, 2}, {"tea", "jam"}, {7, 8}, {5}]


def test_the_event_time_may_be_a_number():
    options = {"event_time": EventTime("sent", unit="ms"), "start": "1970-01-02", "rate": 4}
    assert rows_of(outputs=["sent"], rows=2, **options) == [(86_400_000,), (86_400_250,)]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"rate": 0}, "rate is 0"),
        ({"rows": 1.5}, "rows is 1.5"),
        ({"example": "order"}, "orders, clicks, readings"),
        ({"example": "clicks", "of": Sale}, "clicks has no field"),
        ({"start": "noon"}, "start is 'noon'"),
        ({"choices": {"itme": ["tea"]}}, "'itme', which is not a field"),
        ({"choices": {"item": {"tea", "jam"}}}, "the choices for item"),
        ({"choices": {"cents": "9..1"}}, "the choices for cents"),
        ({"of": make_dataclass("Row", [("parts", dict)])}, "the type of parts"),
    ],
)
def test_mistakes_are_refused(options, message):
    with pytest.raises(UsageError, match=message):
        GeneratedSpout(**options)


@pytest.mark.slow
def test_it_keeps_the_contract_of_sources():
    check_source(GeneratedSpout("clicks", rows=30), rows_of("clicks", rows=30))


@pytest.mark.slow
def test_rows_come_at_their_rate_and_once_through_a_kill_and_deploys():
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology(GeneratedSpout(rate=5)))
        cluster.advance(3)
        assert 10 <= len(running.state("keep")["rows"]) <= 16
        cluster.kill_worker("rows")
        cluster.advance(4)
        running = cluster.submit(topology(GeneratedSpout(rate=5), tasks=3), replace=True)
        cluster.advance(2)
        slow = len(running.state("keep")["rows"])
        running = cluster.submit(topology(GeneratedSpout(rate=50, rows=100)), replace=True)
        running.wait_drained(timeout_s=60)
        rows = running.state("keep")["rows"]
    assert slow >= 40
    assert [(row[0], *row[2:]) for row in rows] == [(row[0], *row[2:]) for row in rows_of(rows=100)]
    steps = [round((later[1] - row[1]).total_seconds(), 3) for row, later in pairwise(rows)]
    assert set(steps[: slow - 1]) == {0.2}
    assert set(steps[-40:]) == {0.02}
    assert min(steps) > 0


@pytest.mark.slow
def test_windows_of_a_stream_close_while_it_runs():
    builder = StreamBuilder("readings")
    readings = builder.source(GeneratedSpout("readings", rate=20, start="2025-06-02 09:00"))
    readings.key_by(lambda reading: reading.room).window(Tumbling(1), lateness_s=0).count(name="counts").map(
        lambda window: (window.start, window.value), name="shown"
    )
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(3.8)
        per_second = Counter()
        for ((start, count),) in running.emitted("shown"):
            per_second[start - datetime(2025, 6, 2, 9, tzinfo=UTC).timestamp()] += count
    assert per_second == {0: 20, 1: 20, 2: 20}
