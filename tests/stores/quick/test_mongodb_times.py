"""No change of MongoDB is dated before the second of the oplog that the watermark has reached."""

from datetime import UTC, datetime

import pytest

bson = pytest.importorskip("bson")

from rainband.connectors.mongodb.source.reader import date_change  # noqa: E402


@pytest.mark.parametrize(("wall_s", "expected_s"), [(1000.25, 1000.25), (999.75, 1000), (970, 1000)])
def test_a_change_has_its_wall_time_unless_the_oplog_was_further(wall_s, expected_s):
    event = {"wallTime": datetime.fromtimestamp(wall_s, UTC), "clusterTime": bson.Timestamp(1000, 7)}
    assert date_change(event).timestamp() == expected_s
