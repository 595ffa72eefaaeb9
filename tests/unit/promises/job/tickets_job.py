"""The jobs of tickets.zip.

`seats` has a savepoint with the answers of `once` calls, and `spending` one with the rows of `rolling`. The state
directory has the running job `sales`: a generator that has yielded and then waits, and two spouts with two tasks each,
whose positions are dicts. Each spout reads as many rows of each part as the secret `rows` says.
"""

import json
import shutil
import time
from contextlib import chdir
from pathlib import Path

from sales_job import append, cluster_of

import rainband as rb
from rainband.drpc import LocalDRPC, serve
from rainband.packaging.userfile import load_topology
from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

CENTURY_S = 100 * 365 * 86400
CARDS = ("ann", "bob")
HALLS = ("hall-0", "hall-1", "hall-2")
FIRST = range(40)
SECOND = range(40, 80)
ROWS = 20


class Seats(rb.StatefulBolt):
    sold = rb.State(0)

    def execute(self, tup):
        self.sold += 1

    @serve(once="id", ttl_s=CENTURY_S)
    def buy(self, request):
        self.sold += 1
        return {"seat": self.sold}


def seats(address):
    builder = rb.TopologyBuilder("seats", config={"topology.drpc.servers": [address]})
    builder.set_spout("desk", FileSpout("desk.jsonl", outputs=["show"], follow=True))
    builder.set_bolt("seats", Seats()).fields_grouping("desk", ["show"])
    return builder.create_topology()


def buy(drpc, order):
    return json.loads(drpc.execute("buy", json.dumps({"show": "opera", "id": order})))["seat"]


def make_payment(at):
    return {"card": CARDS[at % 2], "cents": 100 + at * 7 % 11, "at": at}


def spending():
    spout = FileSpout("payments.jsonl", event_time="at", follow=True)
    spout.idle_s = 1e9
    ranges = {
        9: {"payments": "count"},
        60: {"spent": ("cents", "sum"), "most": ("cents", "max"), "prices": ("cents", "distinct")},
    }
    builder = StreamBuilder("spending")
    features = builder.source(spout, name="payments").key_by("card").rolling(ranges, lateness_s=3, name="features")
    features.write(SqlSink("spending", url=f"sqlite:///{Path('sales.db').absolute()}"), name="table")
    return builder.create_topology()


class Offsets(rb.ReliableSpout):
    """Each task has a part of its own, and the same field in its position."""

    outputs = ("part",)

    def open(self, context):
        self.available = int(context.secret("rows"))
        self.offsets = dict.fromkeys(self.list_parts(context), 0)

    def list_parts(self, context):
        return [f"desk-{context.task_index}"]

    def next_tuple(self):
        for part, offset in self.offsets.items():
            if offset < self.available:
                self.emit([part], message_id=(part, offset))
                self.offsets[part] += 1
                return

    def position(self):
        (offset,) = self.offsets.values()
        return {"offset": offset}

    def seek(self, position):
        self.offsets = dict.fromkeys(self.offsets, position["offset"])


class Halls(Offsets):
    """The tasks share the halls, and have an entry for each of theirs."""

    def list_parts(self, context):
        return HALLS[context.task_index :: len(context.tasks())]

    def own_partitions(self):
        return list(self.offsets)

    def position(self):
        return dict(self.offsets)

    def seek(self, position):
        self.offsets = {hall: position.get(hall, 0) for hall in self.offsets}


def listen():
    yield from [{"part": "phone"}] * ROWS
    while True:
        time.sleep(1)


def sales(hall_tasks="2"):
    builder = StreamBuilder("sales")
    rows = builder.source(Offsets(), name="desks", parallelism=2)
    rows = rows.merge(builder.source(Halls(), name="halls", parallelism=int(hall_tasks)))
    rows.merge(builder.source(listen, name="phone", live=True)).key_by("part").count(name="count")
    return builder.create_topology()


def count_parts(running):
    return {part: sum(running.state("count", part).values()) for part in ["desk-0", "desk-1", *HALLS, "phone"]}


def write_savepoints():
    append("desk.jsonl", [{"show": "ballet"}])
    with LocalDRPC() as drpc, rb.LocalCluster() as cluster:
        running = cluster.submit(seats(drpc.address))
        assert [buy(drpc, order) for order in "abc"] == [1, 2, 3]
        running.savepoint("seats.savepoint")
    append("payments.jsonl", map(make_payment, FIRST))
    with rb.LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(spending())
        cluster.advance(30)
        running.savepoint("spending.savepoint")


def write_samples(work, target):
    (sample := work / "sample").mkdir()
    with chdir(sample):
        write_savepoints()
        with cluster_of(sample, ROWS) as client:
            running = client.submit(load_topology(__file__, "sales"))
            running.wait_until(lambda _: set(count_parts(running).values()) == {ROWS}, 120)
            running.savepoint("sales.savepoint")
    for pattern in "*.log", "*.lock", "*.pyc", "history.db*":
        for path in list(sample.glob(f"state/**/{pattern}")):
            path.unlink()
    shutil.make_archive(str(target / "tickets"), "zip", sample)
