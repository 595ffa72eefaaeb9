"""A job with most kinds of step writes exactly what plain Python computes, whatever happens to it on the way.

By default, it gets few rows on a virtual clock. With RAINBAND_LONG=1, it also gets many in real processes.
"""

import os
import shutil
import subprocess
import sys
from contextlib import suppress
from random import Random

import pytest

from kit.combined import shop_job
from kit.combined.shop import Shop
from kit.restless import restless
from rainband import LocalCluster

long = pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")
SCALE = "topology.parallelism"
ON_DISK = {"topology.state.memory.mb": 64}
NIGHTS = 4
WAIT_S = 200


def check_results(shop):
    """Show only the differences, because the results are long."""
    expected = shop.compute_results()
    for name, rows in shop.read_results().items():
        missing = list(expected[name] - rows)
        unexpected = list(rows - expected[name])
        assert (missing[:3], unexpected[:3]) == ([], []), name


def run_through_trouble(shop, **options):
    """Rescale it, kill workers, deploy an edit, roll that back, and move it to another cluster on a backlog."""
    savepoint = shop.folder / "savepoint"

    def send_for_a_while():
        shop.send(0.1)
        cluster.pause(1.5)

    def submit(parallelism, is_edited=False, **how):
        shop.send(0.05)
        running = cluster.submit(shop_job.topology(shop.folder, is_edited), config={SCALE: parallelism}, **how)
        running.wait_running(WAIT_S)
        return running

    with LocalCluster(**options) as cluster:
        submit(parallelism=1).wait_until(lambda statistics: statistics.components["records-sink"].executed, WAIT_S)
        send_for_a_while()
        for parallelism, is_edited in [(3, False), (2, True)]:
            running = submit(parallelism, is_edited, replace=True)
            send_for_a_while()
            cluster.kill_worker()
            running.wait_running(WAIT_S)
        running.rollback()
        send_for_a_while()
        shop.send(0.1)
        running.kill(savepoint=savepoint)
    with LocalCluster(**options) as cluster:
        running = submit(parallelism=2, start_from=savepoint)
        shop.close()
        expected = shop.compute_results()
        deadline = cluster.now + WAIT_S
        while shop.read_results() != expected and cluster.now < deadline:
            cluster.pause(2)
        assert running.statistics().late == 0
    check_results(shop)


def test_a_live_job(tmp_path):
    with restless(1):
        run_through_trouble(Shop(tmp_path, seed=1, rows=1000, users=100), virtual_clock=True)


@long
@pytest.mark.timeout(1800)
def test_a_large_live_job_in_real_processes(tmp_path):
    run_through_trouble(Shop(tmp_path, seed=2, rows=60_000, users=100_000), processes=True)


def test_scheduled_runs(tmp_path):
    shop = Shop(tmp_path, seed=3, rows=1000, users=100)
    savepoint = None
    for night, parallelism in enumerate([1, 2, 1]):
        if night < 2:
            shop.send(0.4)
        else:
            shop.close()
        with restless(night), LocalCluster(virtual_clock=True) as cluster:
            topology = shop_job.topology(tmp_path)._as_scheduled()
            running = cluster.submit(topology, config={SCALE: parallelism}, start_from=savepoint)
            if parallelism > 1:
                running.wait_until(lambda statistics: statistics.components["orders"].emitted, WAIT_S)
                cluster.kill_worker()
            assert running.wait_drained(WAIT_S).late == 0
            savepoint = tmp_path / f"night-{night}"
            running.kill(savepoint=savepoint)
    check_results(shop)


@long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(("rows", "config"), [(120_000, {}), (32_000, ON_DISK)], ids=["in memory", "on disk"])
def test_large_scheduled_runs_that_are_killed(tmp_path, rows, config):
    dice = Random(rows)
    shop = Shop(tmp_path, seed=4, rows=rows, users=100_000)
    code = tmp_path / "code"
    code.mkdir()
    shutil.copy(shop_job.__file__, code)
    options = ["--bounded", "--state", tmp_path / "state", *[f"-c{key}={value}" for key, value in config.items()]]

    def run(limit_s=WAIT_S):
        """Its exit code is 1 whenever it has dead-lettered a row."""
        command = [sys.executable, "-m", "rainband", "local", "shop_job.py", *options, f"-p{dice.randint(1, 3)}"]
        subprocess.run([*command, "--", tmp_path], cwd=code, timeout=limit_s, check=False)

    for _ in range(NIGHTS):
        shop.send(1 / NIGHTS)
        with suppress(subprocess.TimeoutExpired):  # which kills it
            run(limit_s=dice.uniform(2, 10))
        run()
    shop.close()
    run()
    check_results(shop)
