"""The jobs of the contract for leased queues. Workers import this, so it needs nothing else of the kit."""

import time

from rainband import Bolt, FailTuple, ListState, StatefulBolt, TopologyBuilder
from rainband.streams import StreamBuilder

QUICK = {"topology.checkpoint.interval.secs": 0.1}


class Record(Bolt):
    """Appends each id to a file. It pauses for the ids in `pauses_s`, and fails those in `failures` so many times."""

    def __init__(self, path, pause_s=0.0, pauses_s=None, failures=None):
        self.path, self.pause_s, self.pauses_s, self.failures = path, pause_s, pauses_s or {}, failures or {}

    def execute(self, tup):
        if self.failures.get(tup["id"]):
            self.failures[tup["id"]] -= 1
            raise FailTuple("not yet")
        time.sleep(self.pauses_s.get(tup["id"], self.pause_s))
        with self.path.open("a") as file:
            file.write(f"{tup['id']}\n")


class Keep(StatefulBolt):
    rows = ListState()

    def execute(self, tup):
        self.rows.append(tup.values)


def recording(spout, bolt, has_state, tasks=1):
    builder = TopologyBuilder("recording", QUICK)
    builder.set_spout("rows", spout, parallelism=tasks)
    builder.set_bolt("record", bolt).global_grouping("rows")
    if has_state:
        builder.set_bolt("keep", Keep()).global_grouping("rows")
    return builder.create_topology()


def deduplicating(spout, sink, tasks):
    builder = StreamBuilder("deduplicating", QUICK)
    rows = builder.source(spout, name="rows", parallelism=tasks).key_by("message_id", "id").first(ttl_s=3600)
    rows.to("keep", Keep())
    rows.write(sink)
    return builder.create_topology()


def recorded(path):
    return list(map(int, path.read_text().split())) if path.exists() else []
