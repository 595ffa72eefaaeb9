"""`health` names a topology whose workers run different releases."""

import pytest

from rainband.records.heartbeats import WorkerHeartbeat, WorkerState
from rainband.records.statistics import Statistics
from rainband.runtime.health.trends import Lately
from rainband.runtime.health.verdict import with_health


def health_of(first, second, state=WorkerState.RUNNING, **fields):
    workers = (
        WorkerHeartbeat("shop-1", 1, 1, 0, 0, WorkerState.RUNNING, release=first),
        WorkerHeartbeat("shop-1", 2, 2, 0, 0, state, release=second),
    )
    return with_health(Statistics("shop", workers=workers, **fields), Lately()).health


@pytest.mark.parametrize(("other", "shown"), [("0.9.0", "0.9.0")])
def test_mixed_releases_are_named_and_change_no_verdict(other, shown):
    health = health_of("0.9.1", other)
    (finding,) = health.findings
    assert health.verdict == "healthy"
    assert finding.text.endswith(f"1 on 0.9.1 and 1 on {shown}.")
    assert finding.cure.endswith("rainband submit FILE --name shop --replace")
    failed = health_of("0.9.1", other, failure="broken")
    assert (failed.verdict, failed.findings[-1]) == ("failing", finding)


@pytest.mark.parametrize("workers", [("", ""), ("0.9.0", "0.9.0"), ("0.9.0", "", WorkerState.STARTING)])
def test_one_release_is_not_mentioned(workers):
    assert not health_of(*workers).findings
