"""Under `topology.event.hold.secs`, no row behind a slow one becomes late, whatever dies or moves during the stall."""

import asyncio
from random import Random

import pytest

from kit.placed import LONG
from kit.timed_rows import CONFIG, timed_cluster, timed_rows, trickle
from rainband import Tumbling
from rainband.streams import StreamBuilder

COUNTS = {}


async def locate(row):
    await asyncio.sleep(4 if row["n"] == 2 else 0)
    return {"n": row["n"]}


@pytest.mark.parametrize("seed", range(40 if LONG else 1))
@pytest.mark.parametrize("trouble", ["death", "move"])
def test_no_row_is_late_after_trouble_during_a_stall(trouble, seed):
    COUNTS.clear()
    rng = Random(seed)
    workers, other_workers = rng.sample([1, 2, 3], 2)
    config = {"topology.event.hold.secs": 2, "topology.workers": workers, "topology.checkpoint.interval.secs": 1}
    with timed_cluster() as cluster:
        builder = StreamBuilder("visits", CONFIG | config)
        rows = builder.source(timed_rows(trickle(4, 5.25), event_time="n")).map(locate).key_by("n").first()
        windows = rows.window(Tumbling(4), lateness_s=0).count()
        windows.map(lambda window: COUNTS.update({window.start: window.value}))
        running = cluster.submit(builder.create_topology())
        cluster.advance(rng.uniform(1, 4))
        if trouble == "death":
            cluster.kill_worker()
        else:
            running.rebalance(workers=other_workers)
        cluster.advance(12)
        assert running.statistics().late == 0
        assert [COUNTS.get(start) for start in range(0, 20, 4)] == [4] * 5
