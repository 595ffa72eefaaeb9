"""The children of a worker that has ended unwatched are ended, and no other process is."""

import contextlib
import os

import psutil
import pytest
from msgspec.structs import replace

from rainband.supervisor.processes import STARTED_IN, kill_left_behind, start_process


@pytest.fixture
def start_session(tmp_path):
    """Starts a leader in a folder, whose child runs after `prefix`. Returns both, and the leader still runs."""
    with contextlib.ExitStack() as stack:

        def start(folder, prefix=""):
            (cwd := tmp_path / folder).mkdir(parents=True)
            os.mkfifo(fifo := tmp_path / "pid")
            script = f"({prefix} sh -c 'echo $$ > {fifo}; exec sleep 600') & exec sleep 600"
            leader = start_process(["sh", "-c", script], cwd=cwd, log=None, env={"PATH": os.environ["PATH"]})
            stack.callback(leader.end)
            return leader, psutil.Process(int(fifo.read_text()))

        yield start


def end_alone(leader):
    process = psutil.Process(leader.pid)
    process.kill()
    process.wait(60)


def is_killed(child):
    """A process that has got SIGKILL cannot be stopped any more."""
    with contextlib.suppress(psutil.NoSuchProcess):
        child.suspend()
        while (status := child.status()) not in (psutil.STATUS_STOPPED, psutil.STATUS_ZOMBIE):
            os.sched_yield()
        return status == psutil.STATUS_ZOMBIE
    return True


@pytest.mark.parametrize("prefix", ["", "cd /;", f"unset {STARTED_IN};"], ids=["plain", "moved", "own environment"])
def test_the_child_of_a_dead_worker_is_killed(start_session, tmp_path, prefix):
    leader, child = start_session("topologies/job-1", prefix)
    end_alone(leader)
    kill_left_behind(leader.identity, tmp_path / "topologies")
    assert is_killed(child)


def test_the_child_of_a_running_worker_stays(start_session, tmp_path):
    leader, child = start_session("topologies/job-1")
    kill_left_behind(leader.identity, tmp_path / "topologies")
    assert not is_killed(child)


@pytest.mark.parametrize(("folder", "changes"), [("others/job-1", {}), ("topologies/job-1", {"boot": "earlier"})])
def test_a_later_session_with_the_same_id_stays(start_session, tmp_path, folder, changes):
    leader, child = start_session(folder)
    end_alone(leader)
    kill_left_behind(replace(leader.identity, **changes), tmp_path / "topologies")
    assert not is_killed(child)
