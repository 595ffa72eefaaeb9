"""The kinds of values that can be the time of a row."""

from datetime import UTC, datetime

import numpy
import pandas
import pytest

from rainband import Bolt, EventTime, UsageError, ValueRefused, run_bolt

NOON = datetime(2024, 3, 1, 12, tzinfo=UTC).timestamp()


class Times(Bolt):
    outputs = ("time",)

    def execute(self, tup):
        self.emit([tup.time])


@pytest.mark.parametrize(
    ("value", "how"),
    [
        ("2024-03-01T12:00:00Z", {}),
        ("2024-03-01 13:00:00.000000000+01:00", {}),
        ("Fri, 01 Mar 2024 07:00:00 -0500", {}),
        ("1 Mar 2024 12:00 -0000", {}),
        ("1709294400", {}),
        (numpy.datetime64("2024-03-01T12:00", "ns"), {}),
        (pandas.Timestamp("2024-03-01 21:00", tz="Asia/Tokyo"), {}),
        (1709294400000, {"unit": "ms"}),
        ("1709294400000000000", {"unit": "ns"}),
        (datetime(2024, 3, 1, 7), {"zone": "America/New_York"}),
        ("2024-03-01T12:00Z", {"zone": "America/New_York"}),
        ("01/03/2024 13:00", {"format": "%d/%m/%Y %H:%M", "zone": "Europe/Rome"}),
    ],
)
def test_all_spellings_give_the_same_time(value, how):
    assert EventTime("at", **how).seconds(value) == NOON


@pytest.mark.parametrize(
    ("value", "named"),
    [
        ("2024-03-01 12:00", "zone="),
        ("20240301", "zone="),
        ("03/04/2026", "format="),
        ("1 Mar 2024 7:00 PM", "format="),
        (1709294400000, 'unit="ms"'),
        (pandas.NaT, "not a time"),
        (numpy.datetime64("NaT", "s"), "not a time"),
        (None, "not a time"),
    ],
)
def test_the_error_names_the_argument_that_is_needed(value, named):
    with pytest.raises(ValueRefused, match=named):
        EventTime("at").seconds(value)


@pytest.mark.parametrize("how", [{"unit": "millis"}, {"zone": "New York"}, {"format": "yyyy-MM-dd"}])
def test_a_wrong_argument_is_refused_at_once(how):
    with pytest.raises(UsageError, match=next(iter(how))):
        EventTime("at", **how)


@pytest.mark.parametrize(("value", "how"), [("2024-03-01T12:00Z", "at"), (NOON * 1000, EventTime("at", unit="ms"))])
def test_any_spout_takes_them(value, how):
    assert run_bolt(Times(), [[value]], fields=["at"], event_time=how).emitted() == [(NOON,)]
