"""The jobs that the benchmark shares with other engines write the same rows as their loops, as streams and in SQL."""

import gc

import pytest

from benchmarks.peer_jobs import measure
from kit.placed import LONG


@pytest.mark.slow
def test_the_jobs_agree_with_their_loops(monkeypatch):
    monkeypatch.setattr(measure, "SHORT_ROWS", 500)
    jobs = list(measure.JOBS) if LONG else ["table_join"]
    try:
        costs = measure.compare(rounds=1, only=",".join([*jobs, "loop"]), rows=500)  # or WrongCount
    finally:
        gc.enable()
    assert list(costs) == jobs
    assert {name: len(rounds) for name, rounds in costs["table_join"].items()} == {"rainband": 1, "sql": 1, "loop": 1}


def test_an_unknown_job_is_refused():
    with pytest.raises(SystemExit, match="there is no 'join'"):
        measure.compare(rounds=1, only="join")
