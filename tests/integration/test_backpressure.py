"""A slow sink behind an unbounded spout: memory stays flat, nothing is dropped, times out or is replayed.

RAINBAND_LONG looks for 60 seconds at a message timeout of 30 (`make test-long`), otherwise for 6 at one of 7.
"""

from __future__ import annotations

import json
import statistics
import time
import weakref
from pathlib import Path

import psutil
import pytest

from kit.compare import WRONGS, compare
from kit.placed import LONG, project_module
from rainband import Bolt, FailTuple, TopologyBuilder
from rainband.local.cluster import LocalCluster, LocalRunning
from rainband.sources import IterableSpout

loaded = project_module("loaded")
LOOK_FOR_S = 60.0 if LONG else 6.0
WARM_UP_S = 15.0 if LONG else 2.0
TIMEOUT_S = 30.0 if LONG else 7.0  # queues may take a third of it, and the rest is for a machine that stalls
WORK_S = 0.01
FLAT = 0.10
BLOCKED = 0.8


def watch(running: LocalRunning, seconds: float) -> tuple[dict[int, list[int]], dict[int, float]]:
    """Resident bytes of each worker four times a second, and the share of a core it took."""
    found = [psutil.Process(worker.pid) for worker in running.statistics().workers]
    began = time.monotonic()
    before = {process.pid: sum(process.cpu_times()[:2]) for process in found}
    sizes: dict[int, list[int]] = {process.pid: [] for process in found}
    while time.monotonic() < began + seconds:
        for process in found:
            sizes[process.pid].append(process.memory_info().rss)
        running.statistics()
        time.sleep(0.25)
    took = time.monotonic() - began
    return sizes, {process.pid: (sum(process.cpu_times()[:2]) - before[process.pid]) / took for process in found}


def sunk(directory: Path) -> int:
    """Tuples that the sink has executed."""
    path = directory / "sunk-slow-0"
    return path.read_bytes().count(b"\n") if path.exists() else 0


@pytest.mark.parametrize("tracked", [True, False], ids=["acked", "untracked"])
def test_a_slow_sink_holds_back_an_unbounded_spout(tracked: bool, tmp_path: Path) -> None:
    topology = loaded.flooded(str(tmp_path), tracked, WORK_S, {"topology.message.timeout.secs": TIMEOUT_S})
    with LocalCluster(processes=True, supervisors=1, slots=2) as cluster:
        running = cluster.submit(topology)
        running.wait_running(30)
        began, before = time.monotonic(), sunk(tmp_path)
        watch(running, WARM_UP_S)
        sizes, cores = watch(running, LOOK_FOR_S)
        done = sunk(tmp_path) - before
        took_s = time.monotonic() - began
        now = running.statistics()
        blocked_s = sum(edge.blocked_s for worker in now.workers for edge in worker.edges)
        print(f"\ntracked={tracked}: {done / took_s:.0f} tuples/s, blocked {blocked_s:.1f} s, pending {now.pending}")
        (tmp_path / "end").touch()
        (tmp_path / "hurry").touch()
        end = running.wait_drained(60)
        running.kill(wait_s=0)
    for pid, found in sizes.items():
        print(f"  worker {pid}: {min(found) / 1e6:.2f}..{max(found) / 1e6:.2f} MB, {100 * cores[pid]:.0f} % of a core")
        assert max(found) <= (1 + FLAT) * statistics.median(found)
    told = json.loads((tmp_path / "told").read_text())
    verdict = compare(tmp_path, "slow", told["sent"], tasks=1)
    print(f"  {told} {verdict}")
    assert not any(verdict[wrong] for wrong in WRONGS), verdict
    assert told["acked"] == (told["sent"] if tracked else 0)
    assert told["failed"] == end.failed == end.timed_out == end.replayed == end.errors == 0
    assert now.pending * WORK_S < TIMEOUT_S
    assert 0 < done <= took_s / WORK_S + 1
    if not tracked:
        assert blocked_s >= BLOCKED * LOOK_FOR_S


def test_a_worker_frees_the_data_that_a_library_leaves_in_cycles():
    class Wasteful(Bolt):
        def prepare(self, context):
            self.alive = weakref.WeakSet()

        def execute(self, tup):
            def request():
                return request, data

            data = b"x" * 2**20
            self.alive.add(request)
            time.sleep(0.01)
            if tup["n"] == 499 and len(self.alive) > 400:
                raise FailTuple(f"{len(self.alive)} MB of garbage")

    builder = TopologyBuilder("wasteful")
    builder.set_spout("rows", IterableSpout([(n,) for n in range(500)], outputs=["n"]))
    builder.set_bolt("waste", Wasteful()).shuffle_grouping("rows")
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
        end = cluster.submit(builder.create_topology()).wait_drained(60)
    assert (end.acked, end.failed, end.dead_letters) == (500, 0, 0)
