"""The sums of sums.py with their state on disk, and two slow sinks: for the newest sums, and for a log of all."""

from __future__ import annotations

import time
from collections.abc import Sequence

from sums import Numbers, Sum

from rainband import Topology, TopologyBuilder, Tuple
from rainband.sinks import SqlSink

WRITE_S = 0.05


class SlowSink(SqlSink):
    allows_at_least_once = True

    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        time.sleep(WRITE_S)
        super().write(tups, batch)


def topology(url: str, delivery: str, rows: str, keys: str, rate: str) -> Topology:
    config = {"topology.workers": 2, "topology.state.memory.mb": 1, "topology.sink.delivery": delivery}
    builder = TopologyBuilder("early", {**config, "topology.spout.wait.ms": 25})
    builder.set_spout("numbers", Numbers(int(rows), int(keys), float(rate)))
    builder.set_bolt("sum", Sum(), parallelism=3).fields_grouping("numbers", ["key"])
    builder.set_bolt("store", SlowSink("sums", url=url, key=["key"]), parallelism=2).fields_grouping("sum", ["key"])
    builder.set_bolt("log", SlowSink("log", url=url)).shuffle_grouping("sum")
    return builder.create_topology()
