"""Causes that are planted in real processes are named, in whichever worker they are, and their findings end."""

import resource
from contextlib import contextmanager

import psutil
import pytest

from kit.placed import project_module
from rainband import LocalCluster

planted = project_module("planted")
PATIENCE_S = 120


class Job:
    """A topology, and the `key` and `worker` in which its faults are planted."""

    def __init__(self, cluster, folder, workers):
        self.folder = folder
        self.running = cluster.submit(planted.topology(folder.name, str(folder), workers))

    def choose_worker(self, has_spout):
        now = self.until(lambda now: len(now.components["count"].gauges) == planted.KEYS)
        ports = {task.task: task.port for task in now.tasks}
        (spout_port,) = [task.port for task in now.tasks if task.component == "rows"]
        port_of = {key: ports[min(tasks)] for key, tasks in now.components["count"].gauges.items()}
        self.key = next(key for key, port in port_of.items() if (port == spout_port) == has_spout)
        (self.worker,) = [worker for worker in now.workers if worker.port == port_of[self.key]]

    def plant(self, fault):
        (self.folder / fault).write_text(self.key)

    def cure(self, fault):
        (self.folder / fault).unlink()

    def until(self, condition):
        return self.running.wait_until(condition, PATIENCE_S)

    def finding(self, kind):
        now = self.until(lambda now: any(found.kind == kind for found in now.health.findings))
        return now, next(found for found in now.health.findings if found.kind == kind)

    def until_healthy(self):
        self.until(lambda now: now.health.verdict == "healthy" and now.acked_per_s > 0)


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(processes=True, supervisors=1, slots=5) as found:
        yield found


@pytest.fixture(scope="module")
def blocked(cluster, tmp_path_factory):
    """Its call hangs while the other tests run, because it takes half a minute to count as stuck."""
    job = Job(cluster, tmp_path_factory.mktemp("blocked"), workers=1)
    job.choose_worker(has_spout=True)
    job.plant("blocking-hang")
    return job


@pytest.fixture(scope="module")
def jobs(cluster, blocked, tmp_path_factory):
    """The faults of one are in the worker of its spout, and those of the other in its second worker."""
    made = [Job(cluster, tmp_path_factory.mktemp("job"), workers=2) for _ in range(2)]
    for job, has_spout in zip(made, (True, False), strict=True):
        job.choose_worker(has_spout)
    return made


@contextmanager
def full_disk(pids):
    """These processes cannot write a single byte to a file."""
    limits = {pid: resource.prlimit(pid, resource.RLIMIT_FSIZE) for pid in pids}
    try:
        for pid, (_, hard) in limits.items():
            resource.prlimit(pid, resource.RLIMIT_FSIZE, (0, hard))
        yield
    finally:
        for pid, limit in limits.items():
            resource.prlimit(pid, resource.RLIMIT_FSIZE, limit)


def test_a_hot_key_is_named(jobs):
    for job in jobs:
        job.plant("hot")
    for job in jobs:
        now = job.until(lambda now: now.diagnosis.cause == "hot_key")
        assert (now.diagnosis.component, now.diagnosis.key) == ("count", job.key)
        # The queue grows until the spout is held back, and from then on its lag does.
        job.until(lambda now: {"growing_queue", "growing_lag"} & {found.kind for found in now.health.findings})
        job.cure("hot")
    for job in jobs:
        job.until_healthy()


def test_a_call_that_blocks_its_worker_is_named(jobs):
    for job in jobs:
        job.plant("hang")
    for job in jobs:
        now, found = job.finding("silent")
        assert (found.verdict, found.component) == ("failing", "count")
        assert f":{job.worker.port} for " in found.text
        assert now.diagnosis.text == found.text
        job.until(lambda now: now.acked_per_s == 0)
        job.cure("hang")
    for job in jobs:
        job.until_healthy()


def test_the_full_disk_of_a_worker_is_named(jobs):
    with full_disk([job.worker.pid for job in jobs]):
        for job in jobs:
            assert "because a worker on" in job.finding("no_checkpoint")[1].text
    for job in jobs:
        job.until_healthy()


def test_the_full_disk_of_nimbus_is_named(cluster, jobs):
    (nimbus,) = [child for child in psutil.Process().children() if "nimbus" in child.cmdline()]
    with full_disk([nimbus.pid]):
        for job in jobs:
            assert "because Nimbus cannot store it" in job.finding("no_checkpoint")[1].text
            assert "Nimbus cannot store it" in job.running.checkpoints()[-1].dropped
    for job in jobs:
        job.until_healthy()


def test_a_call_that_blocks_its_thread_is_named(blocked):
    _, found = blocked.finding("stuck")
    assert (found.verdict, found.component) == ("failing", "ask")
    blocked.cure("blocking-hang")
    blocked.until_healthy()
