"""The benchmark's common jobs write the same rows as their references."""

from dataclasses import replace

import pytest

from benchmarks.common_jobs.catalogue import JOBS, loop
from benchmarks.common_jobs.measure import SHORT_ROWS, choose_jobs, measure_job, open_runner
from benchmarks.results import WrongCount
from kit.placed import LONG

SAMPLE = ["streams/outer_join", "classes/dataclass", "sql/bad-csv", "cli/sql-totals", "nightly/memory"]


@pytest.mark.parametrize("name", JOBS if LONG else SAMPLE)
def test_a_job_agrees_with_its_reference(name, tmp_path):
    with open_runner(JOBS[name], tmp_path) as runner:
        assert runner.run_reference(SHORT_ROWS) > 0
        assert runner.run_rainband(SHORT_ROWS) > 0  # or WrongCount


def test_each_round_has_a_figure_for_both_sides(tmp_path):
    job = replace(JOBS["streams/agg"], rainband=loop("agg"))
    with open_runner(job, tmp_path) as runner:
        costs = measure_job(runner, rounds=2, rows=100)
    assert {side: len(figures) for side, figures in costs.items()} == {"reference": 2, "rainband": 2}


def test_other_rows_are_refused(tmp_path):
    job = replace(JOBS["streams/agg"], rainband=loop("reduce"))
    with open_runner(job, tmp_path) as runner, pytest.raises(WrongCount, match="rows are missing"):
        measure_job(runner, rounds=1, rows=100)


def test_jobs_are_chosen_by_name_or_pattern():
    assert choose_jobs("nightly/*,sql/top") == ["sql/top", "nightly/memory", "nightly/disk"]
    with pytest.raises(SystemExit, match="no job matches 'top'"):
        choose_jobs("sql/top,top")
