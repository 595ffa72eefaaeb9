"""The warning for a bolt that keeps acked rows in an attribute. Caches, and bolts that ack later, get none."""

import json

import pytest

from kit.parts import ReliableNumbers
from rainband import Bolt, ManualBolt, Sink, TopologyBuilder


class Unused(Sink):
    def write(self, tups, batch):
        raise NotImplementedError


class JoinsParts(Bolt):
    def execute(self, tup):
        parts = self.parts.setdefault(tup["n"], [])
        parts.append(tup["n"])
        if len(parts) == 2:
            self.emit([sum(self.parts.pop(tup["n"]))])


class JoinsByPop(Bolt):
    def execute(self, tup):
        other = self.first.pop(tup["n"], None)
        if other is None:
            self.first[tup["n"]] = tup.values
            return
        self.emit([other, tup["n"]])


class JoinsByDel(Bolt):
    def execute(self, tup):
        key = tup["n"]
        self.sides[key][tup.component] = tup
        if len(self.sides[key]) == 2:
            both = self.sides[key]
            del self.sides[key]
            self.emit([both["left"], both["right"]])


class Batches(Bolt):
    def execute(self, tup):
        self.rows.append(json.dumps(tup["n"]))
        if len(self.rows) >= 100:
            self.flush()

    def flush(self):
        rows, self.rows = self.rows, []
        for row in rows:
            self.emit([row])


class Inserts(Bolt):
    def execute(self, tup):
        self.rows.append(tup.values)
        if len(self.rows) < 100:
            return
        self.database.insert(self.rows)
        self.rows.clear()


class ClearsInFinally(Bolt):
    def execute(self, tup):
        self.rows.append(tup.values)
        if len(self.rows) >= 100:
            try:
                self.database.insert(self.rows)
            finally:
                self.rows = []


class JoinsThroughVariables(Bolt):
    def execute(self, tup):
        mine, other = (self.left, self.right) if tup.component == "left" else (self.right, self.left)
        if tup["n"] in other:
            self.emit([other.pop(tup["n"]), tup])
        else:
            mine[tup["n"]] = tup


class AcksAndBatches(Batches, ManualBolt):
    def execute(self, tup):
        self.rows.append(tup["n"])
        self.ack(tup)
        if len(self.rows) >= 100:
            self.flush()


class AcksAndTicks(ManualBolt):
    def execute_batch(self, tups):
        for tup in tups:
            self.count(tup)

    def count(self, tup):
        self.total += tup["n"]
        self.ack(tup)

    def tick(self):
        self.emit([self.total], anchors=())


class Holds(ManualBolt):
    def execute(self, tup):
        self.batch.append(tup)
        if len(self.batch) >= 100:
            self.emit([len(self.batch)], anchors=self.batch)
            for tup in self.batch:
                self.ack(tup)
            self.batch = []


class HoldsForTicks(ManualBolt):
    def execute(self, tup):
        if tup["n"] is None:
            self.ack(tup)
        else:
            self.batch.append(tup)

    def tick(self):
        batch, self.batch = self.batch, []
        for tup in batch:
            self.emit(tup.values, anchors=tup)
            self.ack(tup)


class EvictsOldest(Bolt):
    def execute(self, tup):
        key = tup["n"]
        if key not in self.cache:
            self.cache[key] = self.service.fetch(key)
            if len(self.cache) > 100:
                self.cache.pop(next(iter(self.cache)))
        if self.cache[key]:
            self.emit([self.cache[key]])


class ClearsWhenFull(Bolt):
    def execute(self, tup):
        self.emit([self.look_up(tup["n"])])

    def look_up(self, key):
        if len(self.cache) > 100:
            self.cache.clear()
        if key not in self.cache:
            self.cache[key] = self.service.fetch(key)
        return self.cache[key]


class MovesToTheEnd(Bolt):
    def execute(self, tup):
        value = self.cache.pop(tup["n"], None)
        if value is None:
            value = self.service.fetch(tup["n"])
        self.cache[tup["n"]] = value
        self.emit([value])


class Expires(Bolt):
    def execute(self, tup):
        entry = self.cache.get(tup["n"])
        if entry and entry.is_old():
            del self.cache[tup["n"]]
            entry = None
        if entry is None:
            entry = self.cache[tup["n"]] = self.service.fetch(tup["n"])
        self.emit([entry.value])


class RefillsWhenFull(Bolt):
    def execute(self, tup):
        if tup["n"] not in self.seen:
            self.seen.add(tup["n"])
            self.emit(tup.values)
        if len(self.seen) > 100:
            self.seen = set()


class UsesScratchSpace(Bolt):
    def execute_batch(self, tups):
        self.rows.extend(tups)
        self.flush()

    def flush(self):
        if not self.rows:
            return
        self.database.insert(self.rows)
        self.rows = []


class ReturnsFreshEntries(ClearsWhenFull):
    def look_up(self, key):
        if key in self.cache:
            entry = self.cache[key]
            if not entry.is_old():
                return entry
            del self.cache[key]
        entry = self.cache[key] = self.service.fetch(key)
        return entry


class LogsProgress(Bolt):
    def execute(self, tup):
        size = len(tup["n"])
        self.size += size
        if self.size > 1e6:
            print(f"read {round(self.size / 1e6)} MB")
            self.size = 0
        self.emit(tup.values)


class PoolsConnections(Bolt):
    def execute(self, tup):
        connection = self.pool.pop() if self.pool else self.service.connect()
        self.emit([self.service.fetch(connection, tup["n"])])
        self.pool.append(connection)


class SharesRequests(Bolt):
    async def execute(self, tup):
        if tup["n"] not in self.requests:
            self.requests[tup["n"]] = self.service.start(tup["n"])
        value = await self.requests[tup["n"]]
        self.requests.pop(tup["n"], None)
        self.emit([value])


def warnings_for(bolt, has_sink):
    builder = TopologyBuilder("t")
    builder.set_spout("rows", ReliableNumbers(1))
    bolt.outputs = ("n",)
    ticks = {"topology.tick.tuple.freq.secs": 5} if hasattr(bolt, "tick") else None
    builder.set_bolt("bolt", bolt, config=ticks).global_grouping("rows")
    if has_sink:
        builder.set_bolt("sink", Unused()).global_grouping("rows")
    return [warning for warning in builder.create_topology().warnings if "tick-buffer" in warning]


@pytest.mark.parametrize(
    ("kind", "place"),
    [
        (JoinsParts, "in self.parts"),
        (JoinsByPop, "in self.first"),
        (JoinsByDel, "in self.sides"),
        (Batches, "in self.rows"),
        (Inserts, "in self.rows"),
        (ClearsInFinally, "in self.rows"),
        (JoinsThroughVariables, "in self.left"),
        (AcksAndBatches, "in self.rows"),
        (AcksAndTicks, "for tick()"),
    ],
)
def test_acked_rows_in_an_attribute_get_a_warning_in_a_stateful_topology(kind, place):
    assert warnings_for(kind(), has_sink=False) == []
    (warning,) = warnings_for(kind(), has_sink=True)
    assert f"what it keeps {place} is not in checkpoints" in warning


@pytest.mark.parametrize(
    "kind",
    [
        Holds,
        HoldsForTicks,
        EvictsOldest,
        ClearsWhenFull,
        MovesToTheEnd,
        Expires,
        RefillsWhenFull,
        UsesScratchSpace,
        ReturnsFreshEntries,
        LogsProgress,
        PoolsConnections,
        SharesRequests,
    ],
)
def test_held_tuples_and_caches_get_none(kind):
    assert warnings_for(kind(), has_sink=True) == []
