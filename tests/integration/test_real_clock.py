"""A job gives the result of its model on the real clock. See kit/any_clock.

CI runs a few table joins. RAINBAND_LONG runs every job in every kind of run, and once on worker processes.
"""

import os

import pytest

from kit.any_clock.runs import JOBS, check_job
from rainband import LocalCluster

IS_LONG = bool(os.environ.get("RAINBAND_LONG"))
NAMES = list(JOBS) if IS_LONG else ["latest_join", "table_from_a_join", "side_from_files"]


@pytest.fixture(scope="module")
def cluster_of_processes():
    with LocalCluster(processes=True, supervisors=1, slots=4) as cluster:
        yield cluster


@pytest.mark.parametrize("number", range(16) if IS_LONG else [2, 3])
@pytest.mark.parametrize("name", NAMES)
def test_a_job_in_one_process(name, number, tmp_path):
    with LocalCluster(check_values="sample") as cluster:
        check_job(cluster, name, number, tmp_path)


@pytest.mark.parametrize("name", NAMES if IS_LONG else ["table_from_a_join"])
def test_a_job_on_two_worker_processes(cluster_of_processes, name, tmp_path):
    check_job(cluster_of_processes, name, 3, tmp_path)
