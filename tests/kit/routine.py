"""Each kind of spout and bolt, and a mock service with routine failures. They run on the virtual clock."""

import asyncio
import heapq
from collections import Counter
from random import Random

from rainband import Bolt, LocalCluster, ManualBolt, ReliableSpout, Spout, State, StatefulBolt, TopologyBuilder


class Service:
    """What the last bolt writes to. It also counts calls, and records what the spout has heard."""

    current = None

    def __init__(self, rows, bad=(), flaky=0.0, outage=(0, 0), slow=()):
        self.rows = rows
        self.bad = set(bad)
        self.flaky = flaky
        self.outage = range(*outage)
        self.slow = set(slow)
        self.now = 0
        self.random = Random(7)
        self.calls = self.outage_calls = self.batch_calls = 0
        self.written = set()
        self.acked = set()
        self.acked_early = set()
        self.given_up = set()
        Service.current = self

    def write(self, numbers):
        if self.now in self.outage:
            self.outage_calls += 1
            raise ConnectionError("the service is down")
        self.calls += 1
        if self.bad.intersection(numbers):
            raise ValueError("too long for its column")
        if self.random.random() < self.flaky:
            raise ConnectionError("reset")
        self.written.update(numbers)

    def ack(self, number):
        self.acked.add(number)
        if number not in self.written:
            self.acked_early.add(number)

    def check_exact(self):
        assert self.given_up == self.bad, sorted(self.given_up ^ self.bad)
        assert self.acked == set(range(self.rows)) - self.bad, len(self.acked)
        assert not self.acked_early, sorted(self.acked_early)


class Reliable(ReliableSpout):
    outputs = ("n",)
    next = 0

    def __init__(self, max_retries=2):
        self.max_retries = max_retries

    def next_tuple(self):
        if self.next == Service.current.rows:
            self.finish()
        else:
            self.emit([self.next], message_id=self.next)
            self.next += 1

    def ack(self, number):
        Service.current.ack(number)

    def fail(self, number):
        Service.current.given_up.add(number)


class BlockingReliable(Reliable):
    blocking = True


class OwnFail(Spout):
    """Replays a row after 1, 2, 3 ... s. Its message ids cannot be hashed."""

    outputs = ("n",)

    def __init__(self, max_retries=4):
        self.max_retries = max_retries
        self.next = 0
        self.due = []
        self.fails = Counter()

    def next_tuple(self):
        if self.due and self.due[0][0] <= Service.current.now:
            _, row = heapq.heappop(self.due)
            self.emit(row, message_id=row)
        elif self.next < Service.current.rows:
            self.emit([self.next], message_id=[self.next])
            self.next += 1

    def ack(self, row):
        Service.current.ack(row[0])

    def fail(self, row):
        self.fails[row[0]] += 1
        if self.fails[row[0]] > self.max_retries:
            Service.current.given_up.add(row[0])
        else:
            heapq.heappush(self.due, (Service.current.now + self.fails[row[0]], row))


class Plain(Bolt):
    def execute(self, tup):
        Service.current.write([tup["n"]])


class Blocking(Plain):
    blocking = True


class Async(Bolt):
    async def execute(self, tup):
        await asyncio.sleep(0.01)
        Service.current.write([tup["n"]])


class Batch(Bolt):
    def execute_batch(self, tups):
        Service.current.write([tup["n"] for tup in tups])


class Manual(ManualBolt):
    held = ()

    def execute(self, tup):
        self.held += (tup,)

    def tick(self):
        for tup in self.held:
            try:
                Service.current.write([tup["n"]])
                self.ack(tup)
            except ValueError, ConnectionError:
                self.fail(tup)
        self.held = ()


class Count(StatefulBolt):
    outputs = ("n",)
    count = State(0)

    def execute(self, tup):
        self.count += 1
        self.emit(tup.values)


class Keyed(Count):
    def execute(self, tup):
        Service.current.write([tup["n"]])
        self.count += 1


class BatchStep(Bolt):
    """Its results are not in the order of its input."""

    outputs = ("n",)

    def execute_batch(self, tups):
        Service.current.batch_calls += 1
        self.emit_many([tup.values for tup in reversed(tups)])


class Delay(Bolt):
    """A slow row outlasts the message timeout, but only once."""

    outputs = ("n",)

    async def execute(self, tup):
        if tup["n"] in Service.current.slow:
            Service.current.slow.remove(tup["n"])
            await asyncio.sleep(5)
        self.emit(tup.values)


def chain(spout, bolts, tasks=1, config=None):
    defaults = {
        "topology.batch.timeout.ms": 200,
        "topology.message.timeout.secs": 3,
        "topology.tick.tuple.freq.secs": 0.5,
        "topology.spout.wait.ms": 200,
        "topology.spout.ack": "processed",
    }
    builder = TopologyBuilder("job", config=defaults | (config or {}))
    builder.set_spout("b0", spout)
    for number, bolt in enumerate(bolts):
        builder.set_bolt(f"b{number + 1}", bolt, parallelism=tasks).fields_grouping(f"b{number}", ["n"])
    return builder


def run(service, builder, burst=1000):
    """Run until every row has its verdict, and return the service."""
    with LocalCluster(virtual_clock=True, seed=1, check_values=False, burst=burst) as cluster:
        running = cluster.submit(builder.create_topology())
        while service.now < 200 and len(service.acked | service.given_up) < service.rows:
            cluster.advance(1)
            service.now += 1
        cluster.advance(1)
        service.dead_letters = running.statistics().dead_letters
        service.saw_outage = "failing every row" in str(running.errors())
    return service
