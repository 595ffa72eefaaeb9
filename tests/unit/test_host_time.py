"""Text logs keep the host's time if a job sets another time zone."""

import time

import pytest

from rainband.worker.process.own_log import HostTime

JANUARY, JULY = 1_704_067_200, 1_719_792_000


@pytest.mark.parametrize("zone", [None, "", "Europe/Berlin", ":Asia/Tokyo", "XYZ-3"])
def test_the_hosts_zone_outlasts_a_change(zone):
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("TZ", raising=False)
        if zone is not None:
            patch.setenv("TZ", zone)
        time.tzset()
        expected = [time.localtime(at)[:6] for at in (JANUARY, JULY)]
        convert = HostTime()
        patch.setenv("TZ", "America/Chicago")
        time.tzset()
        converted = [convert(at)[:6] for at in (JANUARY, JULY)]
    time.tzset()
    assert converted == expected
