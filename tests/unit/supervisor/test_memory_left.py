"""A topology with state is degraded before memory runs out."""

import pytest

from rainband.records.heartbeats import WorkerHeartbeat, WorkerState
from rainband.runtime.health.memory import of_memory
from rainband.supervisor.resources.memory_left import left_in


@pytest.mark.parametrize(
    ("file", "limit", "left"),
    [("memory.max", 100, 70), ("memory.limit_in_bytes", 100, 60), ("memory.max", "max", None)],
)
def test_cached_files_do_not_count_against_a_container(tmp_path, file, limit, left):
    (tmp_path / file).write_text(f"{limit}\n")
    (tmp_path / "memory.stat").write_text("anon 30\nfile 65\ntotal_rss 40\n")
    assert left_in(tmp_path) == left


def test_the_workers_of_a_host_count_together():
    workers = [
        WorkerHeartbeat("job", 1, 1, 1, 1, WorkerState.RUNNING, host=host, rss_bytes=10**9, memory_left_bytes=7 * 10**8)
        for host in "aab"
    ]
    assert [found.text for found in of_memory(workers)] == [
        "Memory is low on a: workers are using 2,000 MB, with 700 MB left."
    ]
