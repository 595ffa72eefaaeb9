"""The topologies of chains.zip, which read the orders of shop_job.py.

`quiet` has enough unchanging state for two alternating chains of files. `sliding` has open sliding and count windows
that hold their rows, and lists and maps in state.
"""

import hashlib
import time

import shop_job as shop

import rainband as rb
from rainband.packaging.userfile import load_topology
from rainband.sinks import SqlSink
from rainband.streams import StreamBuilder

NAMES = ("quiet", "sliding")


class Archive(rb.StatefulBolt):
    outputs = ("id", "digest")
    pages = rb.MapState()
    recent = rb.ListState()

    def execute(self, order):
        for page in range(100):
            self.pages[f"{order['id']}-{page}"] = hashlib.shake_128(b"%d-%d" % (order["id"], page)).hexdigest(200)
        self.recent.append(order["id"])
        everything = repr((sorted(self.pages.items()), list(self.recent)))
        self.emit([order["id"], hashlib.sha256(everything.encode()).hexdigest()])


def quiet():
    builder = rb.TopologyBuilder("quiet", config=shop.CONFIG)
    builder.set_spout("orders", shop.orders())
    builder.set_bolt("archive", Archive()).fields_grouping("orders", ["name"])
    builder.set_bolt("table", SqlSink("quiet_digests", secret="database")).global_grouping("archive")
    return builder.create_topology()


def with_id(ids, order):
    return ids | 1 << order.id


def union(ids, others):
    return ids | others


def sliding():
    builder = StreamBuilder("sliding")
    keyed = builder.source(shop.orders()).key_by("name")
    results = {
        "rows": keyed.window(rb.Sliding(12, 4), lateness_s=0).collect(),
        "first": keyed.window(rb.Sliding(12, 4), lateness_s=0).first(),
        "last": keyed.window(rb.Sliding(12, 4), lateness_s=0).last(),
        "merged": keyed.window(rb.Sliding(12, 4), lateness_s=0).aggregate(int, with_id, merge=union),
        "counted": keyed.window(rb.Last(4, every=2)).collect(name="last-four"),
    }
    for name, stream in results.items():
        stream.map(repr, name=f"{name}-text").write(SqlSink(f"sliding_{name}", secret="database"))
    return builder.create_topology()


def write_samples(work, target):
    sample = shop.begin_sample(work)
    with shop.cluster_of(sample, corrected="no") as client:
        for name in NAMES:
            client.submit(load_topology(__file__, name))
        time.sleep(40)  # until the chains have alternated
        shop.save(client, sample, NAMES)
    assert list(sample.rglob("*.mirror*"))
    shop.finish_sample(sample, NAMES, target / "chains")
