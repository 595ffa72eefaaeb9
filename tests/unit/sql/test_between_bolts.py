"""`builder.sql`."""

from dataclasses import dataclass
from datetime import datetime

import pytest

from kit.queries import moment
from rainband import Tumbling, complete_topology
from rainband.sources import IterableSpout
from rainband.sql import QueryRefused
from rainband.streams import StreamBuilder, run_stream

BOUGHT = """SELECT c.what AS page, o.what AS item FROM clicks c JOIN orders o
    ON c.who = o.who AND o.seen BETWEEN c.seen AND c.seen + INTERVAL 1 MINUTE"""


@dataclass
class Event:
    who: int
    what: str
    seen: datetime


def shop(query, **options):
    builder = StreamBuilder("shop")
    for name in ("clicks", "orders"):
        builder.set_spout(name, IterableSpout([], of=Event, event_time="seen"))
    tables = {name: builder.stream(name, of=Event) for name in ("clicks", "orders")}
    return builder, builder.sql(query, name="found", **tables, **options)


@pytest.mark.slow
def test_a_join_dates_its_rows_for_the_window_below_and_names_the_late_ones():
    builder, found = shop(BOUGHT, lateness_s=10)
    found.key_by(lambda row: row["page"]).window(Tumbling(60), lateness_s=0).count(name="counts")
    clicks = [(1, "home", moment(30)), (2, "sale", moment(200)), (1, "old", moment(31))]
    orders = [(1, "ale", moment(40)), (1, "bun", moment(90)), (1, "cod", moment(200))]
    result = complete_topology(builder.create_topology(), sources={"clicks": clicks, "orders": orders})
    assert result.emitted("found") == [("home", "ale"), ("home", "bun")]
    assert [row[2] for row in result.emitted("counts")] == [moment(0).timestamp(), moment(60).timestamp()]
    assert result.late("found") == clicks[2:]


def test_a_query_without_state_has_dead_letters_too():
    builder, _ = shop("SELECT who + what::INT AS n FROM clicks")
    clicks = [(1, "2", moment(0)), (1, "two", moment(0)), (1.5, "2", moment(0))]
    result = complete_topology(builder.create_topology(), sources={"clicks": clicks})
    assert result.emitted("found") == [(3,)]
    assert [tuple(letter[2]) for letter in result.emitted("found", "dead_letters")] == clicks[1:]


def test_without_lateness_a_join_keeps_its_rows_and_a_window_is_refused():
    builder, _ = shop(BOUGHT)
    assert "the state of 'found-join' grows with every row of both sides" in builder.create_topology().warnings
    with pytest.raises(QueryRefused, match="lateness_s"):
        shop("SELECT count(*) FROM TUMBLE(clicks, seen, INTERVAL 1 MINUTE) GROUP BY window_end")


@dataclass
class Tick:
    second: float


def test_seconds_are_still_the_event_time_after_other_steps():
    builder = StreamBuilder("ticks")
    ticks = builder.source([Tick(0), Tick(1), Tick(2), Tick(61)], event_time="second").filter("second")
    query = "SELECT count(*) FROM TUMBLE(ticks, to_timestamp(second), INTERVAL 1 MINUTE) GROUP BY window_end"
    assert [row[0] for row in run_stream(builder.sql(query, ticks=ticks, lateness_s=0))] == [2, 1]
