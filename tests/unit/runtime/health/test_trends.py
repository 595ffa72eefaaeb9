"""Whether a backlog grows does not change with the noise in it."""

from itertools import groupby
from random import Random
from types import SimpleNamespace

import pytest

from rainband.records.heartbeats import TaskCount
from rainband.runtime.health.trends import STEP_S, STEPS, Backlog, WorkerTrends, trends_of


@pytest.mark.parametrize(
    ("size", "expected"),
    [
        (lambda step, noise: 5000 + 20 * noise, [False]),
        (lambda step, noise: 5000 + 100 * step + 200 * noise, [False, True]),
        (lambda step, noise: min(300 * step, 3000) + 1000 * noise, [False, True, False]),
        (lambda step, noise: 100_000 - 100 * step + 20 * noise, [False]),
        (lambda step, noise: 300 * (step % 100) * (step % 100 < 20), [False, True, False, True, False]),
    ],
    ids=["steady", "grows", "fills its queue", "shrinks", "grows twice"],
)
def test_a_backlog_grows_in_one_piece(size, expected):
    backlog, random, lows, said = Backlog(), Random(1), [0.0], []
    for step in range(200):
        lows = [*lows[-STEPS:], size(step, random.random())]
        backlog.hear(lows, 100, step * STEP_S, is_new_step=True)
        said.append(backlog.grows)
    assert [grows for grows, _ in groupby(said)] == expected


@pytest.mark.parametrize(("lag_per_s", "grows"), [(2, False), (20, True)])
def test_the_lag_of_a_spout_is_measured_against_its_rows_and_not_its_calls(lag_per_s, grows):
    def beat(second):
        counts = {"emitted": 50 * second, "executed": 5 * second, "gauges": {"lag": lag_per_s * second}}
        return SimpleNamespace(uptime_s=second, release="", tasks=[TaskCount(task=1, component="orders", **counts)])

    trends = WorkerTrends(beat(0))
    for second in range(1, 30):
        trends.hear(beat(second))
    assert trends.backlogs["orders"].grows is grows


@pytest.mark.parametrize(
    "counts",
    [
        pytest.param({"emitted": 60}, id="unreadable, before a checkpoint"),
        pytest.param({"emitted": 60, "acked": 60}, id="unreadable"),
        pytest.param({"emitted": 180, "acked": 60, "failed": 120, "replayed": 80}, id="failed in a bolt"),
    ],
)
def test_each_dead_letter_of_a_spout_is_one_of_its_rows(counts):
    def beat(second, **counts):
        return SimpleNamespace(uptime_s=second, tasks=[TaskCount(1, "orders", **counts)])

    trends = WorkerTrends(beat(0))
    trends.hear(beat(1, dead_letters=40, **counts))
    assert trends_of([trends])["orders"].rows_read == 100
