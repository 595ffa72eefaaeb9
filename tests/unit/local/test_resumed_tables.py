"""A job that continues from its state directory has not gone back to an older state."""

import pytest

from rainband import LocalCluster, Sink, TopologyBuilder
from rainband.sources import FileSpout

WRITTEN = {}  # by the name of the batch, because the last one is repeated


class Appends(Sink):
    def write(self, tups, batch):
        WRITTEN[batch] = [tup["id"] for tup in tups]


@pytest.mark.slow
def test_resumed_jobs_do_not_suspect_their_output(tmp_path):
    WRITTEN.clear()
    for run in 1, 2, 3:
        (tmp_path / f"{run}.jsonl").write_text(f'{{"id": {run}}}\n')
        with LocalCluster(state=tmp_path / "state") as cluster:
            for name in "first", "second":
                builder = TopologyBuilder(name)
                builder.set_spout("rows", FileSpout(f"{tmp_path}/*.jsonl", follow=True, outputs=["id"]))
                builder.set_bolt("sink", Appends()).global_grouping("rows")
                before = len(WRITTEN)
                running = cluster.submit(builder.create_topology())
                running.wait_until(lambda now, before=before: now.acked and len(WRITTEN) > before, 60)
                assert "older state" not in str(running.statistics().health)
    assert list(WRITTEN.values()) == [[1], [1], [2], [2], [3], [3]]
