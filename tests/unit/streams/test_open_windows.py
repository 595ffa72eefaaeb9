"""An aggregate that stores panes reports as many open windows as one that stores each window."""

import random

import pytest

from rainband import LocalCluster, Sliding, Tumbling, drive_topology
from rainband.build import compiled
from rainband.sources import FileSpout, IterableSpout
from rainband.streams import StreamBuilder
from rainband.streams.running.aggregation.open_windows import KEYS_PER_REPORT, PANES_PER_KEY, OpenWindows


def build(kind):
    builder = StreamBuilder("job")
    rows = builder.source(IterableSpout([], outputs=["key", "at"], event_time="at"), name="rows")
    windows = rows.key_by("key").window(kind, lateness_s=20)
    windows.count(name="panes")
    windows.aggregate(0, lambda count, row: count + 1, name="whole")
    return builder.create_topology()


def count_windows(job):
    components = job.statistics().components
    return components["panes"].state.windows, components["whole"].state.windows


@pytest.mark.parametrize(
    "kind", [Tumbling(2), Sliding(3, 1), Sliding(2.5, 1), Sliding(1, every_s=3), Sliding(0.7, 0.3)]
)
def test_windows_are_counted_as_they_open_and_close(kind):
    dice = random.Random(1)
    with drive_topology(build(kind)) as job:
        for start in (0, 12, 19, 60):
            job.send("rows", *[[dice.choice("aaabc"), round(start + dice.random() * 15, 1)] for _ in range(12)])
            job.advance(2)
            panes, whole = count_windows(job)
            assert panes == whole > 0


@pytest.mark.slow
def test_many_uneven_keys_are_counted_over_several_reports():
    keys = KEYS_PER_REPORT + 500
    with drive_topology(build(Tumbling(2))) as job:
        job.send("rows", *[[key, at] for key in range(50) for at in range(2, 20, 2)])
        job.send("rows", *[[key, 0] for key in range(keys)])
        job.advance(10)
        assert count_windows(job) == (keys + 50 * 9,) * 2


@pytest.mark.slow
@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 1}], ids=["in memory", "on disk"])
def test_restored_windows_are_counted(tmp_path, config):
    path = tmp_path / "rows.jsonl"
    path.write_text("".join(f'{{"key": {key}, "at": {at}}}\n' for at in range(0, 50, 10) for key in range(3)))
    builder = StreamBuilder("job", config)
    rows = builder.source(FileSpout(path, event_time="at", follow=True))
    rows.key_by("key").window(Tumbling(10), lateness_s=1000).count(name="panes")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(5)
        cluster.kill_worker()
        cluster.advance(10)
        now = running.statistics()
    assert (now.restarts, now.components["panes"].state.keys, now.components["panes"].state.windows) == (1, 3, 15)


class ManyPanes:
    scanned_keys = 0

    def _list_loaded_keys(self):
        return list(range(KEYS_PER_REPORT))

    def _peek(self, key):
        self.scanned_keys += 1
        return [(start, 1) for start in range(100 * PANES_PER_KEY)]


@pytest.mark.skipif(compiled(), reason="compiled code takes only a real ListEditor")
def test_a_report_scans_fewer_keys_if_they_have_many_panes():
    panes = ManyPanes()
    windows = OpenWindows(Tumbling(1), panes).count(KEYS_PER_REPORT, watermark=0.0, panes_added=0)
    assert windows == KEYS_PER_REPORT * 100 * PANES_PER_KEY
    assert panes.scanned_keys == KEYS_PER_REPORT // 100
