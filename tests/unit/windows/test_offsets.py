"""Windows that do not start at the Unix epoch, or at midnight."""

import pickle
import random
from collections import Counter
from datetime import date, datetime, timedelta
from operator import add
from zoneinfo import ZoneInfo

import pytest

from rainband import Days, InvalidTopology, Months, Sliding, Tumbling, Weeks
from rainband.streams import StreamBuilder, run_stream
from rainband.windows import describe

BERLIN = ZoneInfo("Europe/Berlin")
COUNTS = {
    "panes": lambda windows: windows.count(),
    "runs": lambda windows: windows.aggregate(0, lambda total, _: total + 1, merge=add),
    "records": lambda windows: windows.aggregate(0, lambda total, _: total + 1),
    "blocks": lambda windows: windows.collect().map(lambda result: result._replace(value=len(result.value))),
}


def berlin(*fields):
    return datetime(*fields, tzinfo=BERLIN).timestamp()


@pytest.mark.parametrize("form", COUNTS)
@pytest.mark.parametrize(
    ("kind", "size_s", "starts"),
    [
        (Tumbling(10, offset_s=3), 10, range(-17, 60, 10)),
        (Sliding(10, every_s=4, offset_s=-1), 10, range(-21, 60, 4)),
        (Sliding(3, every_s=10, offset_s=timedelta(seconds=8)), 3, range(-22, 60, 10)),
    ],
)
def test_every_form_of_aggregate_follows_the_offset(form, kind, size_s, starts):
    times = [half / 2 for half in range(-10, 80)]
    events = StreamBuilder("job").source(times, event_time=float).key_by(bool)
    counted = Counter()
    for result in run_stream(COUNTS[form](events.window(kind, lateness_s=0))):
        counted[result.start, result.end] += result.value
    assert counted == Counter(
        (start, start + size_s) for start in starts for at in times if start <= at < start + size_s
    )


@pytest.mark.parametrize(
    "kind", [Tumbling(1, offset_s=0.1), Tumbling(0.3, offset_s=0.2), Sliding(1, 0.3, offset_s=0.1)]
)
def test_a_fractional_edge_belongs_to_the_window_that_it_starts(kind):
    numbers = random.Random(1)
    for _ in range(500):
        start, end = kind.spans(numbers.uniform(0, 10 ** numbers.randint(1, 9)))[-1]
        assert kind.spans(start)[-1] == (start, end)
        assert all(span[0] <= end < span[1] for span in kind.spans(end))


def test_a_zero_offset_leaves_no_trace():
    assert describe(Tumbling(60, offset_s=120)) == "Tumbling(60)"
    assert describe(Sliding(60, 10, offset_s=0.0)) == "Sliding(60, 10)"
    assert describe(Days("UTC", start_hour=0)) == "Days('UTC')"
    assert (repr(Tumbling(60)), vars(Tumbling(60))) == ("Tumbling(size_s=60)", {"size_s": 60})


def test_the_same_windows_have_the_same_description():
    assert (
        describe(Tumbling(60, offset_s=-45)) == describe(Tumbling(60.0, offset_s=15.0)) == "Tumbling(60, offset_s=15)"
    )
    assert describe(Days("UTC", start_hour=6.0)) == "Days('UTC', start_hour=6)"
    assert pickle.loads(pickle.dumps(Tumbling(60, offset_s=15))) == Tumbling(60, offset_s=15) != Tumbling(60)


@pytest.mark.parametrize(
    ("kind", "at", "start", "end"),
    [
        (Days(BERLIN, start_hour=6), (2025, 3, 30, 5, 59), (2025, 3, 29, 6), (2025, 3, 30, 6)),
        (Days(BERLIN, start_hour=6), (2025, 3, 30, 6), (2025, 3, 30, 6), (2025, 3, 31, 6)),
        (Days(BERLIN, start_hour=2), (2025, 3, 30, 3), (2025, 3, 30, 3), (2025, 3, 31, 2)),  # 02:00 is skipped
        (Days(BERLIN, start_hour=2.5), (2025, 10, 26, 2, 45), (2025, 10, 26, 2, 30), (2025, 10, 27, 2, 30)),
        (Weeks(BERLIN, start_hour=6), (2025, 6, 9, 1), (2025, 6, 2, 6), (2025, 6, 9, 6)),
        (Months(BERLIN, start_hour=6), (2025, 6, 1, 1), (2025, 5, 1, 6), (2025, 6, 1, 6)),
    ],
)
def test_calendar_windows_start_at_the_local_hour(kind, at, start, end):
    assert kind.spans(berlin(*at)) == ((berlin(*start), berlin(*end)),)
    assert kind.day_of(berlin(*start)) == date(*start[:3])


@pytest.mark.parametrize("value", ["6", None, True, float("nan"), float("inf")])
def test_offsets_must_be_numbers(value):
    with pytest.raises(InvalidTopology, match="offset_s"):
        Tumbling(60, offset_s=value)
    with pytest.raises(InvalidTopology, match="start_hour"):
        Days(start_hour=value)


@pytest.mark.parametrize("start_hour", [0, 23.5])
def test_a_day_contains_its_rows_when_clocks_go_back_across_midnight(start_hour):
    days = Days("America/St_Johns", start_hour=start_hour)
    midnight = datetime(2006, 10, 29, tzinfo=days.zone).timestamp()  # a minute later, it was 23:01
    for time in range(int(midnight) - 7200, int(midnight) + 7200, 600):
        [(start, end)] = days.spans(time)
        assert start <= time < end
