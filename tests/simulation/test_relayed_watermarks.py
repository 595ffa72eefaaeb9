"""Windows are exact and on time when watermarks pass through a hub, also if the hub or another worker dies."""

from collections import Counter
from random import Random

import pytest

from kit.placed import LONG
from kit.timed_rows import now, timed_cluster, timed_rows, trickle
from rainband import Sink, Tumbling
from rainband.streams import StreamBuilder
from rainband.worker.watermarks.exchange import WatermarkExchange

ROWS_PER_S = 10
SECONDS = 8
KEYS = 7
BATCHES = {}
FIRED_AT = {}


class Store(Sink):
    def write(self, tups, batch):
        BATCHES[str(batch)] = [tuple(tup.values) for tup in tups]


def note_firing(window):
    FIRED_AT[window.end] = now()
    return {"start": window.start, "rows": window.value}


@pytest.fixture
def exchanges(monkeypatch):
    """On a virtual clock, watermarks would otherwise go directly."""
    made = []

    def make_exchange(plan, here, _):
        made.append(WatermarkExchange(plan, here))
        return made[-1]

    monkeypatch.setattr("rainband.worker.task_watermarks.WatermarkExchange", make_exchange)
    return made


@pytest.mark.parametrize("seed", range(30 if LONG else 1))
@pytest.mark.parametrize("trouble", ["none", "hub dies", "worker dies", "move"])
def test_chained_windows(trouble, seed, exchanges):
    BATCHES.clear()
    FIRED_AT.clear()
    rng = Random(seed)
    workers = rng.randint(4, 6)
    config = {"topology.workers": workers, "topology.checkpoint.interval.secs": 1, "topology.spout.wait.ms": 10}
    with timed_cluster() as cluster:
        builder = StreamBuilder("visits", config, parallelism=workers)
        spout = timed_rows(trickle(ROWS_PER_S, SECONDS + 0.5), keys=KEYS, event_time="n")
        rows = builder.source(spout, parallelism=1)
        counts = rows.key_by("key").window(Tumbling(ROWS_PER_S), lateness_s=0).count()
        totals = counts.key_by(lambda window: "all").window(Tumbling(2 * ROWS_PER_S), lateness_s=0).sum("value")
        totals.map(note_firing).to("store", Store(), fields=["start", "rows"])
        running = cluster.submit(builder.create_topology())
        cluster.advance(rng.uniform(1, 6))
        hub = exchanges[0].relay.hub
        if trouble == "move":
            running.rebalance(workers=rng.choice([2, 4, 7]))
        elif trouble != "none":
            others = [exchange.here for exchange in exchanges if exchange.here != hub]
            address = hub if trouble == "hub dies" else rng.choice(others)
            cluster.kill_worker(port=int(address.rpartition(":")[2]))
        cluster.advance(SECONDS + 6 - now())
        assert running.statistics().late == 0
    results = Counter(row for batch in BATCHES.values() for row in batch)
    assert results == {(start * ROWS_PER_S, 2 * ROWS_PER_S): 1 for start in range(0, SECONDS, 2)}
    if trouble == "none":
        # The row after the end closes a window. Waiting for the hub's routine message would add up to 0.5 s.
        assert max(at - (end + 1) / ROWS_PER_S for end, at in FIRED_AT.items()) < 0.1
