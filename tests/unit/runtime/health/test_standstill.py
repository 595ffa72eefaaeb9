"""Why no window closes."""

from __future__ import annotations

from rainband.records.heartbeats import EventClock, StateSize
from rainband.records.statistics import ComponentStatistics
from rainband.runtime.health.stalled_event_time import standstill


def flow(sales: EventClock, revenue: EventClock, best: EventClock) -> dict[str, ComponentStatistics]:
    open_windows = StateSize(keys=3, windows=3)
    return {
        "sales": ComponentStatistics("sales", event_clock=sales),
        "revenue": ComponentStatistics("revenue", event_clock=revenue, state=open_windows),
        "best": ComponentStatistics("best", event_clock=best, state=open_windows),
    }


def test_the_component_where_it_begins_is_named() -> None:
    held = flow(EventClock(7, "partition 3", 21), EventClock(6, "sales", 20), EventClock(5, "revenue", 20))
    assert standstill(held) == (
        "The watermark has been stuck for 20 s, so no window can close: `sales` is waiting for partition 3."
    )
    silent = flow(EventClock(7, "", 21), EventClock(6, "sales", 20), EventClock(5, "revenue", 20))
    assert standstill(silent).endswith(": `sales` has emitted nothing newer.")


def test_a_component_whose_time_moves_is_as_far_as_one_can_tell() -> None:
    busy = flow(EventClock(7, "", 0), EventClock(6, "sales", 1), EventClock(5, "revenue", 20))
    assert standstill(busy).endswith(": `best` is waiting for `revenue`.")


def test_nothing_is_said_while_time_moves_or_nothing_waits_for_it() -> None:
    assert standstill(flow(EventClock(7), EventClock(6, "sales", 1), EventClock(5, "revenue", 2))) == ""
    no_window = ComponentStatistics("count", event_clock=EventClock(6, "", 60), state=StateSize(keys=3))
    assert standstill({"count": no_window}) == ""
