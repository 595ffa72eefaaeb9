"""The topology of data.zip.

It reads as many rows as the secret `rows` says. The samples hold half of them, in the middle of a window.
"""

import shutil
from decimal import Decimal

import rainband as rb
from rainband.packaging.userfile import load_topology
from rainband.sinks import FileSink, SqlSink
from rainband.supervisor.embedded import EmbeddedCluster
from rainband.topology.secrets import Secrets

ROWS = 30


class Orders(rb.ReliableSpout):
    outputs = ("user", "at")
    event_time = "at"
    idle_s = 1e9

    def open(self, context):
        self.next, self.available = 0, int(context.secret("rows"))

    def next_tuple(self):
        if self.next == ROWS:
            self.finish()
        elif self.next < self.available:
            self.emit([f"user-{self.next % 3}", self.next], message_id=self.next)
            self.next += 1

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Account(rb.StatefulBolt):
    lateness_s = 0
    total = rb.State(Decimal(0))
    orders = rb.ListState()
    read_with = rb.MapState()
    reminded = rb.State(False)

    def prepare(self, context):
        self.available = context.secret("rows")

    def execute(self, order):
        if not self.orders:
            self.set_timer(25)
        self.total += Decimal("1.10")
        self.orders.append(order["at"])
        self.read_with[self.available] = self.read_with.get(self.available, 0) + 1

    def on_timer(self, at, name):
        self.reminded = True


class PerWindow(rb.WindowedBolt):
    outputs = ("user", "start", "orders")
    window = rb.Tumbling(6)
    lateness_s = 0

    def execute_window(self, window):
        self.emit([*self.key, int(window.start), len(window.tuples)])


def topology():
    builder = rb.TopologyBuilder("sample")
    builder.set_spout("orders", Orders())
    builder.set_bolt("account", Account(), parallelism=2).fields_grouping("orders", ["user"])
    builder.set_bolt("windows", PerWindow(), parallelism=2).fields_grouping("orders", ["user"])
    builder.set_bolt("table", SqlSink("windows", secret="database")).global_grouping("windows")
    builder.set_bolt("files", FileSink("windows")).global_grouping("windows")
    return builder.create_topology()


def write_samples(work, target):
    sample = work / "sample"
    secrets = Secrets({"rows": str(ROWS // 2), "database": f"sqlite:///{sample}/results.db"}).stored(work / "secrets")
    settings = {"supervisor.secrets.dir": str(secrets), "supervisor.id": "sample"}
    with EmbeddedCluster(sample / "state", slots=1, settings=settings) as cluster, rb.Client(cluster.address) as client:
        running = client.submit(load_topology(__file__))
        running.wait_until(lambda statistics: statistics.acked >= ROWS // 2, 60)
        running.savepoint(sample / "savepoint")
    for path in [*sample.rglob("*.log"), *sample.rglob("*.lock")]:
        path.unlink()
    shutil.make_archive(str(target / "data"), "zip", sample)
