"""The savepoints of outage.zip, taken during an outage: waiting rows, pickled by column, and a retried timer."""

import shutil
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from uuid import UUID

import rainband as rb

START = datetime(2026, 3, 1, tzinfo=UTC)
PAYMENTS = [(UUID(int=n), Decimal(n) / 100, START + timedelta(seconds=n)) for n in range(100)]
VISITS = [("early", -1000), ("later", -900)]


class Rows(rb.ReliableSpout):
    """Emits its rows, and never ends."""

    def __init__(self, rows, outputs, event_time=None):
        self.rows = rows
        self.outputs = outputs
        self.event_time = event_time
        self.next = 0

    def next_tuple(self):
        if self.next < len(self.rows):
            self.emit(list(self.rows[self.next]), message_id=self.next)
            self.next += 1

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Caller(rb.StatefulBolt):
    outputs = ("value",)
    waits_out = (ConnectionError,)

    def __init__(self, is_down):
        self.is_down = is_down

    def send(self, value):
        if self.is_down:
            raise ConnectionError("the service is down")
        self.emit([value])


class Forward(Caller):
    def execute(self, tup):
        self.send(tuple(tup.values))


class Report(Caller):
    count = rb.State(0, ttl_s=4)

    def execute(self, tup):
        self.count += 1
        if tup["key"] == "early":
            self.set_real_timer(self.real_time() + 2)

    def on_real_timer(self, at, name):
        self.send(self.count)


def payments(is_down=False):
    builder = rb.TopologyBuilder("payments")
    builder.set_spout("rows", Rows(PAYMENTS, ("id", "amount", "at")))
    builder.set_bolt("call", Forward(is_down)).global_grouping("rows")
    return builder.create_topology()


def visits(is_down=False, rows=VISITS):
    builder = rb.TopologyBuilder("visits")
    builder.set_spout("rows", Rows(rows, ("key", "at"), event_time="at"))
    builder.set_bolt("call", Report(is_down)).fields_grouping("rows", ["key"])
    return builder.create_topology()


def write_samples(work, target):
    (folder := work / "sample").mkdir()
    for topology in payments(is_down=True), visits(is_down=True, rows=VISITS[:1]):
        with rb.LocalCluster(virtual_clock=True) as cluster:
            running = cluster.submit(topology)
            cluster.advance(5)
            if topology.name == "visits":  # event time passes the state's expiry while the timer is being retried
                running = cluster.submit(visits(is_down=True), replace=True, wait_s=0)
                cluster.advance(5)
            running.savepoint(folder / f"{topology.name}.savepoint")
    shutil.make_archive(str(target / "outage"), "zip", folder)
