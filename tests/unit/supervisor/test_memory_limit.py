import subprocess
import sys

import pytest

from kit.clusters import word_count
from rainband.records.placement import Assignment, Slot, TopologyStatus
from rainband.supervisor import memory_limit

FORKS = """
import os, sys
{before}
if os.fork() == 0:
    {after}
    print(flush=True)
sys.stdin.read()
"""
TAKE = "taken = b'x' * (60 << 20)"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux knows which pages are shared")
@pytest.mark.parametrize(("before", "after", "is_over"), [(TAKE, "pass", False), (TAKE, TAKE, True)])
def test_child_processes_count_but_shared_pages_only_once(before, after, is_over, tmp_path, monkeypatch):
    monkeypatch.setattr(memory_limit, "read_plan", lambda home: word_count())
    command = [sys.executable, "-S", "-c", FORKS.format(before=before, after=after)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as worker:
        worker.stdout.readline()
        assignment = Assignment("wc-1", 1, TopologyStatus.ACTIVE, (), {})
        reason = memory_limit.MemoryLimit(100, Slot("a", 6700)).check(worker.pid, tmp_path, assignment)
    assert bool(reason) is is_over
