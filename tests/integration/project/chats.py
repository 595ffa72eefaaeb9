"""A digest of each chat's messages, which depends on their order, in a plain or an async bolt."""

import asyncio
import time
from pathlib import Path

from rainband import ListState, MapState, ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.sinks import SqlSink

CHATS = 40


class Messages(ReliableSpout):
    """Emits about 1,000 rows a second, until the file `stop` exists."""

    outputs = ("chat", "n")

    def __init__(self, stop):
        self.stop = Path(stop)

    def open(self, context):
        self.n = 0
        self.due_at = 0.0

    def next_tuple(self):
        if self.stop.exists():
            self.finish()
        elif time.monotonic() >= self.due_at:
            self.due_at = time.monotonic() + 0.02
            for _ in range(20):
                self.emit([self.n * self.n % CHATS, self.n], message_id=self.n)
                self.n += 1

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class Digest(StatefulBolt):
    outputs = ("n", "digest", "recent", "fourths")
    digest = State(0)
    recent = ListState(maxlen=3)
    counts = MapState()

    def prepare(self, context):
        self.failed = set()

    def execute(self, tup):
        n = tup["n"]
        self.digest = (self.digest * 31 + n) % 1_000_003
        self.recent.append(n)
        self.counts[n % 4] = self.counts.get(n % 4, 0) + 1
        self.emit([n, self.digest, sum(self.recent), self.counts.get(0, 0)])
        if n % 211 == 0 and n not in self.failed:
            self.failed.add(n)
            raise TimeoutError("once")


class AsyncDigest(Digest):
    async def execute(self, tup):
        await asyncio.sleep(tup["n"] % 3 / 1000)
        super().execute(tup)
        await asyncio.sleep(tup["n"] % 2 / 1000)


def topology(directory, kind):
    builder = TopologyBuilder("chats", {"topology.workers": 2, "topology.checkpoint.interval.secs": 0.25})
    builder.set_spout("messages", Messages(f"{directory}/stop"))
    builder.set_bolt("digest", AsyncDigest() if kind == "async" else Digest(), 2).fields_grouping("messages", ["chat"])
    builder.set_bolt("store", SqlSink("digests", url=f"sqlite:///{directory}/chats.db")).global_grouping("digest")
    return builder.create_topology()
