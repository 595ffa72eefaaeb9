import subprocess
import sys

import pytest
from msgspec.structs import replace

from kit.clusters import word_count
from rainband.records.health import Verdict
from rainband.records.heartbeats import StateSize, TaskCount, WorkerHeartbeat, WorkerState
from rainband.records.placement import Assignment, Slot, TopologyStatus
from rainband.runtime.health.memory import of_memory, of_memory_kills
from rainband.supervisor.resources import memory_limit
from rainband.worker.shell import waiting_for_generation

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


@pytest.mark.parametrize(
    ("mb_at", "warns"),
    [
        pytest.param(lambda hours: 700 + 40 * hours, False, id="below 80%"),
        pytest.param(lambda hours: 850 + 0.2 * hours, True, id="slow growth"),
        pytest.param(lambda hours: min(900, 1000 * hours), False, id="flat for an hour"),
        pytest.param(lambda hours: 900 - round(hours * 3600) % 60, False, id="fluctuating"),
        pytest.param(lambda hours: 990 if hours < 0.1 else 410 * hours, True, id="below an early peak"),
    ],
)
def test_warning_needs_growth_in_the_last_hour(mb_at, warns, tmp_path, monkeypatch):
    monkeypatch.setattr(memory_limit, "read_plan", lambda home: word_count())
    monkeypatch.setattr(memory_limit, "measure_mb", lambda pid, exact_from_mb: mb_at(now / 3600))
    limit = memory_limit.MemoryLimit(1000, Slot("a", 6700))
    assignment = Assignment("wc-1", 1, TopologyStatus.ACTIVE, (), {})
    for now in range(0, 7201, 20):
        assert limit.check(1, tmp_path, assignment, now) == ""
    assert bool(limit.warning) is warns


def test_findings_name_the_largest_state_and_both_cures():
    sizes = [("totals", 3_000_000), ("profiles", 2_000_000), ("profiles", 2_000_000)]
    tasks = tuple(TaskCount(task, name, state=StateSize(10, size)) for task, (name, size) in enumerate(sizes))
    worker = WorkerHeartbeat("job", 1, 1, 1, 1, WorkerState.RUNNING, tasks=tasks, memory_warning="a", over_memory="b")
    before, after = *of_memory([worker]), *of_memory_kills([worker], has_state=True)
    for finding in (before, after):
        assert finding.verdict is Verdict.DEGRADED
        assert "`profiles`: 20 key(s), 4.0 MB" in finding.cure
        assert "ttl_s" in finding.cure
        assert "topology.state.memory.mb" in finding.cure


def test_a_kill_names_the_host_while_the_next_worker_waits_for_its_generation():
    assignment = Assignment("wc-1", 1, TopologyStatus.ACTIVE, (), {"a": "10.0.0.7"})
    worker = replace(waiting_for_generation(assignment, Slot("a", 6700), 1, 1), over_memory="it used too much")
    (finding,) = of_memory_kills([worker], has_state=True)
    assert finding.text == "The worker on 10.0.0.7:6700 was restarted, because it used too much."
