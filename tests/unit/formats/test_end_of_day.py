"""The end of a day never becomes its start, as `time.fromisoformat` would have it."""

from datetime import time

import pytest
import sqlalchemy

from rainband.connectors.database.sink.columns import TimeColumn
from rainband.formats.locale_parsing import Spelling, time_of_day


@pytest.mark.parametrize("text", ["24:00", "24:00:00", " 24:00:00.000 ", "T2400", "24:00+01:00"])
def test_it_is_no_time_of_day(text):
    with pytest.raises(ValueError, match="is not a time of day"):
        time_of_day(text)


def test_the_other_hours_are():
    assert [time_of_day(text) for text in ("00:24", "T23:59")] == [time(0, 24), time(23, 59)]


def test_it_does_not_move_a_moment_back_by_a_day():
    with pytest.raises(ValueError, match="24:00"):
        Spelling().moment("31.01.2026 24:00")


def test_a_sink_does_not_store_it_as_midnight():
    with pytest.raises(ValueError, match="hour must be"):
        TimeColumn("closes", sqlalchemy.Time(), is_key=False).convert("24:00")
